//! The cost of one agent, compared with common monitoring agents. Each runs alone on a node of a
//! real cluster, with Debian's settings.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use quorate_tests::{Cable, Program, Rack, agent_binary};
use xtask::command::bench::Bench;
use xtask::shell;

use super::cost::Meter;
use super::uplink::BenchUplink;

const LINKS: usize = 2;
const NODE: &str = "pve-01";
/// The nodes whose agents exchange echo tests with the measured one.
const PARTNERS: [&str; 3] = ["pve-06", "pve-07", "pve-08"];
pub(super) const HA: &str = include_str!("ha.sh");
const ASK_EVERY_S: u64 = 15;
/// Time for startup work to finish before measuring.
const SETTLE: Duration = Duration::from_secs(70);

struct OtherAgent {
    node: &'static str,
    program: &'static str,
    package: &'static str,
    /// Shell commands: one starts the agent, and one queries it as its server would.
    start: &'static str,
    ask: &'static str,
}

const OTHERS: [OtherAgent; 4] = [
    OtherAgent {
        node: "pve-02",
        program: "prometheus-node-exporter",
        package: "prometheus-node-exporter",
        start: "exec prometheus-node-exporter",
        // Request gzip, as Prometheus does.
        ask: "curl -sSf --compressed 127.0.0.1:9100/metrics",
    },
    OtherAgent {
        node: "pve-03",
        program: "netdata",
        package: "netdata-core",
        start: "mkdir -p /var/{lib,cache,log}/netdata; exec netdata -D -u root",
        ask: "",
    },
    OtherAgent {
        node: "pve-04",
        program: "zabbix_agent2",
        package: "zabbix-agent2",
        start: r"printf 'Server=127.0.0.1\nLogType=console\nPidFile=/run/z.pid\n' >/run/z.conf; exec zabbix_agent2 -c /run/z.conf",
        ask: r#"for key in system.cpu.util vm.memory.size net.if.{in,out}'[eth'{0,1}']' 'vfs.file.contents[/sys/class/net/eth'{0,1}'/operstate]'; do
            exec 3<>/dev/tcp/127.0.0.1/10050; printf "ZBXD\1\x$(printf %02x ${#key})\0\0\0\0\0\0\0%s" "$key" >&3; cat <&3 >/dev/null; done"#,
    },
    OtherAgent {
        node: "pve-05",
        program: "collectd",
        package: "collectd-core",
        start: r"{ echo FQDNLookup false; printf 'LoadPlugin %s\n' cpu df disk interface load memory processes swap csv; } >/run/c.conf
            mkdir -p /var/lib/collectd; exec collectd -f -C /run/c.conf",
        ask: "",
    },
];

pub(super) fn run(args: &Bench) -> Result<Vec<String>> {
    shell::need(&OTHERS.map(|other| (other.program, other.package)))?;
    shell::need(&[("curl", "curl")])?;
    let binary = agent_binary()?;
    let mut rack = Rack::new(8, LINKS)?;
    let uplink = BenchUplink::begin(&mut rack, LINKS, NODE, &binary.to_string_lossy())?;
    let _shared = rack.share_etc_pve(&[&[NODE][..], &PARTNERS].concat())?;

    // Processes of one file share its pages, so the measured agent would count only a part of them.
    let dir = tempfile::tempdir()?;
    let copy = dir.path().join("quorate-agent");
    std::fs::copy(&binary, &copy)?;
    let mut partners = Vec::new();
    for node in PARTNERS {
        partners.push(rack.start(node, &copy.to_string_lossy(), &["run"])?);
    }

    let _ha = rack.start(NODE, "bash", &["-ec", HA])?;
    let mut programs = vec![rack.start(NODE, &binary.to_string_lossy(), &["run"])?];
    for other in &OTHERS {
        programs.push(rack.start(other.node, "bash", &["-ec", other.start])?);
    }
    thread::sleep(SETTLE);
    uplink.wait(&rack, NODE)?;
    let bytes = uplink.bytes(&rack)?;
    let quiet = measure(&rack, &programs, args.seconds)?;
    let bytes = uplink.bytes(&rack)?.since(bytes, args.seconds as f64);

    let seconds = args.seconds / 4;
    let until = Instant::now() + Duration::from_secs(seconds);
    let mut pulling = Vec::new();
    for node in [NODE].into_iter().chain(OTHERS.map(|other| other.node)) {
        let cable = rack.cable(node, 1)?;
        pulling.push(thread::spawn(move || flap(&cable, until)));
    }
    let flapping = measure(&rack, &programs, seconds)?;
    let mut changes = u64::MAX;
    for thread in pulling {
        changes = changes.min(thread.join().ok().context("a cable broke")??);
    }
    let mut lines = vec![format!(
        "| | memory | of a core | a port flaps {} times a second: memory | of a core |\n| --- | --: | --: | --: | --: |",
        changes / seconds.max(1)
    )];
    let names = ["quorate-agent"]
        .into_iter()
        .chain(OTHERS.map(|other| other.program));
    lines.extend(
        names
            .zip(quiet)
            .zip(flapping)
            .map(|((name, quiet), flapping)| format!("| {name} | {quiet} | {flapping} |")),
    );
    lines.push(format!("\nThe quiet agent's {bytes}."));
    Ok(lines)
}

/// Cuts or plugs the cable 100 times a second. Returns the number of changes.
pub(super) fn flap(cable: &Cable, until: Instant) -> Result<u64> {
    let (mut next, mut changes) = (Instant::now(), 0_u64);
    while Instant::now() < until {
        if changes.is_multiple_of(2) {
            cable.cut()?
        } else {
            cable.plug()?
        }
        (next, changes) = (next + Duration::from_millis(10), changes + 1);
        thread::sleep(next.saturating_duration_since(Instant::now()));
    }
    Ok(changes)
}

/// Memory and CPU use of each agent, including its children.
fn measure(rack: &Rack, programs: &[Program], seconds: u64) -> Result<Vec<String>> {
    let start =
        |program: &Program| Meter::start(program.pid()).with_context(|| program.stderr.rest());
    let mut meters: Vec<Meter> = programs.iter().map(start).collect::<Result<_>>()?;
    let begun = Instant::now();
    for _ in 0..seconds.div_ceil(ASK_EVERY_S) {
        for other in &OTHERS {
            let mut ask = rack.command(other.node, "bash")?;
            shell::output(ask.args(["-ec", other.ask]))?;
        }
        thread::sleep(Duration::from_secs(ASK_EVERY_S));
        meters.iter_mut().try_for_each(Meter::sample)?;
    }
    let cells = |meter: &Meter| {
        let percent = meter.cpu_since_start()? / begun.elapsed().as_secs_f64() * 100.0;
        Ok(format!("{:.1} MiB | {percent:.3} %", meter.mean_pss_mib()))
    };
    meters.iter().map(cells).collect()
}
