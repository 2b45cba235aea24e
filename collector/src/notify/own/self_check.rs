//! Gathers the state of the collector itself every few seconds, and passes it to [`CollectorWatch`].

use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alerts::alert::{Policy, cut};
use health::cluster::{CollectorRecord, FailingReceiver};
use judge::finding::Severity;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

use super::collector_watch::{CollectorWatch, ID_PREFIX, WatchInput};
use crate::access::identity::set_back::SetBackNews;
use crate::cluster::keeper::handle::CollectorClock;
use crate::cluster::keeper::view::ClusterView;
use crate::cluster::registry::keepers::Keepers;
use crate::cluster::registry::placement::ClusterPlacement;
use crate::notify::health::DeliveryHealth;
use crate::store::files::replace_private_file;

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// The file with the collector's problems and their alerts, relative to the state directory.
const FILE: &str = "collector-incidents.json";
/// The limit for an error, which can quote a server.
const MAX_ERROR_CHARS: usize = 400;

/// The parts of the collector that can fail.
#[derive(Debug, Clone)]
pub(crate) struct SelfCheck {
    pub(crate) keepers: Arc<Keepers>,
    pub(crate) health: Arc<DeliveryHealth>,
    pub(crate) can_write: watch::Receiver<bool>,
    pub(crate) has_reload_failed: watch::Receiver<bool>,
    pub(crate) has_ignored_settings: bool,
    pub(crate) policy: watch::Receiver<Arc<Policy>>,
}

impl SelfCheck {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self, state_dir: Option<&Path>, collector: &str, member: &str) {
        let name = format!("Quorate {member}");
        let id = format!("{ID_PREFIX}{collector}{member}");
        let own = &self.health.collector;

        let mut file = state_dir.map(|dir| StateFile::new(dir.join(FILE)));
        let saved = match &mut file {
            Some(file) => file.load().await,
            None => Vec::new(),
        };
        own.send_replace(CollectorWatch::from_json(
            &saved,
            RandomState::new().hash_one(()),
        ));

        let (clock, mut set_back) = (CollectorClock::start(), SetBackNews::default());
        loop {
            let was_set_back = match state_dir {
                Some(dir) => set_back.is_news(dir).await,
                None => false,
            };
            self.update(name.trim_end(), &id, &clock, was_set_back)
                .await;

            if let Some(file) = &mut file {
                let json = own.borrow().to_json();
                file.save(json).await;
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// Checks the collector once, and publishes its open problems and any new alerts about them.
    async fn update(&self, name: &str, id: &str, clock: &CollectorClock, was_set_back: bool) {
        let views = self.keepers.views().await;
        let (placement, policy) = (self.keepers.placement(), self.policy());
        let input = WatchInput {
            record: &CollectorRecord {
                was_set_back,
                ..self.collector_record(&views, placement.as_deref(), &policy)
            },
            is_first_member: placement.as_deref().is_none_or(is_first_live_member),
            policy: &policy,
            name,
            id,
            now: clock.now(),
        };

        let own = &self.health.collector;
        own.send_if_modified(|own| own.update(&input));
        self.keepers
            .set_collector_problems(own.borrow().open_problems());
    }

    pub(crate) fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.policy.borrow())
    }

    /// Returns the reason why the store cannot be used, if there is one.
    pub(crate) fn store_error(&self, views: &[Arc<ClusterView>]) -> Option<String> {
        if let Some(placement) = self.keepers.placement()
            && let Some(error) = placement.store_error()
        {
            return Some(error.to_owned());
        }
        if let Some(error) = views.iter().find_map(|view| view.ledger_error.clone()) {
            return Some(error);
        }
        if !*self.can_write.borrow() {
            return Some("cannot write the ledger".to_owned());
        }
        None
    }

    /// Gathers the input of the rules about the collector: its store, members, routes and failing
    /// receivers.
    fn collector_record(
        &self,
        views: &[Arc<ClusterView>],
        placement: Option<&ClusterPlacement>,
        policy: &Policy,
    ) -> CollectorRecord {
        let mut record = CollectorRecord {
            store_error: self
                .store_error(views)
                .map(|why| cut(&why, MAX_ERROR_CHARS)),
            has_reload_failed: *self.has_reload_failed.borrow(),
            has_ignored_settings: self.has_ignored_settings,
            ..CollectorRecord::default()
        };

        let mut clusters = Vec::new();
        for view in views {
            clusters.extend([view.cluster.as_str(), &view.name]);
        }
        if let Some(placement) = placement {
            for (id, placed) in &placement.clusters {
                clusters.extend([id.as_str(), &placed.name]);
            }
            for (name, member) in &placement.members {
                if member.is_outdated {
                    record.members_outdated.insert(name.clone());
                } else if placement.is_down(member) {
                    record.members_down.insert(name.clone());
                }
            }
            // The upgraded members do the work, and name this one.
            if placement.has_newer_format() && views.is_empty() {
                record.store_error = None;
            }
        }
        record.has_clusters = !clusters.is_empty();
        record.unmatched_routes = policy.unmatched_clusters(&clusters);

        for (name, failure) in self.health.failures() {
            let has_critical = failure.is_critical || has_pending_critical_alert(views, &name);
            let receiver = FailingReceiver {
                why: cut(&failure.why, MAX_ERROR_CHARS),
                is_disabled: failure.is_disabled,
                blocks_critical_alert: has_critical && failure.is_lasting(),
                needs_probe: failure.needs_probe && !failure.is_disabled,
            };
            record.failing_receivers.insert(name, receiver);
        }
        record
    }
}

fn has_pending_critical_alert(views: &[Arc<ClusterView>], receiver: &str) -> bool {
    views
        .iter()
        .flat_map(|view| view.alerts.pending())
        .any(|alert| alert.message.severity == Severity::Critical && alert.to.contains(receiver))
}

/// Whether this member's name sorts first among the members that are alive.
fn is_first_live_member(placement: &ClusterPlacement) -> bool {
    let first = placement.members.iter().find(|(_, member)| member.is_alive);
    first.is_none_or(|(name, _)| *name == placement.own)
}

/// The saved problems. No alert waits for this file, because its disk may be the fault.
struct StateFile {
    path: PathBuf,
    saved: Vec<u8>,
    /// The write in progress. It returns the content if it succeeds.
    writing: Option<JoinHandle<Option<Vec<u8>>>>,
}

impl StateFile {
    fn new(path: PathBuf) -> Self {
        Self {
            path,
            saved: Vec::new(),
            writing: None,
        }
    }

    async fn load(&mut self) -> Vec<u8> {
        let path = self.path.clone();
        let reading = spawn_blocking(move || std::fs::read(path).unwrap_or_default());
        let json = tokio::time::timeout(CHECK_EVERY, reading).await;
        self.saved = json.ok().and_then(Result::ok).unwrap_or_default();
        self.saved.clone()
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
            self.writing = Some(spawn_blocking(move || {
                replace_private_file(&path, &json).ok().map(|()| json)
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::identity::member::CollectorMember;
    use crate::cluster::registry::placement::MemberState;

    #[test]
    fn only_first_live_member_reports_a_dead_one() {
        let member = |name: &str| {
            let state = MemberState {
                is_outdated: false,
                member: CollectorMember {
                    name: name.to_owned(),
                    addresses: Vec::new(),
                },
                is_alive: name != "a",
            };
            (name.to_owned(), state)
        };
        for (own, is_first) in [("b", true), ("c", false)] {
            let placement = ClusterPlacement {
                own: own.to_owned(),
                members: ["a", "b", "c"].map(member).into(),
                ..ClusterPlacement::default()
            };
            assert_eq!(is_first_live_member(&placement), is_first);
        }
    }
}
