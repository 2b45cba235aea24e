//! `quorate-agent run`: the daemon on a node.
//!
//! One thread runs all async tasks. Sources are read on short-lived blocking threads. Data flows
//! one way: from the sources to the hub, which holds the node's report, and on to the collector.

mod change_writer;
mod files;
mod hub;
pub(crate) mod last_working;
mod limits;
mod malloc_env;
mod proxy;
mod sampler;
mod socket;
mod source_set;
mod systemd;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use facts::name::without_domain;
use facts::report::reading::Reading;
use facts::report::{Fact, NodeReport};
use facts::text::error_chain;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::config::Config;
use crate::daemon::last_working::LastWorking;
use crate::host::{Host, Timeouts};
use crate::probe::Prober;
use crate::probe::guest_ports::GuestPortWatcher;
use crate::probe::logins::LoginTester;
use crate::probe::network_test::{Tester, TesterOptions};
use crate::process::exit::print_result;
use crate::process::log;
use crate::process::privilege;
use crate::process::runtime::runtime;
use crate::source;
use crate::source::journal::follow::SharedSpool;
use crate::source::latest_facts::LatestFacts;
use crate::source::proxmox::pve_version::CounterChecks;
use crate::source::system::power::is_shutting_down;
use crate::source::wakes::Wakes;
use crate::spool::{Spool, SpoolError};
use crate::uplink::{self, Uplink};
use change_writer::ChangeWriter;
use hub::{Hub, HubEvent};
use limits::Limits;
use proto::fact::ReadFact;
use socket::{Socket, SocketQuestion, SocketRequest};
use source_set::{SourceSet, SourceSetOptions};
use systemd::SystemdNotifier;

/// Maximum number of socket requests waiting for the main loop.
const MAX_REQUESTS: usize = 8;
/// The time for the last report. It is shorter than the unit's `TimeoutStopSec=`.
const STOP_TIMEOUT: Duration = Duration::from_millis(800);
/// The time for the gRPC transport to write the messages that it has taken. It confirms nothing.
const TRANSPORT_FLUSH: Duration = Duration::from_millis(20);
const BYTES_PER_MIB: u64 = 1 << 20;

/// Runs the agent until SIGTERM
///
/// Watches this node, reports to the collector, and answers root on its socket. It keeps journal entries in its state
/// directory. It changes nothing on the node.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Read the configuration FILE instead of /etc/quorate/agent.toml
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    malloc_env::reexec();
    print_result(run_daemon(args).map(|()| Vec::new()))
}

/// Runs the agent. Startup errors are reported before any source starts.
fn run_daemon(args: &Args) -> anyhow::Result<()> {
    let began = Instant::now();
    log::init();
    let config = Config::read(args.config.as_deref())?;
    for ignored in &config.ignored {
        tracing::warn!("{ignored}");
    }

    // Leave the initial working directory: its file system may hang or need to be unmounted.
    std::env::set_current_dir("/").context("cannot change directory to /")?;
    socket::create_directory(&config.socket)?;
    let lanes = config.socket.with_extension("lanes");
    let timeouts = Timeouts::new(Timeouts::FOR_DAEMON).with_lanes_in(lanes);

    for blind_spot in privilege::blind_spots() {
        tracing::warn!("{blind_spot}");
    }

    source::boot::open_baseline(&Host::live(&timeouts), &config.state_dir, true);
    let state = AgentState::open(&config, &timeouts)?;
    let (tester, tester_handle) = Tester::new(TesterOptions {
        state_dir: config.state_dir.clone(),
        timeouts: timeouts.clone(),
        latest_facts: state.latest_facts.clone(),
        has_echo_tests: config.tests.echo,
    });
    let pauses = config.socket.with_extension("logins");
    let (logins, login_handle) = LoginTester::new(&timeouts, state.latest_facts.clone(), pauses);

    let runtime = runtime().context("the runtime cannot start")?;
    let ended = runtime.block_on(async {
        let socket = Socket::listen(&config.socket)?;
        let (request_sender, requests) = mpsc::channel(MAX_REQUESTS);
        tokio::spawn(socket.serve(request_sender, config.state_dir.clone()));

        let counter_checks = CounterChecks::default();
        let wakes = Wakes::default();
        let sources = SourceSet::open(SourceSetOptions {
            timeouts: timeouts.clone(),
            disabled: config.disabled_sources(),
            journal: config.journal_settings(),
            spool: state.spool.as_ref().ok().map(Arc::clone),
            limits: state.limits.clone(),
            counter_checks: counter_checks.clone(),
            wakes: wakes.clone(),
            tester,
            guest_ports: GuestPortWatcher::new(&config, &timeouts, &state.latest_facts, &wakes),
            logins,
        })?;
        let prober = Prober::new(
            timeouts.clone(),
            state.latest_facts.clone(),
            counter_checks,
            wakes,
            tester_handle,
            login_handle,
        );
        let uplink = Uplink::begin(uplink::UplinkOptions {
            state_dir: config.state_dir.clone(),
            root: PathBuf::from("/"),
            timeouts: timeouts.clone(),
            latest_facts: state.latest_facts.clone(),
            prober,
            spool: state.spool.as_ref().ok().map(Arc::clone),
        });

        let answerer = SocketAnswerer {
            requests,
            timeouts,
            uplink,
        };
        main_loop(sources, answerer, state, began).await
    });

    // Do not wait for blocking threads: a hanging read must not keep the agent from stopping.
    runtime.shutdown_background();
    ended
}

/// The main loop: handles events and socket requests until a signal stops the agent.
async fn main_loop(
    mut sources: SourceSet,
    mut answerer: SocketAnswerer,
    mut state: AgentState,
    began: Instant,
) -> anyhow::Result<()> {
    let mut hub = Hub::new();
    let spool = state.spool.as_ref().ok().map(Arc::clone);
    let mut writer = spool.map(|spool| ChangeWriter::begin(spool, state.limits.clone()));
    let mut is_ready = false;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut systemd = SystemdNotifier::begin();

    loop {
        tokio::select! {
            event = sources.next() => {
                let Some(mut event) = event else { break };
                state.add_agent_data(&mut event);
                let family = event.fact.family();
                state.publish(event, &mut hub, writer.as_mut());
                state.last_working.update(family, hub.report());
                if !is_ready && hub.unread_families().next().is_none() {
                    is_ready = true;
                    let ms = began.elapsed().as_secs_f64() * 1000.0;
                    tracing::info!("ready in {ms:.1} ms");
                }
            }
            Some(request) = answerer.requests.recv() => answerer.answer(request, hub.report()),
            () = systemd.ping_due() => systemd.ping(&hub, &answerer.uplink),
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }

    systemd.report_stopping();
    // A hung disk, systemd or collector must not keep the agent from stopping.
    let reported = state.report_stop(&mut hub, writer, &answerer);
    let _ = timeout(STOP_TIMEOUT, reported).await;
    Ok(())
}

/// Answers the questions from the agent's socket.
struct SocketAnswerer {
    requests: mpsc::Receiver<SocketRequest>,
    timeouts: Timeouts,
    uplink: Uplink,
}

/// The running agent's internal state: its event queue, limit counters and data to send.
struct AgentState {
    /// The on-disk event queue, or a message that explains why events are not stored.
    spool: Result<SharedSpool, String>,
    limits: Limits,
    latest_facts: LatestFacts,
    last_working: LastWorking,
}

impl AgentState {
    fn open(config: &Config, timeouts: &Timeouts) -> anyhow::Result<Self> {
        Ok(Self {
            spool: open_spool(config)?,
            limits: Limits::default(),
            latest_facts: LatestFacts::default(),
            last_working: LastWorking::open(&config.state_dir, timeouts),
        })
    }

    /// Sends the power state once more, and flushes the events. If the node is shutting down, this
    /// is the last chance to say so.
    async fn report_stop(
        &self,
        hub: &mut Hub,
        mut writer: Option<ChangeWriter>,
        answerer: &SocketAnswerer,
    ) {
        let host = Host::live(&answerer.timeouts);
        if let Ok(power) = spawn_blocking(move || source::system::power::collect(&host)).await
            && is_shutting_down(&power)
        {
            let event = source_set::fact_now(Fact::Power(power));
            self.publish(event, hub, writer.as_mut());
        }

        if let Some(writer) = writer {
            writer.end().await;
        }
        answerer.uplink.wait_until_facts_sent().await;
        sleep(TRANSPORT_FLUSH).await;
    }

    /// Applies `event` to the node's report, stores the resulting changes on disk, and queues the
    /// new reading for the collector.
    fn publish(&self, event: HubEvent, hub: &mut Hub, writer: Option<&mut ChangeWriter>) {
        let family = event.fact.family();
        let changes = hub.replace_fact(*event.fact);

        if let Some(writer) = writer {
            for change in &changes {
                writer.store(change, event.at);
            }
        }

        self.latest_facts.set_dropped_announcements(
            self.limits.count(source_set::LOST_ANNOUNCEMENTS)
                + self.limits.count(change_writer::TOO_FAST),
        );
        self.latest_facts.post(ReadFact {
            fact: Arc::new(hub.report().fact(family)),
            read_at_boottime_ms: event.began_boottime_ms,
        });
    }

    /// Adds data that only the running agent has to a reading: the limits hit, and the event
    /// queue's status. That status is omitted while the queue is locked.
    fn add_agent_data(&self, event: &mut HubEvent) {
        let Fact::Agent(Reading::Known { value, .. }) = &mut *event.fact else {
            return;
        };

        value.limits_hit = self.limits.all();
        self.last_working.copy_into(value);
        match &self.spool {
            Ok(spool) => value.spool = spool.try_lock().ok().map(|spool| spool.state()),
            Err(why) => value.blind_spots.push(why.clone()),
        }
    }
}

/// Opens the spool, the on-disk event queue. On a full or read-only disk the agent keeps running
/// and reports that it stores nothing (the inner error). A spool in use by another agent is fatal
/// (the outer error).
fn open_spool(config: &Config) -> anyhow::Result<Result<SharedSpool, String>> {
    let max_bytes = u64::from(config.spool.max_mib) * BYTES_PER_MIB;
    match Spool::open(&config.spool_dir(), max_bytes) {
        Ok(mut spool) => {
            // Without a name, nothing shows that the spool is another node's, so its events stay.
            if let Ok(host_name) = sysinfo::System::host_name() {
                // On a disk that cannot be written, the spool says so itself.
                drop(spool.claim(without_domain(&host_name)));
            }
            Ok(Ok(Arc::new(Mutex::new(spool))))
        }
        Err(error @ SpoolError::InUse { .. }) => Err(error.into()),
        Err(error) => {
            let why = format!("events are kept in memory only: {}", error_chain(&error));
            tracing::warn!("{why}");
            Ok(Err(why))
        }
    }
}

impl SocketAnswerer {
    /// Answers a socket request. If that needs an external command, it runs on a blocking thread,
    /// so that only this client waits.
    fn answer(&self, request: SocketRequest, report: &NodeReport) {
        let SocketRequest { question, answer } = request;
        // Send errors are ignored: the client has stopped waiting.
        match question {
            SocketQuestion::Report => {
                let _ = answer.send(json_of(report));
            }
            SocketQuestion::Uplink => {
                let _ = answer.send(self.uplink.to_json());
            }
            SocketQuestion::PvecmStatus => {
                let timeouts = self.timeouts.clone();
                spawn_blocking(move || {
                    let output = source::corosync::pvecm_status(&Host::live(&timeouts));
                    let _ = answer.send(json_of(&output));
                });
            }
        }
    }
}

fn json_of<T: serde::Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap_or_else(|error| socket::error_json(&error.to_string()))
}
