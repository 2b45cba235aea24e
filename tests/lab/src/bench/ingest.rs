//! Events per second that a collector stores durably, compared with two minimal sinks. Also
//! measures detection latency for a real node under that load.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_tests::{Plan, RELAXED_THRESHOLDS, TIMEOUT, TestCluster, in_network_of};

use super::simulated::{SimulatedFleet, count};
use super::sink;

const AGENTS: usize = 32;
const PULLS: usize = 200;

pub(super) fn run() -> Result<Vec<String>> {
    // Keep the collector's state on a real disk, because the test cluster's own files are in
    // memory.
    let state = tempfile::tempdir()?;
    let mut cluster = TestCluster::with_config(
        Plan::new(3, 2),
        &format!(
            "state_dir = {:?}\n{RELAXED_THRESHOLDS}flaps = 1000\n",
            state.path()
        ),
    )?;
    let steady = SimulatedFleet::start(
        &mut cluster.rack,
        &cluster.collector,
        0..AGENTS,
        "--events-per-second 1000",
    )?;
    let (rate, times) = rate_during(&steady, || verdict_times(&cluster))?;
    drop(steady);
    let (median, p99) = times
        .get(PULLS / 2)
        .zip(times.get(PULLS * 99 / 100 - 1))
        .context("too few pulls")?;
    let latency = format!(
        "\nBeside {rate:.0} events a second, a cable of a real node is pulled {PULLS} times. The rules have found it after {median:.0?} (median) and \
         {p99:.0?} (99th percentile)."
    );
    println!("{latency}");

    let flood = SimulatedFleet::start(
        &mut cluster.rack,
        &cluster.collector,
        AGENTS..AGENTS * 2,
        "--events-per-second 40000",
    )?;
    let rate =
        || rate_during(&flood, || flood.state().and_then(|_| flood.state())).map(|(rate, _)| rate);
    let own = rate()?;
    cluster.collector.kill()?;
    let mut lines = vec![format!(
        "| | events a second | Quorate's share |\n| --- | --: | --: |\n| Quorate | {own:.0} | |"
    )];
    for (what, syncs) in [
        ("a sink that acknowledges what SQLite has synced", true),
        ("a bare tonic sink", false),
    ] {
        let _sink = in_network_of(cluster.rack.init(cluster.collector.station())?, || {
            sink::start(state.path(), syncs)
        })?;
        flood.wait_for("all_welcomed")?;
        let rate = rate()?;
        lines.push(format!("| {what} | {rate:.0} | {:.2} |", own / rate));
    }
    lines.push(latency);
    Ok(lines)
}

/// Runs `work`, and returns the events acknowledged per second meanwhile, with its result.
fn rate_during<T>(fleet: &SimulatedFleet, work: impl FnOnce() -> Result<T>) -> Result<(f64, T)> {
    let (before, done, after) = (fleet.state()?, work()?, fleet.state()?);
    let events = count(&after.text, "events_kept")? - count(&before.text, "events_kept")?;
    Ok((
        events as f64 / (after.arrived - before.arrived).as_secs_f64(),
        done,
    ))
}

/// Measures the times from pulling a cable until an operator sees the problem, shortest first. The
/// first pull opens the problem and does not count.
fn verdict_times(cluster: &TestCluster) -> Result<Vec<Duration>> {
    let cable = cluster.rack.cable("pve-03", 1)?;
    let wait_until_found = |is_found: bool| {
        let begun = Instant::now();
        let is_match = |one: &proto::v1::Problem| {
            one.is_found && one.open_findings().contains(&("port-down", "pve-03/eth1"))
        };
        while cluster
            .collector
            .problems(&cluster.rack, "rack")?
            .iter()
            .any(is_match)
            != is_found
        {
            ensure!(
                begun.elapsed() < TIMEOUT,
                "the collector does not see the cable"
            );
            sleep(Duration::from_millis(3));
        }
        Ok(begun.elapsed())
    };
    let mut times = Vec::new();
    for _ in 0..=PULLS {
        cable.cut()?;
        times.push(wait_until_found(true)?);
        cable.plug()?;
        wait_until_found(false)?;
        // The agent delays the news of a port that changes more than four times a second.
        sleep(Duration::from_millis(fastrand::u64(700..800)));
    }
    times.remove(0);
    times.sort();
    Ok(times)
}
