//! Blocks a reboot of this node while the collector's verdict is NO-GO, if root enabled that with
//! `quorate-agent guard-reboot`. The collector is asked on behalf of root, just as from root's
//! command line.

mod decision;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use facts::text::error_chain;
use proto::dial::dial;
use proto::role::{ON_BEHALF_OF, ROOT};
use proto::v1;
use proto::v1::gate_client::GateClient;
use serde::Serialize;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;

use crate::guard_reboot::is_enabled;
use crate::identity::enrolled::NodeEnrolment;
use crate::logind::{SYSTEM_BUS, ShutdownBlock};
use decision::{GuardDecision, LastVerdict, decide};

/// Interval between checks. A change on the node triggers one sooner.
const EVERY: Duration = Duration::from_secs(15);
/// Interval between checks while reboots are blocked. It is shorter, so that the block ends soon
/// after someone starts maintenance.
const EVERY_WHILE_HELD: Duration = Duration::from_secs(5);
const MIN_INTERVAL: Duration = Duration::from_secs(3);
/// The request timeout. Added to [`EVERY`], it is less than a verdict's validity, so a block never
/// rests on an expired verdict.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The guard's state, as reported on the agent's socket.
#[derive(Debug, Clone, Default, Serialize)]
struct GuardState {
    is_enabled: bool,
    is_held: bool,
    why: String,
}

/// A handle to the reboot guard. Clones share its state.
#[derive(Debug, Clone, Default)]
pub(super) struct RebootGuard {
    standing: Arc<Mutex<GuardState>>,
    changed: Arc<Notify>,
}

impl RebootGuard {
    /// Triggers a check, because a change on the node may have changed the verdict.
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    pub(super) fn to_json(&self) -> String {
        let standing = self.standing.lock().unwrap_or_else(PoisonError::into_inner);
        super::json_of(&*standing)
    }

    /// Keeps the shutdown inhibitor lock in line with the collector's verdict, until the runtime
    /// stops. The lock is released when the process exits for any reason.
    pub(super) async fn keep(self, state_dir: PathBuf) {
        let (mut held, mut line) = (HeldBlock::default(), None);
        loop {
            let dir = state_dir.clone();
            let is_on = spawn_blocking(move || is_enabled(&dir))
                .await
                .unwrap_or(false);
            let decision = if is_on {
                let asked = timeout(TIMEOUT, ask(&state_dir, &mut line)).await;
                let last = asked.unwrap_or_else(|_| Err("timed out".to_owned()));
                if last.is_err() {
                    line = None;
                }
                decide(last.as_ref().map_err(String::as_str), Instant::now())
            } else {
                line = None;
                GuardDecision::LetGo("the guard was off when the agent last checked".to_owned())
            };
            let (is_held, why) = held.follow(decision, SYSTEM_BUS).await;
            self.note(is_on, is_held, why);
            let every = if is_held { EVERY_WHILE_HELD } else { EVERY };
            sleep(MIN_INTERVAL).await;
            tokio::select! {
                () = sleep(every.saturating_sub(MIN_INTERVAL)) => {}
                () = self.changed.notified(), if is_on => {}
            }
        }
    }

    fn note(&self, is_enabled: bool, is_held: bool, why: String) {
        let mut standing = self.standing.lock().unwrap_or_else(PoisonError::into_inner);
        if standing.is_held != is_held {
            let what = if is_held {
                "blocked"
            } else {
                "not blocked any more"
            };
            tracing::info!("a reboot of this node is {what}: {why}");
        }
        *standing = GuardState {
            is_enabled,
            is_held,
            why,
        };
    }
}

/// The inhibitor lock, if held, and the reason it was taken with.
#[derive(Debug, Default)]
struct HeldBlock(Option<(String, ShutdownBlock)>);

impl HeldBlock {
    /// Takes, keeps or releases the lock. When the reason changes, the new lock is taken before the
    /// old one is released.
    async fn follow(&mut self, decision: GuardDecision, address: &str) -> (bool, String) {
        let why = match decision {
            GuardDecision::Hold(why) => why,
            GuardDecision::LetGo(why) => {
                self.0 = None;
                return (false, why);
            }
        };
        let is_held =
            |(words, block): &mut (String, ShutdownBlock)| *words == why && block.is_alive();
        if !self.0.as_mut().is_some_and(is_held) {
            match ShutdownBlock::take(address, &why).await {
                Ok(block) => self.0 = Some((why.clone(), block)),
                Err(error) => {
                    self.0 = None;
                    return (false, error_chain(&error));
                }
            }
        }
        (true, why)
    }
}

/// A connection to the collector, and the enrolment it was made with.
type Line = Option<(NodeEnrolment, Channel)>;

/// Asks the collector for a verdict on rebooting this node now.
async fn ask(state_dir: &Path, line: &mut Line) -> Result<LastVerdict, String> {
    let dir = state_dir.to_owned();
    let loaded = spawn_blocking(move || NodeEnrolment::load(&dir)).await;
    let loaded = loaded.map_err(|error| error.to_string())?;
    let enrolled = loaded.map_err(|error| error_chain(&error))?;
    let enrolled = enrolled.ok_or("this node is not enrolled")?;
    if line.as_ref().is_none_or(|(of, _)| *of != enrolled) {
        *line = Some((enrolled.clone(), reach(&enrolled).await?));
    }
    let channel = line.as_ref().map(|(_, channel)| channel.clone());
    let channel = channel.ok_or("there is no connection")?;
    let mut gate = GateClient::new(channel);
    let at = Instant::now();
    let check = v1::CheckRequest {
        nodes: vec![enrolled.node.to_string()],
        action: v1::Action::Reboot.into(),
        is_watch: true,
        ..v1::CheckRequest::default()
    };
    let verdict = gate.check(as_root_request(check)).await;
    let verdict = verdict
        .map_err(|status| status.message().to_owned())?
        .into_inner();
    let mut has_lease = false;
    // Look for a maintenance lease only after a NO-GO verdict, since no other verdict blocks a
    // reboot.
    if verdict.answer() == v1::Answer::NoGo {
        let leases = gate
            .list_leases(as_root_request(v1::ListLeasesRequest::default()))
            .await;
        let leases = leases
            .map_err(|status| status.message().to_owned())?
            .into_inner()
            .leases;
        let own_name = enrolled.node.to_string();
        let is_own = |lease: &v1::Lease| lease.is_held() && lease.nodes.contains(&own_name);
        has_lease = leases.iter().any(is_own);
    }
    Ok(LastVerdict {
        verdict,
        has_lease,
        at,
    })
}

async fn reach(enrolled: &NodeEnrolment) -> Result<Channel, String> {
    let for_tls = enrolled.clone();
    let tls = spawn_blocking(move || for_tls.tls()).await;
    let tls = tls
        .map_err(|error| error.to_string())?
        .map_err(|error| error_chain(&error))?;
    let mut failed = Vec::new();
    for address in &enrolled.addresses {
        match dial(address, Arc::clone(&tls)).await {
            Ok(channel) => return Ok(channel),
            Err(error) => failed.push(error_chain(&error)),
        }
    }
    Err(failed.join("; "))
}

/// Marks a request as made on behalf of root, who enabled the guard.
fn as_root_request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let root = MetadataValue::from_static(ROOT);
    request.metadata_mut().insert(ON_BEHALF_OF, root);
    request
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::logind::testing::{FakeBus, FakeLogind};

    fn hold(why: &str) -> GuardDecision {
        GuardDecision::Hold(why.to_owned())
    }

    #[tokio::test]
    #[ignore = "needs dbus-daemon"]
    async fn inhibitor_lock_is_taken_replaced_and_released_as_decided() {
        let dir = tempfile::tempdir().unwrap();
        let bus = FakeBus::start(dir.path()).await;
        let logind = FakeLogind::start(&bus).await;
        let (mut held, address) = (HeldBlock::default(), bus.address());
        let (is_held, _) = held.follow(hold("pve-02 is down"), &address).await;
        assert!(is_held);
        let (first, _) = logind.last_lock().unwrap();
        assert_eq!((&*first.what, &*first.mode), ("shutdown", "block"));
        assert_eq!(first.why, "pve-02 is down");
        held.follow(hold("pve-02 is down"), &address).await;
        assert_eq!(logind.last_lock().unwrap().1, 1, "it has it already");
        held.follow(hold("pve-03 is down"), &address).await;
        let (second, count) = logind.last_lock().unwrap();
        assert_eq!((count, second.is_held()), (2, true));
        first.is_let_go().await;

        let release = GuardDecision::LetGo("a reboot would be GO".to_owned());
        let (is_held, why) = held.follow(release, &address).await;
        assert_eq!((is_held, &*why), (false, "a reboot would be GO"));
        second.is_let_go().await;
    }

    #[tokio::test]
    #[ignore = "needs dbus-daemon"]
    async fn lost_inhibitor_lock_is_retaken_while_dbus_is_running() {
        let dir = tempfile::tempdir().unwrap();
        let bus = FakeBus::start(dir.path()).await;
        let logind = FakeLogind::start(&bus).await;
        let (mut held, address) = (HeldBlock::default(), bus.address());
        held.follow(hold("no"), &address).await;
        drop(logind);
        let logind = FakeLogind::start(&bus).await;
        while logind.last_lock().is_none() {
            assert!(held.follow(hold("no"), &address).await.0);
            sleep(Duration::from_millis(5)).await;
        }
        drop(bus);
        while held.follow(hold("no"), &address).await.0 {
            sleep(Duration::from_millis(5)).await;
        }
        let (_, why) = held.follow(hold("no"), &address).await;
        let (news, _cause) = why.split_once(address.as_str()).unwrap();
        expect!["cannot reach the system bus at "].assert_eq(news);
    }
}
