//! Compares the needs of a node as its files would make them with the running ones.
//!
//! A difference counts only if it breaks a need, or moves it to a path that nobody has seen working.

use core::net::IpAddr;
use std::fmt;

use super::directory::Directory;
use super::view::NodeView;
use super::{Defect, FarEnd, Graph, GraphNode, Need, Path, PathState, Stack};
use crate::purpose::Purpose;
use facts::name::{IfaceName, NodeName, VlanId, enumerated};

/// The effect of applying a node's network files, by `ifreload -a` or at a boot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    pub harms: Vec<Harm>,
    /// Addresses in the files that another node has.
    pub conflicts: Vec<(IpAddr, NodeName)>,
    /// Ports that the files name and that do not exist, each after its bond or bridge.
    pub missing_ports: Vec<(String, String)>,
}

/// The harm that a change does to one need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Harm {
    pub purpose: Purpose,
    pub kind: HarmKind,
    /// Whether it certainly costs the node its quorum, a vital need or its management address.
    pub is_fatal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HarmKind {
    Defect(Defect),
    NoLink(Vec<IfaceName>),
    /// It moves to these VLANs, in which no other node has it. Empty means untagged.
    OtherVlan {
        vlans: Vec<VlanId>,
        is_certain: bool,
    },
    /// It was in a directly connected network, or had another router.
    OtherGateway {
        gateway: IpAddr,
        is_certain: bool,
    },
    /// It moves to these ports. It is certain to break if they belong to another network.
    OtherPorts {
        ports: Vec<IfaceName>,
        is_certain: bool,
    },
    /// The ports stop speaking LACP, which the switch expects.
    LacpEnds,
    LacpBegins,
    Mtu {
        from: u32,
        to: u32,
        is_certain: bool,
    },
    FewerPorts(usize),
}

impl HarmKind {
    /// Whether the path is certain to stop working.
    fn is_certain(&self) -> bool {
        match self {
            Self::Defect(_) | Self::NoLink(_) | Self::LacpEnds => true,
            Self::OtherVlan { is_certain, .. }
            | Self::OtherGateway { is_certain, .. }
            | Self::OtherPorts { is_certain, .. }
            | Self::Mtu { is_certain, .. } => *is_certain,
            Self::LacpBegins | Self::FewerPorts(_) => false,
        }
    }
}

impl fmt::Display for HarmKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Defect(defect) => defect.fmt(f),
            Self::NoLink(ports) => write!(f, "there is no link on {}", enumerated(ports)),
            Self::OtherVlan { vlans, .. } if vlans.is_empty() => {
                f.write_str("the traffic is untagged, unlike on the other nodes")
            }
            Self::OtherVlan { vlans, .. } => {
                write!(
                    f,
                    "the traffic is in VLAN {}, unlike on the other nodes",
                    enumerated(vlans)
                )
            }
            Self::OtherGateway { gateway, .. } => {
                write!(
                    f,
                    "the traffic goes to router {gateway}, unlike on the other nodes"
                )
            }
            Self::OtherPorts {
                ports,
                is_certain: true,
            } => {
                write!(
                    f,
                    "the traffic uses {}, on the switch of another network",
                    enumerated(ports)
                )
            }
            Self::OtherPorts { ports, .. } => {
                write!(
                    f,
                    "the traffic uses {} for the first time",
                    enumerated(ports)
                )
            }
            Self::LacpEnds => f.write_str("LACP is off, although the switch expects it"),
            Self::LacpBegins => f.write_str("LACP is on, which the switch must answer"),
            Self::Mtu { from, to, .. } => {
                write!(
                    f,
                    "the MTU is {to} instead of {from}, unlike on the other nodes"
                )
            }
            Self::FewerPorts(1) => f.write_str("only one port is left"),
            Self::FewerPorts(left) => write!(f, "only {left} ports are left"),
        }
    }
}

impl Change {
    /// Describes the fatal or the other harms, one clause for each cause:
    /// `bond0 does not carry VLAN 30 (guest VLAN 30 on vmbr0)`.
    pub fn describe(&self, is_fatal: bool) -> Vec<String> {
        let mut causes: Vec<(&HarmKind, Vec<&Purpose>)> = Vec::new();
        for harm in self.harms.iter().filter(|harm| harm.is_fatal == is_fatal) {
            match causes.iter_mut().find(|(kind, _)| **kind == harm.kind) {
                Some((_, purposes)) => purposes.push(&harm.purpose),
                None => causes.push((&harm.kind, vec![&harm.purpose])),
            }
        }
        let harms = causes
            .into_iter()
            .map(|(kind, purposes)| format!("for {}, {kind}", crate::purpose::listed(purposes)));
        let conflicts = self.conflicts.iter().filter(|_| is_fatal);
        let conflicts =
            conflicts.map(|(address, node)| format!("{address} is the address of {node}"));
        conflicts.chain(harms).collect()
    }

    pub(super) fn add_conflicts(
        &mut self,
        name: &NodeName,
        view: &NodeView<'_>,
        directory: &Directory<'_>,
    ) {
        // Nodes can share an address in a network that stays inside each of them.
        let shared = view
            .addresses()
            .filter(|(link, _)| !Stack::below(view, &link.name).is_internal);
        let conflicts = shared.filter_map(|(link, it)| {
            let owner = directory
                .node_with(it.address)
                .filter(|owner| *owner != name)?;
            // The gateway of an SDN vnet has the same address on all nodes.
            let is_vnet = view
                .members(&link.name)
                .any(|it| it.kind.as_deref() == Some("vxlan"));
            (!is_vnet).then(|| (it.address, owner.clone()))
        });
        self.conflicts = conflicts.collect();
        self.conflicts.dedup();
    }
}

/// Returns the harm to each need that works now. `after` are the needs that the files give.
pub(super) fn compare(graph: &Graph, name: &NodeName, after: &[Need]) -> Option<Change> {
    let node = graph.nodes.get(name)?;
    let comparison = Comparison { graph, name, node };
    let is_working = |need: &&Need| need.is_traced() && graph.state(name, need) == PathState::Up;
    let mut harms = Vec::new();
    for need in node.needs.iter().filter(is_working) {
        let planned = after
            .iter()
            .find(|it| it.purpose == need.purpose && it.address == need.address);
        let kind = match planned {
            Some(planned) => comparison.harm(need, planned),
            None => Some(HarmKind::Defect(Defect::NoRoute)),
        };
        harms.extend(kind.map(|kind| Harm {
            is_fatal: kind.is_certain() && (need.is_vital() || need.purpose == Purpose::Management),
            purpose: need.purpose.clone(),
            kind,
        }));
    }
    let is_link = |purpose: &Purpose| matches!(purpose, Purpose::Corosync(_));
    let links = node.needs.iter().filter(|it| is_link(&it.purpose));
    let links = links
        .filter(|need| graph.state(name, need) != PathState::Down)
        .count();
    let broken = |harm: &Harm| is_link(&harm.purpose) && harm.kind.is_certain();
    if harms.iter().filter(|harm| broken(harm)).count() >= links {
        harms
            .iter_mut()
            .for_each(|harm| harm.is_fatal |= broken(harm));
    }
    Some(Change {
        harms,
        ..Change::default()
    })
}

struct Comparison<'a> {
    graph: &'a Graph,
    name: &'a NodeName,
    node: &'a GraphNode,
}

impl Comparison<'_> {
    /// Returns the paths that other nodes have for the same purpose.
    fn peers(&self, purpose: &Purpose) -> impl Iterator<Item = (&GraphNode, &Path)> {
        let others = self
            .graph
            .nodes
            .iter()
            .filter(|(name, _)| *name != self.name);
        let needs = others.filter_map(|(_, node)| Some((node, node.need(purpose)?)));
        let needs = needs.filter(|(_, need)| need.is_traced());
        let paths = needs.flat_map(|(node, need)| need.paths.iter().map(move |path| (node, path)));
        paths.filter(|(_, path)| !path.stack.ports.is_empty())
    }

    fn harm(&self, need: &Need, planned: &Need) -> Option<HarmKind> {
        if !planned.is_traced() {
            return None;
        }
        let working = need
            .paths
            .iter()
            .filter(|path| !path.is_backup && !path.is_diverted && fault(&path.stack).is_none());
        let harms: Vec<Option<HarmKind>> = working
            .map(|old| {
                let is_same = |new: &&Path| {
                    new.destination == old.destination
                        && new.next_nodes.is_superset(&old.next_nodes)
                };
                let mut paths = planned.paths.iter();
                let kept = paths
                    .clone()
                    .find(|new| is_same(new) && new.stack.top() == old.stack.top());
                let new = kept
                    .or_else(|| paths.clone().find(is_same))
                    .or_else(|| paths.next())?;
                self.harm_to_path(need, old, new)
            })
            .collect();
        // A server needs one path. Between nodes, each path leads to other nodes.
        let survivors = harms.iter().filter(|harm| harm.is_none()).count();
        let worst = harms
            .into_iter()
            .flatten()
            .max_by_key(HarmKind::is_certain)?;
        let has_alternative = !need.purpose.is_between_nodes() || need.forwards;
        Some(match survivors {
            1.. if has_alternative && worst.is_certain() => HarmKind::FewerPorts(survivors),
            _ => worst,
        })
    }

    fn harm_to_path(&self, need: &Need, old_path: &Path, new_path: &Path) -> Option<HarmKind> {
        let (old, new) = (&old_path.stack, &new_path.stack);
        let peers = || self.peers(&need.purpose).map(|(_, path)| path);
        if let Some(fault) = fault(new) {
            return Some(fault);
        }
        if old.ports.is_empty() {
            return None;
        }
        if new.is_internal {
            return Some(HarmKind::Defect(Defect::NoUplink(new.top()?.clone())));
        }
        let mut harms = Vec::new();
        if let Some(gateway) = new_path.gateway.filter(|it| Some(*it) != old_path.gateway)
            && !peers().any(|path| path.gateway == Some(gateway))
        {
            let is_certain = old_path.gateway.is_none();
            harms.push(HarmKind::OtherGateway {
                gateway,
                is_certain,
            });
        }
        let keeps_a_port = old.shares_a_port_with(new);
        if new.vlans != old.vlans && !peers().any(|path| path.stack.vlans == new.vlans) {
            harms.push(HarmKind::OtherVlan {
                vlans: new.vlans.clone(),
                // On another port, the VLAN can be the native one.
                is_certain: keeps_a_port || (!new.vlans.is_empty() && !old.vlans.is_empty()),
            });
        }
        if !keeps_a_port {
            harms.push(HarmKind::OtherPorts {
                ports: new.ports.iter().map(|port| port.name.clone()).collect(),
                is_certain: self.is_in_another_network(need, old, new),
            });
        } else if old.bond().is_some_and(|it| it.has_partner) && !new.speaks_lacp() {
            harms.push(HarmKind::LacpEnds);
        } else if new.speaks_lacp() && !old.speaks_lacp() {
            harms.push(HarmKind::LacpBegins);
        }
        harms.extend(self.mtu_harm(need, old, new));
        let usable = |it: &Stack| {
            it.ports
                .iter()
                .filter(|it| it.state != PathState::Down)
                .count()
        };
        if usable(new) < usable(old) && old.grouping != super::PortGrouping::Several {
            harms.push(HarmKind::FewerPorts(usable(new)));
        }
        harms.into_iter().rev().max_by_key(HarmKind::is_certain)
    }

    fn mtu_harm(&self, need: &Need, old: &Stack, new: &Stack) -> Option<HarmKind> {
        let (from, to) = old
            .mtu_bytes()
            .zip(new.mtu_bytes())
            .filter(|(from, to)| from != to)?;
        let is_certain = match need.purpose {
            Purpose::Guests { .. } => {
                need.guest_mtu
                    .filter(|(wanted, _)| to < *wanted && *wanted <= from)?;
                true
            }
            _ if self
                .peers(&need.purpose)
                .any(|(_, it)| it.stack.mtu_bytes() == Some(to)) =>
            {
                return None;
            }
            // Their connections are open, and keep sending packets of the old size.
            Purpose::Storage(_) | Purpose::CephPublic | Purpose::CephCluster => to < from,
            _ => false,
        };
        Some(HarmKind::Mtu {
            from,
            to,
            is_certain,
        })
    }

    /// Whether the new ports carry other traffic now, on a switch that no node uses for this need.
    fn is_in_another_network(&self, need: &Need, old: &Stack, new: &Stack) -> bool {
        fn switch<'a>(node: &'a GraphNode, port: &IfaceName) -> Option<&'a String> {
            match &node.ports.get(port)?.far_end {
                FarEnd::Switch(id) => Some(id),
                _ => None,
            }
        }
        let stacks = self
            .peers(&need.purpose)
            .map(|(node, path)| (node, &path.stack));
        let stacks = stacks.chain([(self.node, old)]);
        let used: Option<Vec<&String>> = stacks
            .flat_map(|(node, stack)| stack.ports.iter().map(move |it| switch(node, &it.name)))
            .collect();
        new.ports.iter().all(|port| {
            let is_taken = self.node.needs_on(&port.name).next().is_some();
            let switches = switch(self.node, &port.name).zip(used.as_ref());
            is_taken
                && new.vlans.is_empty()
                && switches.is_some_and(|(own, used)| !used.contains(&own))
        })
    }
}

/// Returns the reason why a stack carries nothing.
fn fault(stack: &Stack) -> Option<HarmKind> {
    if let Some(defect) = &stack.defect {
        return Some(HarmKind::Defect(defect.clone()));
    }
    let live = stack
        .ports
        .iter()
        .filter(|port| port.state != PathState::Down);
    let at_least = stack.bond().map_or(1, |bond| bond.at_least as usize);
    let ports = stack.ports.iter().map(|port| port.name.clone());
    (!stack.ports.is_empty() && live.count() < at_least).then(|| HarmKind::NoLink(ports.collect()))
}
