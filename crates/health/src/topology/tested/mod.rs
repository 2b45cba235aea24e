//! The results of active tests as part of the graph: which ports carry which VLANs and sizes.
//!
//! A result counts only while both nodes report and both ports have a link.

mod echo;
mod rounds;

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::graph::Reporter;
use super::{DEFAULT_MTU, Graph, Need, Path, PathState, PortId, Stack};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::locate::{self, Figures, Loss, Probe, Sample, Split};
use echo::Station;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::network::active_tests::{Delivery, NetworkTests, TestPort};
use facts::network::view::NodeView;
use facts::report::Facts as _;

/// The maximum number of frame results that count per node.
const MAX_ARRIVALS: usize = 4_096;

/// One VLAN on a port. The port is a bond if the switch chooses among its members.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct End {
    pub node: NodeName,
    pub port: IfaceName,
    /// The tag on the cable.
    pub vlan: Option<VlanId>,
    pub scope: Scope,
}

/// The traffic at an end that a test stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    All,
    /// The traffic in VXLAN tunnels.
    Overlay,
    /// The node's own traffic on a [`Detour`]. The port itself can be fine.
    Own,
    /// The traffic of guests. A switch can pass the node's own, and no other address.
    Guests,
}

/// A route that leads past the interface that is in the destination's subnet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Detour {
    /// The node's address in that subnet, and its interface.
    pub address: IpAddr,
    pub home: IfaceName,
    pub used: IfaceName,
    /// Whether `used` has an address in the same subnet.
    pub is_duplicate: bool,
}

impl Split {
    /// Returns the ends on both sides.
    pub(crate) fn ends(&self) -> impl Iterator<Item = &End> {
        self.sides.iter().flatten()
    }

    pub(crate) fn is_one_pair(&self) -> bool {
        self.sides.iter().all(|side| side.len() <= 1)
    }

    fn has(&self, end: &End) -> bool {
        self.sides.iter().any(|side| side.contains(end))
    }
}

/// A storage server that loses some of the packets of these ends.
#[derive(Debug, Clone)]
pub struct ServerFault {
    pub loss: Loss,
    pub ends: BTreeSet<End>,
    /// False if the fault can as well be at the ends.
    pub is_certain: bool,
}

#[derive(Debug, Default)]
pub struct Tested {
    /// The ends whose switch ports drop frames.
    pub drops: BTreeMap<End, Loss>,
    pub splits: Vec<Split>,
    /// The ports that fail with a blamed end, and work with others.
    pub sound: BTreeSet<PortId>,
    pub server_faults: BTreeMap<IpAddr, ServerFault>,
    /// The detours that tests take, by the port that they leave by.
    pub detours: BTreeMap<PortId, Detour>,
    /// The worst results of the echo tests with other nodes, by the port or bond that sends them.
    pub worst: BTreeMap<PortId, WorstEcho>,
    /// The result of each node's own test with a server, once it is certain.
    server_answers: BTreeMap<(NodeName, IpAddr), Delivery>,
    figures: BTreeMap<Station, Figures>,
    frames: Vec<Probe>,
    /// The ports that passed a test of any kind.
    working: BTreeSet<PortId>,
    /// The ports and bonds that have passed a test at some time.
    once_working: BTreeSet<PortId>,
    /// The bond of each port that receives as part of one.
    aggregates: BTreeMap<PortId, IfaceName>,
    /// The bonds that spread echo tests over several ports.
    spread: BTreeSet<PortId>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorstEcho {
    pub loss_permille: Option<u32>,
    pub latency_us: Option<u32>,
}

/// A reporting node with test results.
struct Tester<'a> {
    tests: &'a NetworkTests,
    view: &'a NodeView<'a>,
    /// Whether one of its ports has lately lost or regained its link, which explains short outages.
    has_changed_link: bool,
}

type Testers<'a> = BTreeMap<&'a NodeName, Tester<'a>>;

impl End {
    pub fn new(node: &NodeName, port: &IfaceName, vlan: Option<VlanId>) -> Self {
        Self {
            node: node.clone(),
            port: port.clone(),
            vlan,
            scope: Scope::All,
        }
    }

    pub fn port_id(&self) -> PortId {
        (self.node.clone(), self.port.clone())
    }

    pub(crate) fn element(&self) -> Element {
        Element::Iface(self.node.clone(), self.port.clone())
    }

    /// Returns the end at which a stack's traffic leaves: its only active port, or else its bond.
    pub(crate) fn of_stack(node: &NodeName, stack: &Stack) -> Option<Self> {
        let active = Vec::from_iter(stack.ports.iter().filter(|port| port.is_in_use()));
        let port = match active.as_slice() {
            [port] => &port.name,
            _ => stack.card()?,
        };
        Some(Self::new(node, port, stack.vlans.first().copied()))
    }

    pub(crate) fn with_scope(&self, scope: Scope) -> Self {
        Self {
            scope,
            ..self.clone()
        }
    }

    /// Whether the need's frames on this stack leave the node here.
    fn carries(&self, need: &Need, stack: &Stack) -> bool {
        let has_port = stack.has_port(&self.port) || stack.card() == Some(&self.port);
        let is_in_scope = match self.scope {
            Scope::All => true,
            Scope::Overlay => stack.tunnel.is_some(),
            Scope::Guests => stack.tunnel.is_none() && need.purpose.is_guest_network(),
            Scope::Own => stack.tunnel.is_some() || !need.purpose.is_guest_network(),
        };
        has_port && is_in_scope && stack.vlans.first() == self.vlan.as_ref()
    }
}

impl Tested {
    /// Collects the echo and frame tests of all reporting nodes, and locates the faults that
    /// explain the failed ones.
    pub(super) fn new<'a>(
        graph: &Graph,
        nodes: &'a [(Reporter<'a>, Option<NodeView<'a>>)],
    ) -> Self {
        let mut testers = Testers::new();
        for (node, view) in nodes.iter().filter(|(node, _)| node.fresh.is_some()) {
            if let (Some(tests), Some(view)) = (node.tests(), view) {
                let has_changed_link = node
                    .fresh
                    .is_some_and(|node| rounds::has_changed_link(&node));
                testers.insert(
                    node.name(),
                    Tester {
                        tests,
                        view,
                        has_changed_link,
                    },
                );
            }
        }

        let mut tested = Self::default();
        let mut echoes = Vec::new();
        for (name, tester) in &testers {
            echoes.extend(tested.read_echoes(graph, &testers, name));
            tested.add_frames(graph, &testers, name, tester);
        }
        let echoes = tested.weigh_echoes(echoes, &testers);
        tested.add_echo_ports(&echoes);
        tested.discard_mac_filtered_frames();
        tested.working.extend(working_ports(&tested.frames));
        tested.add_frame_losses();

        let by_echoes = tested.locate_echoes(&echoes);
        let by_frames = locate::locate(&tested.frames, |_| false);
        tested
            .sound
            .extend(by_frames.sound.iter().map(End::port_id));
        for (end, loss) in by_frames.drops {
            // A partial loss from the last run must not hide what the echoes find now.
            if loss != Loss::Some || !tested.drops.contains_key(&end) {
                tested.drops.insert(end, loss);
            }
        }
        tested.add_splits(by_frames.splits, by_echoes);
        tested.discard_explained_overlay_faults();
        tested
    }

    /// Records the ports of each echo test as working, or as once working if the test is now lost.
    fn add_echo_ports(&mut self, echoes: &[Probe<Station>]) {
        for echo in echoes {
            let ports = echo
                .endpoints()
                .into_iter()
                .filter_map(Station::end)
                .map(End::port_id);
            match echo.delivery {
                Delivery::Lost => self.once_working.extend(ports),
                _ => self.working.extend(ports),
            }
        }
    }

    /// Keeps the splits that show a real fault. If all ports of a split have stopped passing
    /// frames, each is marked as dropping them instead.
    fn add_splits(&mut self, by_frames: Vec<Split>, mut by_echoes: Vec<Split>) {
        let by_frames = self.blame_silent_splits(by_frames);

        // The echo tests of only two ports cannot tell a hung switch from one bad port.
        if self.once_working.len() > 2 {
            by_echoes = self.blame_silent_splits(by_echoes);
        }

        // Only now are all drops known that can explain a split.
        for split in by_frames {
            if !self.is_explained_by_drops(&split) && !self.may_be_intended(&split) {
                self.splits.push(split);
            }
        }
        for split in by_echoes {
            if !self.is_explained_by_drops(&split) {
                self.splits.push(split);
            }
        }
    }

    /// Marks the ends of each split that has gone silent as dropping all frames. Returns the other splits.
    fn blame_silent_splits(&mut self, splits: Vec<Split>) -> Vec<Split> {
        let mut others = Vec::new();
        for split in splits {
            if self.has_gone_silent(&split) {
                let ends = split.sides.into_iter().flatten();
                self.drops.extend(ends.map(|end| (end, Loss::All)));
            } else {
                others.push(split);
            }
        }
        others
    }

    /// Forgets the failed tests in tunnels that a fault of their underlay explains.
    fn discard_explained_overlay_faults(&mut self) {
        let mut failing = self.drops.clone();
        for split in &self.splits {
            for end in split.ends() {
                failing.insert(end.clone(), split.loss);
            }
        }

        self.drops
            .retain(|end, loss| !is_explained_by_underlay(end, *loss, &failing));
        self.splits.retain(|split| {
            !split
                .ends()
                .any(|end| is_explained_by_underlay(end, split.loss, &failing))
        });
    }

    /// Adds an observation for each VLAN of the frame tests that the node `name` received, or
    /// should have.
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
        for arrival in &frames.arrivals {
            let flow = &arrival.flow;
            if flow.to.0 != *name || flow.from.0 == *name {
                continue;
            }
            let (Some(from), Some(to)) = (
                active_test_port(graph, testers, &flow.from),
                active_test_port(graph, testers, &flow.to),
            ) else {
                continue;
            };

            self.add_test_port(&flow.from, from);
            self.add_test_port(&flow.to, to);

            let figures = Figures {
                sample: Sample::of_reported(arrival.loss_permille),
                ..Figures::default()
            };
            let room = limit.saturating_sub(self.frames.len());
            let vlans = flow.vlans.iter().take(room);
            self.frames.extend(vlans.map(|vlan| Probe {
                bytes: flow.bytes,
                is_recent: arrival.is_recent,
                is_clean: arrival.loss_permille == Some(0),
                figures,
                ..Probe::new(
                    End::new(&flow.from.0, &from.name, *vlan),
                    End::new(name, to.aggregate.as_ref().unwrap_or(&to.name), *vlan),
                    arrival.delivery,
                )
            }));
        }
    }

    /// Records the bond of a port in a frame test, and whether the two have ever received frames.
    fn add_test_port(&mut self, id: &PortId, port: &TestPort) {
        if port.has_received {
            let (node, _) = id;
            for name in port.aggregate.iter().chain([&port.name]) {
                self.once_working.insert((node.clone(), name.clone()));
            }
        }
        if let Some(bond) = &port.aggregate {
            self.aggregates.insert(id.clone(), bond.clone());
        }
    }

    /// Records the measured loss at both ends of each lossy frame test.
    fn add_frame_losses(&mut self) {
        for frame in &self.frames {
            if frame.delivery != Delivery::Lossy {
                continue;
            }
            for end in frame.endpoints() {
                let figures = self.figures.entry(Station::Node(end.clone()));
                figures.or_default().merge(frame.figures);
            }
        }
    }

    /// Forgets the frames of ports that pass echoes but no frame at all. Their switch ports accept
    /// only known MAC addresses, so the frames say nothing about them.
    fn discard_mac_filtered_frames(&mut self) {
        let mut passing = working_ports(&self.frames);
        for frame in &self.frames {
            // A frame that one port of a bond has sent counts for the bond too.
            if frame.delivery != Delivery::Lost {
                passing.insert(self.receiver(&frame.from).port_id());
            }
        }

        let mut filtered = self.working.clone();
        filtered.retain(|port| !passing.contains(port));

        let mut frames = std::mem::take(&mut self.frames);
        let is_filtered = |end: &End| filtered.contains(&self.receiver(end).port_id());
        frames.retain(|frame| !is_filtered(&frame.from) && !is_filtered(&frame.to));
        self.frames = frames;
    }

    /// Whether all ports of the split used to pass frames, and now pass nothing. That is how a hung
    /// switch looks if no other switch is left to compare it with.
    fn has_gone_silent(&self, split: &Split) -> bool {
        let mut ports = split.ends().map(End::port_id);
        ports.all(|port| self.once_working.contains(&port) && !self.works(&port))
    }

    /// Whether the split is between two single ends, and one of them is already blamed.
    fn is_explained_by_drops(&self, split: &Split) -> bool {
        if !split.is_one_pair() {
            return false;
        }

        split.ends().any(|end| {
            self.drops.contains_key(end) || (split.loss == Loss::Some && self.has_lossy_card(end))
        })
    }

    /// Whether two single ends that exchange no test frames may not be meant to. A trunk can reject
    /// untagged frames, and a port that passes no other test may lead elsewhere.
    fn may_be_intended(&self, split: &Split) -> bool {
        if !split.is_one_pair() || split.loss != Loss::All {
            return false;
        }

        split
            .ends()
            .any(|end| end.vlan.is_none() || !self.works(&end.port_id()))
    }

    /// Whether the port or bond is blamed for a partial loss, in any VLAN.
    pub fn is_lossy(&self, port: &PortId) -> bool {
        self.has_loss(port, Loss::Some)
    }

    /// Whether the end's port, or a member if it is a bond, is blamed for a partial loss.
    fn has_lossy_card(&self, end: &End) -> bool {
        let port = end.port_id();
        self.is_lossy(&port)
            || self
                .members(&port)
                .iter()
                .any(|member| self.is_lossy(member))
    }

    /// Returns the end at which the frames for `end` arrive: its bond, or else itself.
    pub fn receiver(&self, end: &End) -> End {
        let aggregate = self.aggregates.get(&end.port_id());
        End::new(&end.node, aggregate.unwrap_or(&end.port), end.vlan)
    }

    /// Returns the tested ports of a bond that receives as one.
    pub fn members(&self, (node, bond): &PortId) -> Vec<PortId> {
        let all = self.aggregates.iter();
        let members = all.filter(|(port, aggregate)| port.0 == *node && *aggregate == bond);
        members.map(|(port, _)| port.clone()).collect()
    }

    /// Whether the port drops all frames of some VLAN.
    pub(crate) fn is_dropping(&self, port: &PortId) -> bool {
        self.has_loss(port, Loss::All)
    }

    fn has_loss(&self, port: &PortId, kind: Loss) -> bool {
        let mut drops = self.drops.iter();
        drops.any(|(end, loss)| *loss == kind && end.scope == Scope::All && end.port_id() == *port)
    }

    /// Whether the port has passed any test.
    pub fn works(&self, port: &PortId) -> bool {
        self.working.contains(port)
    }

    /// Returns the worst figures of the failed tests at this end.
    pub fn figures_at(&self, end: &End) -> Figures {
        let figures = self.figures.get(&Station::Node(end.clone()));
        figures.copied().unwrap_or_default()
    }

    /// Returns the worst figures of the failed echo tests with this server.
    pub fn figures_of(&self, server: IpAddr) -> Figures {
        let figures = self.figures.get(&Station::Server(server));
        figures.copied().unwrap_or_default()
    }

    /// Whether this loss at `end` concerns the frames of a need on one of its stacks.
    fn loss_affects(&self, end: &End, loss: Loss, need: &Need, stack: &Stack) -> bool {
        let Loss::Large(bytes) = loss else {
            return end.carries(need, stack);
        };

        let size = match end.scope {
            Scope::Overlay => stack.mtu_bytes(),
            Scope::All | Scope::Own | Scope::Guests => stack.wire_bytes(),
        };
        let largest = self.figures_at(end).largest_bytes;
        let is_too_large =
            size.is_some_and(|size| size > largest.unwrap_or(bytes.saturating_sub(1)));
        is_too_large && end.carries(need, stack)
    }

    /// Returns how this port or bond drops the traffic of `need`, with the measured loss and packet
    /// size. A fault of the whole VLAN takes precedence over one of its tunnels or routes.
    pub fn loss(
        &self,
        (node, port): (&NodeName, &IfaceName),
        need: &Need,
        stack: &Stack,
    ) -> Option<(Loss, Figures)> {
        if self.drops.is_empty() {
            return None;
        }

        let end = End::new(node, port, stack.vlans.first().copied());
        for scope in [Scope::All, Scope::Overlay, Scope::Own] {
            let end = end.with_scope(scope);
            if let Some(loss) = self.drops.get(&end)
                && self.loss_affects(&end, *loss, need, stack)
            {
                return Some((*loss, self.figures_at(&end)));
            }
        }
        None
    }

    /// Returns the partial loss that a need has, or would have, at this port or bond. A bad cable
    /// affects all VLANs, so the tests of any of them count.
    pub fn partial_loss_at(
        &self,
        (node, port): (&NodeName, &IfaceName),
        need: &Need,
        stack: &Stack,
    ) -> Figures {
        let mut worst = Figures::default();
        for (end, loss) in &self.drops {
            let is_here = *loss == Loss::Some && end.node == *node && end.port == *port;
            if is_here && (end.scope == Scope::All || end.carries(need, stack)) {
                worst.merge(self.figures_at(end));
            }
        }
        worst
    }

    /// Returns the partial loss that a need cannot avoid: that at the best of its ports in use.
    pub fn partial_loss(&self, node: &NodeName, need: &Need) -> Option<Figures> {
        if self.drops.is_empty() {
            return None;
        }

        let mut losses = Vec::new();
        for path in need.paths.iter().filter(|path| !path.is_backup) {
            let stack = &path.stack;
            let at_card = match stack.card() {
                Some(card) => self.partial_loss_at((node, card), need, stack),
                None => Figures::default(),
            };
            if at_card.sample.lost > 0 {
                losses.push(at_card);
                continue;
            }

            for port in &stack.ports {
                if port.is_in_use() {
                    losses.push(self.partial_loss_at((node, &port.name), need, stack));
                }
            }
        }

        let least = losses
            .into_iter()
            .min_by_key(|loss| loss.sample.permille())?;
        (least.sample.lost > 0).then_some(least)
    }

    pub fn has_heavy_loss(&self, node: &NodeName, need: &Need) -> bool {
        self.partial_loss(node, need)
            .is_some_and(Figures::is_heavy_loss)
    }

    /// Whether some of a need's frames are lost on the way to other nodes, at no single port.
    pub fn is_split(&self, node: &NodeName, need: &Need, stack: &Stack) -> bool {
        self.splits.iter().any(|split| {
            split
                .ends()
                .any(|end| end.node == *node && self.loss_affects(end, split.loss, need, stack))
        })
    }

    /// Returns the result of the node's own test with the storage server of a path.
    pub fn server_answer(&self, node: &NodeName, need: &Need, path: &Path) -> Option<Delivery> {
        let server = path.destination.filter(|_| need.purpose.is_storage())?;
        self.server_answers.get(&(node.clone(), server)).copied()
    }

    /// Whether this server of a storage fails its test, while another one passes.
    pub fn is_failed_server(&self, node: &NodeName, need: &Need, path: &Path) -> bool {
        let works = |path| Some(self.server_answer(node, need, path)? >= Delivery::Lossy);
        need.paths.len() > 1
            && works(path) == Some(false)
            && need.paths.iter().any(|other| works(other) == Some(true))
    }

    /// Whether the node's own test with one of the servers of a storage fails.
    pub(crate) fn has_server_problem(&self, node: &NodeName, need: &Need) -> bool {
        let mut answers = need
            .paths
            .iter()
            .filter_map(|path| self.server_answer(node, need, path));
        answers.any(|answer| answer != Delivery::Passed)
    }

    /// Whether tests show that this port would break the need.
    pub(crate) fn breaks(
        &self,
        node: &NodeName,
        port: &IfaceName,
        need: &Need,
        stack: &Stack,
    ) -> bool {
        match self.loss((node, port), need, stack) {
            Some((Loss::All, _)) => true,
            Some((Loss::Large(_), _)) => uses_full_size_frames(need, stack),
            Some((Loss::Some, _)) | None => false,
        }
    }

    /// Whether tests show that none of a need's paths, as they are used now, carries it.
    pub fn breaks_all(&self, node: &NodeName, need: &Need) -> bool {
        let mut in_use = need.paths.iter().filter(|path| !path.is_backup).peekable();
        in_use.peek().is_some() && in_use.all(|path| self.breaks_path(node, need, path))
    }

    /// Whether tests show that this path does not carry the need: its server test fails, or all its
    /// active ports drop the frames.
    fn breaks_path(&self, node: &NodeName, need: &Need, path: &Path) -> bool {
        // The test with the server itself knows best, for example that it uses no jumbo frames.
        if let Some(answer) = self.server_answer(node, need, path) {
            return answer <= Delivery::SmallOnly;
        }
        self.breaks_stack(node, need, &path.stack)
    }

    /// Whether tests show that the stack's card, or all its active ports, drop the need's frames.
    pub(super) fn breaks_stack(&self, node: &NodeName, need: &Need, stack: &Stack) -> bool {
        let breaks = |name: &IfaceName| self.breaks(node, name, need, stack);
        let mut active = stack.ports.iter().filter(|it| it.is_in_use()).peekable();
        stack.card().is_some_and(breaks)
            || (active.peek().is_some() && active.all(|port| breaks(&port.name)))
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
        let is_hit = match self.drops.get(&end) {
            Some(Loss::Large(bytes)) => stack.wire_bytes() >= Some(*bytes),
            loss => loss.is_some(),
        };
        if is_hit {
            return Some(false);
        }

        if stack.vlans.len() > 1 {
            return None;
        }
        let size = Loss::Large(stack.mtu_bytes()?);
        let receiver = self.receiver(&end);

        let (mut sends, mut receives) = (false, false);
        for frame in &self.frames {
            if !frame.is_recent || frame.passes(size) != Some(true) {
                continue;
            }

            sends = sends || (frame.from == end && stays(&frame.to));
            receives = receives || (frame.to == receiver && stays(&frame.from));
            if sends && receives {
                return Some(true);
            }
        }
        None
    }
}

impl Graph {
    /// Returns the needs that suffer if `end` drops these frames.
    pub fn needs_at<'a>(&'a self, end: &End, loss: Loss) -> Vec<&'a Need> {
        self.needs_of(&end.node)
            .iter()
            .filter(|need| {
                need.stacks()
                    .any(|stack| self.tested.loss_affects(end, loss, need, stack))
            })
            .collect()
    }

    pub fn needs_through<'g>(
        &'g self,
        node: &NodeName,
        interface: &'g IfaceName,
    ) -> impl Iterator<Item = &'g Need> + use<'g> {
        let needs = self.needs_of(node).iter();
        needs.filter(move |need| need.uses(interface))
    }

    /// Whether the node's paths follow from a fresh report.
    pub fn is_current(&self, name: &NodeName) -> bool {
        self.node(name).is_current
    }

    pub fn is_standby_port(&self, (node, port): &PortId) -> bool {
        let mut ports = self.node(node).stacks().flat_map(|stack| &stack.ports);
        ports.any(|own| own.name == *port && own.is_standby)
    }
}

/// Whether `end` is in a tunnel, and a fault of its port among `failing` explains this loss.
fn is_explained_by_underlay(end: &End, loss: Loss, failing: &BTreeMap<End, Loss>) -> bool {
    if end.scope != Scope::Overlay {
        return false;
    }

    let below = failing.get(&end.with_scope(Scope::All));
    below.is_some_and(|below| *below == Loss::All || loss != Loss::All)
}

/// Whether the need's traffic is sure to use the largest frames that its interfaces allow.
fn uses_full_size_frames(need: &Need, stack: &Stack) -> bool {
    match need.purpose {
        Purpose::Storage(_) | Purpose::CephPublic | Purpose::CephCluster | Purpose::Migration => {
            true
        }
        // Guests fill packets up to the default size. On a bridge with jumbo frames, they may still use that.
        Purpose::Guests { .. } => stack.mtu_bytes().is_some_and(|mtu| mtu <= DEFAULT_MTU),
        _ => false,
    }
}

/// Returns the ports that sent or received at least one test frame successfully.
fn working_ports(frames: &[Probe]) -> BTreeSet<PortId> {
    let passed = frames.iter().filter(|test| test.delivery != Delivery::Lost);
    passed
        .flat_map(Probe::endpoints)
        .map(End::port_id)
        .collect()
}

/// Returns a port that takes part in frame tests now.
fn active_test_port<'a>(graph: &Graph, testers: &Testers<'a>, id: &PortId) -> Option<&'a TestPort> {
    let (node, name) = id;
    let state = graph.node(node).ports.get(name)?.state;
    let tests: &'a NetworkTests = testers.get(node)?.tests;
    let mut ports = tests.frames.as_ref()?.ports.iter();
    ports.find(|port| port.name == *name && state == PathState::Up)
}
