//! Tests the ssh logins that a migration from this node needs: before a verdict, and rarely otherwise.
//!
//! The targets come from `/etc/pve`. A collector can only ask for a repetition, within the limits of
//! [`schedule`].

mod schedule;
mod ssh;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use facts::logins::{Login, Logins};
use facts::name::NodeName;
use facts::reading::Reading;
use facts::report::{Fact, Facts as _, Family};
use jiff::Timestamp;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::clock::boottime_ms;
use crate::host::{Host, Timeouts};
use crate::latest_facts::LatestFacts;
use crate::network_test::{Snapshot, tolerates_failed_logins};
use schedule::{Peer, Target};

const MAX_AT_ONCE: usize = 8;
const MAX_WAITING: usize = 8;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Request {
    until: Instant,
    done: oneshot::Sender<Logins>,
}

/// Asks a [`LoginTester`] for new results. The default has no tester.
#[derive(Debug, Clone, Default)]
pub(crate) struct LoginHandle(Option<mpsc::Sender<Request>>);

impl LoginHandle {
    /// Repeats the tests, but waits only until `until`. The results are also reported as a fact.
    pub(crate) async fn repeat(&self, until: Instant) -> Option<Logins> {
        let (done, reported) = oneshot::channel();
        self.0.as_ref()?.try_send(Request { until, done }).ok()?;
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
    running: JoinSet<(NodeName, Login)>,
    requests: mpsc::Receiver<Request>,
    waiting: Vec<Request>,
    /// The last report, and its time.
    reported: Option<(Logins, u64)>,
}

impl std::fmt::Debug for LoginTester {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.peers.fmt(f)
    }
}

impl LoginTester {
    pub(crate) fn new(
        timeouts: &Timeouts,
        latest_facts: LatestFacts,
        pauses: PathBuf,
    ) -> (Self, LoginHandle) {
        let saved = std::fs::read_to_string(&pauses).unwrap_or_default();
        let mut peers: BTreeMap<NodeName, Peer> = serde_json::from_str(&saved).unwrap_or_default();
        peers.retain(|_, peer| peer.is_paused_at(boottime_ms()));

        let timeouts = timeouts.for_slow_commands(MAX_AT_ONCE, LOGIN_TIMEOUT);
        let (sender, requests) = mpsc::channel(MAX_WAITING);
        let tester = Self {
            test: Arc::new(move |node, target| test_login(&Host::live(&timeouts), node, target)),
            latest_facts,
            pauses,
            peers,
            running: JoinSet::new(),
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
            self.begin_tests();
            if let Some(value) = self.report() {
                return Fact::Logins(Reading::Known {
                    value,
                    at: Timestamp::now(),
                    problems: Vec::new(),
                });
            }

            let deadlines = self.waiting.iter().map(|request| request.until);
            let wake = deadlines.fold(Instant::now() + POLL_INTERVAL, Instant::min);
            tokio::select! {
                () = sleep_until(wake) => {}
                Some(Ok((node, result))) = self.running.join_next() => self.end_test(node, result),
                Some(request) = self.requests.recv(), if self.waiting.len() < MAX_WAITING => {
                    self.peers.values_mut().for_each(Peer::request);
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
            peer.set_target(targets.get(node).cloned());
        }
    }

    /// Starts the logins that are due, up to [`MAX_AT_ONCE`].
    fn begin_tests(&mut self) {
        for (node, peer) in &mut self.peers {
            if self.running.len() < MAX_AT_ONCE
                && let Some(target) = peer.begin(boottime_ms())
            {
                let (node, test) = (node.clone(), Arc::clone(&self.test));
                self.running
                    .spawn_blocking(move || (node.clone(), test(&node, &target)));
            }
        }
    }

    /// Stores the result of a login. If it pauses further tests, the pause is saved to disk.
    fn end_test(&mut self, node: NodeName, result: Login) {
        let count = self.peers.len() as u64;
        let peer = self.peers.entry(node).or_default();
        peer.end(result, count, boottime_ms());

        if peer.is_paused()
            && let Ok(json) = serde_json::to_string(&self.peers)
            && let Err(error) = std::fs::write(&self.pauses, json)
        {
            tracing::warn!("cannot write {}: {error}", self.pauses.display());
        }
    }

    /// Answers the requests that are ready. Returns the results if they have changed or are due.
    fn report(&mut self) -> Option<Logins> {
        let (now, now_ms) = (Instant::now(), boottime_ms());
        let is_busy = self.peers.values().any(Peer::is_busy);
        let ready = Vec::from_iter(
            self.waiting
                .extract_if(.., |request| !is_busy || request.until <= now),
        );

        let mut results = Logins::new();
        for (node, peer) in &mut self.peers {
            if !ready.is_empty() {
                peer.discard_stale_success(now_ms);
            }
            if let Some(result) = &peer.result {
                results.insert(node.clone(), result.clone());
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

/// Logs in at `node`. A failure that could get this node banned there pauses further tests.
fn test_login(host: &Host, node: &NodeName, target: &Target) -> Login {
    let Err(mut failure) = ssh::log_in(host, node, target) else {
        return Login::Works;
    };

    failure.is_paused = failure.kind.looks_like_an_attack() && !tolerates_failed_logins(host, node);
    Login::Fails(failure)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use facts::logins::{FailureKind, LoginFailure};
    use proto::fact::ReadFact;

    use super::*;

    const MEMBERS: &str = r#"{"node_name":"a","nodes":[
        {"name":"a","online":true,"ip":"10.0.0.1"},
        {"name":"b","online":true,"ip":"10.0.0.2"},
        {"name":"c","online":false,"ip":"10.0.0.3"}]}"#;

    fn start(dir: &Path, has_guest: bool) -> (LoginTester, LoginHandle) {
        let mut guests = facts::guests::Guests::default();
        if has_guest {
            guests
                .here
                .push(serde_json::from_str(r#"{"id":100,"kind":"qemu"}"#).unwrap());
        }

        let guests = serde_json::to_string(&guests).unwrap();
        let at = Timestamp::UNIX_EPOCH;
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

    /// Returns what a verdict sees if each login now has this result.
    async fn ask((tester, handle): &mut (LoginTester, LoginHandle), result: Login) -> Vec<Login> {
        tester.test = Arc::new(move |_, _| result.clone());
        let run = async {
            loop {
                tester.next().await;
            }
        };
        tokio::select! {
            answer = handle.repeat(Instant::now() + Duration::from_secs(600)) => assert!(answer.is_some()),
            () = run => {}
        }
        tester.reported.clone().unwrap().0.into_values().collect()
    }

    fn denied() -> Login {
        Login::Fails(LoginFailure {
            is_paused: true,
            ..LoginFailure::new(FailureKind::Denied, "no")
        })
    }

    #[tokio::test]
    async fn request_sees_a_new_refusal_whose_pause_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let mut agent = start(dir.path(), true);
        assert_eq!(ask(&mut agent, Login::Works).await, [Login::Works]);
        assert_eq!(ask(&mut agent, denied()).await, [denied()]);

        let mut agent = start(dir.path(), true);
        assert_eq!(ask(&mut agent, Login::Works).await, [denied()]);
    }

    #[tokio::test]
    async fn node_without_guests_tests_nothing() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(ask(&mut start(dir.path(), false), Login::Works).await, []);
    }
}
