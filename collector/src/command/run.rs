//! `quorate-collector run`: runs the collector until it is signalled to stop.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use facts::text::error_chain;
use jiff::Timestamp;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use systemd_service::Systemd;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tonic::service::Routes;
use tonic_health::server::HealthReporter;

use super::ConfigArg;
use crate::access::identity::Identities;
use crate::api::alerts::AlertsService;
use crate::api::checks::ChecksService;
use crate::api::health;
use crate::api::receivers::Receivers;
use crate::api::routes::routes;
use crate::api::serve::Collector;
use crate::cluster::declarations::Declarations;
use crate::cluster::keeper::CollectorRole;
use crate::cluster::registry::keepers::Keepers;
use crate::cluster::registry::membership::MembershipTracker;
use crate::cluster::registry::ownership;
use crate::cluster::registry::roster::Roster;
use crate::config::Config;
use crate::metrics::{HttpListener, MetricSources};
use crate::notify::receiver_service::ReceiverService;
use crate::notify::{DeliveryConfig, DeliveryService, Transport};
use crate::process::log;
use crate::process::machine;
use crate::process::running;
use crate::process::runtime::run_if_some;
use crate::process::systemd::SystemdWatchdog;
use crate::store::ledger::retention::Retention;
use crate::store::ledger::store::LedgerStore;
use crate::store::recording::{RECORDINGS, Recordings};
use crate::store::sql::DATABASE;
use crate::store::trends::TrendRecorder;
use crate::web::Web;

/// The message logged after a configuration reload. Public because tests wait for it.
pub const RELOADED: &str = "reloaded switches, dependencies, receivers, routes and the heartbeat; other settings need a restart";
/// The message logged if shutdown gives up on saving trends. Public because tests look for it.
pub const TRENDS_NOT_SAVED: &str = "the last minutes of history can be lost: the ledger is slow";

/// How long shutdown waits for alerts in flight. `SHUTDOWN_RECORD_DELAY` then allows for recording their
/// delivery.
const SHUTDOWN_DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);
const SHUTDOWN_RECORD_DELAY: Duration = Duration::from_millis(100);
/// How long shutdown waits for the latest trends to be saved.
const SHUTDOWN_TRENDS_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn run(config_file: &ConfigArg) -> anyhow::Result<()> {
    let (config, identities) = config_file.open()?;
    log::init();
    raise_open_file_limit();
    let runtime =
        crate::process::runtime::start().context("cannot start the collector's threads")?;
    runtime.block_on(run_collector(&config, identities, config_file))
}

/// Starts the listeners and all background tasks, and runs until a signal arrives or a task stops.
async fn run_collector(
    config: &Config,
    identities: Identities,
    config_file: &ConfigArg,
) -> anyhow::Result<()> {
    let systemd = Arc::new(Systemd::from_env());
    systemd.status("Reading the ledger");
    let stop = stop_signal(Arc::clone(&systemd)).context("cannot install the signal handlers")?;
    // Install the handler before announcing readiness: an unhandled SIGHUP terminates the process.
    let hangup = signal(SignalKind::hangup()).context("cannot install the SIGHUP handler")?;
    let transport = Transport::new()?;
    let ledger = Arc::new(open_ledger(config, &identities).await?);
    let collector = Collector::bind(identities, &config.listen()).await?;
    let _running = running::hold_lock(&config.state_dir);
    let http = config.http.listen.and_then(bind_http);
    let page = open_page(config, &collector, &transport);
    let keepers = Arc::new(build_keepers(config, &collector, Arc::clone(&ledger)));
    let identities = collector.identities();
    let mut roster = Roster::new(collector.identities(), Arc::clone(&keepers));
    roster.update_keepers().await?;
    let departures = MembershipTracker::new(collector.identities(), Arc::clone(&keepers));

    let refusals = collector.refusals();
    let checks = ChecksService::new(collector.identities(), Arc::clone(&keepers), refusals);
    let page_url = Web::reachable_address(page.as_ref());
    let (configs_sender, configs) = mpsc::channel(1);
    configs_sender.try_send(config.delivery_config(&page_url))?;
    let reload_failed = watch::Sender::new(false);
    let member_name = identities.membership().map_or("", |(name, _)| name);
    let delivery = DeliveryService {
        keepers: Arc::clone(&keepers),
        transport: transport.with_nodes(Arc::clone(&keepers)),
        health: Arc::default(),
        can_write: ledger.can_write(),
        has_reload_failed: reload_failed.subscribe(),
        has_ignored_settings: !config.ignored.is_empty(),
        state_dir: Some(config.state_dir.clone()),
        collector_id: identities.id().to_owned(),
        member: member_name.to_owned(),
    };
    let sources = metric_sources(config, &collector, &delivery, &checks);
    let http = run_if_some(http.map(|http| http.serve(sources)));
    let watchdog = SystemdWatchdog::new(
        Arc::clone(&systemd),
        Arc::clone(&keepers),
        Arc::clone(&ledger),
        &config.state_dir,
    );
    let (routes, health) = services(&collector, &keepers, delivery.receivers()).await?;
    let routes = routes
        .add_service(ReceiverService::service(&delivery))
        .add_service(Arc::clone(&checks).service())
        .add_service(AlertsService::service(Arc::clone(&checks)));
    let (routes, page) = serve_page(page, &collector, routes, checks);
    let changes = collector.changes();
    let member = ownership::run(collector.identities(), Arc::clone(&keepers), &ledger);
    let mut delivery = tokio::spawn(delivery.run(configs));
    let ended: anyhow::Result<()> = tokio::select! {
        ended = collector.serve(routes, Arc::clone(&keepers), stop) => ended,
        () = roster.run(changes) => bail!("the task that updates the node list stopped"),
        () = departures.run() => bail!("the task that finds removed nodes stopped"),
        _ = &mut delivery => bail!("alert delivery stopped"),
        () = watchdog.run() => bail!("the task that reports to systemd stopped"),
        failed = reload_on_sighup(hangup, config_file, &keepers, &page_url, configs_sender, &reload_failed, &systemd) => failed,
        () = member => bail!("the task that holds this member's locks stopped"),
        () = page => bail!("the web server stopped"),
        () = http => bail!("the server for /healthz, /readyz and /metrics stopped"),
        () = health::track_ledger(health, ledger.can_write()) => bail!("the task that reports the collector's health stopped"),
        () = ledger.retain_for_ever(Retention::default()) => bail!("the task that maintains the ledger stopped"),
        () = keepers.record_trends() => bail!("the task that records trends stopped"),
    };
    finish_delivery(delivery).await;
    save_trends(&keepers).await;
    identities.cache_new_nodes();
    ended
}

/// Lets alerts in flight arrive and be recorded, once the configuration channel is closed. Slower
/// ones are sent again after the next start.
async fn finish_delivery(delivery: impl Future) {
    if timeout(SHUTDOWN_DELIVERY_TIMEOUT, delivery).await.is_ok() {
        sleep(SHUTDOWN_RECORD_DELAY).await;
    }
}

async fn save_trends(keepers: &Keepers) {
    let saved = keepers.trends().save_all(Timestamp::now().as_millisecond());
    // A slow store must not delay the shutdown for the sake of a few minutes in a plot.
    if timeout(SHUTDOWN_TRENDS_TIMEOUT, saved).await.is_err() {
        tracing::warn!("{TRENDS_NOT_SAVED}");
    }
}

async fn open_ledger(config: &Config, identities: &Identities) -> anyhow::Result<LedgerStore> {
    Ok(match identities.membership() {
        Some((_, store)) => LedgerStore::on_postgres(Arc::clone(store))?,
        None => LedgerStore::open(&config.state_dir.join(DATABASE)).await,
    })
}

/// Builds the Fleet, Query, health and reflection services.
async fn services(
    collector: &Collector,
    keepers: &Arc<Keepers>,
    receivers: Receivers,
) -> anyhow::Result<(Routes, HealthReporter)> {
    Ok(routes(
        Arc::clone(keepers),
        collector.fleet_addresses(),
        collector.refusals(),
        receivers,
    )
    .await?)
}

/// Binds the port for health and metrics. A failure, such as a port in use, is only logged, so that
/// monitoring continues.
fn bind_http(listen: SocketAddr) -> Option<HttpListener> {
    match HttpListener::bind(listen) {
        Ok(http) => Some(http),
        Err(error) => {
            tracing::error!(
                "health and metrics disabled: {}; choose another port in the configuration, or \"\" for none",
                error_chain(error.as_ref())
            );
            None
        }
    }
}

/// Binds the port of the web UI. A failure is only logged, so that monitoring continues.
fn open_page(config: &Config, collector: &Collector, transport: &Transport) -> Option<Web> {
    let opened = match config.page(&collector.identities()) {
        Ok(Some(settings)) => Web::open(settings, &config.state_dir, transport.clone()),
        Ok(None) => return None,
        Err(error) => Err(error),
    };
    match opened {
        Ok(web) => Some(web),
        Err(error) => {
            tracing::error!(
                "page disabled: {}; fix [web] in the configuration, or set `listen` there to \"\" for no page",
                error_chain(error.as_ref())
            );
            None
        }
    }
}

/// Adds the login service to `services`, and returns them with the future that serves the web UI.
/// Without a web UI, that future never completes.
fn serve_page(
    page: Option<Web>,
    collector: &Collector,
    services: Routes,
    checks: Arc<ChecksService>,
) -> (Routes, impl Future<Output = ()> + use<>) {
    let Some(web) = page else {
        return (services, run_if_some(None));
    };
    let services = services.add_service(web.login_service(collector));
    let serving = web.serve(collector, services.clone(), checks);
    (services, run_if_some(Some(serving)))
}

/// Collects the data sources for the local health and metrics endpoints.
fn metric_sources(
    config: &Config,
    collector: &Collector,
    delivery: &DeliveryService,
    checks: &ChecksService,
) -> MetricSources {
    MetricSources {
        keepers: Arc::clone(&delivery.keepers),
        ledger: config.state_dir.join(DATABASE),
        can_write: delivery.can_write.clone(),
        connections: collector.connections(),
        refusals: collector.refusals(),
        given: Arc::clone(&checks.given),
        receivers: delivery.receivers(),
    }
}

fn build_keepers(config: &Config, collector: &Collector, ledger: Arc<LedgerStore>) -> Keepers {
    let identities = collector.identities();
    let is_member = identities.membership().is_some();
    let own = CollectorRole {
        collector: identities.id().to_owned(),
        epoch: identities.epoch(),
        member_epoch: None,
    };
    let version = env!("CARGO_PKG_VERSION");
    let trends = TrendRecorder::new(Arc::clone(&ledger));
    Keepers::new(ledger, version, random_writer_id(), own)
        .with_trend_recorder(trends)
        .with_member_mode(is_member)
        .declaring(declarations(config))
        .with_recordings(Recordings::open(config.state_dir.join(RECORDINGS)))
}

/// Returns the network layout and thresholds from the configuration, plus the identity of this
/// machine.
fn declarations(config: &Config) -> Declarations {
    let mut declarations = config.declarations();
    Arc::make_mut(&mut declarations.site).machine = machine::identify();
    declarations
}

/// Reloads what [`RELOADED`] names on each SIGHUP. An invalid file changes nothing.
/// Nor does one with an unknown key: a typo must not remove a receiver that works.
async fn reload_on_sighup(
    mut hangup: Signal,
    config_file: &ConfigArg,
    keepers: &Keepers,
    page_url: &str,
    configs_sender: mpsc::Sender<DeliveryConfig>,
    has_failed: &watch::Sender<bool>,
    systemd: &Systemd,
) -> anyhow::Result<()> {
    while hangup.recv().await.is_some() {
        systemd.reloading("Reloading the configuration");
        let read = config_file.read_strictly();
        has_failed.send_replace(read.is_err());
        match read {
            Ok(config) => {
                keepers.set_site(declarations(&config).site).await;
                tracing::info!("{RELOADED}");
                configs_sender
                    .send(config.delivery_config(page_url))
                    .await?;
                systemd.ready("Reloaded the configuration");
            }
            Err(error) => {
                tracing::error!(
                    "reload failed, keeping the old configuration: {}",
                    error_chain(error.as_ref())
                );
                systemd.ready("Reload failed: see the log");
            }
        }
    }
    Ok(())
}

/// Returns a random id for this run of the collector.
fn random_writer_id() -> u64 {
    RandomState::new().hash_one(std::process::id())
}

/// Returns a future that resolves on SIGTERM or SIGINT.
fn stop_signal(systemd: Arc<Systemd>) -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        systemd.stopping("Stopping");
        tracing::info!("stopping on request");
    })
}

/// Raises the limit of open files: each agent needs a descriptor, and the usual default is only
/// 1,024.
///
/// If raising fails, the listener logs an error once it runs out of descriptors.
fn raise_open_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard_limit)| setrlimit(Resource::RLIMIT_NOFILE, hard_limit, hard_limit));
    if let Err(error) = raised {
        tracing::warn!("cannot raise the limit of open files: {error}");
    }
}
