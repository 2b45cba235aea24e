//! The probes that a collector can run on this node: a fixed list that changes nothing. Each kind
//! is rate-limited, and Ceph probes run one at a time. Unknown or too frequent probes get an error.

pub(crate) mod guest_ports;
pub(crate) mod logins;
pub(crate) mod network_test;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::network::active_tests::Step;
use facts::parse::ceph;
use facts::proxmox::ceph::{DaemonKind, OkToStop};
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::{Facts as _, Family};
use proto::v1;
use proto::v1::probe::Question;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::{timeout, timeout_at};

use crate::host::notify;
use crate::host::{Host, Timeouts, ToolOutput};
use crate::probe::logins::LoginHandle;
use crate::probe::network_test::{Snapshot, TesterHandle};
use crate::process::clock::boottime_ms_at;
use crate::process::lock::locked;
use crate::source::latest_facts::LatestFacts;
use crate::source::proxmox::pve_version::CounterChecks;
use crate::source::wakes::Wakes;
use crate::source::{self, Wake, rehearsal};

/// Maximum number of Ceph probes per daemon kind within `RATE_WINDOW`.
const MAX_CEPH_PROBES: usize = 240;
/// The limit for `/etc/pve` probes, each of which is one small read.
const MAX_ETC_PVE_PROBES: usize = 600;
/// The limit for the steps of frame tests. A turn takes two at most, and over a second.
const MAX_FRAME_STEPS: usize = 120;
/// The limit for notifications. Each costs about a second of processor time.
const MAX_NOTIFICATIONS: usize = 30;
const RATE_WINDOW: Duration = Duration::from_secs(60);
/// Time limit for an `/etc/pve` probe. A healthy file system answers in about a millisecond.
const ETC_PVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an answer waits for the guests and the test logins, or for a rehearsal. The collector waits 8 s.
const GUESTS_TIMEOUT: Duration = Duration::from_millis(5_500);
const REPORT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long an answer waits for Ceph's state. The collector waits 7 s.
const CEPH_STATE_TIMEOUT: Duration = Duration::from_secs(6);
/// The questions of one verdict share a reading of Ceph's state that is at most this old.
const CEPH_STATE_SHARED_MS: u64 = 1_000;
/// Verdicts share a reading of the packet filters, of the next boot or of the memory that is at most this old.
const READING_SHARED_MS: u64 = 5_000;
/// Maximum number of daemons in one probe.
const MAX_IDS: usize = 64;
const MAX_ID_BYTES: usize = 64;

/// The reason why a probe is not answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum ProbeRefusal {
    #[error(
        "unknown probe; this agent supports only the /etc/pve check, network tests, the check of guests, the rehearsal, notifications, and ceph ok-to-stop"
    )]
    Unknown,
    #[error("asked {limit} times in {} s; ask again later", RATE_WINDOW.as_secs())]
    TooOften { limit: usize },
    #[error("name 1 to {MAX_IDS} daemons")]
    HowMany,
    #[error("{id:?} is not the name or number of a daemon")]
    Id { id: String },
    #[error("/etc/pve did not answer within {} s", ETC_PVE_TIMEOUT.as_secs())]
    EtcPveHangs,
    #[error("ceph is not set up on this node")]
    NoCeph,
    #[error("Ceph's health could not be read again")]
    NoCephState,
    #[error("Ceph's monitors know no daemon {id:?}")]
    NoSuchDaemon { id: String },
    #[error("ceph says yes, but exits with an error")]
    Contradicts,
    #[error(transparent)]
    Failed(#[from] ReadError),
}

impl From<ProbeRefusal> for ReadError {
    fn from(refusal: ProbeRefusal) -> Self {
        let kind = match &refusal {
            ProbeRefusal::Failed(error) => error.kind,
            ProbeRefusal::EtcPveHangs => ReadErrorKind::Timeout,
            ProbeRefusal::Contradicts => ReadErrorKind::Malformed,
            ProbeRefusal::Unknown
            | ProbeRefusal::TooOften { .. }
            | ProbeRefusal::HowMany
            | ProbeRefusal::Id { .. }
            | ProbeRefusal::NoCeph
            | ProbeRefusal::NoCephState
            | ProbeRefusal::NoSuchDaemon { .. } => ReadErrorKind::Other,
        };
        Self::caused_by(kind, &refusal)
    }
}

/// A kind of probe with its own rate limit. Ceph's daemon kinds are limited separately, because
/// checking one node needs a probe for each of them.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ProbeKind {
    Guests,
    Rehearsal,
    EtcPve,
    CephOkToStop(DaemonKind),
    Echo,
    Frames,
    Notify,
}

impl ProbeKind {
    /// Returns the maximum number of probes of this kind per minute.
    fn limit(&self) -> usize {
        match self {
            Self::EtcPve | Self::Echo | Self::Guests | Self::Rehearsal => MAX_ETC_PVE_PROBES,
            Self::Frames => MAX_FRAME_STEPS,
            Self::Notify => MAX_NOTIFICATIONS,
            Self::CephOkToStop(_) => MAX_CEPH_PROBES,
        }
    }
}

/// Answers the collector's probes. Clones share the rate limits.
#[derive(Debug, Clone)]
pub(crate) struct Prober {
    timeouts: Timeouts,
    latest_facts: LatestFacts,
    counter_checks: CounterChecks,
    wakes: Wakes,
    tester: TesterHandle,
    logins: LoginHandle,
    /// Allows one Ceph probe at a time.
    ceph_lock: Arc<tokio::sync::Mutex<()>>,
    history: Arc<Mutex<ProbeHistory>>,
}

impl Prober {
    pub(crate) fn new(
        timeouts: Timeouts,
        latest_facts: LatestFacts,
        counter_checks: CounterChecks,
        wakes: Wakes,
        tester: TesterHandle,
        logins: LoginHandle,
    ) -> Self {
        Self {
            timeouts,
            latest_facts,
            counter_checks,
            wakes,
            tester,
            logins,
            ceph_lock: Arc::default(),
            history: Arc::default(),
        }
    }

    pub(crate) async fn answer(&self, probe: v1::Probe) -> v1::ProbeAnswer {
        let id = probe.id;
        let answer = match self.run(probe).await {
            Ok(json) => v1::probe_answer::Answer::Json(json),
            Err(refusal) => v1::probe_answer::Answer::Failed(ReadError::from(refusal).into()),
        };
        v1::ProbeAnswer {
            id,
            answer: Some(answer),
        }
    }

    /// Validates and runs a probe, and returns its answer as JSON.
    async fn run(&self, probe: v1::Probe) -> Result<String, ProbeRefusal> {
        let admit = |kind| locked(&self.history).admit(kind, Instant::now());
        match probe.question.ok_or(ProbeRefusal::Unknown)? {
            Question::EtcPve(_) => {
                admit(ProbeKind::EtcPve)?;
                check_etc_pve(&self.counter_checks, &self.latest_facts).await
            }
            Question::CheckGuests(check) => {
                admit(ProbeKind::Guests)?;
                self.check_guests(check.logins.unwrap_or_default()).await
            }
            Question::Rehearse(rehearse) => {
                admit(ProbeKind::Rehearsal)?;
                Ok(self.rehearse(&rehearse.leaving).await.to_string())
            }
            Question::NetworkTest(test) => {
                let step = serde_json::from_str(&test.step_json).map_err(refusal_from_error)?;
                admit(match step {
                    Step::Echo => ProbeKind::Echo,
                    _ => ProbeKind::Frames,
                })?;
                self.network_test(step).await
            }
            Question::Notify(request) => {
                let notification =
                    serde_json::from_str(&request.notification_json).map_err(refusal_from_error)?;
                admit(ProbeKind::Notify)?;
                let outcome = notify::send(&notification).await;
                serde_json::to_string(&outcome.map_err(refusal_from_error)?)
                    .map_err(refusal_from_error)
            }
            Question::CephOkToStop(ceph) => {
                let (what, ids) = parse_ceph(ceph)?;
                admit(ProbeKind::CephOkToStop(what.clone()))?;
                let (state, answer) = tokio::join!(self.read_ceph(), self.ask_ceph(what, ids));
                let answer = answer?;
                // A yes says nothing about flags such as `noup`, so it needs the state. A no stands alone.
                if answer.ok == Some(true) {
                    state?;
                }
                serde_json::to_string(&answer).map_err(refusal_from_error)
            }
        }
    }

    /// Has Ceph's state read again, and waits until it is published.
    async fn read_ceph(&self) -> Result<(), ProbeRefusal> {
        let since_ms = boottime_ms_at(Instant::now()).saturating_sub(CEPH_STATE_SHARED_MS);
        let last = self.latest_facts.newest(Family::Ceph);
        if last.is_some_and(|read| read.read_at_boottime_ms < since_ms) {
            self.wakes.wake(Wake::Ceph);
        }

        let published = self
            .latest_facts
            .wait_for_reading_since(Family::Ceph, since_ms);
        let is_new = timeout(CEPH_STATE_TIMEOUT, published).await.is_ok();
        let newest = Snapshot::of(&self.latest_facts, &[Family::Ceph]);
        match newest.ceph() {
            Some(ceph) if is_new && ceph.health.is_some() => Ok(()),
            _ => Err(ProbeRefusal::NoCephState),
        }
    }

    /// Runs `ok-to-stop` on a blocking thread, after all earlier Ceph probes have ended.
    async fn ask_ceph(&self, what: DaemonKind, ids: Vec<String>) -> Result<OkToStop, ProbeRefusal> {
        let guard = Arc::clone(&self.ceph_lock).lock_owned().await;
        let is_listed = are_daemons_listed(&self.latest_facts, &what, &ids);
        let timeouts = self.timeouts.clone();

        let task = spawn_blocking(move || {
            let answer = ok_to_stop(&Host::live(&timeouts), what, &ids, is_listed);
            drop(guard);
            answer
        });
        task.await.map_err(refusal_from_error)?
    }

    /// Looks for the guests' disks, tests the logins and reads the next boot. Answers whether the results were published in time.
    async fn check_guests(&self, logins: v1::TestLogins) -> Result<String, ProbeRefusal> {
        let until = tokio::time::Instant::now() + GUESTS_TIMEOUT;
        self.counter_checks.request_guests();
        check_etc_pve(&self.counter_checks, &self.latest_facts).await?;

        let changed_ms = self.counter_checks.changed_ms(Wake::Guests);
        // No earlier reading will do: a script asks right after its edit (machine `grub-password-hardening`).
        let boot = self.read_again(Family::Boot, Wake::NextBoot, 0);
        let (has_logins, has_boot) =
            tokio::join!(self.test_logins(logins, until), timeout_at(until, boot));

        let read = self
            .latest_facts
            .wait_for_reading_since(Family::Guests, changed_ms);
        let has_guests = timeout_at(until, read).await.is_ok();
        Ok((has_guests && has_logins && has_boot == Ok(true)).to_string())
    }

    /// Has the steps of a boot tried. Returns whether the results were published in time.
    async fn rehearse(&self, leaving: &[String]) -> bool {
        // A source that is turned off or hangs has no old result that could pass for a new one.
        let last = self.latest_facts.newest(Family::Rehearsal);
        let is_failed = last.is_some_and(|read| read.fact.read_state().failed.is_some());

        rehearsal::ask_for(leaving.iter().filter_map(|name| NodeName::new(name).ok()));
        let asked_ms = boottime_ms_at(Instant::now());
        self.wakes.wake(Wake::Rehearsal);

        let published = self
            .latest_facts
            .wait_for_reading_since(Family::Rehearsal, asked_ms);
        let rehearsed = async { is_failed || timeout(GUESTS_TIMEOUT, published).await.is_ok() };
        let filters = self.read_again(Family::Filters, Wake::Filters, READING_SHARED_MS);
        // Guests need free memory where they arrive.
        let memory = self.read_again(Family::Host, Wake::Load, READING_SHARED_MS);
        tokio::join!(rehearsed, filters, memory) == (true, true, true)
    }

    /// Has a source read, unless that was done in the last `shared_ms`. Returns whether its reading is published.
    async fn read_again(&self, family: Family, wake: Wake, shared_ms: u64) -> bool {
        let since_ms = boottime_ms_at(Instant::now()).saturating_sub(shared_ms);
        let Some(last) = self.latest_facts.newest(family) else {
            return true;
        };
        if last.read_at_boottime_ms >= since_ms || !last.fact.read_state().known {
            return true;
        }

        self.wakes.wake(wake);
        let published = self.latest_facts.wait_for_reading_since(family, since_ms);
        timeout(GUESTS_TIMEOUT, published).await.is_ok()
    }

    /// Tests the ssh logins. Returns whether the published results are those of this request.
    async fn test_logins(&self, wanted: v1::TestLogins, until: tokio::time::Instant) -> bool {
        let newest = || Snapshot::of(&self.latest_facts, &[Family::Logins]);
        let Some(results) = self.logins.test(wanted, until).await else {
            // If the tests are turned off, there is no older result to mistake for a new one.
            return newest().logins().is_none();
        };

        let mut posts = self.latest_facts.listen();
        let published =
            async { while newest().logins() != Some(&results) && posts.changed().await.is_ok() {} };
        timeout(REPORT_TIMEOUT, published).await.is_ok()
    }

    /// Runs a step of a network test, and waits until its results are published.
    async fn network_test(&self, step: Step) -> Result<String, ProbeRefusal> {
        let asked_ms = boottime_ms_at(Instant::now());
        let answer = self.tester.ask(step).await;
        let published = self
            .latest_facts
            .wait_for_reading_since(Family::Tests, asked_ms);
        let _ = timeout(REPORT_TIMEOUT, published).await;

        let answer = answer.map_err(refusal_from_error)?;
        serde_json::to_string(&answer).map_err(refusal_from_error)
    }
}

/// Checks that `/etc/pve` answers, and waits until recent changes there are published.
async fn check_etc_pve(
    counter_checks: &CounterChecks,
    latest_facts: &LatestFacts,
) -> Result<String, ProbeRefusal> {
    let check = timeout(ETC_PVE_TIMEOUT, counter_checks.check_now()).await;
    let check = check.map_err(|_| ProbeRefusal::EtcPveHangs)?;
    if let Some(error) = check.failed {
        return Err(error.into());
    }

    let reported = async {
        for (kind, family) in [
            (Wake::Pve, Family::Ha),
            (Wake::Pve, Family::CorosyncConf),
            (Wake::Pve, Family::Storage),
            (Wake::Guests, Family::Guests),
            (Wake::Boot, Family::Boot),
        ] {
            let changed_ms = counter_checks.changed_ms(kind);
            latest_facts
                .wait_for_reading_since(family, changed_ms)
                .await;
        }
    };
    // Continue after a timeout: the collector can tell from the age of the data that it is stale.
    let _ = timeout(REPORT_TIMEOUT, reported).await;
    Ok("true".to_owned())
}

/// The times of recent probes, by kind.
#[derive(Debug, Default)]
struct ProbeHistory {
    times: VecDeque<(ProbeKind, Instant)>,
}

impl ProbeHistory {
    /// Counts a probe, or refuses it if its kind has reached the rate limit.
    fn admit(&mut self, kind: ProbeKind, now: Instant) -> Result<(), ProbeRefusal> {
        self.times
            .retain(|(_, at)| now.saturating_duration_since(*at) < RATE_WINDOW);
        let limit = kind.limit();
        if self.times.iter().filter(|(of, _)| of == &kind).count() >= limit {
            return Err(ProbeRefusal::TooOften { limit });
        }
        self.times.push_back((kind, now));
        Ok(())
    }
}

/// Returns the daemons that a question names, if they are valid.
fn parse_ceph(ceph: v1::CephOkToStop) -> Result<(DaemonKind, Vec<String>), ProbeRefusal> {
    let what = match ceph.kind() {
        v1::ceph_ok_to_stop::Kind::Mon => DaemonKind::Mon,
        v1::ceph_ok_to_stop::Kind::Osd => DaemonKind::Osd,
        v1::ceph_ok_to_stop::Kind::Mds => DaemonKind::Mds,
        v1::ceph_ok_to_stop::Kind::Unspecified => return Err(ProbeRefusal::Unknown),
    };

    let ids = ceph.ids;
    if ids.is_empty() || ids.len() > MAX_IDS {
        return Err(ProbeRefusal::HowMany);
    }
    if let Some(id) = ids.iter().find(|id| !is_daemon_id(&what, id)) {
        return Err(ProbeRefusal::Id { id: id.clone() });
    }
    Ok((what, ids))
}

fn is_daemon_id(kind: &DaemonKind, id: &str) -> bool {
    match kind {
        DaemonKind::Osd => {
            (1..=9).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_digit())
        }
        _ => is_daemon_name(id),
    }
}

/// Returns whether `id` has only the characters of a daemon name and cannot be taken for an option.
fn is_daemon_name(id: &str) -> bool {
    let is_usual = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    id.len() <= MAX_ID_BYTES
        && id.starts_with(|first: char| first.is_ascii_alphanumeric())
        && id.bytes().all(is_usual)
}

/// Returns whether the last reading of Ceph's state lists all of these daemons.
fn are_daemons_listed(latest_facts: &LatestFacts, what: &DaemonKind, ids: &[String]) -> bool {
    let newest = Snapshot::of(latest_facts, &[Family::Ceph]);
    let daemons = newest.ceph().and_then(|ceph| ceph.daemons.as_deref());
    let daemons = daemons.unwrap_or_default();
    ids.iter().all(|id| {
        daemons
            .iter()
            .any(|daemon| daemon.kind == *what && daemon.id == *id)
    })
}

/// Runs `ceph … ok-to-stop`. Looks the daemons up first unless they are known to exist, because
/// ceph also says yes for unknown ones.
fn ok_to_stop(
    host: &Host,
    what: DaemonKind,
    ids: &[String],
    is_listed: bool,
) -> Result<OkToStop, ProbeRefusal> {
    if !source::proxmox::ceph::is_set_up(host) {
        return Err(ProbeRefusal::NoCeph);
    }
    if !is_listed {
        let known = daemons_known_to_ceph(host, &what)?;
        if let Some(id) = ids.iter().find(|id| !known.contains(id)) {
            return Err(ProbeRefusal::NoSuchDaemon { id: id.clone() });
        }
    }

    let prefix = format!("{what} ok-to-stop");
    let output = run_ceph_command(host, json!({"prefix": prefix, "ids": ids}))?;
    let is_success = output.is_success;
    // Take the daemon ids from ceph's output, not from the request: an approval covers only the
    // daemons that it names.
    let answer = ceph::ok_to_stop::parse(what, &output.text()).map_err(ReadError::from)?;

    // Reject output that says "ok to stop" although `ceph` exited with an error.
    if answer.ok == Some(true) && !is_success {
        return Err(ProbeRefusal::Contradicts);
    }
    Ok(answer)
}

/// Returns all daemons of one kind that the monitors know.
fn daemons_known_to_ceph(host: &Host, what: &DaemonKind) -> Result<Vec<String>, ProbeRefusal> {
    let prefix = match what {
        // A monitor that never joined has no host, but is still in the monitor map.
        DaemonKind::Mon => "quorum_status",
        _ => "node ls",
    };
    let output = run_ceph_command(host, json!({"prefix": prefix, "format": "json"}))?;
    let output = ceph::parse(&output.text()).map_err(ReadError::from)?;

    if *what == DaemonKind::Mon {
        let mons = output.monmap.and_then(|map| map.mons).into_iter().flatten();
        return Ok(mons.map(|mon| mon.name).collect());
    }

    let mut ids = Vec::new();
    for daemon in output.daemons.unwrap_or_default() {
        if daemon.kind == *what {
            ids.push(daemon.id);
        }
    }
    Ok(ids)
}

fn run_ceph_command(host: &Host, command: Value) -> Result<ToolOutput, ProbeRefusal> {
    host.ask_ceph(&[command])
        .map_err(|error| ReadError::from(&error))?
        .ok_or(ProbeRefusal::NoCeph)
}

fn refusal_from_error(error: impl std::error::Error) -> ProbeRefusal {
    ReadError::caused_by(ReadErrorKind::Other, &error).into()
}

#[cfg(test)]
mod tests;
