//! The outlook of a cluster: whether each node and switch is safe to take down, and what one more
//! failure would do.
//!
//! The outlook is shared by all readers and computed only while there are any. It is recomputed
//! after a change and before [`VALID_MS`] has passed.
//!
//! It uses the same functions as [`Gate.Check`](crate::grpc::gate) does for watching clients: no
//! verdict is stored, and Ceph is not queried. So a verdict that depends on Ceph is never GO (safe)
//! here; a person must request the full check.

use std::sync::Arc;
use std::time::{Duration, Instant};

use facts::identity::ClusterId;
use health::element::Element;
use judge::gate::{Action, Answer, Reason, ReasonKind, Request, Unavailable, VALID_MS, Verdict};
use proto::v1;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Status;
use views::cabling::Cabling;
use views::convert::IntoMessage;
use views::link_measures::LinkMeasures;
use views::now::{TakeDown, TakeDownAnswer, TakeDownTarget};

use super::page_version::PageVersion;
use super::shared::{SharedReceiver, SharedSender, SharedValues};
use crate::clusters::keepers::Keepers;
use crate::declarations::Declarations;
use crate::grpc::gate::GateService;
use crate::grpc::judged_verdict::basis;
use crate::grpc::network::network;
use crate::grpc::node_questions;
use crate::grpc::query::run_blocking;
use crate::grpc::what_if::risks;
use crate::identity::node::KnownCluster;
use crate::keeper::Now;
use crate::keeper::fresh_answers::FreshAnswers;
use crate::keeper::view::ClusterView;

/// The interval for recomputing the outlook if nothing changes.
const PACE: Duration = Duration::from_secs(10);
/// The interval for asking the nodes whether `/etc/pve` responds. If it hangs, this takes seconds.
const ASKING_PACE: Duration = Duration::from_secs(10);
/// The pause after computing the outlook, as a multiple of the time that the computation took. This
/// limits CPU use.
const REST: u32 = 4;
/// The longest pause between two computations, which bounds the delay before a change is evaluated.
const MAX_REST: Duration = Duration::from_secs(2);

/// How long the outlook is still computed without a viewer, so that it is ready for the next page.
const LINGER: Duration = Duration::from_secs(30);

/// The empty user name in which the checks are made. All readers share the result, so a reader's
/// own maintenance blocks a reboot like anyone else's.
const NOBODY: &str = "";

const _: () = assert!(
    PACE.as_millis() * 2 < VALID_MS as u128,
    "a verdict is renewed before it is over"
);

/// A snapshot of which nodes and switches are safe to take down, and what one more failure would
/// do.
#[derive(Debug)]
pub(super) struct VerdictOutlook {
    judged: Instant,
    take_downs: Vec<TakeDown>,
    /// The simulated effect of each single failure, or the reason why the simulation is not
    /// possible.
    pub(super) risks: Result<v1::ListRisksResponse, Status>,
    pub(super) network: v1::GetNetworkResponse,
    pub(super) cabling: Cabling,
    pub(super) measures: LinkMeasures,
}

impl VerdictOutlook {
    /// Returns when this snapshot was computed. The time also serves as its id.
    pub(super) fn judged(&self) -> Instant {
        self.judged
    }

    /// Returns, for each node and switch, whether it is safe to take down. If this snapshot is too
    /// old, the answers are `Unknown`.
    pub(super) fn take_downs(&self) -> Vec<TakeDown> {
        let is_valid = self.judged.elapsed() < Duration::from_millis(VALID_MS.into());
        let mut take_downs = self.take_downs.clone();
        if !is_valid {
            let answers = take_downs.iter_mut().map(|one| &mut one.answer);
            answers.for_each(|answer| *answer = TakeDownAnswer::Unknown);
        }
        take_downs
    }
}

/// The shared [`VerdictOutlook`] of each cluster that somebody is viewing.
pub(crate) struct Outlooks {
    gate: Arc<GateService>,
    shared: SharedValues<ClusterId, VerdictOutlook>,
}

impl Outlooks {
    pub(crate) fn new(gate: Arc<GateService>) -> Self {
        Self {
            gate,
            shared: SharedValues::lingering(LINGER),
        }
    }

    pub(super) fn declared(&self) -> Declarations {
        self.gate.keepers.declared().clone()
    }

    pub(super) fn keepers(&self) -> &Keepers {
        &self.gate.keepers
    }

    /// Subscribes to a cluster's outlook. It is recomputed while any receiver exists, and a little longer.
    pub(super) fn of(&self, cluster: KnownCluster) -> SharedReceiver<VerdictOutlook> {
        let gate = Arc::clone(&self.gate);
        let key = cluster.id.clone();
        self.shared.subscribe(&key, |sender| async move {
            Judging { gate, cluster }.run(&sender).await;
        })
    }
}

struct Judging {
    gate: Arc<GateService>,
    cluster: KnownCluster,
}

impl Judging {
    async fn run(self, sender: &SharedSender<VerdictOutlook>) {
        let (answers_sender, fresh_answers) = watch::channel(None);
        tokio::join!(
            self.keep_asking(&answers_sender),
            self.keep_judging(fresh_answers, sender)
        );
    }

    /// Asks the nodes periodically whether `/etc/pve` responds. This is a separate loop, so that
    /// recomputing after a change does not wait for them.
    async fn keep_asking(&self, answers_sender: &watch::Sender<Option<FreshAnswers>>) {
        loop {
            if let Ok(keeper) = self.gate.judging_keeper(&self.cluster).await {
                let fresh_answers = node_questions::ask_without_ceph(&keeper).await;
                answers_sender.send_replace(Some(fresh_answers));
            } else {
                // This collector is not in charge of the cluster now, so nothing uses these empty
                // answers.
                answers_sender.send_replace(Some(FreshAnswers::default()));
            }
            sleep(ASKING_PACE).await;
        }
    }

    async fn keep_judging(
        &self,
        mut fresh_answers: watch::Receiver<Option<FreshAnswers>>,
        sender: &SharedSender<VerdictOutlook>,
    ) {
        // This cannot fail: the sender outlives this future.
        let _ = fresh_answers.wait_for(Option::is_some).await;
        loop {
            let Ok(keeper) = self.gate.keepers.keeper(&self.cluster.id).await else {
                sender.send_replace(None);
                sleep(ASKING_PACE).await;
                continue;
            };
            let why_not = self.gate.judging_keeper(&self.cluster).await.err();
            let mut views = keeper.views();
            let view = Arc::clone(&views.borrow_and_update());
            let (begun, version) = (Instant::now(), PageVersion::of(&view));
            let answers = fresh_answers.borrow().clone().unwrap_or_default();

            let outlook = self.judge(keeper.now(), view, answers, why_not).await;
            sender.send_replace(Some(Arc::new(outlook)));
            sleep((begun.elapsed() * REST).min(MAX_REST)).await;
            let changed = views.wait_for(|view| PageVersion::of(view) != version);
            // Wait for a change or the next periodic update. Errors are ignored: the cluster's task
            // ends with the collector.
            let _ = timeout(PACE, changed).await;
        }
    }

    /// Computes which nodes and switches are safe to take down. If `why_not` is set, this collector
    /// cannot decide, and every verdict is UNKNOWN for that reason.
    async fn judge(
        &self,
        now: Now,
        view: Arc<ClusterView>,
        fresh_answers: FreshAnswers,
        why_not: Option<Unavailable>,
    ) -> VerdictOutlook {
        let declared = self.gate.keepers.declared().clone();
        let judged = Instant::now();
        let outlook = run_blocking(move || {
            let health = declared.scene(&view.seen, now).health();
            let names: Vec<String> = view.nodes.keys().map(ToString::to_string).collect();
            let cabling = Cabling::of(&health, &declared.site, &names);
            let answer = |request| {
                answer(match &why_not {
                    Some(why) => Verdict::unknown(&request, why.clone()),
                    None => basis(
                        &view,
                        &declared,
                        request,
                        NOBODY,
                        now,
                        fresh_answers.clone(),
                    )
                    .judge(),
                })
            };
            let nodes = view.nodes.keys().map(|node| TakeDown {
                target: TakeDownTarget::Node(node.to_string()),
                answer: answer(Request::of_nodes([node.clone()], Action::Reboot)),
            });
            let switches = cabling.switches.iter().map(|switch| TakeDown {
                target: TakeDownTarget::Switch {
                    id: switch.id.clone(),
                    name: switch.name.clone(),
                },
                answer: answer(Request {
                    things: [Element::Switch(switch.id.clone())].into(),
                    ..Request::of_nodes([], Action::Reboot)
                }),
            });
            Ok(VerdictOutlook {
                judged,
                take_downs: nodes.chain(switches).collect(),
                risks: risks(&view, &declared, false, now),
                network: network(&view, &declared, "", now)?,
                cabling,
                measures: LinkMeasures::of(&view.seen, now),
            })
        });
        outlook.await.unwrap_or_else(VerdictOutlook::unknown)
    }
}

impl VerdictOutlook {
    /// Creates an empty outlook for a computation that failed.
    fn unknown(why: Status) -> Self {
        Self {
            judged: Instant::now(),
            take_downs: Vec::new(),
            risks: Err(why),
            network: v1::GetNetworkResponse::default(),
            cabling: Cabling::default(),
            measures: LinkMeasures::default(),
        }
    }
}

fn answer(verdict: Verdict) -> TakeDownAnswer {
    let is_of_ceph = |reason: &Reason| reason.kind == ReasonKind::CephNotAsked;
    let has_only_cephs = verdict.reasons_for(Answer::Unknown).all(is_of_ceph);
    // `all` is also true for an empty list, so check that there is at least one Ceph reason.
    let is_any = verdict.reasons.iter().any(is_of_ceph);
    if verdict.answer == Answer::Unknown && has_only_cephs && is_any {
        return TakeDownAnswer::Ask;
    }
    TakeDownAnswer::Verdict(verdict.into_message())
}
