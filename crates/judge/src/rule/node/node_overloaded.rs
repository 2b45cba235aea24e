//! Finds nodes whose processes have waited for CPU, memory or I/O for minutes.
//!
//! Pressure alone proves little: one container at its limit, or one copy, raises it on an idle node.
//! So the load or the free memory must agree.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts as _, Family};
use facts::tasks::TaskKind;
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-overloaded",
    page: include_str!("../../../../../docs/rules/node-overloaded.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::NodeRestarts),
    },
    acceptable: true,
    recovery: "the load is normal again",
});

/// The load per CPU thread from which processes queue for the whole node's CPUs.
const LOAD_PER_THREAD: f64 = 2.0;
/// Processes that wait for a disk count as load. This many are a queue, unless a large node has
/// that load with half of its CPUs idle.
const IO_QUEUE: f64 = 8.0;
/// Memory is short if less than one part in this many is available.
const MEMORY_PARTS: u64 = 10;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    // A backup on any node can saturate a shared storage.
    let is_backup_running = scene.nodes().any(|node| runs_backup(&node));

    let mut found = Vec::new();
    for node in scene.nodes() {
        if let Some(detail) = describe_shortage(scene, &node, is_backup_running) {
            found.push(overload_finding(&node, &detail));
        }
    }
    found
}

fn runs_backup(node: &FreshNode<'_>) -> bool {
    node.running_tasks()
        .any(|task| task.kind == TaskKind::Backup)
}

fn overload_finding(node: &FreshNode<'_>, detail: &str) -> Finding {
    let name = node.name();
    let text = Text::new(format!("{name} is overloaded"), detail);

    Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        // A verdict counts the finding at once, but only a longer overload is worth an alert.
        .delay(Delay::TREND)
        .with_evidence(name, Family::Host, detail)
        .remedy(format!(
            "Wait, or stop or move guests: `top` on {name} shows the cause. An overloaded node can miss its HA \
             watchdog when another node leaves."
        ))
}

/// Describes the node's lack of memory, CPU or I/O, if any. Slow I/O does not count during a
/// backup.
fn describe_shortage(
    scene: &Scene<'_>,
    node: &FreshNode<'_>,
    is_backup_running: bool,
) -> Option<String> {
    let (host, thresholds) = (node.host()?, scene.thresholds_for(node.name()));
    let (pressure, load) = (host.pressure.as_ref()?, host.load.over_5_min);

    let memory = host.memory.as_ref();
    let lacks_memory = pressure.memory_percent >= f64::from(thresholds.memory_pressure_percent())
        && memory.is_some_and(|memory| memory.available_bytes < memory.total_bytes / MEMORY_PARTS);
    if lacks_memory {
        return Some(describe_wait("memory", pressure.memory_percent));
    }

    let threads = f64::from(host.cpu_threads?);
    let lacks_cpu = pressure.cpu_percent >= f64::from(thresholds.cpu_pressure_percent())
        && load >= threads * LOAD_PER_THREAD;
    let lacks_io = pressure.io_percent >= f64::from(thresholds.io_pressure_percent())
        && load >= IO_QUEUE.max(threads / 2.0);

    let wait = if lacks_cpu {
        describe_wait("a CPU", pressure.cpu_percent)
    } else if lacks_io && !is_backup_running {
        describe_wait("I/O", pressure.io_percent)
    } else {
        return None;
    };
    Some(format!("{wait}, at load {load:.0} on {threads} threads"))
}

fn describe_wait(resource: &str, percent: f64) -> String {
    format!("processes wait for {resource} {percent:.0} % of the time")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::host::{HostLoad, LoadAverage, Memory, Pressure};

    /// Gives pve-02 16 threads and 64 GiB, under this pressure on CPU, I/O and memory.
    pub(crate) fn strain(
        fixture: &mut ClusterFixture,
        load: f64,
        free_gib: u64,
        percent: [f64; 3],
    ) {
        let [cpu_percent, io_percent, memory_percent] = percent;
        let host = HostLoad {
            load: LoadAverage {
                over_5_min: load,
                ..LoadAverage::default()
            },
            cpu_threads: Some(16),
            memory: Some(Memory {
                total_bytes: 64 << 30,
                available_bytes: free_gib << 30,
            }),
            pressure: Some(Pressure {
                cpu_percent,
                io_percent,
                memory_percent,
            }),
            ..HostLoad::default()
        };
        fixture.edit("pve-02", |report| report.host = known(host));
    }

    fn found(load: f64, free_gib: u64, percent: [f64; 3]) -> String {
        let mut fixture = ClusterFixture::with_nodes(3);
        strain(&mut fixture, load, free_gib, percent);
        fixture.sentences(RULE)
    }

    #[test]
    fn names_what_is_short() {
        expect!["warning pve-02: pve-02 is overloaded: processes wait for a CPU 85 % of the time, at load 40 on 16 threads"].assert_eq(&found(40.0, 30, [85.0, 0.0, 0.0]));
        expect!["warning pve-02: pve-02 is overloaded: processes wait for I/O 90 % of the time, at load 20 on 16 threads"].assert_eq(&found(20.0, 30, [5.0, 90.0, 0.0]));
        expect!["warning pve-02: pve-02 is overloaded: processes wait for memory 25 % of the time"]
            .assert_eq(&found(4.0, 1, [5.0, 30.0, 25.0]));
    }

    #[test]
    fn ordinary_load_of_a_large_node_is_no_queue() {
        let mut fixture = ClusterFixture::with_nodes(3);
        strain(&mut fixture, 20.0, 30, [5.0, 90.0, 0.0]);
        fixture.edit("pve-02", |report| {
            value(&mut report.host).cpu_threads = Some(96)
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_a_busy_node_and_a_container_at_its_limits() {
        assert!(found(18.0, 2, [35.0, 20.0, 1.0]).is_empty());
        assert!(found(3.0, 30, [95.0, 95.0, 60.0]).is_empty());
    }
}
