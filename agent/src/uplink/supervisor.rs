//! Keeps one link for each enrolment of this node: those that appear while the agent runs are begun, those that go are
//! ended, those that changed open a new stream.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use facts::text::error_chain;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};

use super::context::{UplinkContext, UplinkStatus, locked};
use super::link::CollectorLink;
use crate::identity::enrolled::{Found, NodeEnrolment};
use crate::identity::join_file::JoinFile;
use crate::identity::membership::ClusterMembership;
use crate::identity::renewal::Renewal;
use crate::join::by_invitation;

/// How often the directory of the enrolments is looked at.
const EVERY: Duration = Duration::from_secs(10);
/// How often it is looked whether a collector is to be joined anew.
const RETURN_EVERY: Duration = Duration::from_secs(60);
/// A person may have to say yes first.
const AFTER_REFUSAL: Duration = Duration::from_secs(180);

pub(super) struct UplinkSupervisor {
    pub(super) state_dir: PathBuf,
    pub(super) shared: UplinkContext,
}

struct RunningUplink {
    enrolled: watch::Sender<Arc<NodeEnrolment>>,
    task: AbortHandle,
}

impl UplinkSupervisor {
    pub(super) async fn mind(self) {
        let (mut links, mut uplink) = (JoinSet::new(), BTreeMap::new());
        let mut complaint = None;
        let mut returning = JoinSet::new();
        let mut return_at = Instant::now();
        loop {
            let state_dir = self.state_dir.clone();
            match spawn_blocking(move || NodeEnrolment::each(&state_dir)).await {
                Ok(Ok(each)) => {
                    complaint = None;
                    if return_at <= Instant::now() && returning.is_empty() {
                        self.come_back(&each, &mut returning);
                    }
                    self.take(each, &mut uplink, &mut links).await;
                }
                // That they cannot be listed now is no reason to end the links.
                Ok(Err(error)) => {
                    let why = error_chain(&error);
                    if complaint.as_ref() != Some(&why) {
                        tracing::warn!("{}", why);
                    }
                    complaint = Some(why);
                }
                Err(_) => {}
            }
            tokio::select! {
                () = sleep(EVERY) => {}
                Some(in_vain) = returning.join_next() => {
                    let in_vain = in_vain.unwrap_or(true);
                    let pause = if in_vain { AFTER_REFUSAL } else { RETURN_EVERY };
                    return_at = Instant::now() + pause;
                }
                () = self.shared.look_again.notified() => {}
            }
        }
    }

    /// A collector that does not let this node in any more is joined anew by the invitation: after months without power, after a restore
    /// of the collector, or in another cluster. Hands out whether it was in vain.
    fn come_back(&self, each: &[Found], returning: &mut JoinSet<bool>) {
        let known = each.iter().filter_map(|(_, one)| one.as_ref().ok());
        let known: Vec<NodeEnrolment> = known.cloned().collect();
        let (state_dir, shared) = (self.state_dir.clone(), self.shared.clone());
        returning.spawn_blocking(move || {
            let host = shared.host();
            // What cannot be read now is looked at again.
            let file = JoinFile::read(&host).ok().flatten();
            let now = Timestamp::now();
            let is_lost = |known: &&NodeEnrolment| {
                let cluster = file.as_ref().map_or(&known.cluster, |file| &file.cluster);
                shared.was_refused(&known.collector_id) || !known.is_good_in(cluster, now)
            };
            let lost = known.iter().filter(is_lost);
            let lost: Vec<String> = lost.map(|known| known.collector_id.clone()).collect();
            if lost.is_empty() {
                return false;
            }
            let say = |enrolled: &NodeEnrolment, _: &ClusterMembership| {
                let name = &enrolled.cluster_name;
                vec![format!("this node is enrolled in {name} again")]
            };
            let lines = match by_invitation(&host, &state_dir, None, Some(&lost), say) {
                Ok(lines) if !lines.is_empty() => lines,
                Ok(_) => {
                    tracing::warn!(
                        "this node's certificate is no longer valid, and /etc/pve has no invitation: run \
                         `quorate-agent join` with a new token"
                    );
                    return true;
                }
                Err(error) => {
                    tracing::warn!(
                        "this node's certificate is no longer valid, and it cannot join again: {error:#}"
                    );
                    return true;
                }
            };
            lines.iter().for_each(|line| tracing::info!("{line}"));
            shared.look_again.notify_one();
            false
        });
    }

    async fn take(
        &self,
        each: Vec<Found>,
        uplink: &mut BTreeMap<String, RunningUplink>,
        links: &mut JoinSet<()>,
    ) {
        let names: Vec<String> = each.iter().map(|(id, _)| id.clone()).collect();
        let is_other = !locked(&self.shared.standings).keys().eq(names.iter());
        uplink.retain(|id, link| {
            let stays = names.contains(id);
            if !stays {
                link.task.abort();
            }
            stays
        });
        if is_other {
            self.read_by(names).await;
        }
        for (id, enrolled) in each {
            let enrolled = match enrolled {
                Ok(enrolled) => enrolled,
                // What is wrong with one is no reason to hold up the others; its link, if it has one, stays.
                Err(error) => {
                    self.shared.note(&id, &error);
                    continue;
                }
            };
            match uplink.get(&id) {
                Some(link) => {
                    link.enrolled.send_if_modified(|known| {
                        let is_new = enrolled.needs_new_stream(known);
                        *known = Arc::new(enrolled);
                        is_new
                    });
                }
                None => {
                    self.shared.note_begin(&id, enrolled.is_authority);
                    uplink.insert(id, self.begin(enrolled, links));
                }
            }
        }
        while links.try_join_next().is_some() {}
    }

    /// The spool keeps what any of these has not got yet.
    async fn read_by(&self, names: Vec<String>) {
        let Some(spool) = self.shared.spool.clone() else {
            let mut standings = locked(&self.shared.standings);
            *standings = names
                .into_iter()
                .map(|id| (id, UplinkStatus::default()))
                .collect();
            return;
        };
        let shared = self.shared.clone();
        let told = spawn_blocking(move || {
            let mut spool = locked(&spool);
            let told = spool.read_by(&names);
            let mut standings = locked(&shared.standings);
            standings.retain(|id, _| names.contains(id));
            for id in names {
                let acknowledged = spool.acknowledged_by(&id);
                let standing = standings.entry(id).or_default();
                standing.acknowledged = standing.acknowledged.max(acknowledged);
            }
            told
        });
        if let Ok(Err(error)) = told.await {
            tracing::warn!("{}", error_chain(&error));
        }
    }

    fn begin(&self, enrolled: NodeEnrolment, links: &mut JoinSet<()>) -> RunningUplink {
        let (enrolled, receiver) = watch::channel(Arc::new(enrolled));
        let link = CollectorLink {
            shared: self.shared.clone(),
            enrolled: receiver,
            renewal: Renewal::default(),
            missed: 0,
        };
        RunningUplink {
            enrolled,
            task: links.spawn(link.keep_up()),
        }
    }
}
