//! Looks for faults of the collector itself every few seconds, and passes them to [`OwnFaults`].

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alerts::alert::Policy;
use judge::finding::Severity;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep};

use super::health::DeliveryHealth;
use super::own_faults::{Audience, Observation, OwnFault, OwnFaults, OwnInput};
use crate::clusters::keepers::Keepers;
use crate::clusters::placement::ClusterPlacement;
use crate::keeper::view::ClusterView;
use crate::wall_clock;

const EVERY: Duration = Duration::from_secs(5);
/// The file with the open faults, relative to the state directory.
const FILE: &str = "own-faults.json";
/// The error itself is not sent, because it can quote a secret from the file.
const RELOAD_DETAIL: &str = "the old settings stay in use, and a restart would fail";

type Faults = BTreeMap<OwnFault, Observation>;

/// The parts of the collector that can fail.
#[derive(Debug, Clone)]
pub(super) struct SelfCheck {
    pub(super) keepers: Arc<Keepers>,
    pub(super) health: Arc<DeliveryHealth>,
    pub(super) can_write: watch::Receiver<bool>,
    pub(super) has_reload_failed: watch::Receiver<bool>,
    pub(super) policy: watch::Receiver<Arc<Policy>>,
}

impl SelfCheck {
    /// Runs until the future is dropped.
    pub(super) async fn run(self, state_dir: Option<&Path>, collector: &str, member: &str) {
        let name = format!("Quorate {member}");
        let id = format!("collector-{collector}{member}");
        let mut file = state_dir.map(|dir| FaultsFile::new(dir.join(FILE)));
        if let Some(file) = &mut file {
            self.health.own_faults.send_replace(file.load().await);
        }
        let mut checked = Instant::now();
        loop {
            let views = self.keepers.views().await;
            let (placement, policy) = (self.keepers.placement(), self.policy());
            let placement = placement.as_deref();
            let faults = self.faults(&views, placement, &policy);
            // Old views would keep their facts and graphs in memory until the next check.
            drop(views);
            self.keepers.set_own_findings(findings(&faults));
            let elapsed = std::mem::replace(&mut checked, Instant::now()).elapsed();
            let input = OwnInput {
                faults: &faults,
                knows_members: placement.is_none_or(|placement| placement.store_error.is_none()),
                policy: &policy,
                sender: [name.trim_end(), &id],
                elapsed_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
                unix_ms: wall_clock::unix_ms(),
            };
            let own = &self.health.own_faults;
            let adopted = self.keepers.take_stand_in_alerts().await;
            if !adopted.is_empty() {
                own.send_modify(|own| own.adopt(adopted, input.unix_ms));
            }
            own.send_if_modified(|own| own.update(&input));
            if let Some(file) = &mut file {
                let json = own.borrow().to_json();
                file.save(json).await;
            }
            sleep(EVERY).await;
        }
    }

    pub(super) fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.policy.borrow())
    }

    /// Returns the reason why the store cannot be used, if there is one.
    pub(super) fn store_error(&self, views: &[Arc<ClusterView>]) -> Option<String> {
        let of_cluster = views.iter().find_map(|view| view.ledger_error());
        let of_cluster = of_cluster.map(str::to_owned);
        let of_member = self
            .keepers
            .placement()
            .and_then(|it| it.store_error.clone());
        let of_file = (!*self.can_write.borrow()).then(|| "cannot write the ledger".to_owned());
        of_member.or(of_cluster).or(of_file)
    }

    fn faults(
        &self,
        views: &[Arc<ClusterView>],
        placement: Option<&ClusterPlacement>,
        policy: &Policy,
    ) -> Faults {
        let mut faults = shared_faults(views, placement, policy);
        // Every member reports this, because they cannot agree on one without the store.
        if let Some(why) = self.store_error(views) {
            let seen = Observation {
                severity: Severity::Critical,
                ..warning(&why, Audience::Routed)
            };
            faults.insert(OwnFault::Store, seen);
        }
        if *self.has_reload_failed.borrow() {
            let seen = warning(RELOAD_DETAIL, Audience::Routed);
            faults.insert(OwnFault::ReloadFailed, seen);
        }
        for (name, failure) in self.health.failures() {
            let mut seen = warning(&failure.why, Audience::Routed);
            if failure.is_critical || waits_with_critical_alert(views, &name) {
                seen.severity = Severity::Critical;
            }
            if failure.is_disabled {
                faults.insert(OwnFault::ReceiverDisabled(name), seen);
                continue;
            }
            if failure.needs_probe {
                seen.audience = Audience::RoutedAndSubject;
            }
            faults.insert(OwnFault::ReceiverFails(name), seen);
        }
        faults
    }
}

fn waits_with_critical_alert(views: &[Arc<ClusterView>], receiver: &str) -> bool {
    let mut pending = views.iter().flat_map(|view| view.alerts.owed());
    pending.any(|it| it.message.severity == Severity::Critical && it.to.contains(receiver))
}

/// The faults that all members see. The first live member reports them.
fn shared_faults(
    views: &[Arc<ClusterView>],
    placement: Option<&ClusterPlacement>,
    policy: &Policy,
) -> Faults {
    let members = || placement.iter().flat_map(|placement| &placement.members);
    let reporter = members().find(|(_, member)| member.is_alive);
    let audience = match (placement, reporter) {
        (Some(placement), Some((name, _))) if *name != placement.own => Audience::Nobody,
        _ => Audience::Routed,
    };
    let mut faults = Faults::new();
    for (name, _) in members().filter(|(_, member)| !member.is_alive) {
        let seen = warning("the other members take over its clusters", audience);
        faults.insert(OwnFault::MemberDown(name.clone()), seen);
    }
    let own = views.iter().map(|view| (&view.cluster, &view.name));
    let placed = placement.iter().flat_map(|placement| &placement.clusters);
    let clusters = own.chain(placed.map(|(id, placed)| (id, &placed.name)));
    let known = Vec::from_iter(clusters.flat_map(|(id, name)| [id.as_str(), name.as_str()]));
    for pattern in policy.unmatched_clusters(&known) {
        faults.insert(OwnFault::UnmatchedRoute(pattern), warning("", audience));
    }
    faults
}

/// Describes the routes that match none of these cluster names and ids.
pub(crate) fn unmatched_routes(policy: &Policy, known: &[&str]) -> Vec<String> {
    let patterns = policy.unmatched_clusters(known).into_iter();
    patterns
        .map(|pattern| OwnFault::UnmatchedRoute(pattern).sentence(""))
        .collect()
}

/// The faults that `quorate status` does not show otherwise.
fn findings(faults: &Faults) -> Vec<String> {
    faults
        .iter()
        .filter(|(fault, _)| matches!(fault, OwnFault::ReloadFailed | OwnFault::UnmatchedRoute(_)))
        .map(|(fault, seen)| fault.sentence(&seen.detail))
        .collect()
}

fn warning(detail: &str, audience: Audience) -> Observation {
    Observation {
        severity: Severity::Warning,
        detail: detail.to_owned(),
        audience,
    }
}

/// The saved faults. No alert waits for this file, because its disk may be the fault.
struct FaultsFile {
    path: PathBuf,
    saved: Vec<u8>,
    /// The write in progress. It returns the content if it succeeds.
    writing: Option<JoinHandle<Option<Vec<u8>>>>,
}

impl FaultsFile {
    fn new(path: PathBuf) -> Self {
        Self {
            path,
            saved: Vec::new(),
            writing: None,
        }
    }

    async fn load(&mut self) -> OwnFaults {
        let path = self.path.clone();
        let reading = spawn_blocking(move || std::fs::read(path).unwrap_or_default());
        let json = tokio::time::timeout(EVERY, reading).await;
        let json = json.ok().and_then(Result::ok).unwrap_or_default();
        let own = OwnFaults::from_json(&json, wall_clock::unix_ms());
        self.saved = own.to_json();
        own
    }

    /// Starts to write `json`, unless it is saved already or the last write still runs.
    async fn save(&mut self, json: Vec<u8>) {
        if let Some(written) = self.writing.take_if(|writing| writing.is_finished())
            && let Ok(Some(saved)) = written.await
        {
            self.saved = saved;
        }
        if self.writing.is_none() && json != self.saved {
            let path = self.path.clone();
            self.writing = Some(spawn_blocking(move || write(&path, &json).map(|()| json)));
        }
    }
}

fn write(path: &Path, json: &[u8]) -> Option<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.parent()?).ok()?;
    file.write_all(json).ok()?;
    file.as_file().sync_all().ok()?;
    file.persist(path).map(drop).ok()
}

#[cfg(test)]
mod tests {
    use alerts::alert::{AlertStep, MessageKind};
    use facts::identity::ClusterId;
    use facts::name::NodeName;

    use super::*;
    use crate::clusters::placement::{MemberState, PlacedCluster};
    use crate::identity::member::CollectorMember;
    use crate::keeper::CollectorRole;
    use crate::ledger::testing::Memory;
    use crate::notify::testing::policy;

    #[test]
    fn only_first_live_member_reports_a_dead_one() {
        let member = |name: &str| {
            let state = MemberState {
                member: CollectorMember {
                    name: name.to_owned(),
                    addresses: Vec::new(),
                },
                is_alive: name != "a",
                lived_after: None,
            };
            (name.to_owned(), state)
        };
        for (own, audience) in [("b", Audience::Routed), ("c", Audience::Nobody)] {
            let placement = ClusterPlacement {
                own: own.to_owned(),
                members: ["a", "b", "c"].map(member).into(),
                ..ClusterPlacement::default()
            };
            let faults = shared_faults(&[], Some(&placement), &Policy::default());
            let faults = faults.into_iter().map(|(it, seen)| (it, seen.audience));
            let expected = (OwnFault::MemberDown("a".to_owned()), audience);
            assert_eq!(Vec::from_iter(faults), [expected]);
        }
    }

    /// Starts a member that stands in for a cluster whose nodes do not report.
    async fn stand_in(cluster: &ClusterId) -> SelfCheck {
        let (start, unix_ms) = (Instant::now(), wall_clock::unix_ms());
        let clock = move || unix_ms + i64::try_from(start.elapsed().as_millis()).unwrap();
        wall_clock::SIMULATED.set(Some(Box::new(clock)));
        let role = |_: &ClusterId| CollectorRole {
            collector: "collector".to_owned(),
            epoch: 1,
            member_epoch: None,
        };
        let keepers = Keepers::new(Arc::new(Memory::new()), None, "0", 7, role);
        let keepers = Arc::new(keepers.with_member_mode(true));
        let policy = Arc::new(policy(&["down", "up"]));
        keepers.alert_by(Arc::clone(&policy)).await;
        let placing = keepers.place(|placement| {
            let placed = PlacedCluster::default();
            placement.clusters.insert(cluster.clone(), placed);
            placement.stand_in(cluster);
        });
        placing.await;
        let keeper = keepers.keeper(cluster).await.unwrap();
        for node in ["pve-01", "pve-02"] {
            keeper.enrolled(NodeName::new(node).unwrap()).await;
        }
        SelfCheck {
            keepers,
            health: Arc::default(),
            can_write: watch::channel(true).1,
            has_reload_failed: watch::channel(false).1,
            policy: watch::channel(policy).1,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn alerts_of_a_stand_in_are_delivered_and_ended_after_it_stops() {
        use MessageKind::{Joined, Opened};

        let cluster = ClusterId::new("00000000-0000-4000-8000-000000000001").unwrap();
        let check = stand_in(&cluster).await;
        let (keepers, own) = (&check.keepers, &check.health.own_faults);
        tokio::spawn(check.clone().run(None, "collector", "b"));
        sleep(Duration::from_secs(180)).await;
        let keeper = keepers.keeper(&cluster).await.unwrap();
        let alert = Arc::clone(keeper.view().alerts.owed().next().unwrap());
        let delivered = AlertStep::Delivered {
            id: alert.id,
            receiver: "up".to_owned(),
            receipt: None,
        };
        keeper.settled(delivered).await;
        let pending = || {
            let alerts = own.borrow().alerts();
            ["down", "up"].map(|receiver| {
                let all = alerts.owed_to(receiver);
                let of_thread = all.filter(|one| one.thread() == alert.thread());
                Vec::from_iter(of_thread.map(|one| one.message.kind))
            })
        };

        // Without the store nobody may be watching, so the thread stays open, even after a restart.
        keepers.place(|placement| placement.clusters.clear()).await;
        sleep(EVERY * 3).await;
        own.send_modify(|own| *own = OwnFaults::from_json(&own.to_json(), 0));
        assert_eq!(pending(), [vec![Opened], vec![]]);

        keepers
            .place(|placement| placement.store_error = None)
            .await;
        sleep(EVERY * 3).await;
        assert_eq!(pending(), [vec![Opened, Joined], vec![Joined]]);
        wall_clock::SIMULATED.set(None);
    }
}
