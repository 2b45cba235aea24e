//! The simulated site: switches, nodes with their cards, and their state.

use std::collections::{BTreeMap, BTreeSet};

use facts::bond::BondMode;
use facts::journal::JournalEvent;

/// The time from power-on until a node runs corosync and its agent.
const BOOT_MS: u64 = 90_000;
/// The duration of a clean shutdown: guests first, then corosync, then the rest.
const STOPPING_MS: u64 = 60_000;
/// HA starts the guests of a dead node elsewhere after this time.
const RECOVERY_MS: u64 = 150_000;

/// A port of a node: the node's id and the interface name.
pub(crate) type PortId = (u32, String);

/// The last time at which a condition held. It advances with the clock while the condition holds.
/// All values compare equal, so that this does not count as a change of the simulated site.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticking(pub(crate) u64);

impl PartialEq for Ticking {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The network layout that all nodes share. Only their cabling differs.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Shape {
    pub(crate) bonds: Vec<BondShape>,
    /// Each bridge's name, its lower interface, and whether it is VLAN-aware.
    pub(crate) bridges: Vec<(String, String, bool)>,
    /// Each VLAN interface and its parent: `bond0.50` on `bond0`.
    pub(crate) vlans: Vec<(String, String)>,
    /// The bridge and tag of each stopped guest. They belong to the first node.
    pub(crate) guest_vlans: Vec<(String, u16)>,
    pub(crate) links: Vec<LinkShape>,
    pub(crate) agents_over: String,
    pub(crate) mbps: BTreeMap<String, u32>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct BondShape {
    pub(crate) name: String,
    pub(crate) mode: BondMode,
    pub(crate) is_fast: bool,
    pub(crate) ports: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LinkShape {
    pub(crate) number: u8,
    pub(crate) iface: String,
    pub(crate) is_v6: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Switch {
    pub(crate) has_power: bool,
    pub(crate) is_mute: bool,
    pub(crate) power_at_ms: Option<u64>,
    /// The LACP system id: the switch's own, or that of its MLAG pair.
    pub(crate) system: String,
    pub(crate) chassis: String,
    /// Frames larger than this are dropped.
    pub(crate) passes_bytes: u32,
}

/// The configuration of a switch port. It stays the same when another cable is plugged in.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SwitchPort {
    pub(crate) switch: String,
    /// The untagged network, named after the interface that the port was set up for.
    pub(crate) network: String,
    pub(crate) is_in_group: bool,
    pub(crate) vlans_removed: BTreeSet<u16>,
    /// Overrides the switch's LACP system id.
    pub(crate) system: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Card {
    pub(crate) has_cable: bool,
    /// The switch port at the other end, identified by the node port that was first plugged into
    /// it.
    pub(crate) plug: PortId,
    pub(crate) is_hung: bool,
    pub(crate) mbps: u32,
    pub(crate) mtu_bytes: u32,
    /// Whether the card has carrier. `carrier_since_ms` is when that last changed.
    pub(crate) carrier: bool,
    pub(crate) carrier_since_ms: u64,
    /// Whether LACP is answered on this port.
    pub(crate) is_answered: bool,
    /// The last time at which `is_answered` matched the partner's behaviour.
    pub(crate) agreed_until: Ticking,
    pub(crate) answered_since_ms: u64,
    /// The interface name in the node.
    pub(crate) name: String,
    pub(crate) flaps: Option<Flaps>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Flaps {
    pub(crate) left: u32,
    pub(crate) every_ms: u64,
    pub(crate) next_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Power {
    Off,
    /// Neither corosync nor the agent runs before `until_ms`.
    Booting {
        until_ms: u64,
    },
    Running,
    Stopping {
        until_ms: u64,
        is_reboot: bool,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Node {
    pub(crate) id: u32,
    pub(crate) power: Power,
    pub(crate) boot: u32,
    pub(crate) agent_runs: bool,
    pub(crate) corosync_runs: bool,
    pub(crate) corosync_crashed: bool,
    /// When corosync starts again, during a restart.
    pub(crate) corosync_at_ms: Option<u64>,
    pub(crate) cards: BTreeMap<String, Card>,
    pub(crate) is_armed: bool,
    pub(crate) config_version: u64,
    pub(crate) running_version: u64,
    pub(crate) vlans_missing: Vec<(String, u16, u16)>,
    pub(crate) captured: Option<(u8, String)>,
    pub(crate) retransmits: u64,
    /// The carrier of a guest's port, if there is one.
    pub(crate) guest_link: Option<bool>,
    pub(crate) lacking: BTreeSet<String>,
    pub(crate) renamed_at_boot: Vec<(String, String)>,
    pub(crate) journal: Vec<JournalEvent>,
    /// The active port of each bond, for modes that use one port at a time.
    pub(crate) active: BTreeMap<String, String>,
    /// When the HA status in `/etc/pve` was last written, on the simulation's clock.
    pub(crate) pve_written: Ticking,
    pub(crate) without_quorum_since_ms: Option<u64>,
    /// Whether the LRM's status is out of date, and (below) when the LRM writes it again.
    pub(crate) lrm_is_late: bool,
    pub(crate) lrm_writes_at: Ticking,
    pub(crate) guests: BTreeSet<u32>,
    /// Guests start once the node has quorum.
    pub(crate) guests_run: bool,
    /// The last time at which the guests ran.
    pub(crate) guests_ran: Ticking,
    /// The times at which a shutdown has moved one more guest away, latest first.
    pub(crate) moves_ms: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    /// Outside the simulated site, and reachable over any switch.
    Outside,
    At(String),
    /// In a guest of the node with this id.
    On(u32),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SimulatedSite {
    pub(crate) shape: Shape,
    pub(crate) switches: BTreeMap<String, Switch>,
    pub(crate) ports: BTreeMap<PortId, SwitchPort>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) has_lldp: bool,
    pub(crate) collector: Place,
    pub(crate) collector_is_cut: bool,
    pub(crate) qdevice: Option<Place>,
    pub(crate) qdevice_is_away: bool,
    pub(crate) token_ms: u64,
    pub(crate) consensus_ms: u64,
    /// The blocked directions, as (from, to, link).
    pub(crate) cut_paths: BTreeSet<(u32, u32, u8)>,
}

impl SimulatedSite {
    pub(crate) fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).unwrap()
    }

    pub(crate) fn card(&mut self, (id, iface): &PortId) -> Option<&mut Card> {
        self.node(*id).cards.get_mut(iface)
    }

    /// Returns a snapshot of what has power, what runs, and which cables are plugged in.
    pub(crate) fn on_and_off(&self) -> Vec<bool> {
        let nodes = self.nodes.iter().flat_map(|node| {
            let cables = node.cards.values().map(|card| card.has_cable);
            [node.has_power(), node.agent_runs, node.corosync_runs]
                .into_iter()
                .chain(cables)
        });
        self.switches
            .values()
            .map(|switch| switch.has_power)
            .chain(nodes)
            .collect()
    }

    /// Applies the events that are due: boots, shutdowns, returning switches and flapping ports.
    pub(crate) fn passes(&mut self, now_ms: u64) {
        for switch in self.switches.values_mut() {
            if switch.power_at_ms.is_some_and(|at| now_ms >= at) {
                switch.power_at_ms = None;
                switch.has_power = true;
            }
        }
        for node in &mut self.nodes {
            node.passes(now_ms);
        }
        self.recover_guests(now_ms);
    }

    fn recover_guests(&mut self, now_ms: u64) {
        let is_fit = |node: &Node| node.guests_run && node.without_quorum_since_ms.is_none();
        let Some(target) = self.nodes.iter().position(is_fit) else {
            return;
        };
        for place in 0..self.nodes.len() {
            let node = &mut self.nodes[place];
            if !node.guests_run && now_ms >= node.guests_ran.0 + RECOVERY_MS {
                let guests = std::mem::take(&mut node.guests);
                self.nodes[target].guests.extend(guests);
            }
        }
    }
}

impl Node {
    fn passes(&mut self, now_ms: u64) {
        if self.guests_run {
            self.guests_ran = Ticking(now_ms);
        }
        if self.moves_ms.pop_if(|at| now_ms >= *at).is_some() {
            self.guests.pop_last();
        }
        self.corosync_crashed &= !self.corosync_runs && self.power == Power::Running;
        match self.power {
            Power::Stopping {
                until_ms,
                is_reboot,
            } => {
                // Corosync stops first, then the agent.
                if now_ms + 10_000 >= until_ms {
                    self.corosync_runs = false;
                }
                if now_ms + 5_000 >= until_ms {
                    self.agent_runs = false;
                }
                if now_ms >= until_ms {
                    self.loses_power();
                    if is_reboot {
                        self.start(now_ms);
                    }
                }
            }
            Power::Booting { until_ms } if now_ms >= until_ms => {
                self.power = Power::Running;
                (self.agent_runs, self.corosync_runs) = (true, true);
            }
            Power::Off | Power::Booting { .. } | Power::Running => {}
        }
        if self.corosync_at_ms.is_some_and(|at| now_ms >= at) {
            self.corosync_at_ms = None;
            self.corosync_runs = true;
        }
        for card in self.cards.values_mut() {
            if let Some(flaps) = card.flaps.as_mut().filter(|flaps| now_ms >= flaps.next_ms) {
                flaps.left -= 1;
                flaps.next_ms = now_ms + flaps.every_ms;
                card.has_cable = !card.has_cable;
                if flaps.left == 0 {
                    card.flaps = None;
                }
            }
        }
    }

    pub(crate) fn name(&self) -> String {
        format!("pve-{:02}", self.id)
    }

    pub(crate) fn has_power(&self) -> bool {
        self.power != Power::Off
    }

    pub(crate) fn loses_power(&mut self) {
        self.power = Power::Off;
        (self.agent_runs, self.corosync_runs) = (false, false);
        self.guests_run = false;
    }

    pub(crate) fn start(&mut self, now_ms: u64) {
        self.power = Power::Booting {
            until_ms: now_ms + BOOT_MS,
        };
        self.boot += 1;
        self.journal.clear();
        self.lrm_writes_at = Ticking(0);
        self.running_version = self.config_version;
        for (from, to) in std::mem::take(&mut self.renamed_at_boot) {
            if let Some(card) = self.cards.get_mut(&from) {
                card.name = to;
            }
        }
    }

    pub(crate) fn stop(&mut self, now_ms: u64, is_reboot: bool) {
        let until_ms = now_ms + STOPPING_MS;
        self.power = Power::Stopping {
            until_ms,
            is_reboot,
        };
    }
}
