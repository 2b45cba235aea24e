//! The collector's cost for many agents, and how soon they reconnect after it is killed. The agents
//! are simulated on the same machine.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use quorate_tests::{Collector, Hook, Rack, Reply, fleet_binary};
use xtask::command::bench::Bench;
use xtask::shell;

use super::cost::Meter;
use super::plot::{self, PlotPoint};
use super::simulated::{PER_CLUSTER, SimulatedFleet, count};

/// The maximum number of simulated agents per machine. The collector limits handshakes per address.
const PER_MACHINE: usize = 2_200;
/// The wait before measuring, so that new clusters have opened their incidents and agents send
/// measurements.
const SETTLE: Duration = Duration::from_secs(90);
const MEASURE: Duration = Duration::from_secs(30);

pub(super) fn run(args: &Bench) -> Result<Vec<String>> {
    let (mut rack, state) = (Rack::new(1, 1)?, tempfile::tempdir()?);
    let toml = format!("state_dir = {:?}\n", state.path());
    let mut collector = Collector::start_configured(&mut rack, 1, &toml)?;
    let hook = Hook::listen(rack.init(collector.station())?, |_| Reply::Status(200))?;
    collector.configure(&rack, &(toml + &hook.receiver()))?;
    let mut lines = vec![
        "| agents | clusters | | memory | processor |\n| --: | --: | --- | --: | --: |".to_owned(),
    ];
    let mut measure = |collector: &Collector, agents: usize, what: &str| {
        let mut meter = Meter::start(collector.program()?.pid())?;
        sleep(MEASURE);
        meter.sample()?;
        let (mb, cores) = (
            meter.mean_pss_mib() * 1.048_576,
            meter.cpu_since_start()? / MEASURE.as_secs_f64(),
        );
        let line = format!(
            "| {agents} | {} | {what} | {mb:.0} MB | {cores:.3} cores |",
            agents.div_ceil(PER_CLUSTER)
        );
        println!("{line}");
        lines.push(line);
        anyhow::Ok(PlotPoint {
            agents: agents as f64,
            mb,
            cores,
        })
    };
    let (mut fleets, mut points, mut running) = (Vec::new(), Vec::new(), 0);
    for &agents in &args.agents {
        while running < agents {
            let next = agents.min(running + PER_MACHINE);
            fleets.push(SimulatedFleet::start(
                &mut rack,
                &collector,
                running..next,
                "--lifelike",
            )?);
            running = next;
        }
        sleep(SETTLE);
        points.push(measure(&collector, running, "quiet")?);
    }
    let toggle_changes = || {
        fleets
            .iter()
            .try_for_each(|fleet| fleet.0.signal(Signal::SIGUSR1))
    };
    toggle_changes()?;
    sleep(SETTLE);
    measure(&collector, running, "1 % change each second")?;

    fleets.iter().for_each(|fleet| drop(fleet.0.stdout.rest()));
    let killed = Instant::now();
    collector.kill()?;
    collector.run(&rack)?;
    fleets
        .iter()
        .try_for_each(|fleet| fleet.wait_for("all_answered").map(drop))?;
    let back = killed.elapsed();
    println!("all are back after {back:.0?}");
    toggle_changes()?;
    measure(&collector, running, "just after a restart")?;
    let kept = kept_events(&rack, &collector, &fleets)?;
    lines.push(format!("\nKilled and started again: all agents are back after {back:.0?}, and all {kept} events are kept."));
    if args.record {
        std::fs::write("docs/fleet.svg", plot::svg(&points))?;
    }
    Ok(lines)
}

/// The number of stored events. Fails if any is missing.
fn kept_events(rack: &Rack, collector: &Collector, fleets: &[SimulatedFleet]) -> Result<u64> {
    let made: u64 = fleets
        .iter()
        .map(|fleet| count(&fleet.state()?.text, "events_made"))
        .sum::<Result<_>>()?;
    let mut audit = rack.command(collector.station(), &fleet_binary()?.to_string_lossy())?;
    let spools = shell::output(audit.args(["--audit", collector.operator(rack)?.0]))?;
    let kept: u64 = spools
        .lines()
        .map(|spool| count(spool, "count"))
        .sum::<Result<_>>()?;
    ensure!(kept == made, "{made} events were made, and {kept} are kept");
    Ok(kept)
}
