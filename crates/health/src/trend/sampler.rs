//! Turns the facts that agents already report into trends.

use std::collections::BTreeMap;
use std::sync::Arc;

use facts::corosync::cmap::{Cmap, RECENT_LATENCY, RECENT_LOSS};
use facts::name::NodeName;
use facts::network::link::{Link, Statistics};
use facts::proxmox::tasks::{Task, TaskKind, Tasks};
use facts::report::{Fact, Facts as _, Family};
use facts::system::host::HostLoad;

use super::{FINE_STEP, Metric, Minutes, NodeTrends, Origin, Trends, minutes, step_start};
use crate::cluster::settings::{self, BOOT_SETTLES_MS};
use crate::cluster::{Cluster, FreshNode, Now, SingleFact};
use crate::topology::is_port;

/// The maximum number of ports per node that have trends.
const MAX_PORTS: usize = 16;
/// The longest interval over which traffic is averaged. Agents send it at least every 15 minutes.
const MAX_TRAFFIC_INTERVAL_S: u64 = 20 * 60;

const MEASURED: [Family; 4] = [Family::Cmap, Family::Links, Family::Host, Family::Tasks];

/// Samples one cluster. It remembers the facts of the last sample, to see what has changed.
#[derive(Debug, Default)]
pub struct Sampler {
    nodes: BTreeMap<NodeName, Baseline>,
}

#[derive(Debug, Default)]
struct Baseline {
    boot_id: String,
    /// When a new boot was noticed.
    booted_unix_ms: i64,
    /// The step of the last sample.
    start: Minutes,
    /// The last known facts with measurements. They outlast a silence, which a flap can cause.
    measured: BTreeMap<Family, Arc<Fact>>,
    /// The last known facts with settings. They also outlast a boot, which applies most changes.
    configured: BTreeMap<Family, Arc<Fact>>,
}

impl Sampler {
    /// Adds the present state of the reporting nodes to `trends`, whose step is [`FINE_STEP`].
    pub fn sample(&mut self, cluster: &Cluster, now: Now, trends: &mut Trends) {
        self.nodes
            .retain(|name, _| cluster.nodes.contains_key(name));

        for node in cluster.fresh(now) {
            let baseline = self.nodes.entry(node.name().clone()).or_default();
            let own = trends.nodes.entry(node.name().clone()).or_default();

            if baseline.boot_id != node.node.seen.boot_id {
                if !baseline.boot_id.is_empty() {
                    baseline.booted_unix_ms = now.unix_ms;
                }
                baseline.boot_id.clone_from(&node.node.seen.boot_id);
                baseline.measured.clear();
            }

            baseline.add_measurements(&node, own);
            if now.unix_ms.abs_diff(baseline.booted_unix_ms) >= BOOT_SETTLES_MS {
                baseline.add_setting_changes(&node, own);
            }
        }
    }
}

impl Baseline {
    /// Adds the node's current measurements to its trends, and keeps their facts for the next
    /// sample.
    fn add_measurements(&mut self, node: &FreshNode<'_>, trends: &mut NodeTrends) {
        let start = step_start(minutes(node.now.unix_ms), FINE_STEP);
        let is_new_step = std::mem::replace(&mut self.start, start) != start;
        let mut sample = Sample {
            trends,
            start,
            unix_ms: node.now.unix_ms,
        };

        for family in MEASURED {
            let Some(fact) = known_fact(node, family) else {
                continue;
            };
            let before = self.measured.insert(fact.family(), Arc::clone(fact));
            let is_same = before
                .as_ref()
                .is_some_and(|before| Arc::ptr_eq(before, fact));
            // Most samples of a quiet node end here. A running backup lasts without a new fact.
            if !is_same || is_new_step || fact.family() == Family::Tasks {
                sample.add_fact(before.as_deref(), fact);
            }
        }
    }

    /// Adds the network settings that have changed since the last sample to the node's trends.
    fn add_setting_changes(&mut self, node: &FreshNode<'_>, trends: &mut NodeTrends) {
        for family in settings::FAMILIES {
            if let Some(fact) = known_fact(node, family)
                && let Some(before) = self.configured.insert(fact.family(), Arc::clone(fact))
                && !Arc::ptr_eq(&before, fact)
            {
                for change in settings::changes(&before, fact, node.now.unix_ms) {
                    trends.add_change(change);
                }
            }
        }
    }
}

/// Returns a fact if it is fresh and was read successfully.
fn known_fact<'a>(node: &FreshNode<'a>, family: Family) -> Option<&'a Arc<Fact>> {
    let is_known = node.fact(family)?.read_state().known;
    let held = node.node.held(family)?;
    is_known.then_some(&held.fact)
}

/// One sample of one node.
struct Sample<'a> {
    trends: &'a mut NodeTrends,
    start: Minutes,
    unix_ms: i64,
}

impl Sample<'_> {
    /// Adds one fact. Counters without an earlier reading start from this one.
    fn add_fact(&mut self, before: Option<&Fact>, fact: &Fact) {
        let (before, fact) = (SingleFact(before), SingleFact(Some(fact)));
        if let Some(cmap) = fact.cmap() {
            self.add_corosync(before.cmap().unwrap_or(cmap), cmap);
        } else if let Some(links) = fact.links() {
            self.add_ports(before.links().unwrap_or(links), links);
        } else if let Some((before, host)) = before.host().zip(fact.host()) {
            self.add_traffic(before, host);
        } else if let Some(tasks) = fact.tasks() {
            self.add_backups(before.tasks(), tasks);
        }
    }

    fn add(&mut self, metric: Metric, origin: &Origin, value: Option<u64>) {
        if let Some(value) = value {
            self.trends
                .add(metric, origin, self.start, saturating_u32(value));
        }
    }

    /// Adds corosync's retransmits, and the latency, loss and drops of each link.
    fn add_corosync(&mut self, before: &Cmap, cmap: &Cmap) {
        const LINKS: &str = "stats.knet.node";
        let growth_of = |key: &str| counter_growth(before.count(key), cmap.count(key));
        let retransmits = growth_of("stats.srp.mcast_retx");
        self.add(Metric::Retransmits, &Origin::Node, retransmits);

        for (key, value) in cmap.below(LINKS) {
            let Some((path, field)) = key.rsplit_once('.') else {
                continue;
            };
            let number = path
                .split_once(".link")
                .and_then(|(_, number)| number.parse().ok());
            let Some(link) = number.map(Origin::Link) else {
                continue;
            };

            match field {
                // The latency of a lost peer is that from before the loss.
                RECENT_LATENCY if cmap.count(&format!("{LINKS}{path}.connected")) != Some(0) => {
                    self.add(Metric::LatencyUs, &link, value.as_count());
                    // An agent that reports the latency leaves out a loss of zero.
                    self.add(Metric::LossPermille, &link, Some(0));
                }
                RECENT_LOSS => self.add(Metric::LossPermille, &link, value.as_count()),
                "down_count" => {
                    let drops = growth_of(&format!("{LINKS}{key}"));
                    self.add(Metric::LinkDrops, &link, drops);
                }
                _ => {}
            }
        }
    }

    fn add_ports(&mut self, before: &[Link], links: &[Link]) {
        let mut ports = links
            .iter()
            .filter(|link| is_port(link) && link.admin_up != Some(false));
        for port in ports.by_ref().take(MAX_PORTS) {
            if let Some(earlier) = before.iter().find(|link| link.name == port.name)
                && let (Some(was), Some(is)) = (&earlier.statistics, &port.statistics)
            {
                self.add_port(port, was, is);
            }
        }
        self.trends.is_truncated |= ports.next().is_some();
    }

    /// Adds a port's errors and carrier losses between two readings of its counters.
    fn add_port(&mut self, port: &Link, was: &Statistics, is: &Statistics) {
        let origin = Origin::Port(port.name.clone());
        self.add(
            Metric::PortErrors,
            &origin,
            counter_growth(total_errors(was), total_errors(is)),
        );

        // The kernel counts both directions. An odd change is a loss if the carrier is gone.
        let is_down = u64::from(port.carrier == Some(false));
        let changes = counter_growth(was.carrier_changes, is.carrier_changes);
        let flaps = changes.map(|changes| changes.saturating_add(is_down) / 2);
        self.add(Metric::PortFlaps, &origin, flaps);
    }

    /// Adds the average rates between two readings to every step between them.
    fn add_traffic(&mut self, before: &HostLoad, host: &HostLoad) {
        let seconds = host.uptime_s.saturating_sub(before.uptime_s);
        if !(1..=MAX_TRAFFIC_INTERVAL_S).contains(&seconds) {
            return;
        }

        let since_unix_ms = self.unix_ms.saturating_sub_unsigned(seconds * 1_000);
        let first = step_start(minutes(since_unix_ms), FINE_STEP);

        for port in host.traffic.iter().take(MAX_PORTS) {
            let Some(earlier) = before
                .traffic
                .iter()
                .find(|earlier| earlier.name == port.name)
            else {
                continue;
            };
            let origin = Origin::Port(port.name.clone());
            for (metric, was, is) in [
                (Metric::ReceivedKbps, earlier.rx_bytes, port.rx_bytes),
                (Metric::SentKbps, earlier.tx_bytes, port.tx_bytes),
            ] {
                let Some(bytes) = is.checked_sub(was) else {
                    continue;
                };
                let kbps = saturating_u32(bytes / 125 / seconds);
                for start in (first..=self.start).step_by(FINE_STEP as usize) {
                    self.trends.add(metric, &origin, start, kbps);
                }
            }
        }
        self.trends.is_truncated |= host.traffic.len() > MAX_PORTS;
    }

    /// Adds the backups that run, and those that have ended since `before`.
    fn add_backups(&mut self, before: Option<&Tasks>, tasks: &Tasks) {
        let seen_until =
            before.and_then(|before| before.ended.iter().filter_map(|entry| entry.ended).max());
        for entry in &tasks.ended {
            if let Some(ended) = entry.ended
                && Some(ended) > seen_until
            {
                self.add_if_backup(&entry.task, ended.as_millisecond());
            }
        }

        for entry in &tasks.running {
            if entry.alive != Some(false) {
                self.add_if_backup(&entry.task, self.unix_ms);
            }
        }
    }

    fn add_if_backup(&mut self, task: &Task, to_ms: i64) {
        let from_ms = task.started.as_millisecond();
        if task.kind == TaskKind::Backup && from_ms <= self.unix_ms {
            self.trends.add_backup(from_ms, to_ms.min(self.unix_ms));
        }
    }
}

fn total_errors(statistics: &Statistics) -> Option<u64> {
    Some(statistics.rx_errors?.saturating_add(statistics.tx_errors?))
}

/// Returns by how much a counter has grown. That is unknown if it was reset.
fn counter_growth(before: Option<u64>, now: Option<u64>) -> Option<u64> {
    now?.checked_sub(before?)
}

fn saturating_u32(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
