//! The cost of one agent on a busy node: one with a port that flaps, or with many guests.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use quorate_tests::{Program, Rack, agent_binary};
use xtask::shell;

use super::cost::Meter;
use super::footprint::{HA, flap};
use super::uplink::BenchUplink;
use crate::machine;

const LINKS: usize = 2;
const NODE: &str = "pve-01";
const GUESTS: &str = include_str!("guests.sh");
const DURATION: Duration = Duration::from_secs(60);
/// Time for earlier work to finish before measuring.
const SETTLE: Duration = Duration::from_secs(10);

pub(super) fn run() -> Result<Vec<String>> {
    let binary = agent_binary()?;
    let mut lines = vec!["| | memory | of a core |\n| --- | --: | --: |".to_owned()];
    let mut add = |what: &str, cost: String| {
        println!("{what}: {cost}");
        lines.push(format!("| {what} | {cost} |"));
    };
    on_a_rack(&binary, &mut add)?;
    let [kib, cpu_s, seconds] = machine::untagged_guests(&binary)?;
    add(
        "100 untagged guests on a bridge with VLANs 2-4094 (user-mode Linux, no collector)",
        cells(kib / 1024.0, cpu_s / seconds),
    );
    Ok(lines)
}

fn on_a_rack(binary: &Path, add: &mut impl FnMut(&str, String)) -> Result<()> {
    let binary = binary.to_string_lossy();
    let mut rack = Rack::new(3, LINKS)?;
    let uplink = BenchUplink::begin(&mut rack, LINKS, NODE, &binary)?;
    let guests = |call: &str| {
        let mut bash = rack.command(NODE, "bash")?;
        shell::run(bash.args(["-ec", &format!("{GUESTS}\n{call}")]))
    };
    let start_agent = || -> Result<Program> {
        let agent = rack.start(NODE, &binary, &["run"])?;
        thread::sleep(SETTLE);
        uplink.wait(&rack, NODE)?;
        Ok(agent)
    };
    let flap = || flap(&rack.cable(NODE, 1)?, Instant::now() + DURATION).map(drop);
    let idle = || {
        thread::sleep(DURATION);
        Ok(())
    };

    let agent = start_agent()?;
    add("a port flaps 100 times a second", measure(&agent, flap)?);
    agent.signal(Signal::SIGTERM)?;
    agent.wait()?;
    rack.cable(NODE, 1)?.plug()?;

    guests("create_guests 100 419; run_guests 100 399")?;
    let _ha = rack.start(NODE, "bash", &["-ec", HA])?;
    let agent = start_agent()?;
    let what = "300 guests with 1,200 interfaces, while it begins to count their frames";
    add(what, measure(&agent, idle)?);
    add("300 guests with 1,200 interfaces", measure(&agent, idle)?);
    let cost = measure(&agent, || guests("start_guests 400 419"))?;
    add("the same, and a guest starts every 3 s", cost);
    add("the same guests, and a port flaps", measure(&agent, flap)?);
    Ok(())
}

/// Returns the agent's memory and CPU use while `work` runs.
fn measure(agent: &Program, work: impl FnOnce() -> Result<()>) -> Result<String> {
    let mut meter = Meter::start(agent.pid()).with_context(|| agent.stderr.rest())?;
    let began = Instant::now();
    work()?;
    meter.sample()?;
    let cores = meter.cpu_since_start()? / began.elapsed().as_secs_f64();
    Ok(cells(meter.mean_pss_mib(), cores))
}

fn cells(mib: f64, cores: f64) -> String {
    format!("{mib:.1} MiB | {:.2} %", cores * 100.0)
}
