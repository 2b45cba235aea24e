//! The nodes' network settings and measurements, for comparison.

use std::fmt::Display;

use facts::bridge::{Bridge, VlanRange};
use facts::cmap::CmapValue;
use facts::link::Link;
use facts::name::{NodeId, NodeName};
use facts::report::Facts as _;
use model::cluster::{Cluster, FreshNode, Now, TransitionTimes};

/// One setting or measurement of one node. [`NodeSetting::of`] collects them all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeSetting {
    /// A named setting and its value, such as `bond0 mode` and `802.3ad`.
    Value {
        node: String,
        what: String,
        value: String,
    },
    /// The recent latency from a node to a peer over a corosync link.
    Latency {
        node: String,
        peer: String,
        link: u32,
        us: u64,
    },
    /// The number of times a corosync link went down in the last day, as seen by `node`. Node
    /// restarts do not count.
    Losses {
        node: String,
        peer: String,
        link: u32,
        times: usize,
    },
}

const DAY_MS: u64 = 86_400_000;

impl NodeSetting {
    /// Collects MTUs, speeds, bonds, VLANs, latencies and link losses of all reporting nodes.
    pub fn of(cluster: &Cluster, now: Now) -> Vec<Self> {
        let mut settings = Vec::new();
        for node in cluster.fresh(now) {
            settings.extend(values(&node));
            settings.extend(latencies(&node, cluster, now));
            settings.extend(losses(&node, cluster, now));
        }
        settings
    }
}

fn values(node: &FreshNode<'_>) -> Vec<NodeSetting> {
    let mut settings = Vec::new();
    let mut add = |name: &dyn Display, what: &str, value: Option<String>| {
        settings.extend(value.map(|value| NodeSetting::Value {
            node: node.name().to_string(),
            what: format!("{name} {what}"),
            value,
        }));
    };
    let links: Vec<&Link> = node
        .links()
        .into_iter()
        .flatten()
        .filter(|it| is_of_node(it))
        .collect();
    for link in &links {
        let speed = link.speed_mbps.filter(|_| link.carrier == Some(true));
        add(&link.name, "MTU", link.mtu_bytes.map(|mtu| mtu.to_string()));
        add(
            &link.name,
            "speed",
            speed.map(|speed| format!("{speed} Mbit/s")),
        );
    }
    for bond in node.bonds().into_iter().flatten() {
        let ports: Vec<&str> = bond.slaves.iter().map(|port| port.name.as_str()).collect();
        add(
            &bond.name,
            "mode",
            bond.mode.as_ref().map(ToString::to_string),
        );
        add(&bond.name, "ports", Some(ports.join(", ")));
    }
    let has_vlans = |bridge: &&Bridge| bridge.vlan_filtering == Some(true);
    let bridges = node.bridges().into_iter().flatten().filter(has_vlans);
    for port in bridges.flat_map(|bridge| &bridge.ports) {
        if links.iter().any(|link| link.name == port.name) {
            add(&port.name, "VLANs", port.vlans.as_deref().map(ranges));
        }
    }
    settings
}

/// Whether the interface belongs to the node itself, and is not a guest's or the loopback.
fn is_of_node(link: &Link) -> bool {
    let kind = link.kind.as_deref();
    let is_wanted = matches!(kind, None | Some("bond" | "bridge" | "vlan"));
    let is_firewall = link.name.as_str().starts_with("fwbr");
    is_wanted && !is_firewall && link.name.as_str() != "lo"
}

/// Formats VLAN ranges as text, such as `1, 20-30`.
fn ranges(vlans: &[VlanRange]) -> String {
    let range = |range: &VlanRange| match range.first == range.last {
        true => range.first.to_string(),
        false => format!("{}-{}", range.first, range.last),
    };
    let ranges: Vec<String> = vlans.iter().map(range).collect();
    ranges.join(", ")
}

fn latencies(node: &FreshNode<'_>, cluster: &Cluster, now: Now) -> Vec<NodeSetting> {
    let latency = |(key, value): (&str, &CmapValue)| {
        let key = key.strip_suffix(facts::cmap::RECENT_LATENCY)?;
        let (peer, link) = peer_and_link(key.strip_suffix('.')?, cluster, now)?;
        (peer != *node.name()).then_some(NodeSetting::Latency {
            node: node.name().to_string(),
            peer: peer.to_string(),
            link,
            us: value.as_count()?,
        })
    };
    let stats = node.cmap().into_iter();
    stats
        .flat_map(|cmap| cmap.below("stats.knet.node"))
        .filter_map(latency)
        .collect()
}

fn losses(node: &FreshNode<'_>, cluster: &Cluster, now: Now) -> Vec<NodeSetting> {
    let past = &node.node.past;
    let loss = |(key, changes): (&String, &TransitionTimes)| {
        let key = key.strip_prefix("stats.knet.node")?;
        let (peer, link) = peer_and_link(key, cluster, now)?;
        let boots = cluster.nodes.get(&peer)?.past.boots.within(DAY_MS, now);
        let boots = boots + past.boots.within(DAY_MS, now);
        // Each outage is two state changes, down and up; the latest may lack its up. Subtract the
        // changes that reboots caused.
        let changes = changes.within(DAY_MS, now).saturating_sub(2 * boots);
        (changes > 0).then(|| NodeSetting::Losses {
            node: node.name().to_string(),
            peer: peer.to_string(),
            link,
            times: changes.div_ceil(2),
        })
    };
    past.knet.iter().filter_map(loss).collect()
}

/// Parses a cmap key suffix such as `2.link0`.
fn peer_and_link(key: &str, cluster: &Cluster, now: Now) -> Option<(NodeName, u32)> {
    let (id, link) = key.split_once(".link")?;
    let peer = cluster.name_of(NodeId::new(id.parse().ok()?).ok()?, now)?;
    Some((peer, link.parse().ok()?))
}
