//! Tests the ssh logins that a migration from this node needs, and only when a verdict asks.
//!
//! The targets come from `/etc/pve`. A collector can only select among them, within the limit of
//! [`peer`].

mod peer;
mod ssh;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use facts::name::NodeName;
use facts::proxmox::logins::{Login, Logins};
use facts::report::{Fact, Facts as _, Family};
use proto::v1::TestLogins;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};

use crate::host::{Host, Timeouts};
use crate::probe::network_test::Snapshot;
use crate::process::clock::boottime_ms;
use crate::source::known_now;
use crate::source::latest_facts::LatestFacts;
use peer::{Peer, Target};

const MAX_AT_ONCE: usize = 8;
const MAX_WAITING: usize = 8;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Request {
    wanted: TestLogins,
    until: Instant,
    done: oneshot::Sender<Logins>,
}

/// Asks a [`LoginTester`] for new results. The default has no tester.
#[derive(Debug, Clone, Default)]
pub(crate) struct LoginHandle(Option<mpsc::Sender<Request>>);

impl LoginHandle {
    /// Runs the tests, but waits only until `until`. The results are also reported as a fact.
    pub(crate) async fn test(&self, wanted: TestLogins, until: Instant) -> Option<Logins> {
        let (done, reported) = oneshot::channel();
        self.0
            .as_ref()?
            .try_send(Request {
                wanted,
                until,
                done,
            })
            .ok()?;
        reported.await.ok()
    }
}

type LoginTest = Arc<dyn Fn(&NodeName, &Target) -> Login + Send + Sync>;

pub(crate) struct LoginTester {
    test: LoginTest,
    latest_facts: LatestFacts,
    /// The file in `/run` that keeps a restart of the agent from ending a pause.
    pauses: PathBuf,
    peers: BTreeMap<NodeName, Peer>,
    running: JoinSet<Result<(NodeName, Login), JoinError>>,
    /// Limits the number of ssh processes.
    permits: Arc<Semaphore>,
    requests: mpsc::Receiver<Request>,
    waiting: Vec<Request>,
    /// The last report, and its time.
    reported: Option<(Logins, u64)>,
}

impl LoginTester {
    pub(crate) fn new(
        timeouts: &Timeouts,
        latest_facts: LatestFacts,
        pauses: PathBuf,
    ) -> (Self, LoginHandle) {
        let saved = std::fs::read_to_string(&pauses).unwrap_or_default();
        let mut peers: BTreeMap<NodeName, Peer> = serde_json::from_str(&saved).unwrap_or_default();
        peers.retain(|_, peer| peer.has_long_pause(boottime_ms()));

        let timeouts = timeouts.for_slow_commands(MAX_AT_ONCE, LOGIN_TIMEOUT);
        let (sender, requests) = mpsc::channel(MAX_WAITING);
        let tester = Self {
            test: Arc::new(move |node, target| {
                match ssh::log_in(&Host::live(&timeouts), node, target) {
                    Ok(()) => Login::Works,
                    Err(failure) => Login::Fails(failure),
                }
            }),
            latest_facts,
            pauses,
            peers,
            running: JoinSet::new(),
            permits: Arc::new(Semaphore::new(MAX_AT_ONCE)),
            requests,
            waiting: Vec::new(),
            reported: None,
        };
        (tester, LoginHandle(Some(sender)))
    }

    /// Runs the tests until there is something to report.
    pub(crate) async fn next(&mut self) -> Fact {
        loop {
            self.update_targets();
            if let Some(value) = self.report() {
                return Fact::Logins(known_now(value));
            }

            let deadlines = self.waiting.iter().map(|request| request.until);
            let wake = deadlines.fold(Instant::now() + POLL_INTERVAL, Instant::min);
            tokio::select! {
                () = sleep_until(wake) => {}
                Some(Ok(Ok((node, result)))) = self.running.join_next() => self.end_test(node, result),
                Some(request) = self.requests.recv(), if self.waiting.len() < MAX_WAITING => {
                    self.begin_tests(&request.wanted);
                    self.waiting.push(request);
                }
            }
        }
    }

    /// Updates the nodes to test from the latest facts. Nothing is tested while `/etc/pve` is
    /// unreadable, because ssh would wait for it too.
    fn update_targets(&mut self) {
        let families = [Family::Members, Family::Guests, Family::Ha];
        let facts = Snapshot::of(&self.latest_facts, &families);
        let targets = migration_targets(&facts).unwrap_or_default();

        for node in targets.keys() {
            self.peers.entry(node.clone()).or_default();
        }
        for (node, peer) in &mut self.peers {
            peer.set_target(targets.get(node).cloned(), boottime_ms());
        }
    }

    /// Starts the logins that a verdict needs, and that the limit allows.
    fn begin_tests(&mut self, wanted: &TestLogins) {
        self.update_targets();

        for (node, peer) in &mut self.peers {
            let is_allowed = wanted.nodes.iter().any(|name| name == node.as_str());
            let Some(target) = peer.request(is_allowed, wanted.must_be_fresh, boottime_ms()) else {
                continue;
            };

            let (node, test, permits) = (
                node.clone(),
                Arc::clone(&self.test),
                Arc::clone(&self.permits),
            );
            self.running.spawn(async move {
                let _permit = permits.acquire().await;
                spawn_blocking(move || (node.clone(), test(&node, &target))).await
            });
        }
    }

    /// Stores the result of a login, and saves a long pause.
    fn end_test(&mut self, node: NodeName, result: Login) {
        let peer = self.peers.entry(node).or_default();
        peer.end(result, boottime_ms());

        if peer.has_risky_failure()
            && let Ok(json) = serde_json::to_string(&self.peers)
            && let Err(error) = std::fs::write(&self.pauses, json)
        {
            tracing::warn!("cannot write {}: {error}", self.pauses.display());
        }
    }

    /// Answers the requests that are ready. Returns the results if they have changed or are due.
    fn report(&mut self) -> Option<Logins> {
        let (now, now_ms) = (Instant::now(), boottime_ms());
        let is_busy = self.peers.values().any(Peer::is_running);
        let ready = Vec::from_iter(
            self.waiting
                .extract_if(.., |request| !is_busy || request.until <= now),
        );

        // A login is not late while its verdict still waits.
        if ready.is_empty() && !self.waiting.is_empty() {
            return None;
        }

        let mut results = Logins::new();
        for (node, peer) in &self.peers {
            if let Some(state) = peer.state(now_ms) {
                results.insert(node.clone(), state);
            }
        }

        for request in ready {
            // The caller can have gone.
            let _ = request.done.send(results.clone());
        }

        if let Some((reported, at_ms)) = &self.reported
            && *reported == results
            && now_ms < at_ms + Family::Logins.read_every_s() * 1_000
        {
            return None;
        }
        self.reported = Some((results.clone(), now_ms));
        Some(results)
    }
}

/// Returns the nodes to which a guest of this node could migrate.
fn migration_targets(facts: &Snapshot) -> Option<BTreeMap<NodeName, Target>> {
    let members = facts.members()?;
    if facts.guests()?.here.is_empty() || facts.fact(Family::Ha)?.read_state().failed.is_some() {
        return None;
    }

    let datacenter = facts.ha().and_then(|ha| ha.config.datacenter.as_ref());
    let network = datacenter.and_then(|settings| settings.migration_network.as_ref());

    let mut targets = BTreeMap::new();
    for node in &members.nodes {
        if node.online == Some(true)
            && node.name != *members.node_name.as_ref()?
            && let Some(address) = node.ip
        {
            let target = Target {
                address,
                migration_network: network.cloned(),
            };
            targets.insert(node.name.clone(), target);
        }
    }
    Some(targets)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use facts::proxmox::logins::{FailureKind, LoginFailure};
    use proto::fact::ReadFact;

    use super::*;

    const MEMBERS: &str = r#"{"node_name":"a","nodes":[
        {"name":"a","online":true,"ip":"10.0.0.1"},
        {"name":"b","online":true,"ip":"10.0.0.2"},
        {"name":"c","online":false,"ip":"10.0.0.3"}]}"#;

    fn start(dir: &Path, has_guest: bool) -> (LoginTester, LoginHandle) {
        let mut guests = facts::proxmox::guests::Guests::default();
        if has_guest {
            guests
                .here
                .push(serde_json::from_str(r#"{"id":100,"kind":"qemu"}"#).unwrap());
        }

        let guests = serde_json::to_string(&guests).unwrap();
        let at = jiff::Timestamp::UNIX_EPOCH;
        let latest_facts = LatestFacts::default();
        for fact in [
            Family::Members.known(MEMBERS, at, Vec::new()).unwrap(),
            Family::Guests.known(&guests, at, Vec::new()).unwrap(),
            Family::Ha.absent(),
        ] {
            latest_facts.post(ReadFact {
                fact: Arc::new(fact),
                read_at_boottime_ms: 0,
            });
        }
        let timeouts = Timeouts::new(Timeouts::FOR_DAEMON);
        LoginTester::new(&timeouts, latest_facts, dir.join("pauses"))
    }

    /// Returns what a verdict sees that allows these nodes, if each login now has this result.
    async fn ask(
        (tester, handle): &mut (LoginTester, LoginHandle),
        nodes: &[&str],
        result: Login,
    ) -> Vec<Login> {
        let wanted = TestLogins {
            nodes: nodes.iter().map(ToString::to_string).collect(),
            must_be_fresh: true,
        };
        tester.test = Arc::new(move |_, _| result.clone());
        let run = async {
            loop {
                tester.next().await;
            }
        };
        tokio::select! {
            answer = handle.test(wanted, Instant::now() + Duration::from_secs(600)) => assert!(answer.is_some()),
            () = run => {}
        }
        tester.reported.clone().unwrap().0.into_values().collect()
    }

    fn denied() -> Login {
        Login::Fails(LoginFailure::new(FailureKind::Denied, "no"))
    }

    #[tokio::test]
    async fn no_login_without_a_request() {
        let dir = tempfile::tempdir().unwrap();
        let (mut tester, _handle) = start(dir.path(), true);
        tester.next().await;

        assert!(tester.running.is_empty());
        assert!(
            tester
                .reported
                .unwrap()
                .0
                .into_values()
                .eq([Login::Untried])
        );
    }

    #[tokio::test]
    async fn collector_can_only_select_among_the_members() {
        let dir = tempfile::tempdir().unwrap();
        let mut agent = start(dir.path(), true);
        assert_eq!(ask(&mut agent, &["a", "c", "outside"], denied()).await, []);
        assert_eq!(ask(&mut agent, &["b"], Login::Works).await, [Login::Works]);
    }

    #[tokio::test]
    async fn pause_after_a_refusal_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        for result in [denied(), Login::Works] {
            let mut agent = start(dir.path(), true);
            assert_eq!(ask(&mut agent, &["b"], result).await, [denied()]);
        }
    }

    #[tokio::test]
    async fn node_without_guests_tests_nothing() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(
            ask(&mut start(dir.path(), false), &["b"], Login::Works).await,
            []
        );
    }
}
