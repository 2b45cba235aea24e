//! Live updates of open pages.
//!
//! A page is rendered once for all readers with the same rights, and its changes are sent as
//! server-sent events ([`views::html::live`]). The keep-alive event also comes from the rendering, so it
//! stops if rendering stalls.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Query, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse as _, Response};
use facts::name::identity::ClusterId;
use jiff::Timestamp;
use proto::v1::Cluster;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use views::html::links::Links;
use views::html::live::{ALIVE, ALIVE_EVERY_MS, REGION};
use views::{Content, Region};

use super::page_version::PageSources;
use super::pages::PageCache;
use super::reader::shared_reader;
use super::server::WebServer;
use super::shared::{SharedReceiver, SharedSender};
use super::target::{PagePlace, Target};
use crate::process::runtime::run_if_some;

/// The most events buffered for one browser.
const MAX_UNSENT: usize = 64;
/// The minimum time between two renderings of a page, so that a burst of changes is rendered once.
const RENDER_PAUSE: Duration = Duration::from_millis(100);
/// How long a page that is useless without the first forecast waits for it, before it shows an error.
const FORECAST_TIMEOUT: Duration = Duration::from_secs(6);
/// The interval for rechecking a reader's access. Any certificate change also triggers a check.
const CHECKED_EVERY: Duration = Duration::from_secs(5);
/// The header that stops nginx from buffering events.
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The key under which readers share one rendering: the same page and the same access rights.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PageKey {
    /// A placeholder identity with the readers' rights. It belongs to no person.
    pub(super) rights: String,
    pub(super) target: Target,
}

/// One rendering of a page.
#[derive(Debug)]
pub(super) struct RenderedPage {
    pub(super) content: Content,
    pub(super) links: Links,
    /// All clusters that the reader can see. `cluster` is the one that the page shows.
    pub(super) clusters: Vec<Cluster>,
    pub(super) cluster: Option<Cluster>,
    /// Whether the reader is an operator and can use the forms.
    pub(super) can_act: bool,
    pub(super) code: StatusCode,
    pub(super) rendered_at: Instant,
}

impl WebServer {
    /// Subscribes to the renderings of a page. The first subscriber starts the task that renders
    /// it.
    pub(super) fn subscribe_to_page(
        self: &Arc<Self>,
        key: &PageKey,
    ) -> SharedReceiver<RenderedPage> {
        let (server, wanted) = (Arc::clone(self), key.clone());
        let work = |sender| async move { server.keep_rendering(&wanted, &sender).await };
        self.live_pages.subscribe(key, work)
    }

    /// Renders a page again whenever its data changes, and at least once per keep-alive interval.
    async fn keep_rendering(&self, key: &PageKey, sender: &SharedSender<RenderedPage>) {
        let Some(rights) = shared_reader(&key.rights) else {
            return;
        };

        let mut cache = PageCache::default();
        let started = Instant::now();
        loop {
            let (cluster, place) = (&key.target.cluster, &key.target.place);
            let maker = match place {
                // The first screen does not wait for its verdicts. They follow as an update.
                PagePlace::Cluster => {
                    self.page_maker_within(&rights, cluster, Duration::ZERO)
                        .await
                }
                _ => self.page_maker(&rights, cluster).await,
            };
            let page = maker.render_page(&key.target, &mut cache).await;

            let lacks_forecast = maker.sources.is_some() && maker.forecast.is_none();
            let is_early = lacks_forecast
                && page.code.is_server_error()
                && started.elapsed() < FORECAST_TIMEOUT;
            if !is_early {
                sender.send_replace(Some(Arc::new(page)));
            }

            sleep(RENDER_PAUSE).await;
            let changed = run_if_some(maker.sources.map(PageSources::changed));
            // Render again even without a change, to update ages and send the keep-alive event.
            let longest_wait = Duration::from_millis(ALIVE_EVERY_MS) - RENDER_PAUSE;
            let _ = timeout(longest_wait, changed).await;
        }
    }
}

#[derive(Deserialize)]
pub(super) struct LiveQuery {
    /// The page's path relative to the base, with its query.
    page: String,
}

/// Streams the changes of one page for as long as the reader has access.
pub(super) async fn stream_page_updates(
    State(server): State<Arc<WebServer>>,
    Query(query): Query<LiveQuery>,
    parts: Parts,
) -> Response {
    let Some(target) = Target::from_path_and_query(&query.page) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let Some(reader) = server.authenticate_reader(&parts) else {
        return StatusCode::UNAUTHORIZED.into_response();
    };

    // An error page in the stream would make the browser reload. Without a stream it shows
    // UNKNOWN, and retries until it reaches the member that has the cluster.
    let cluster = server.cluster_id(&reader.visitor.peer.identity, &target.cluster);
    if has_moved(&server, cluster.as_ref()) {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }

    let permit = match server.page_permit(&reader) {
        Ok(permit) => permit,
        Err(refused) => return refused.into_response(),
    };
    let page = server.subscribe_to_page(&PageKey {
        rights: reader.rights,
        target,
    });

    let (events, to_browser) = mpsc::channel(MAX_UNSENT);
    tokio::spawn(async move {
        let _permit = permit;
        let mut checked = Instant::now();
        let mut identities = server.identity_changes.clone();
        let is_still_allowed = || {
            if has_moved(&server, cluster.as_ref()) {
                return false;
            }

            let is_due =
                checked.elapsed() > CHECKED_EVERY || identities.has_changed().unwrap_or(true);
            if !is_due {
                return true;
            }

            // The reader may have been revoked or may have logged out.
            checked = Instant::now();
            identities.mark_unchanged();
            server.authenticate_reader(&parts).is_some()
        };
        send_changes(page, is_still_allowed, events).await;
    });

    let stream = Sse::new(ReceiverStream::new(to_browser));
    ([(X_ACCEL_BUFFERING, "no")], stream).into_response()
}

/// Whether the page shows a cluster that this member does not watch.
fn has_moved(server: &WebServer, cluster: Option<&ClusterId>) -> bool {
    cluster.is_some_and(|cluster| !server.watches_cluster(cluster))
}

/// Returns an event for each region that differs from those `sent` before, and the keep-alive event.
fn events_for(page: &RenderedPage, sent: &[Region]) -> Vec<Event> {
    let mut events = Vec::new();
    for region in &page.content.regions {
        if !sent.contains(region) {
            events.push(Event::default().event(REGION).data(&region.html));
        }
    }

    let clock = Timestamp::now().as_millisecond().to_string();
    events.push(Event::default().event(ALIVE).data(clock));
    events
}

/// Sends the changed parts of the page until the browser disconnects or the reader loses access.
async fn send_changes(
    mut page: SharedReceiver<RenderedPage>,
    mut is_still_allowed: impl FnMut() -> bool,
    events: mpsc::Sender<Result<Event, Infallible>>,
) {
    let mut sent: Vec<Region> = Vec::new();
    while is_still_allowed() {
        let newest = page.borrow_and_update().clone();
        if let Some(newest) = newest {
            for event in events_for(&newest, &sent) {
                if events.send(Ok(event)).await.is_err() {
                    return;
                }
            }
            sent.clone_from(&newest.content.regions);
        }

        tokio::select! {
            changed = page.changed() => if changed.is_err() { return },
            () = events.closed() => return,
        }
    }
}
