//! The forecast of a cluster: whether each node and switch is safe to take down, and what one more
//! failure would do.
//!
//! The forecast is shared by all readers and computed only while there are any. It is recomputed
//! after a change and before [`VALID_MS`] has passed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use facts::name::identity::ClusterId;
use judge::check::VALID_MS;
use proto::v1;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Status;
use views::layout::take_down::{TakeDown, TakeDownAnswer};

use super::page_version::PageVersion;
use super::shared::{SharedReceiver, SharedSender, SharedValues};
use crate::access::identity::node::KnownCluster;
use crate::api::checks::ChecksService;
use crate::api::network::network;
use crate::api::node_questions;
use crate::api::preview::Preview;
use crate::api::query::run_blocking;
use crate::api::what_if::risks;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::registry::keepers::Keepers;

/// The interval for recomputing the forecast if nothing changes.
const RECOMPUTE_EVERY: Duration = Duration::from_secs(10);
/// The interval for asking the nodes whether `/etc/pve` responds. If it hangs, this takes seconds.
const ASK_EVERY: Duration = Duration::from_secs(10);
/// The pause after computing the forecast, as a multiple of the time that the computation took. This
/// limits CPU use.
const PAUSE_FACTOR: u32 = 4;
/// The longest pause between two computations, which bounds the delay before a change is evaluated.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// How long the forecast is still computed without a viewer, so that it is ready for the next page.
const LINGER: Duration = Duration::from_secs(30);

const _: () = assert!(
    RECOMPUTE_EVERY.as_millis() * 2 < VALID_MS as u128,
    "a verdict is renewed before it is over"
);

/// A snapshot of which nodes and switches are safe to take down, and what one more failure would
/// do.
#[derive(Debug)]
pub(super) struct VerdictForecast {
    /// Also serves as the id of this snapshot.
    pub(super) computed_at: Instant,
    take_downs: Vec<TakeDown>,
    /// The simulated effect of each single failure, or the reason why the simulation is not
    /// possible.
    pub(super) risks: Result<v1::ListRisksResponse, Status>,
    pub(super) network: v1::GetNetworkResponse,
}

impl VerdictForecast {
    /// Computes a forecast on a blocking thread. If that fails, the forecast is empty.
    async fn compute(preview: Preview) -> Self {
        let computed_at = Instant::now();
        let forecast = run_blocking(move || {
            Ok(Self {
                computed_at,
                take_downs: preview.take_downs(),
                risks: risks(&preview.view, false, preview.now),
                network: network(&preview.view, "", preview.now)?,
            })
        });
        forecast.await.unwrap_or_else(|why| Self {
            computed_at: Instant::now(),
            take_downs: Vec::new(),
            risks: Err(why),
            network: v1::GetNetworkResponse::default(),
        })
    }

    /// Returns, for each node and switch, whether it is safe to take down. If this snapshot is too
    /// old, the answers are `Unknown`.
    pub(super) fn take_downs(&self) -> Vec<TakeDown> {
        let is_valid = self.computed_at.elapsed() < Duration::from_millis(VALID_MS.into());
        let mut take_downs = self.take_downs.clone();
        if !is_valid {
            for take_down in &mut take_downs {
                take_down.answer = TakeDownAnswer::Unknown;
            }
        }
        take_downs
    }
}

/// The shared [`VerdictForecast`] of each cluster that somebody is viewing.
pub(crate) struct Forecasts {
    checks: Arc<ChecksService>,
    shared: SharedValues<ClusterId, VerdictForecast>,
}

impl Forecasts {
    pub(crate) fn new(checks: Arc<ChecksService>) -> Self {
        Self {
            checks,
            shared: SharedValues::lingering(LINGER),
        }
    }

    pub(super) fn keepers(&self) -> &Keepers {
        &self.checks.keepers
    }

    /// Subscribes to a cluster's forecast. It is recomputed while any receiver exists, and a little longer.
    pub(super) fn subscribe(&self, cluster: KnownCluster) -> SharedReceiver<VerdictForecast> {
        let checks = Arc::clone(&self.checks);
        let key = cluster.id.clone();
        self.shared.subscribe(&key, |sender| async move {
            ForecastTask { checks, cluster }.run(&sender).await;
        })
    }
}

struct ForecastTask {
    checks: Arc<ChecksService>,
    cluster: KnownCluster,
}

impl ForecastTask {
    async fn run(self, sender: &SharedSender<VerdictForecast>) {
        let (answers_sender, fresh_answers) = watch::channel(None);
        tokio::join!(
            self.keep_asking_nodes(&answers_sender),
            self.keep_recomputing(fresh_answers, sender)
        );
    }

    /// Asks the nodes periodically about `/etc/pve` and Ceph. This is a separate loop, so that
    /// recomputing after a change does not wait for them.
    async fn keep_asking_nodes(&self, answers_sender: &watch::Sender<Option<FreshAnswers>>) {
        loop {
            let answers = match self.checks.judging_keeper(&self.cluster).await {
                Ok(keeper) => node_questions::ask_for_preview(&keeper).await,
                // This collector is not in charge of the cluster now, so nothing uses the answers.
                Err(_) => FreshAnswers::default(),
            };
            answers_sender.send_replace(Some(answers));
            sleep(ASK_EVERY).await;
        }
    }

    /// Recomputes and publishes the forecast after each change of the cluster, and periodically.
    async fn keep_recomputing(
        &self,
        mut fresh_answers: watch::Receiver<Option<FreshAnswers>>,
        sender: &SharedSender<VerdictForecast>,
    ) {
        // This cannot fail: the sender outlives this future.
        let _ = fresh_answers.wait_for(Option::is_some).await;
        loop {
            let Ok(keeper) = self.checks.keepers.keeper(&self.cluster.id).await else {
                sender.send_replace(None);
                sleep(ASK_EVERY).await;
                continue;
            };

            let why_not = self.checks.judging_keeper(&self.cluster).await.err();
            let mut views = keeper.views();
            let view = Arc::clone(&views.borrow_and_update());
            let (started, version) = (Instant::now(), PageVersion::of(&view));
            let preview = Preview {
                view,
                now: keeper.now(),
                fresh_answers: fresh_answers.borrow().clone().unwrap_or_default(),
                why_not,
            };
            let forecast = VerdictForecast::compute(preview).await;
            sender.send_replace(Some(Arc::new(forecast)));

            sleep((started.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE)).await;
            let changed = views.wait_for(|view| PageVersion::of(view) != version);
            // Wait for a change or the next periodic update. Errors are ignored: the cluster's task
            // ends with the collector.
            let _ = timeout(RECOMPUTE_EVERY, changed).await;
        }
    }
}
