//! Measures the limits of active network tests, with packet captures at the switch ports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use site::{Node, Site};

use super::fabric::far_end;
use super::machine::output_of;
use super::quorate::{self, Quorate, TestResults, test_network};
use super::{POLL_INTERVAL, Rig};
use crate::action::Action;
use crate::record::Figure;
use crate::sandbox::OUTPUT;

/// The first two bytes of the source address of every test frame, as text and as a capture filter.
const TEST_PREFIX: &str = "0e:71:";
const TEST_FILTER: &str = "ether[6:2] = 0x0e71";
/// LLDP and LACP use these destinations. No switch learns from them.
const LINK_LOCAL_PREFIX: &str = "01:80:c2:";
/// Each guest sends ten a second, for longer than a run takes.
const PINGS: u32 = 900;
const COROSYNC_PORT: u16 = 5405;
const MINUTE: Duration = Duration::from_secs(60);
/// Switches forget an address after this time, and then flood the frames to it.
const MAX_RUN_S: f64 = 300.0;
const MAX_CPU_PERCENT: f64 = 0.05;

/// Measures on a site with bonds that frame tests harm nothing and raise no false alarm.
pub(crate) fn measure_safety(site: &Site) -> Result<Vec<Figure>> {
    let rig = &mut Rig::build(site)?;
    let quorate = Quorate::install(rig, &[])?;
    rig.start_capture()?;
    let mut figures = vec![while_off(rig, &quorate)?];
    figures.extend(with_guest_traffic(rig)?);
    figures.extend(with_disturbances(rig, &quorate)?);
    figures.extend(with_port_security(rig, &quorate)?);
    Ok(figures)
}

/// Measures on a large site the CPU time of echo tests, and the duration of frame tests.
pub(crate) fn measure_cost(site: &Site) -> Result<Vec<Figure>> {
    let rig = &mut Rig::build(site)?;
    let _quorate = Quorate::install(rig, &[])?;
    let cpu_s =
        |rig: &Rig| -> Result<Vec<f64>> { site.nodes().map(|it| rig.tester_cpu_s(it)).collect() };
    // Agents test more often in their first minute.
    rig.idle(MINUTE)?;
    let (before, start) = (cpu_s(rig)?, Instant::now());
    rig.idle(5 * MINUTE)?;
    let used = cpu_s(rig)?.into_iter().zip(before);
    let most_s = used.map(|(end, begin)| end - begin).fold(0.0, f64::max);
    let percent = 100.0 * most_s / start.elapsed().as_secs_f64();
    let echoes = test_network(rig)?.echo_paths_passed;

    enable(rig)?;
    let start = Instant::now();
    let frames = test_network(rig)?.frame_paths_passed;
    let run_s = start.elapsed().as_secs_f64();
    let wanted = site.nodes * site.guests.len();
    Ok(vec![
        Figure::at_least("echo paths passed", echoes, site.nodes),
        Figure::below("% of a core for echo tests", percent, MAX_CPU_PERCENT),
        Figure::at_least("frame paths passed", frames, wanted),
        Figure::below("seconds for a run", run_s, MAX_RUN_S),
    ])
}

/// Enables frame tests, which also ends a stop.
fn enable(rig: &mut Rig) -> Result<()> {
    for node in rig.site.nodes() {
        quorate::allow_frame_tests(rig, node)?;
        let machine = rig.node(node)?;
        machine.run("pkill -x quorate-agent\ntimeout 20 pidwait -x quorate-agent || true")?;
        quorate::start_agent(machine)?;
    }
    quorate::wait_for_ready_ports(rig)
}

fn while_off(rig: &mut Rig, quorate: &Quorate) -> Result<Figure> {
    test_network(rig)?;
    for switch in rig.site.switches() {
        quorate.check(rig, &Action::TakeDown(switch.to_owned()))?;
    }
    rig.idle(MINUTE)?;
    let sources = rig.captured_sources()?;
    let testing = sources.keys().filter(|it| it.starts_with(TEST_PREFIX));
    let name = "test addresses on the wire before frame tests are enabled";
    Ok(Figure::exactly(name, testing.count(), 0))
}

fn with_guest_traffic(rig: &mut Rig) -> Result<[Figure; 3]> {
    enable(rig)?;
    let mut pings = Vec::new();
    for guest in rig.running_guests() {
        let gateway = guest.group.gateway.as_ref();
        let (id, gateway) = (guest.id, gateway.context("a guest has no gateway")?);
        pings.push(rig.node(guest.node)?.spawn(&format!(
            "nsenter --net=/run/netns/ct{id} ping -qn -i 0.1 -c {PINGS} {gateway} |
               awk '/transmitted/ {{ print $1 - $4 }}'"
        ))?);
    }
    let mut lost = 0;
    for mut ping in pings {
        while ping.try_wait()?.is_none() {
            test_network(rig)?;
            rig.idle(5 * POLL_INTERVAL)?;
        }
        lost += output_of(ping)?.trim().parse::<usize>()?;
    }
    let sources = rig.captured_sources()?;
    let testing = sources.keys().filter(|it| it.starts_with(TEST_PREFIX));
    let moved = sources.values().filter(|ports| ports.len() > 1);
    let ports = rig.switch_ports().len();
    Ok([
        Figure::exactly("test addresses on the wire", testing.count(), ports),
        Figure::exactly("addresses seen on two ports", moved.count(), 0),
        Figure::exactly("packets that guests lost", lost, 0),
    ])
}

/// The alarms that some runs of the network tests have raised.
#[derive(Default)]
struct Alarms {
    faults: usize,
    stops: usize,
    /// The findings that blame a VLAN or an MTU. Random loss is neither.
    of_vlan_or_mtu: usize,
}

impl Alarms {
    fn in_runs(rig: &mut Rig, quorate: &Quorate, runs: u32) -> Result<Self> {
        let mut alarms = Self::default();
        for _ in 0..runs {
            let TestResults { faults, stops, .. } = test_network(rig)?;
            alarms.faults += faults.len();
            alarms.stops += stops.len();
            rig.idle(MINUTE / 6)?;
        }

        let problems = quorate.problems(rig)?.into_iter();
        for finding in problems.flat_map(|problem| problem.findings) {
            match finding.rule.as_str() {
                "path-test-failed" => alarms.faults += 1,
                "vlan-missing" | "mtu-mismatch" => alarms.of_vlan_or_mtu += 1,
                _ => {}
            }
        }
        Ok(alarms)
    }

    fn total(&self) -> usize {
        self.faults + self.stops + self.of_vlan_or_mtu
    }
}

fn with_disturbances(rig: &mut Rig, quorate: &Quorate) -> Result<[Figure; 3]> {
    // The agent stops in the middle of the next run, once that has sent a frame.
    rig.node(Node(2))?.start(&format!(
        "sh -c 'tcpdump -Z root -i nic0 --immediate-mode -c 1 \"{TEST_FILTER}\" && pkill -STOP -x quorate-agent'"
    ))?;
    let paused = Alarms::in_runs(rig, quorate, 4)?;
    // This fails unless the agent was stopped.
    rig.node(Node(2))?
        .run("pkill -CONT --runstates T -x quorate-agent")?;
    let with_pause = paused.total() + Alarms::in_runs(rig, quorate, 2)?.total();

    // Loss takes corosync's links down now and then, which must stop the tests. So it spares corosync
    // at first.
    rig.on_switch_ports(|port| {
        format!(
            "tc qdisc replace dev {port} root handle 1: prio bands 2 priomap {}
             tc qdisc add dev {port} parent 1:2 netem loss 2%
             tc filter add dev {port} parent 1: u32 match ip dport {COROSYNC_PORT} 0xffff flowid 1:1",
            "1 ".repeat(16)
        )
    })?;
    let with_loss = Alarms::in_runs(rig, quorate, 12)?;
    rig.on_switch_ports(|port| format!("tc qdisc del dev {port} root"))?;

    rig.on_switch_ports(|port| format!("tc qdisc replace dev {port} root netem loss 2%"))?;
    let with_all_lossy = Alarms::in_runs(rig, quorate, 4)?;
    rig.on_switch_ports(|port| format!("tc qdisc del dev {port} root"))?;
    rig.idle(MINUTE / 2)?;
    Ok([
        Figure::exactly(
            "wrong causes and stops with 2 % loss that spares corosync",
            with_loss.of_vlan_or_mtu + with_loss.stops,
            0,
        ),
        Figure::exactly(
            "wrong causes with 2 % loss of all packets",
            with_all_lossy.of_vlan_or_mtu,
            0,
        ),
        Figure::exactly("false alarms with a paused agent", with_pause, 0),
    ])
}

/// After a run has passed, every switch port shuts down on its first test frame. So each further
/// frame would show.
fn with_port_security(rig: &mut Rig, quorate: &Quorate) -> Result<[Figure; 6]> {
    enable(rig)?;
    let passed = test_network(rig)?.frame_paths_passed;
    let before = rig.measure()?;
    rig.listen_on_switch_ports("/run/guard", |port| {
        format!("--immediate-mode -c 1 \"{TEST_FILTER}\" && ip link set {port} down")
    })?;

    rig.idle(MINUTE / 4)?;
    for switch in rig.site.switches() {
        quorate.check(rig, &Action::TakeDown(switch.to_owned()))?;
    }
    quorate.check(rig, &Action::Reboot(Node(1)))?;
    let down_after_checks = rig.count_shut_ports()?;

    let (mut stops, mut broken) = (0, BTreeSet::new());
    for _ in 0..8 {
        stops = test_network(rig)?.stops.len();
        broken.extend(rig.measure()?.broken_since(&before).cloned());
        rig.idle(MINUTE / 6)?;
    }

    let mut alarms = quorate.alarms()?;
    alarms.retain(|summary| summary.contains("frame test took"));
    Ok([
        Figure::at_least("frame paths passed before port security", passed, 1),
        Figure::exactly("ports that checks shut down", down_after_checks, 0),
        Figure::exactly("ports that tests shut down", rig.count_shut_ports()?, 1),
        Figure::at_least("nodes that stopped all tests then", stops, 1),
        Figure::at_least("alerts that name the test as the cause", alarms.len(), 1),
        Figure::exactly("needs that broke then, such as quorum", broken.len(), 0),
    ])
}

impl Rig {
    fn switch_ports(&self) -> Vec<String> {
        self.site.ports().map(|(port, _)| far_end(&port)).collect()
    }

    fn count_shut_ports(&self) -> Result<usize> {
        let mut down = 0;
        for port in self.switch_ports() {
            let shown = format!("ip link show dev {port} up");
            down += usize::from(self.fabric.machine.output(&shown)?.trim().is_empty());
        }
        Ok(down)
    }

    fn on_switch_ports(&self, command: impl Fn(&str) -> String) -> Result<()> {
        let ports = self.switch_ports();
        let lines = Vec::from_iter(ports.iter().map(|port| command(port)));
        self.fabric.machine.run(&lines.join("\n"))
    }

    /// Captures what each switch port receives, into `PREFIX-PORT.pcap`. `rest` completes the command.
    fn listen_on_switch_ports(
        &mut self,
        prefix: &str,
        rest: impl Fn(&str) -> String,
    ) -> Result<()> {
        for port in self.switch_ports() {
            let (file, rest) = (format!("{prefix}-{port}.pcap"), rest(&port));
            self.fabric.machine.start(&format!(
                "sh -c 'tcpdump -Z root -i {port} -Q in -s 64 -U -w {file} {rest}'"
            ))?;
            self.wait_until("tcpdump to start", |rig| {
                let is_missing = !rig.fabric.machine.path(&file).exists();
                Ok(is_missing.then(|| format!("there is no {file}")))
            })?;
        }
        Ok(())
    }

    fn start_capture(&mut self) -> Result<()> {
        self.listen_on_switch_ports(&format!("{OUTPUT}/capture"), |_| String::new())
    }

    /// Returns the switch ports on which each source address has arrived so far.
    fn captured_sources(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        let mut sources: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for port in self.switch_ports() {
            let addresses = self.fabric.machine.output(&format!(
                "tcpdump -Z root -enqt -r {OUTPUT}/capture-{port}.pcap |
                   awk '$2 == \">\" && $3 !~ /^{LINK_LOCAL_PREFIX}/ {{ print $1 }}' | sort -u"
            ))?;
            for address in addresses.lines() {
                let ports = sources.entry(address.to_owned()).or_default();
                ports.insert(port.clone());
            }
        }
        Ok(sources)
    }

    /// Returns the CPU time of the agent's thread that runs the tests.
    fn tester_cpu_s(&self, node: Node) -> Result<f64> {
        // utime and stime; see proc_pid_stat(5).
        let output = self.node(node)?.output(
            "cat /proc/$(pgrep -ox quorate-agent)/task/*/stat | awk -v hz=$(getconf CLK_TCK) \
             '$2 == \"(network-tests)\" { found = 1; ticks += $14 + $15 } END { if (found) print ticks / hz }'",
        )?;
        let seconds = output.trim().parse::<f64>();
        seconds.with_context(|| format!("the agent on {node} has no thread for tests"))
    }
}
