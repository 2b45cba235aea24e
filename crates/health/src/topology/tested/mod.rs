//! The results of active tests as part of the graph: which ports carry which VLANs and sizes.
//!
//! A result counts only while both nodes report and both ports have a link.

mod locate;

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::graph::Reporter;
use super::view::NodeView;
use super::{Graph, Need, Path, PathState, PortId, Stack};
use crate::purpose::Purpose;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::network_tests::{Delivery, Echo, NetworkTests, TestPort};
use facts::report::Facts as _;

/// The maximum number of results that count per node, for each kind of test.
const MAX_ECHOES: usize = 64;
const MAX_ARRIVALS: usize = 4_096;

/// One VLAN on a port. The port is a bond if the switch chooses among its members.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct End {
    pub node: NodeName,
    pub port: IfaceName,
    /// The tag on the cable.
    pub vlan: Option<VlanId>,
}

/// The frames that a path drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    All,
    /// Those with a payload of this size. Small ones pass.
    Large(u32),
}

/// Two sets of ends that do not reach each other, although no single end is to blame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split {
    pub loss: Loss,
    pub sides: [BTreeSet<End>; 2],
}

/// The result of the tests from one end to another.
#[derive(Debug, Clone)]
struct Observation {
    from: End,
    to: End,
    bytes: u32,
    delivery: Delivery,
    is_recent: bool,
}

impl Observation {
    /// Whether the frames passed that `loss` is about. `None` if the test does not show that.
    fn passes(&self, loss: Loss) -> Option<bool> {
        match (loss, self.delivery) {
            (Loss::All, delivery) => Some(delivery != Delivery::Lost),
            (Loss::Large(bytes), Delivery::Passed) if self.bytes >= bytes => Some(true),
            (Loss::Large(bytes), Delivery::SmallOnly) if self.bytes <= bytes => Some(false),
            (Loss::Large(_), _) => None,
        }
    }
}

#[derive(Debug, Default)]
pub struct Tested {
    /// The ends whose switch ports drop frames.
    pub drops: BTreeMap<End, Loss>,
    pub splits: Vec<Split>,
    frames: Vec<Observation>,
    /// The ports that passed a test of any kind.
    working: BTreeSet<PortId>,
    /// The ports and bonds that have received test frames at some time.
    once_working: BTreeSet<PortId>,
    /// The bond of each port that receives as part of one.
    aggregates: BTreeMap<PortId, IfaceName>,
}

/// A reporting node with test results.
struct Tester<'a> {
    tests: &'a NetworkTests,
    view: &'a NodeView<'a>,
}

type Testers<'a> = BTreeMap<&'a NodeName, Tester<'a>>;

impl End {
    fn new(node: &NodeName, port: &IfaceName, vlan: Option<VlanId>) -> Self {
        let (node, port) = (node.clone(), port.clone());
        Self { node, port, vlan }
    }

    pub fn port_id(&self) -> PortId {
        (self.node.clone(), self.port.clone())
    }

    /// Whether the stack's frames leave the node here.
    pub fn is_below(&self, stack: &Stack) -> bool {
        let has_port = stack.has_port(&self.port) || stack.card() == Some(&self.port);
        has_port && stack.vlans.first() == self.vlan.as_ref()
    }
}

impl Loss {
    fn hits(self, stack: &Stack) -> bool {
        match self {
            Self::All => true,
            Self::Large(bytes) => stack.mtu_bytes().is_some_and(|mtu| mtu >= bytes),
        }
    }
}

impl Tested {
    pub(super) fn new<'a>(
        graph: &Graph,
        nodes: &'a [(Reporter<'a>, Option<NodeView<'a>>)],
    ) -> Self {
        let reporting = nodes.iter().filter(|(node, _)| node.fresh.is_some());
        let testers: Testers<'a> = reporting
            .filter_map(|(node, view)| {
                let (tests, view) = (node.tests()?, view.as_ref()?);
                Some((node.name(), Tester { tests, view }))
            })
            .collect();
        let mut tested = Self::default();
        let mut echoes = Vec::new();
        for (name, tester) in &testers {
            let own = tester.tests.echoes.iter().take(MAX_ECHOES);
            echoes.extend(own.filter_map(|it| echo(graph, &testers, name, it)));
            tested.add_frames(graph, &testers, name, tester);
        }
        tested.drop_filtered(&echoes);
        tested.working = working(tested.frames.iter().chain(&echoes));
        let (by_frames, by_echoes) = (
            locate::locate(&tested.frames, false),
            locate::locate(&echoes, true),
        );
        tested.drops = by_echoes.drops;
        tested.drops.extend(by_frames.drops);
        let all = by_frames.splits.into_iter();
        let (silenced, mut splits): (Vec<_>, Vec<_>) =
            all.partition(|it| tested.has_gone_silent(it));
        let ends = silenced.into_iter().flat_map(|it| it.sides).flatten();
        tested.drops.extend(ends.map(|end| (end, Loss::All)));
        splits.extend(by_echoes.splits);
        splits.retain(|split| tested.is_fault(split));
        tested.splits = splits;
        tested
    }

    fn add_frames(
        &mut self,
        graph: &Graph,
        testers: &Testers<'_>,
        name: &NodeName,
        tester: &Tester<'_>,
    ) {
        let Some(frames) = &tester.tests.frames else {
            return;
        };
        let limit = self.frames.len() + MAX_ARRIVALS;
        for arrival in frames.arrivals.iter().filter(|it| it.flow.to.0 == *name) {
            let flow = &arrival.flow;
            let from = live_port(graph, testers, &flow.from).filter(|_| flow.from.0 != *name);
            let Some((from, to)) = from.zip(live_port(graph, testers, &flow.to)) else {
                continue;
            };
            for (id, port) in [(&flow.from, from), (&flow.to, to)] {
                let aggregate = port.aggregate.clone();
                if port.has_received {
                    let names = aggregate.iter().chain([&port.name]);
                    self.once_working
                        .extend(names.map(|it| (id.0.clone(), it.clone())));
                }
                self.aggregates.extend(aggregate.map(|it| (id.clone(), it)));
            }
            let room = limit.saturating_sub(self.frames.len());
            let vlans = flow.vlans.iter().take(room);
            self.frames.extend(vlans.map(|vlan| Observation {
                from: End::new(&flow.from.0, &from.name, *vlan),
                to: End::new(name, to.aggregate.as_ref().unwrap_or(&to.name), *vlan),
                bytes: flow.bytes,
                delivery: arrival.delivery,
                is_recent: arrival.is_recent,
            }));
        }
    }

    /// Forgets the frames of ports that pass echoes but no frame at all. Their switch ports accept
    /// only known MAC addresses, so the frames say nothing about them.
    fn drop_filtered(&mut self, echoes: &[Observation]) {
        let passing = working(self.frames.iter());
        let senders = self
            .frames
            .iter()
            .filter(|it| it.delivery != Delivery::Lost);
        let senders = BTreeSet::from_iter(senders.map(|it| self.receiver(&it.from).port_id()));
        let mut filtered = working(echoes.iter());
        filtered.retain(|port| !passing.contains(port) && !senders.contains(port));
        let mut frames = std::mem::take(&mut self.frames);
        let is_filtered = |end: &End| filtered.contains(&self.receiver(end).port_id());
        frames.retain(|it| !is_filtered(&it.from) && !is_filtered(&it.to));
        self.frames = frames;
    }

    /// Whether all ports of the split used to pass frames, and now pass nothing. That is how a hung
    /// switch looks if no other switch is left to compare it with.
    fn has_gone_silent(&self, split: &Split) -> bool {
        let mut ports = split.sides.iter().flatten().map(End::port_id);
        ports.all(|port| self.once_working.contains(&port) && !self.works(&port))
    }

    /// Two single ends that never reached anything show a missing VLAN only if their ports pass
    /// other tests. Untagged frames can be unwanted on a trunk.
    fn is_fault(&self, split: &Split) -> bool {
        let is_single = split.sides.iter().all(|side| side.len() == 1);
        let mut ends = split.sides.iter().flatten();
        let is_explained = |end: &End| self.drops.contains_key(end);
        match split.loss {
            _ if is_single && ends.clone().any(is_explained) => false,
            Loss::All if is_single => ends.all(|it| it.vlan.is_some() && self.works(&it.port_id())),
            _ => true,
        }
    }

    /// Returns the end at which the frames for `end` arrive: its bond, or else itself.
    pub fn receiver(&self, end: &End) -> End {
        let aggregate = self.aggregates.get(&end.port_id());
        End::new(&end.node, aggregate.unwrap_or(&end.port), end.vlan)
    }

    /// Returns the tested ports of a bond that receives as one.
    pub fn members(&self, (node, bond): &PortId) -> Vec<PortId> {
        let all = self.aggregates.iter();
        let members = all.filter(|(port, it)| port.0 == *node && *it == bond);
        members.map(|(port, _)| port.clone()).collect()
    }

    /// Whether the port drops all frames of some VLAN.
    pub(crate) fn is_dropping(&self, port: &PortId) -> bool {
        let mut drops = self.drops.iter();
        drops.any(|(end, loss)| *loss == Loss::All && end.port_id() == *port)
    }

    /// Whether the port has passed any test.
    pub fn works(&self, port: &PortId) -> bool {
        self.working.contains(port)
    }

    /// Returns which of the stack's frames are dropped at this port or bond.
    pub fn loss(&self, node: &NodeName, port: &IfaceName, stack: &Stack) -> Option<Loss> {
        let end = End::new(node, port, stack.vlans.first().copied());
        self.drops.get(&end).copied().filter(|it| it.hits(stack))
    }

    /// Whether some of the stack's frames are lost on the way to other nodes, at no single port.
    pub fn is_split(&self, node: &NodeName, stack: &Stack) -> bool {
        let splits = self.splits.iter().filter(|it| it.loss.hits(stack));
        let mut ends = splits.flat_map(|it| it.sides.iter().flatten());
        ends.any(|end| end.node == *node && end.is_below(stack))
    }

    /// Whether frame tests show that this port would break the need. Only storage traffic is sure to
    /// fill large frames.
    pub(crate) fn breaks(
        &self,
        node: &NodeName,
        port: &IfaceName,
        need: &Need,
        stack: &Stack,
    ) -> bool {
        let is_storage = matches!(
            need.purpose,
            Purpose::Storage(_) | Purpose::CephPublic | Purpose::CephCluster
        );
        let loss = self.loss(node, port, stack);
        loss.is_some_and(|loss| loss == Loss::All || is_storage)
    }

    /// Whether tests show that none of the ports in use on these paths carries the need.
    pub fn breaks_all<'p>(
        &self,
        node: &NodeName,
        need: &Need,
        paths: impl IntoIterator<Item = &'p Path>,
    ) -> bool {
        let fails = |path: &Path| {
            let stack = &path.stack;
            let breaks = |name: &IfaceName| self.breaks(node, name, need, stack);
            let ports = stack.ports.iter();
            let active = ports.filter(|it| it.state != PathState::Down && !it.is_standby);
            stack.card().is_some_and(breaks)
                || active.map(|it| breaks(&it.name)).min() == Some(true)
        };
        let in_use = paths.into_iter().filter(|it| !it.is_backup);
        in_use.map(fails).min() == Some(true)
    }

    /// Whether this port has recently passed the stack's VLAN at full size, both ways, with ports that
    /// `stays` accepts. `None` if no recent frame test covers it.
    pub fn carries(
        &self,
        node: &NodeName,
        port: &IfaceName,
        stack: &Stack,
        stays: impl Fn(&End) -> bool,
    ) -> Option<bool> {
        let end = End::new(node, port, stack.vlans.first().copied());
        if self.drops.get(&end).is_some_and(|loss| loss.hits(stack)) {
            return Some(false);
        }
        let size = Loss::Large(stack.mtu_bytes().filter(|_| stack.vlans.len() <= 1)?);
        let recent = self.frames.iter().filter(|it| it.is_recent);
        let mut passed = recent.filter(|it| it.passes(size) == Some(true));
        let receiver = self.receiver(&end);
        let sends = passed.clone().any(|it| it.from == end && stays(&it.to));
        let receives = passed.any(|it| it.to == receiver && stays(&it.from));
        (sends && receives).then_some(true)
    }
}

impl Graph {
    /// Returns the needs that suffer if `end` drops these frames.
    pub fn needs_at<'a>(&'a self, end: &End, loss: Loss) -> Vec<&'a Need> {
        let needs = self.nodes.get(&end.node).into_iter();
        let needs = needs.flat_map(|node| &node.needs);
        let suffers = |stack: &Stack| end.is_below(stack) && loss.hits(stack);
        needs.filter(|need| need.stacks().any(suffers)).collect()
    }

    pub fn is_standby_port(&self, (node, port): &PortId) -> bool {
        let needs = self.nodes.get(node).into_iter().flat_map(|it| &it.needs);
        let mut ports = needs.flat_map(Need::stacks).flat_map(|it| &it.ports);
        ports.any(|it| it.name == *port && it.is_standby)
    }
}

fn working<'a>(all: impl Iterator<Item = &'a Observation>) -> BTreeSet<PortId> {
    let passed = all.filter(|it| it.delivery != Delivery::Lost);
    passed
        .flat_map(|it| [it.from.port_id(), it.to.port_id()])
        .collect()
}

/// Returns a port that takes part in frame tests now.
fn live_port<'a>(graph: &Graph, testers: &Testers<'a>, id: &PortId) -> Option<&'a TestPort> {
    let (node, name) = id;
    let state = graph.nodes.get(node)?.ports.get(name)?.state;
    let tests: &'a NetworkTests = testers.get(node)?.tests;
    let mut ports = tests.frames.as_ref()?.ports.iter();
    ports.find(|port| port.name == *name && state == PathState::Up)
}

/// Places an echo test between the ports that carry it. Returns `None` if readable facts already
/// explain its result.
fn echo(graph: &Graph, testers: &Testers<'_>, name: &NodeName, echo: &Echo) -> Option<Observation> {
    let end = |node: &NodeName, own: IpAddr, other: IpAddr| {
        let view = testers.get(node)?.view;
        view.homes(own).next()?;
        let hop = view.route_to(other, Some(own)).active.into_iter().next()?;
        let stack = Stack::below(view, &hop.interface);
        let live = stack.ports.iter().filter(|it| it.state == PathState::Up);
        let port = match Vec::from_iter(live.filter(|it| !it.is_standby)).as_slice() {
            [] => return None,
            [port] => port.name.clone(),
            _ => stack.card()?.clone(),
        };
        let fits = stack.mtu_bytes().is_some_and(|mtu| mtu >= echo.bytes);
        let end = End::new(node, &port, stack.vlans.first().copied());
        stack.defect.is_none().then_some((end, fits))
    };
    let (from, fits_here) = end(name, echo.source, echo.destination)?;
    let (to, fits_there) = end(echo.peer.as_ref()?, echo.destination, echo.source)?;
    let mut needs = graph.nodes.get(name)?.needs.iter();
    let has_corosync = needs
        .any(|it| matches!(it.purpose, Purpose::Corosync(_)) && it.address == Some(echo.source));
    let (delivery, bytes) = match echo.delivery? {
        // Corosync tests its links itself, and much more often.
        Delivery::Lost if has_corosync => return None,
        Delivery::SmallOnly if !(fits_here && fits_there) => (Delivery::Passed, 0),
        delivery => (delivery, echo.bytes),
    };
    (from.node != to.node).then_some(Observation {
        from,
        to,
        bytes,
        delivery,
        is_recent: true,
    })
}
