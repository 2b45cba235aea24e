//! The clickable elements of the map, with their colours and labels.

use std::collections::BTreeSet;

use askama::Template;
use health::purpose::Purpose;
use health::state::State;
use proto::v1::failure::Part;
use proto::v1::{Absent, Failure, NodeInterface};

use super::MapMarks;
use crate::cabling::{Cabling, CablingNode, CablingPort};
use crate::parts::Symbol;
use crate::text::cut;

/// The side length of a port's square on the map, in SVG units.
pub(super) const PORT: u32 = 18;
/// The width of a letter of a label, with some room to spare.
const LETTER: u32 = 7;

/// A clickable element of the map.
pub(super) struct Spot {
    pub(super) address: String,
    pub(super) x: u32,
    pub(super) y: u32,
    pub(super) width: u32,
    pub(super) height: u32,
    /// The CSS classes that set the element's colour and mark a simulated failure.
    pub(super) kind: String,
    pub(super) title: String,
    /// The label, in one or two lines.
    pub(super) lines: Vec<String>,
    /// Whether the label runs upwards.
    pub(super) is_turned: bool,
}

impl Spot {
    /// Shortens the label to the width of the box.
    pub(super) fn fitted(mut self) -> Self {
        let letters = usize::try_from(self.width / LETTER).unwrap_or(usize::MAX);
        for line in &mut self.lines {
            *line = cut(line, letters);
        }
        self
    }

    /// Marks a switch or a bond if all of its ports are down.
    pub(super) fn marked_if_dead(mut self, are_down: impl Iterator<Item = bool>) -> Self {
        if are_down.min() == Some(true) {
            self.kind.push_str(" is-down");
            self.title.push_str("; no port has a link");
        }
        self
    }

    /// The centre of the box, as SVG's `rotate` takes it.
    fn centre(&self) -> String {
        format!("{} {}", self.x + self.width / 2, self.y + self.height / 2)
    }

    /// Returns each line of the label with the x and y position that centres it in the box.
    fn texts(&self) -> Vec<(u32, u32, &str)> {
        let (x, middle) = (self.x + self.width / 2, self.y + self.height / 2 + 4);
        match self.lines.as_slice() {
            [first, second] => vec![(x, middle - 8, first), (x, middle + 7, second)],
            lines => lines
                .iter()
                .map(|line| (x, middle, line.as_str()))
                .collect(),
        }
    }
}

pub(super) struct Cable {
    pub(super) kind: &'static str,
    pub(super) path: String,
}

#[derive(Template)]
#[template(path = "map.svg")]
pub(super) struct Drawing {
    pub(super) width: u32,
    pub(super) height: u32,
    stays: bool,
    pub(super) cables: Vec<Cable>,
    pub(super) switches: Vec<Spot>,
    pub(super) nodes: Vec<Spot>,
    pub(super) bonds: Vec<Spot>,
    pub(super) ports: Vec<Spot>,
}

pub(super) struct Artist<'a> {
    pub(super) cabling: &'a Cabling,
    pub(super) marks: &'a MapMarks<'a>,
    pub(super) address: &'a dyn Fn(Failure) -> String,
}

impl Artist<'_> {
    pub(super) fn spot(&self, part: Part, title: String, lines: Vec<String>) -> Spot {
        let failure = Failure {
            part: Some(part),
            is_mute: false,
        };
        let is_down = self.is_down(&failure);
        Spot {
            address: (self.address)(failure),
            x: 0,
            y: 0,
            width: 0,
            height: 0,
            kind: if is_down { "down" } else { "" }.to_owned(),
            title,
            lines,
            is_turned: false,
        }
    }

    /// The known switches, followed by a placeholder if any port's switch is unknown.
    pub(super) fn switches(&self) -> Vec<Spot> {
        let known = self.cabling.switches.iter().map(|switch| {
            let lines = vec![switch.name.clone(), self.traffic(Some(&switch.id))];
            let spot = self.spot(Part::Switch(switch.id.clone()), lines.join(": "), lines);
            let current = self.cabling.nodes.iter().filter(|node| node.is_current);
            let ports = current.flat_map(|node| &node.ports);
            let own = ports.filter(|port| port.switch.as_ref() == Some(&switch.id));
            spot.marked_if_dead(own.map(|port| port.state == State::Broken))
        });
        let mut ports = self.cabling.nodes.iter().flat_map(|node| &node.ports);
        let unknown = ports.any(|port| port.switch.is_none()).then(|| {
            let title = "Unknown switches".to_owned();
            let lines = vec!["not known".to_owned(), self.traffic(None)];
            let spot = self.spot(Part::UnknownSwitches(Absent {}), title, lines);
            Spot {
                kind: format!("is-silent {}", spot.kind),
                ..spot
            }
        });
        known.chain(unknown).collect()
    }

    /// Names the kinds of traffic on a switch: `corosync 0, guests, storage`.
    fn traffic(&self, switch: Option<&String>) -> String {
        let ports = self.cabling.nodes.iter().flat_map(|node| &node.ports);
        let ports = ports.filter(|port| port.switch.as_ref() == switch);
        let kind = |purpose: &Purpose| match purpose {
            Purpose::Corosync(link) => format!("corosync {link}"),
            Purpose::Storage(_) => "storage".to_owned(),
            Purpose::CephPublic | Purpose::CephCluster => "Ceph".to_owned(),
            Purpose::Guests { .. } | Purpose::ZoneExit(_) => "guests".to_owned(),
            Purpose::Migration => "migration".to_owned(),
            Purpose::Qdevice | Purpose::Gateway | Purpose::Management | Purpose::Collector => {
                "management".to_owned()
            }
        };
        let kinds = BTreeSet::from_iter(ports.flat_map(|port| &port.purposes).map(kind));
        Vec::from_iter(kinds).join(", ")
    }

    /// The index of the port's switch in [`Self::switches`].
    pub(super) fn switch_of(&self, port: &CablingPort) -> usize {
        let mut switches = self.cabling.switches.iter();
        let known = switches.position(|switch| Some(&switch.id) == port.switch.as_ref());
        known.unwrap_or(self.cabling.switches.len())
    }

    fn is_down(&self, failure: &Failure) -> bool {
        self.marks.down.iter().any(|it| it.part == failure.part)
    }

    pub(super) fn node(&self, node: &CablingNode, lines: Vec<String>) -> Spot {
        let name = node.name.clone();
        let spot = self.spot(Part::Node(name.clone()), name, lines);
        let mut marks = self.marks.nodes.iter();
        let fate = marks.find(|(of, _)| *of == node.name);
        let kind = match fate {
            Some((_, symbol)) => format!("{} {}", spot.kind, symbol.name()),
            None if !node.is_current => format!("{} is-silent", spot.kind),
            None if self.marks.down.is_empty() && !node.broken.is_empty() => {
                format!("{} {}", spot.kind, Symbol::Bad.name())
            }
            None => spot.kind,
        };
        Spot { kind, ..spot }
    }

    /// The port's state, including the effect of simulated failures.
    pub(super) fn state(&self, node: &CablingNode, port: &CablingPort) -> State {
        let parts = [
            Part::Node(node.name.clone()),
            Part::Interface(interface(node, &port.name)),
            Part::Interface(interface(node, port.bond.as_ref().unwrap_or(&port.name))),
            match &port.switch {
                Some(id) => Part::Switch(id.clone()),
                None => Part::UnknownSwitches(Absent {}),
            },
        ];
        let mut down = self.marks.down.iter().filter_map(|it| it.part.as_ref());
        if down.any(|part| parts.contains(part)) {
            State::Broken
        } else if node.is_current {
            port.state
        } else {
            State::Unknown
        }
    }

    pub(super) fn cable(&self, node: &CablingNode, port: &CablingPort) -> &'static str {
        match self.state(node, port) {
            State::Working | State::Assumed if port.links().is_empty() => "cable",
            State::Working | State::Assumed => "cable corosync",
            State::Degraded | State::Unknown => "cable doubtful",
            State::Broken => "cable broken",
        }
    }

    /// A port, labelled with its name.
    pub(super) fn port(&self, node: &CablingNode, port: &CablingPort) -> Spot {
        let state = self.state(node, port);
        let to = self.cabling.switch_name(port);
        let networks = health::purpose::listed(&port.purposes);
        let spot = self.interface(node, &port.name);
        Spot {
            title: format!("{} to {to}: {state}; {networks}", spot.title),
            kind: match port.links().is_empty() {
                true => format!("{} is-{state}", spot.kind),
                false => format!("{} is-{state} has-corosync", spot.kind),
            },
            ..spot
        }
    }

    /// A port or a bond. That of a silent node cannot be simulated, so it stands for the node.
    pub(super) fn interface(&self, node: &CablingNode, name: &str) -> Spot {
        let id = interface(node, name);
        let title = id.to_string();
        let part = match node.is_current {
            true => Part::Interface(id),
            false => Part::Node(node.name.clone()),
        };
        self.spot(part, title, vec![name.to_owned()])
    }
}

impl Drawing {
    pub(super) fn new(width: u32, height: u32, stays: bool) -> Self {
        Self {
            width,
            height,
            stays,
            cables: Vec::new(),
            switches: Vec::new(),
            nodes: Vec::new(),
            bonds: Vec::new(),
            ports: Vec::new(),
        }
    }
}

pub(super) fn size(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn interface(node: &CablingNode, name: &str) -> NodeInterface {
    NodeInterface {
        node: node.name.clone(),
        name: name.to_owned(),
    }
}
