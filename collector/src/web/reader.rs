//! Who reads a page, and the answer to him: the rendering that he shares with others, in a frame of his own.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, ETAG};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use facts::identity::Identity;
use facts::name::NodeName;
use jiff::Timestamp;
use page::frame::Frame;
use page::live::SILENT_MS;
use page::region::PageContext;
use tokio::time::timeout;

use super::access_tokens::AccessTokenKind;
use super::clusters::first_cluster;
use super::live::{PageKey, RenderedPage};
use super::server::WebServer;
use super::target::{PagePlace, Target};
use super::validator::validator;
use super::visitor::{NO_CA, Visitor};
use crate::access::peer::Peer;
use crate::access::quota::QuotaPermit;
use crate::access::refusal::RefusalReason;

/// Whom the log and the limits of the services name for what many share.
const SHARED: &str = "page";
pub(super) const HERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

const OLDEST: Duration = Duration::from_millis(SILENT_MS);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Somebody who may read one page.
pub(super) struct Reader {
    /// Those of the page that he shares with others.
    pub(super) rights: String,
    /// Whose limits count.
    peer: Peer,
    /// `None`: it is a screen.
    person: Option<Visitor>,
}

impl WebServer {
    /// `None`: he may not. A wall is open to its key alone, and to no person's session.
    pub(super) fn reader(&self, parts: &Parts, target: &Target) -> Option<Reader> {
        if let PagePlace::Wall(key) = &target.place {
            let peer = self.of_key(AccessTokenKind::Wall, key, HERE)?;
            return Some(Reader {
                rights: peer.identity.to_string(),
                peer,
                person: None,
            });
        }
        let visitor = self.visitor(parts)?;
        let identity = &visitor.peer.identity;
        let (cluster, role) = (identity.cluster().cloned(), identity.role());
        let shared = Identity::person(cluster, role, NodeName::new(SHARED).ok()?).ok()?;
        Some(Reader {
            rights: shared.to_string(),
            peer: visitor.peer.clone(),
            person: Some(visitor),
        })
    }

    /// To be held as long as he is answered; the error is the answer to whoever asks too much.
    pub(super) fn turn(&self, reader: &Reader) -> Result<QuotaPermit, (StatusCode, String)> {
        let peer = &reader.peer;
        self.page_quota.turn(&peer.identity).map_err(|status| {
            let more = format!("{}: {}", peer.identity, status.message());
            self.refusals
                .refuse(RefusalReason::TooManyQuestions, peer.address, more);
            let why = format!("{}\n", status.message());
            (StatusCode::TOO_MANY_REQUESTS, why)
        })
    }

    /// The page in the frame of one person. `live`: where its changes are told; empty: nowhere.
    pub(super) fn answer(&self, page: &RenderedPage, visitor: &Visitor, live: &str) -> Response {
        self.framed(page, Some(visitor), live)
    }

    fn framed(&self, page: &RenderedPage, person: Option<&Visitor>, live: &str) -> Response {
        let frame = Frame {
            context: PageContext {
                links: &page.links,
                now: Timestamp::now(),
                can_act: page.can_act,
            },
            clusters: &page.clusters,
            cluster: page.cluster.as_ref(),
            operator: person.map(|visitor| visitor.peer.identity.name().as_str()),
            token: person.map_or("", |visitor| &visitor.form_token),
            live,
        };
        let mut response = (page.code, Html(frame.render(page))).into_response();
        let regions = page.regions.iter().map(|region| region.html.as_str());
        let of_frame = [page.title.as_str(), frame.cluster_name(), frame.token, live];
        if let Some(validator) = validator(regions.chain(of_frame)) {
            response.headers_mut().insert(ETAG, validator);
        }
        response
    }
}

/// As whom the services are asked for what many share.
pub(super) fn shared_reader(rights: &str) -> Option<Peer> {
    Some(Peer {
        identity: Identity::parse(rights).ok()?,
        serial: String::new(),
        ca: NO_CA,
        address: HERE,
    })
}

/// Every page that is only read.
pub(super) async fn show(State(server): State<Arc<WebServer>>, uri: Uri, parts: Parts) -> Response {
    let base = server.settings.base.as_str();
    let path = uri.path().strip_prefix(base);
    if path.is_none_or(str::is_empty) {
        // Whoever types the name of the machine alone finds it, too.
        return Redirect::to(&format!("{base}/")).into_response();
    }
    let (path, query) = (path.unwrap_or_default(), uri.query().unwrap_or_default());
    let Some(target) = Target::parse(path, query) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let address = format!("{path}?{query}");
    let Some(reader) = server.reader(&parts, &target) else {
        return super::login::not_logged_in(&server);
    };
    let _turn = match server.turn(&reader) {
        Ok(turn) => turn,
        Err(refused) => return refused.into_response(),
    };
    let mut page = server.live_page(&PageKey {
        rights: reader.rights.clone(),
        target: target.clone(),
    });
    // Where the rendering stands still, an old page would look like a new one.
    let is_new = |page: &Option<Arc<RenderedPage>>| {
        page.as_ref()
            .is_some_and(|page| page.made.elapsed() < OLDEST)
    };
    let newest = timeout(TIMEOUT, page.wait_for(is_new)).await;
    let Some(page) = newest.ok().and_then(|page| page.ok()?.clone()) else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    if let Some(redirect) = first_cluster(&page, &target) {
        return redirect.into_response();
    }
    let live = form_urlencoded::Serializer::new(format!("{}/live?", server.settings.base))
        .append_pair("page", &address)
        .finish();
    server.framed(&page, reader.person.as_ref(), &live)
}

/// A file whose name changes with what is in it.
pub(super) async fn asset(
    State(server): State<Arc<WebServer>>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Response {
    let Some(asset) = server.assets.get(name.as_str()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let for_ever = [(CACHE_CONTROL, "public, max-age=31536000, immutable")];
    (for_ever, asset.response(&headers)).into_response()
}
