//! The collector's cost for 808 agents, and how soon they reconnect after it is killed. The agents
//! are simulated on the same machine.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use quorate_tests::{Collector, Hook, Rack, Reply, fleet_binary};
use xtask::shell;

use super::Table;
use super::cost::Meter;
use super::simulated::{SimulatedFleet, count};

const AGENTS: usize = 808;
const MAX_MB: f64 = 420.0;
/// The limits for the processor are about twice the usual figures, because runs differ by up to 50 %.
const MAX_CORES_QUIET: f64 = 0.19;
const MAX_CORES_CHANGING: f64 = 0.44;
const MAX_CORES_RESTARTED: f64 = 0.26;
const MAX_RECONNECT: Duration = Duration::from_secs(30);
/// The wait before measuring, so that new clusters have opened their problems and agents send
/// measurements.
const SETTLE: Duration = Duration::from_secs(90);
const MEASURE: Duration = Duration::from_secs(30);

/// One line of the result, and whether it is within its limits.
struct Figure {
    line: String,
    is_met: bool,
}

pub(super) fn run() -> Result<Table> {
    let (mut rack, state) = (Rack::new(1, 1)?, tempfile::tempdir()?);
    let toml = format!("state_dir = {:?}\n", state.path());
    let mut collector = Collector::start_configured(&mut rack, 1, &toml)?;
    let hook = Hook::listen(rack.init(collector.station())?, |_| Reply::Status(200))?;
    collector.configure(&rack, &(toml + &hook.receiver()))?;

    let fleet = SimulatedFleet::start(&mut rack, &collector, 0..AGENTS, "--lifelike")?;
    sleep(SETTLE);
    let quiet = measure(&collector, "quiet", MAX_CORES_QUIET)?;

    // The signal turns the changes on and off.
    fleet.0.signal(Signal::SIGUSR1)?;
    sleep(SETTLE);
    let changing = measure(&collector, "1 % change each second", MAX_CORES_CHANGING)?;

    drop(fleet.0.stdout.rest());
    let killed = Instant::now();
    collector.kill()?;
    collector.run(&rack)?;
    fleet.wait_for("all_answered")?;
    let back = killed.elapsed();
    fleet.0.signal(Signal::SIGUSR1)?;
    let restarted = measure(&collector, "just after a restart", MAX_CORES_RESTARTED)?;

    let kept = kept_events(&rack, &collector, &fleet)?;
    let reconnect = Figure {
        line: format!(
            "\nKilled and started again: all agents are back after {back:.0?} (limit {MAX_RECONNECT:?}), and all {kept} events are kept."
        ),
        is_met: back <= MAX_RECONNECT,
    };

    let mut lines = vec![format!(
        "| {AGENTS} agents | memory | limit | processor | limit |\n| --- | --: | --: | --: | --: |"
    )];
    let mut is_within_limits = true;
    for figure in [quiet, changing, restarted, reconnect] {
        is_within_limits &= figure.is_met;
        lines.push(figure.line);
    }
    Ok(Table {
        lines,
        is_within_limits,
    })
}

fn measure(collector: &Collector, phase: &str, max_cores: f64) -> Result<Figure> {
    let mut meter = Meter::start(collector.program()?.pid())?;
    sleep(MEASURE);
    meter.sample()?;
    let mb = meter.mean_pss_mib() * 1.048_576;
    let cores = meter.cpu_since_start()? / MEASURE.as_secs_f64();

    let line = format!("| {phase} | {mb:.0} MB | {MAX_MB} | {cores:.3} cores | {max_cores} |");
    println!("{line}");
    Ok(Figure {
        line,
        is_met: mb <= MAX_MB && cores <= max_cores,
    })
}

/// The number of stored events. Fails if any is missing.
fn kept_events(rack: &Rack, collector: &Collector, fleet: &SimulatedFleet) -> Result<u64> {
    let made = count(&fleet.state()?.text, "events_made")?;
    let mut audit = rack.command(collector.station(), &fleet_binary()?.to_string_lossy())?;
    let spools = shell::output(audit.args(["--audit", collector.operator(rack)?.0]))?;
    let kept: u64 = spools
        .lines()
        .map(|spool| count(spool, "count"))
        .sum::<Result<_>>()?;
    ensure!(kept == made, "{made} events were made, and {kept} are kept");
    Ok(kept)
}
