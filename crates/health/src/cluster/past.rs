//! A node's history, for rules that detect slowdowns and flapping.
//!
//! The history is bounded and is lost when the collector restarts. Without history, rules that
//! compare with the past find nothing.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::num::NonZeroU64;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use super::awaited::AwaitedGuests;
use super::settings::{self, Setting, SettingChange};
use super::traffic_history::{BridgeVlan, CardHistories, HeardStations};
use super::{NodeFacts, Now, PortOutage, Surplus};
use crate::cluster::ConnectionState;
use facts::corosync::cmap::Cmap;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::network::bond::{Bond, BondMode};
use facts::network::bridge::Bridge;
use facts::network::link::Link;
use facts::network::lldp::Neighbour;
use facts::proxmox::ceph::Ceph;
use facts::proxmox::ha::{Ha, HaNodeState, LrmState};
use facts::report::read_error::ReadErrorKind;
use facts::report::{Fact, Facts, Family};
use facts::system::host::{HostLoad, PortTraffic};
use facts::system::power::{PowerState, ShutdownKind};

/// The maximum number of interfaces, of bonds and of corosync keys in a node's history. A limit is
/// needed because guest interfaces come and go.
const MAX_REMEMBERED: usize = 1_024;
/// The maximum number of state changes stored per port, bond or link.
pub(super) const MAX_TRANSITIONS: usize = 32;
/// The maximum number of samples stored per counter.
pub(super) const MAX_SAMPLES: usize = 16;
/// The minimum interval between two samples of a counter.
pub(super) const SAMPLE_EVERY_MS: u64 = 60_000;
/// An outage of this length is reported by itself, and can be the reboot of the other end.
const LONG_OUTAGE_MS: u64 = 60_000;
/// Short outages within this time count as one. A link can bounce while it negotiates.
const ONE_OUTAGE_MS: u64 = 120_000;
/// A port is busy if it sends more often than this. An idle one still sends LLDP every 30 s.
const BUSY_FRAME_EVERY_S: u64 = 5;
/// A port overflows if it drops this many frames a minute, and one in this many of all frames.
const OVERFLOW_FRAMES: u64 = 1_000;
/// A port is congested from this share of its speed.
const FULL_PERCENT: u64 = 70;
/// The narrowest point can lie behind the port. It then shows as a transfer of at least this speed,
/// while even the quickest answers take this long.
const TRANSFER_MBPS: u64 = 10;
const QUEUED_US: u32 = 1_000;

/// A counter's value at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub at_ms: u64,
    pub count: u64,
}

/// A counter's current value and its earlier samples, newest last.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Counter {
    samples: VecDeque<Sample>,
    last: u64,
    /// When the counter was last seen to rise.
    rose_at_ms: u64,
}

impl Counter {
    /// Stores the counter's current value, and keeps at most one sample per minute.
    fn record(&mut self, count: u64, now: Now) {
        if count < self.last {
            // The counter was reset, so older samples are not comparable.
            self.samples.clear();
        }
        let at_ms = now.mono_ms;
        if count > self.last {
            self.rose_at_ms = at_ms;
        }
        self.last = count;
        let newest = self.samples.back();
        if newest.is_some_and(|sample| at_ms < sample.at_ms.saturating_add(SAMPLE_EVERY_MS)) {
            return;
        }
        push_within(&mut self.samples, MAX_SAMPLES, Sample { at_ms, count });
    }

    /// Returns when the counter was last seen to rise.
    pub fn rose_at_ms(&self) -> u64 {
        self.rose_at_ms
    }

    /// Returns how much the counter rose in the last `window_ms`.
    pub fn rose_within(&self, window_ms: u64, now: Now) -> u64 {
        let since = now.mono_ms.saturating_sub(window_ms);
        // An unchanged counter is not reported again, so its newest sample can be older than its
        // last rise.
        if self.rose_at_ms < since {
            return 0;
        }
        let base = self
            .samples
            .iter()
            .rev()
            .find(|sample| sample.at_ms <= since)
            .or(self.samples.front());
        base.map_or(0, |base| self.last.saturating_sub(base.count))
    }
}

/// The times at which something went down or came up, newest last.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TransitionTimes {
    at_ms: VecDeque<u64>,
}

impl TransitionTimes {
    /// Records a state change at the current time, and drops the oldest one if the list is full.
    fn record(&mut self, now: Now) {
        push_within(&mut self.at_ms, MAX_TRANSITIONS, now.mono_ms);
    }

    fn is_empty(&self) -> bool {
        self.at_ms.is_empty()
    }

    pub fn latest_ms(&self) -> Option<u64> {
        self.at_ms.back().copied()
    }

    /// Counts the state changes in the last `window_ms`, up to [`MAX_TRANSITIONS`].
    pub fn within(&self, window_ms: u64, now: Now) -> usize {
        let since = now.mono_ms.saturating_sub(window_ms);
        self.at_ms.iter().filter(|at| **at >= since).count()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct PortPast {
    /// The highest speed observed.
    pub best_speed_mbps: Option<u32>,
    /// The last LACP partner. A port that is down has no partner, but its switch is still the same.
    pub lacp_partner: Option<HardwareAddress>,
    /// The last switch seen by LLDP. The node itself forgets it soon after the carrier is lost.
    pub chassis: Option<SwitchChassis>,
    /// When the carrier was lost. `None` once it is back.
    pub lost_carrier_ms: Option<u64>,
    /// When the carrier last came back.
    pub got_carrier_ms: Option<u64>,
    /// When the port last began to learn MAC addresses from scratch: it was created, got a carrier,
    /// or changed its bridge, state or VLANs. `None` if that was before the first report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learns_since_ms: Option<u64>,
    /// The times at which the carrier was lost or came back.
    pub carrier: TransitionTimes,
    /// Damaged frames received: `rx_crc_errors`, or `rx_errors` if the driver reports only that.
    pub damaged: Counter,
    pub tx_errors: Counter,
    /// All frames, of which those errors are a share.
    #[serde(default)]
    pub received: Counter,
    #[serde(default)]
    pub sent: Counter,
    pub carrier_changes: Counter,
    /// When a routing daemon last used the port. Its routes vanish with the carrier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routed_ms: Option<u64>,
    /// The ends of the short outages since the port was last booted or reconfigured.
    #[serde(default, skip_serializing_if = "TransitionTimes::is_empty")]
    pub short_outages: TransitionTimes,
    /// The frames dropped per minute, for each report in which the port overflowed. Newest last.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub overflows: VecDeque<Sample>,
    /// The traffic between the last two reports in Mbit/s, in the busier direction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_mbps: Option<Sample>,
    /// When traffic last filled the port, or a queue behind it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub congested_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Surplus::is_unknown")]
    pub surplus: Surplus,
    /// The time in which the port was busy sending, since it last received a frame.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unanswered_s: Option<u64>,
    /// Whether the port had no LLDP neighbour when it last received a frame.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_lldp: bool,
    /// The hardware addresses that the interface gave up, each with the time. Newest first.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub former_macs: VecDeque<(HardwareAddress, u64)>,
}

impl PortPast {
    /// Returns what is known of the switch behind this port, for a fault to store.
    pub fn remembered_switch(&self, port: &IfaceName) -> RememberedValue {
        RememberedValue::Switch {
            port: port.clone(),
            chassis: self.chassis.clone(),
            lacp_partner: self.lacp_partner.clone(),
        }
    }

    /// Counts how often the link was lost or came back. A port can flap faster than the agent reports,
    /// so the kernel's counter is used too.
    pub fn link_changes_within(&self, window_ms: u64, now: Now) -> u64 {
        let reported = self.carrier.within(window_ms, now) as u64;
        reported.max(self.carrier_changes.rose_within(window_ms, now))
    }

    /// Whether it has lost its link three times in the last minute. A link takes two seconds or more to
    /// return, so that costs the 10 % of a heavy loss. Echo tests are too few to measure it (trial
    /// `kind-bond-flapping`).
    pub fn keeps_dropping(&self, now: Now) -> bool {
        self.link_changes_within(60_000, now) >= 6
    }

    /// Whether the port's switch sends LLDP frames, so that a working port is never quiet.
    pub fn expects_lldp(&self) -> bool {
        self.chassis.is_some() && !self.lacks_lldp
    }

    /// Whether the interface gave up this hardware address within the last `window_ms`.
    pub fn had_mac(&self, mac: &HardwareAddress, window_ms: u64, now: Now) -> bool {
        self.former_macs
            .iter()
            .any(|(former, until_ms)| former == mac && now.is_within(Some(*until_ms), window_ms))
    }

    fn learn_mac(&mut self, before: &Link, link: &Link, now: Now) {
        if let Some(former) = &before.mac
            && before.mac != link.mac
        {
            self.former_macs.truncate(MAX_TRANSITIONS - 1);
            self.former_macs.push_front((former.clone(), now.mono_ms));
        }
    }

    /// Records a short outage that ends with this report. Call it before `lost_carrier_ms` is updated.
    fn learn_short_outage(&mut self, before: &Link, link: &Link, now: Now) {
        // Many cards reset their link when `ifreload` changes them.
        if (before.ifindex, before.mtu_bytes, &before.master)
            != (link.ifindex, link.mtu_bytes, &link.master)
            || link.admin_up == Some(false)
        {
            self.short_outages = TransitionTimes::default();
            return;
        }

        let was_short = match (before.carrier, link.carrier) {
            (Some(false), Some(true)) => now.is_within(self.lost_carrier_ms, LONG_OUTAGE_MS),
            // Only the kernel's counter shows an outage that is over before the agent reads the link.
            (Some(true), Some(true)) => carrier_changes(before)
                .zip(carrier_changes(link))
                .is_some_and(|(was, is)| is > was),
            _ => false,
        };
        if was_short && self.short_outages.within(ONE_OUTAGE_MS, now) == 0 {
            self.short_outages.record(now);
        }
    }

    /// Records when the port lost or regained its carrier.
    fn learn_carrier(&mut self, was: Option<bool>, is: Option<bool>, now: Now) {
        match (was, is) {
            (Some(true), Some(false)) => {
                self.carrier.record(now);
                self.lost_carrier_ms = Some(now.mono_ms);
            }
            (Some(false), Some(true)) => {
                self.carrier.record(now);
                self.got_carrier_ms = Some(now.mono_ms);
            }
            _ => {}
        }

        if is == Some(true) {
            self.lost_carrier_ms = None;
        }
    }

    fn learn_error_counters(&mut self, link: &Link, now: Now) {
        let Some(statistics) = &link.statistics else {
            return;
        };

        if let Some(count) = statistics.rx_crc_errors.or(statistics.rx_errors) {
            self.damaged.record(count, now);
        }
        if let Some(count) = statistics.tx_errors {
            self.tx_errors.record(count, now);
        }
        if let Some(count) = statistics.carrier_changes {
            self.carrier_changes.record(count, now);
        }
    }

    /// Records that the port has received a frame. Nothing else ends the unanswered time, not even a
    /// reboot.
    fn learn_arrival(&mut self, name: &IfaceName, seen: &NodeFacts) {
        self.unanswered_s = None;

        // Frames that came just before the link was lost do not show a switch without LLDP.
        if seen
            .link(name)
            .is_none_or(|link| link.carrier != Some(false))
        {
            let neighbours = seen.lldp().map_or(&[][..], Vec::as_slice);
            self.lacks_lldp = facts::network::lldp::chassis_on(neighbours, name).is_none();
        }
    }

    /// Adds the `seconds` between two readings without a received frame to the unanswered time, if
    /// the port kept sending.
    fn learn_unanswered(&mut self, was: &PortTraffic, is: &PortTraffic, seconds: u64, now: Now) {
        // A switch port blocks for a while after its link has come up.
        let has_new_link = now.is_within(self.got_carrier_ms, seconds.saturating_mul(1_000));
        let may_lead_nowhere = is.rx_packets == 0 && !self.expects_lldp();
        if has_new_link || may_lead_nowhere {
            return;
        }

        let sent = is.tx_packets.saturating_sub(was.tx_packets);
        if sent > seconds / BUSY_FRAME_EVERY_S {
            self.unanswered_s = Some(self.unanswered_s.unwrap_or(0).saturating_add(seconds));
        }
    }

    /// Records the load and the dropped frames between two readings that are `seconds` apart.
    fn learn_traffic(
        &mut self,
        was: &PortTraffic,
        is: &PortTraffic,
        seconds: NonZeroU64,
        now: Now,
    ) {
        if self.received.samples.is_empty() {
            self.received.record(was.rx_packets, now);
            self.sent.record(was.tx_packets, now);
        }
        self.received.record(is.rx_packets, now);
        self.sent.record(is.tx_packets, now);

        let at_ms = now.mono_ms;
        let received = is.rx_bytes.saturating_sub(was.rx_bytes);
        let sent = is.tx_bytes.saturating_sub(was.tx_bytes);
        let count = received.max(sent) / seconds / 125_000;
        self.load_mbps = Some(Sample { at_ms, count });

        let missed = is.rx_missed.saturating_sub(was.rx_missed);
        let frames = is.rx_packets.saturating_sub(was.rx_packets);
        let count = missed.saturating_mul(60) / seconds;
        if count < OVERFLOW_FRAMES || missed < frames / OVERFLOW_FRAMES {
            return;
        }

        // A verdict asks for extra reports, which must not make one burst look like several.
        let newest = self.overflows.back();
        if newest.is_some_and(|sample| at_ms.saturating_sub(sample.at_ms) < SAMPLE_EVERY_MS / 2) {
            return;
        }
        push_within(&mut self.overflows, MAX_SAMPLES, Sample { at_ms, count });
    }
}

fn carrier_changes(link: &Link) -> Option<u64> {
    link.statistics.as_ref()?.carrier_changes
}

/// A value from a node's history that a rule compared the current state with, such as a port's best
/// speed.
///
/// It is stored with the problem, so that a restarted collector produces the same finding.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RememberedValue {
    Speed {
        port: IfaceName,
        best_mbps: u32,
    },
    Ports {
        bond: IfaceName,
        most: usize,
    },
    Switch {
        port: IfaceName,
        chassis: Option<SwitchChassis>,
        lacp_partner: Option<HardwareAddress>,
    },
    /// A routing daemon has used the port.
    Routed {
        port: IfaceName,
    },
    /// A gateway has answered the node's echo tests.
    Answered {
        gateway: IpAddr,
    },
    /// A guest's card was answered steadily before its answers stopped.
    CutOff {
        card: IfaceName,
    },
    /// A guest lost its answers when it moved into this network.
    FailedMove(BridgeVlan),
    /// A guest has not come back from the node's boot.
    Awaited {
        guest: u32,
    },
    /// The node was shutting down. A collector that restarts while the node is off cannot learn
    /// that from the node.
    GoingDown(GoingDown),
    /// The node's shutdown has made no progress since then.
    Stalled {
        since_unix_ms: i64,
    },
}

/// A shutdown in progress.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GoingDown {
    pub kind: ShutdownKind,
    /// When the shutdown was first reported, by the collector's wall clock.
    pub since_unix_ms: i64,
    /// The boot id of the kernel that is shutting down. Another id means that the node is back.
    pub boot_id: String,
}

/// A switch's identity in LLDP.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SwitchChassis {
    pub id: String,
    pub name: Option<String>,
    /// The switch's name for the port that the cable is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
}

/// Formats it as `sw-b port 7`.
impl fmt::Display for SwitchChassis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let switch = self.name.as_ref().unwrap_or(&self.id);
        match &self.port {
            Some(port) => write!(f, "{switch} port {port}"),
            None => f.write_str(switch),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct BondPast {
    /// The active port, in modes that use one port at a time.
    pub active: Option<IfaceName>,
    /// The times at which the bond switched from one active port to another.
    pub active_changes: TransitionTimes,
    /// The highest number of ports observed.
    pub most_ports: usize,
    /// When the bond last changed from LACP to another mode, in the kernel or in the network files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_lacp_ms: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodePast {
    pub ports: BTreeMap<IfaceName, PortPast>,
    pub bonds: BTreeMap<IfaceName, BondPast>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outages: BTreeMap<IfaceName, PortOutage>,
    /// The up and down times of each corosync link to a peer, by corosync's statistics key
    /// (`stats.knet.node2.link0`).
    pub knet: BTreeMap<String, TransitionTimes>,
    /// The number of messages that corosync retransmitted (`stats.srp.mcast_retx`).
    pub retransmits: Counter,
    /// When the node went silent. `None` while it is not silent.
    pub silent_since_ms: Option<u64>,
    /// The end of the last silence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_return: Option<Return>,
    /// The times of observed boots, on the collector's monotonic clock.
    pub boots: TransitionTimes,
    /// When the node lost quorum, or its corosync. `None` once it has quorum again.
    pub lost_quorum_ms: Option<u64>,
    /// Whether the node had quorum when that was last known.
    pub had_quorum: bool,
    /// When the node last got quorum back, and (below) when pmxcfs last answered again.
    pub regained_quorum_ms: Option<u64>,
    pub regained_pmxcfs_ms: Option<u64>,
    /// When corosync last stopped in an orderly way.
    pub stopped_corosync_ms: Option<u64>,
    /// Corosync's last known process. `None` after a crash or a reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corosync_pid: Option<u32>,
    /// The times at which corosync was started again, except after a crash or a reboot.
    #[serde(default, skip_serializing_if = "TransitionTimes::is_empty")]
    pub corosync_restarts: TransitionTimes,
    /// The wall-clock time at which pmxcfs stopped answering.
    pub lost_pmxcfs_unix_ms: Option<i64>,
    /// The wall-clock time at which the node's HA resource manager (LRM) lost its lock.
    pub lost_lock_unix_ms: Option<i64>,
    /// The nodes in HA maintenance according to this node's `/etc/pve`, and when each was first
    /// seen in it.
    pub maintenance_since_ms: BTreeMap<NodeName, u64>,
    /// The shutdown in progress. Set until the node reports another power state or boots again.
    pub going_down: Option<GoingDown>,
    /// Set while the node shuts down.
    pub shutdown_progress: Option<ShutdownProgress>,
    /// Ceph's last answer, while it gives none. Its networks are needed to explain that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_ceph: Option<Box<Ceph>>,
    #[serde(
        rename = "talks",
        default,
        skip_serializing_if = "CardHistories::is_empty"
    )]
    pub card_histories: CardHistories,
    #[serde(default, skip_serializing_if = "HeardStations::is_empty")]
    pub heard: HeardStations,
    /// The networks in which the last guest that came lost its answers.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_moves: BTreeSet<BridgeVlan>,
    /// When a filter that drops all traffic of a bridge was last seen to have dropped more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter_dropped_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "AwaitedGuests::is_empty")]
    pub awaited: AwaitedGuests,
    /// The gateways and servers that have answered an echo test at some time.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub answering: BTreeSet<IpAddr>,
    /// The latest changes of network settings, newest last.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub changes: VecDeque<SettingChange>,
}

/// The return of a silent node.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Return {
    pub at_ms: u64,
    pub silent_for_ms: u64,
    /// Whether the node has reported quorum since.
    pub has_had_quorum: bool,
}

/// How far a shutdown has come.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ShutdownProgress {
    /// The running guests, the active HA services and the systemd jobs, each once it is known.
    left: [Option<Remaining>; 3],
    /// When one of them last reached a new low, by the collector's wall clock.
    pub at_unix_ms: i64,
}

/// A count that falls during a shutdown, but can also go up and down while nothing advances.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Remaining {
    first: usize,
    lowest: usize,
}

impl Remaining {
    /// Records a count, and returns whether it is a new low. Starts over if the count has more than
    /// doubled, because the first one was then read before the work was queued.
    fn update(known: &mut Option<Self>, count: usize) -> bool {
        let before = known.filter(|before| count <= before.first.saturating_mul(2));
        let (first, lowest) = before.map_or((count, count), |before| (before.first, before.lowest));
        *known = Some(Self {
            first,
            lowest: lowest.min(count),
        });
        count < lowest
    }
}

impl NodePast {
    /// Returns the history of a port. It is empty if the port was never seen.
    pub fn port(&self, name: &IfaceName) -> &PortPast {
        static NONE: LazyLock<PortPast> = LazyLock::new(PortPast::default);
        self.ports.get(name).unwrap_or(&NONE)
    }

    /// Whether the node regained quorum or pmxcfs within the last `window_ms`. A node that booted or
    /// was silent may have lost either unseen.
    pub fn has_returned_within(&self, window_ms: u64, now: Now) -> bool {
        let returns_ms = [
            self.regained_quorum_ms,
            self.regained_pmxcfs_ms,
            self.boots.latest_ms(),
            self.last_return.map(|back| back.at_ms),
        ];
        now.is_within(returns_ms.into_iter().flatten().max(), window_ms)
    }

    /// Restores a historical value after a collector restart. Values observed since the restart
    /// take precedence.
    pub(super) fn restore(&mut self, value: &RememberedValue) {
        match value {
            RememberedValue::Speed { port, best_mbps } => {
                let past = self.ports.entry(port.clone()).or_default();
                past.best_speed_mbps = past.best_speed_mbps.max(Some(*best_mbps));
            }
            RememberedValue::Ports { bond, most } => {
                let past = self.bonds.entry(bond.clone()).or_default();
                past.most_ports = past.most_ports.max(*most);
            }
            RememberedValue::Switch {
                port,
                chassis,
                lacp_partner,
            } => {
                let past = self.ports.entry(port.clone()).or_default();
                past.chassis = past.chassis.take().or_else(|| chassis.clone());
                past.lacp_partner = past.lacp_partner.take().or_else(|| lacp_partner.clone());
            }
            RememberedValue::Routed { port } => {
                self.ports
                    .entry(port.clone())
                    .or_default()
                    .routed_ms
                    .get_or_insert(0);
            }
            RememberedValue::Answered { gateway } => drop(self.answering.insert(*gateway)),
            RememberedValue::CutOff { card } => self.card_histories.restore_cut_off(card),
            RememberedValue::FailedMove(network) => drop(self.failed_moves.insert(network.clone())),
            RememberedValue::Awaited { guest } => self.awaited.restore(*guest),
            RememberedValue::GoingDown(going) => {
                self.going_down.get_or_insert_with(|| going.clone());
            }
            RememberedValue::Stalled { since_unix_ms } => {
                self.shutdown_progress = Some(ShutdownProgress {
                    left: self
                        .shutdown_progress
                        .map_or([None; 3], |progress| progress.left),
                    at_unix_ms: *since_unix_ms,
                });
            }
        }
    }

    /// Updates the history with the facts that have changed between two reports.
    pub(super) fn learn(&mut self, before: &NodeFacts, seen: &NodeFacts, now: Now) {
        self.learn_silence(seen, now);
        if !before.boot_id.is_empty() && before.boot_id != seen.boot_id {
            self.learn_boot(now);
        }
        self.learn_power(seen, now);
        self.learn_ceph(before, seen);
        self.learn_settings(before, seen, now);

        let new = NewFacts { before, seen };
        let is_new = |family| new.fact(family).is_some();
        if let Some(links) = new.links() {
            self.learn_links(before.known_links(), links, now);
        }
        if let (Some(was), Some(is)) = (before.bridges(), new.bridges()) {
            self.learn_bridges(was, is, now);
        }
        if let Some(bonds) = new.bonds() {
            self.learn_bonds(bonds, now);
        }
        if is_new(Family::Bonds) || is_new(Family::Interfaces) {
            self.learn_bond_modes(before, seen, now);
        }
        if let Some(neighbours) = new.lldp() {
            self.learn_switches(neighbours, now);
        }
        if let (Some(was), Some(is)) = (before.host(), new.host()) {
            self.learn_traffic(was, is, seen, now);
        }
        if is_new(Family::Host) || is_new(Family::Tests) {
            self.learn_congestion(seen, now);
        }
        if is_new(Family::Tests) {
            self.learn_answers(seen);
        }

        if let Some(guests) = new.guests() {
            self.awaited.learn_guests(guests, self.going_down.is_some());
        }
        self.learn_guest_traffic(before, seen, now);
        if is_new(Family::Corosync) {
            self.learn_quorum(before, seen, now);
            self.learn_corosync_restart(seen, now);
        }
        if let Some(cmap) = new.cmap() {
            self.learn_knet(before.cmap(), cmap, now);
        }
        if let Some(ha) = new.ha() {
            self.learn_ha(ha, now);
        }
    }

    fn learn_guest_traffic(&mut self, before: &NodeFacts, seen: &NodeFacts, now: Now) {
        // Agents of 0.1.0 send no counts.
        let history = match seen.guest_traffic() {
            Some(_) => Family::GuestTraffic,
            None => Family::GuestPorts,
        };
        if (NewFacts { before, seen }).fact(history).is_some() {
            self.card_histories.learn(seen, now.mono_ms);
            self.heard.learn(seen, now.mono_ms);
        }
        if let (Some(was), Some(is)) = (before.filters(), seen.filters())
            && is.dropped() > was.dropped()
        {
            self.filter_dropped_ms = Some(now.mono_ms);
        }
    }

    /// Records when the node stopped reporting, and when it came back.
    fn learn_silence(&mut self, seen: &NodeFacts, now: Now) {
        if let (Some(since_ms), ConnectionState::Connected) =
            (self.silent_since_ms, seen.connection)
        {
            self.last_return = Some(Return {
                at_ms: now.mono_ms,
                silent_for_ms: now.mono_ms.saturating_sub(since_ms),
                has_had_quorum: false,
            });
        }
        self.silent_since_ms = match seen.connection {
            ConnectionState::Silent => self.silent_since_ms.or(Some(now.mono_ms)),
            ConnectionState::Connected | ConnectionState::NeverHeard | ConnectionState::Revoked => {
                None
            }
        };
    }

    /// Records a reboot, and resets the history that does not survive one.
    fn learn_boot(&mut self, now: Now) {
        self.boots.record(now);
        self.awaited.learn_boot();
        self.corosync_pid = None;
        self.lost_quorum_ms = None;
        self.had_quorum = false;

        // A reboot resets the counters. A port's best speed stays valid.
        for port in self.ports.values_mut() {
            port.damaged = Counter::default();
            port.tx_errors = Counter::default();
            port.carrier_changes = Counter::default();
            port.short_outages = TransitionTimes::default();
        }
    }

    /// Records the settings that have changed on a running node. During a boot all of them do.
    fn learn_settings(&mut self, before: &NodeFacts, seen: &NodeFacts, now: Now) {
        if self.going_down.is_some() || self.boots.within(settings::BOOT_SETTLES_MS, now) > 0 {
            return;
        }

        let new = NewFacts { before, seen };
        for family in settings::FAMILIES {
            if let (Some(was), Some(is)) = (before.fact(family), new.fact(family)) {
                self.add_changes(settings::changes(was, is, now.unix_ms));
            }
        }
        if let (Some(was), Some(is)) = (before.routes(), new.routes()) {
            self.add_changes(settings::route_changes(was, is, now.unix_ms));
        }
    }

    fn add_changes(&mut self, changes: impl IntoIterator<Item = SettingChange>) {
        for change in changes {
            change.add_to(&mut self.changes);
        }
        let surplus = self.changes.len().saturating_sub(MAX_SAMPLES);
        self.changes.drain(..surplus);
    }

    /// Keeps Ceph's last answer for as long as reading Ceph fails.
    fn learn_ceph(&mut self, before: &NodeFacts, seen: &NodeFacts) {
        if read_error_kind(Family::Ceph, seen).is_none() {
            self.last_ceph = None;
        } else if let Some(was) = before.ceph() {
            self.last_ceph = Some(Box::new(was.clone()));
        }
    }

    /// Records when the node lost or regained quorum. A corosync that has stopped, crashed or hangs
    /// counts as a loss.
    fn learn_quorum(&mut self, before: &NodeFacts, seen: &NodeFacts, now: Now) {
        use ReadErrorKind::{Crashed, Stopped, Timeout};

        let failure = read_error_kind(Family::Corosync, seen);
        if failure == Some(Stopped) && read_error_kind(Family::Corosync, before) != failure {
            self.stopped_corosync_ms = Some(now.mono_ms);
        }

        let was_quorate = before.corosync().and_then(|corosync| corosync.quorate);
        let is_quorate = seen.corosync().and_then(|corosync| corosync.quorate);
        if is_quorate == Some(true) {
            if self.lost_quorum_ms.take().is_some() || was_quorate == Some(false) {
                self.regained_quorum_ms = Some(now.mono_ms);
            }
            self.had_quorum = true;
            if let Some(back) = &mut self.last_return {
                back.has_had_quorum = true;
            }
        } else if (is_quorate.is_some() || matches!(failure, Some(Crashed | Stopped | Timeout)))
            && std::mem::take(&mut self.had_quorum)
        {
            self.lost_quorum_ms = Some(now.mono_ms);
        }
    }

    /// Records that corosync runs as a new process. A restart is usually too quick for the agent to
    /// find corosync stopped.
    fn learn_corosync_restart(&mut self, seen: &NodeFacts, now: Now) {
        if read_error_kind(Family::Corosync, seen) == Some(ReadErrorKind::Crashed) {
            self.corosync_pid = None;
        }
        let Some(pid) = seen.corosync().and_then(|corosync| corosync.pid) else {
            return;
        };

        if self.corosync_pid.replace(pid).is_some_and(|was| was != pid) {
            self.corosync_restarts.record(now);
        }
    }

    /// Records when a shutdown last got rid of a guest, an HA service or a systemd job.
    pub(super) fn learn_shutdown(&mut self, name: &NodeName, seen: &NodeFacts, now: Now) {
        let Some(power) = seen.power() else {
            return;
        };
        if power.state != PowerState::ShuttingDown {
            self.shutdown_progress = None;
            return;
        }

        let guests = seen.guests().map(|guests| {
            let here = guests.here.iter();
            here.filter(|guest| guest.running == Some(true)).count()
        });
        let manager = seen.ha().and_then(|ha| ha.manager.as_ref());
        let services = manager.and_then(|manager| manager.active_services(name));
        let systemd = power.systemd.as_ref();
        let jobs = systemd.and_then(|systemd| usize::try_from(systemd.queued_jobs?).ok());

        let progress = self.shutdown_progress.get_or_insert(ShutdownProgress {
            left: [None; 3],
            at_unix_ms: now.unix_ms,
        });
        for (left, count) in progress.left.iter_mut().zip([guests, services, jobs]) {
            if count.is_some_and(|count| Remaining::update(left, count)) {
                progress.at_unix_ms = now.unix_ms;
            }
        }
    }

    /// Records when the conditions that start a watchdog countdown began.
    pub(super) fn learn_countdowns(&mut self, name: &NodeName, seen: &NodeFacts, now: Now) {
        if read_error_kind(Family::Members, seen).is_some() {
            self.lost_pmxcfs_unix_ms.get_or_insert(now.unix_ms);
        } else if self.lost_pmxcfs_unix_ms.take().is_some() {
            self.regained_pmxcfs_ms = Some(now.mono_ms);
        }

        let lrm = seen.ha().and_then(|ha| ha.lrm.get(name));
        if lrm.is_some_and(|lrm| lrm.state == Some(LrmState::LostAgentLock)) {
            self.lost_lock_unix_ms.get_or_insert(now.unix_ms);
        } else {
            self.lost_lock_unix_ms = None;
        }
    }

    /// Records the start of a shutdown, and forgets it once the node runs again.
    fn learn_power(&mut self, seen: &NodeFacts, now: Now) {
        self.going_down.take_if(|going| !going.is_of(&seen.boot_id));

        let Some(power) = seen.power() else {
            return;
        };
        if power.state != PowerState::ShuttingDown {
            self.going_down = None;
            return;
        }

        let kind = power.shutdown_kind();
        let going = self.going_down.get_or_insert_with(|| GoingDown {
            kind,
            since_unix_ms: now.unix_ms,
            boot_id: seen.boot_id.clone(),
        });
        if kind != ShutdownKind::Unknown {
            going.kind = kind;
        }
    }

    /// Records since when each node is in HA maintenance.
    fn learn_ha(&mut self, ha: &Ha, now: Now) {
        let manager = ha.manager.as_ref();

        let before = std::mem::take(&mut self.maintenance_since_ms);
        for (node, state) in manager.into_iter().flat_map(|manager| &manager.node_status) {
            if *state == HaNodeState::Maintenance
                && self.maintenance_since_ms.len() < MAX_REMEMBERED
            {
                let since_ms = before.get(node).copied().unwrap_or(now.mono_ms);
                self.maintenance_since_ms.insert(node.clone(), since_ms);
            }
        }
    }

    /// Updates each interface's history of speed, carrier and errors.
    fn learn_links(&mut self, was: &[Link], links: &[Link], now: Now) {
        for link in links {
            let Some(port) = remembered(&mut self.ports, link.name.clone()) else {
                continue;
            };
            port.best_speed_mbps = port.best_speed_mbps.max(link.speed_mbps);

            let before = was.iter().find(|before| before.name == link.name);
            let is_same = before.is_some_and(|before| {
                before.ifindex == link.ifindex && before.carrier == link.carrier
            });
            if !was.is_empty() && !is_same {
                port.learns_since_ms = Some(now.mono_ms);
            }

            if let Some(before) = before {
                port.learn_mac(before, link, now);
                port.learn_short_outage(before, link, now);
            }
            port.learn_carrier(before.and_then(|before| before.carrier), link.carrier, now);
            port.learn_error_counters(link, now);
        }
    }

    /// Updates each port's traffic history from two readings of the host's counters.
    fn learn_traffic(&mut self, was: &HostLoad, is: &HostLoad, seen: &NodeFacts, now: Now) {
        let Some(seconds) = NonZeroU64::new(is.uptime_s.saturating_sub(was.uptime_s)) else {
            return;
        };

        for port in &is.traffic {
            if let Some(before) = was.traffic.iter().find(|before| before.name == port.name)
                && let Some(past) = self.ports.get_mut(&port.name)
            {
                past.surplus.learn(before, port, seconds, is.uptime_s, now);
                past.learn_traffic(before, port, seconds, now);
                if port.rx_packets == before.rx_packets {
                    past.learn_unanswered(before, port, seconds.get(), now);
                } else {
                    past.learn_arrival(&port.name, seen);
                }
            }
        }
    }

    /// Records the ports that traffic fills. A bad cable loses packets too, but delays none.
    fn learn_congestion(&mut self, seen: &NodeFacts, now: Now) {
        let mut quickest_us = BTreeMap::new();
        for echo in seen.known_echoes() {
            if let Some(us) = echo.latency_us {
                let quickest = quickest_us.entry(echo.source).or_insert(us);
                *quickest = us.min(*quickest);
            }
        }
        let has_queue = quickest_us.values().any(|us| *us >= QUEUED_US);

        for link in seen.known_links() {
            let Some(port) = self.ports.get_mut(&link.name) else {
                continue;
            };
            let load_mbps = port.load_mbps.map_or(0, |load| load.count);
            let is_full = link.speed_mbps.is_some_and(|speed| {
                load_mbps > 0 && load_mbps.saturating_mul(100) >= u64::from(speed) * FULL_PERCENT
            });
            if is_full || (has_queue && load_mbps >= TRANSFER_MBPS) {
                port.congested_ms = Some(now.mono_ms);
            }
        }
    }

    /// Remembers the gateways and servers that answer echo tests.
    fn learn_answers(&mut self, seen: &NodeFacts) {
        for echo in seen.known_echoes() {
            if echo.peer.is_none() && echo.is_answered() && self.answering.len() < MAX_REMEMBERED {
                self.answering.insert(echo.destination);
            }
        }
    }

    /// Restarts the MAC learning time of each bridge port that is new or has changed.
    fn learn_bridges(&mut self, was: &[Bridge], bridges: &[Bridge], now: Now) {
        for bridge in bridges {
            let before = was.iter().find(|before| before.name == bridge.name);
            for port in &bridge.ports {
                if before.is_none_or(|before| !before.ports.contains(port))
                    && let Some(past) = self.ports.get_mut(&port.name)
                {
                    past.learns_since_ms = Some(now.mono_ms);
                }
            }
        }
    }

    /// Records each bond's highest port count, its failovers and its LACP partners.
    fn learn_bonds(&mut self, bonds: &[Bond], now: Now) {
        for bond in bonds {
            let Some(past) = remembered(&mut self.bonds, bond.name.clone()) else {
                continue;
            };
            past.most_ports = past.most_ports.max(bond.slaves.len());
            if let Some(active) = &bond.active_slave {
                let was = past.active.replace(active.clone());
                if was.is_some_and(|was| was != *active) {
                    past.active_changes.record(now);
                }
            }

            for port in &bond.slaves {
                if let Some(partner) = &port.partner_mac
                    && !partner.is_zero()
                    && let Some(past) = remembered(&mut self.ports, port.name.clone())
                {
                    past.lacp_partner = Some(partner.clone());
                }
            }
        }
    }

    /// Records when a bond leaves LACP. The files count too, because they can be the last thing that
    /// a node reports before the new mode cuts it off.
    fn learn_bond_modes(&mut self, before: &NodeFacts, seen: &NodeFacts, now: Now) {
        for (name, past) in &mut self.bonds {
            for mode_of in [
                NodeFacts::running_bond_mode,
                NodeFacts::configured_bond_mode,
            ] {
                if mode_of(before, name) == Some(&BondMode::Ieee8023ad)
                    && mode_of(seen, name).is_some_and(|mode| *mode != BondMode::Ieee8023ad)
                {
                    past.left_lacp_ms = Some(now.mono_ms);
                }
            }
        }
    }

    /// Remembers the switch that LLDP shows behind each port. A cable that has moved is a change, also
    /// across a boot.
    fn learn_switches(&mut self, neighbours: &[Neighbour], now: Now) {
        let ports: BTreeSet<&IfaceName> = neighbours
            .iter()
            .filter_map(|neighbour| neighbour.interface.as_ref())
            .collect();
        for port in ports {
            if let Some((id, name)) = facts::network::lldp::chassis_on(neighbours, port)
                && let Some(past) = remembered(&mut self.ports, port.clone())
            {
                let switch = neighbours.iter().find(|neighbour| {
                    neighbour.interface.as_ref() == Some(port)
                        && neighbour.chassis.id.as_ref() == Some(&id)
                });
                past.lacks_lldp = false;
                let is = SwitchChassis {
                    id,
                    name,
                    port: switch.and_then(|switch| switch.port.clone()),
                };

                // A switch that is only renamed keeps its id.
                let was = past.chassis.replace(is.clone());
                if let Some(was) = was.filter(|was| (&was.id, &was.port) != (&is.id, &is.port)) {
                    let values = [&*was.to_string(), &*is.to_string()];
                    let change =
                        SettingChange::new(port.as_str(), Setting::SwitchPort, values, now.unix_ms);
                    self.add_changes([change]);
                }
            }
        }
    }

    /// Records corosync's retransmits, and each knet link that went up or down.
    fn learn_knet(&mut self, was: Option<&Cmap>, cmap: &Cmap, now: Now) {
        if let Some(count) = cmap.count("stats.srp.mcast_retx") {
            self.retransmits.record(count, now);
        }

        for (key, _) in cmap.entries() {
            if let Some(link) = key.strip_suffix(".connected")
                && link.starts_with("stats.knet.")
                && let Some(before) = was.and_then(|was| was.count(key))
                && Some(before) != cmap.count(key)
                && let Some(times) = remembered(&mut self.knet, link.to_owned())
            {
                times.record(now);
            }
        }
    }
}

impl GoingDown {
    /// Returns whether this shutdown can belong to the given boot: the id is the same, or unknown.
    pub fn is_of(&self, boot_id: &str) -> bool {
        boot_id.is_empty() || self.boot_id == boot_id
    }
}

/// Exposes only those facts of a report that the one before did not have.
struct NewFacts<'a> {
    before: &'a NodeFacts,
    seen: &'a NodeFacts,
}

impl Facts for NewFacts<'_> {
    fn fact(&self, family: Family) -> Option<&Fact> {
        let is = &self.seen.facts.get(&family)?.fact;
        let was = self.before.facts.get(&family);
        was.is_none_or(|was| !Arc::ptr_eq(&was.fact, is))
            .then_some(&**is)
    }
}

/// Appends an item, and drops the oldest one if the list is full.
fn push_within<T>(list: &mut VecDeque<T>, limit: usize, item: T) {
    if list.len() == limit {
        list.pop_front();
    }
    list.push_back(item);
}

/// Returns the history under this key, or `None` if there is no room for a new one.
fn remembered<K: Ord, V: Default>(all: &mut BTreeMap<K, V>, key: K) -> Option<&mut V> {
    let has_room = all.len() < MAX_REMEMBERED || all.contains_key(&key);
    has_room.then(|| all.entry(key).or_default())
}

/// Returns why the node could not read this kind of fact, if it could not.
fn read_error_kind(family: Family, facts: &NodeFacts) -> Option<ReadErrorKind> {
    Some(facts.fact(family)?.read_state().failed?.kind)
}
