//! Switches above, nodes with their ports below, and a line for each cable.

use health::state::State;

use std::ops::Range;

use super::artist::{Artist, Cable, Drawing, PORT, Spot, size};
use crate::cabling::CablingNode;
use crate::text::cut;

/// The page width, including the gap after the last node.
const WIDTH: u32 = 1164;
/// The style sheet stretches a narrower map, and its text with it.
const MIN_WIDTH: u32 = 840;
const SWITCH_TOP: u32 = 8;
const SWITCH_HEIGHT: u32 = 44;
const PORT_TOP: u32 = 192;
const BOND_HEIGHT: u32 = 16;
const NODE_HEIGHT: u32 = 46;
const NODE_GAP: u32 = 12;
/// The gap between ports that do not share a bond.
const PORT_GAP: u32 = 4;

impl Artist<'_> {
    pub(super) fn lines(&self) -> Drawing {
        let nodes = &self.cabling.nodes;
        let count = size(nodes.len()).max(1);
        let spots = self.switches();
        let switches = size(spots.len()).max(1);
        let column = (WIDTH / count).clamp(96, 240);
        let width = (count * column - NODE_GAP)
            .max(switches * 150)
            .max(MIN_WIDTH);
        let inset = (width + NODE_GAP - count * column) / 2;
        let wide = column - NODE_GAP;
        let shape = PortShape::of(nodes, wide);
        let node_top = PORT_TOP + shape.height + BOND_HEIGHT;
        let mut drawing = Drawing::new(width, node_top + NODE_HEIGHT + 2, self.marks.stays);
        let slot = width / switches;
        for (spot, place) in spots.into_iter().zip(0..) {
            let wide = (slot - 24).min(360);
            let spot = Spot {
                x: place * slot + (slot - wide) / 2,
                y: SWITCH_TOP,
                width: wide,
                height: SWITCH_HEIGHT,
                ..spot
            };
            drawing.switches.push(spot.fitted());
        }
        // The port end of each cable, from left to right.
        let mut ends: Vec<CableEnd> = Vec::new();
        for (node, place) in nodes.iter().zip(0..) {
            let x = inset + place * column;
            let spot = self.node(node, broken(&node.name, wide));
            drawing.nodes.push(Spot {
                x,
                y: node_top,
                width: wide,
                height: NODE_HEIGHT,
                ..spot
            });
            let first = x + wide.saturating_sub(span(node, shape.width)) / 2;
            ends.extend(self.uplinks(&mut drawing, node, shape, first..x + wide));
        }
        drawing.cables = cables(&drawing.switches, &ends);
        drawing
    }

    /// Draws as many of the node's ports as fit into `room`. The ports of a bond stand on a bar
    /// with its name.
    fn uplinks(
        &self,
        drawing: &mut Drawing,
        node: &CablingNode,
        shape: PortShape,
        room: Range<u32>,
    ) -> Vec<CableEnd> {
        let (mut ends, mut x) = (Vec::new(), room.start);
        for ports in node.uplinks() {
            let (start, bond) = (x, ports.first().and_then(|port| port.bond.as_ref()));
            for port in ports {
                if x + shape.width > room.end {
                    break;
                }
                drawing.ports.push(Spot {
                    x,
                    y: PORT_TOP,
                    width: shape.width,
                    height: shape.height + if bond.is_some() { 0 } else { BOND_HEIGHT },
                    is_turned: shape.is_turned,
                    ..self.port(node, port)
                });
                ends.push(CableEnd {
                    switch: self.switch_of(port),
                    x: x + shape.width / 2,
                    kind: self.cable(node, port),
                });
                x += shape.width;
            }
            if let Some(bond) = bond.filter(|_| x > start) {
                let spot = Spot {
                    x: start,
                    y: PORT_TOP + shape.height,
                    width: x - start,
                    height: BOND_HEIGHT,
                    ..self.interface(node, bond)
                };
                let are_down = ports
                    .iter()
                    .map(|port| self.state(node, port) == State::Broken);
                drawing.bonds.push(spot.marked_if_dead(are_down).fitted());
            }
            x += PORT_GAP;
        }
        ends
    }
}

/// The size of the ports' boxes.
#[derive(Clone, Copy)]
struct PortShape {
    width: u32,
    height: u32,
    is_turned: bool,
}

impl PortShape {
    /// The names run upwards, unless they fit side by side on a node of this width.
    fn of(nodes: &[CablingNode], node_width: u32) -> Self {
        let ports = nodes.iter().flat_map(|node| &node.ports);
        let letters = ports.map(|port| port.name.chars().count()).max();
        let length = (size(letters.unwrap_or_default()) * 6 + 7).max(PORT);
        let is_turned = nodes.iter().any(|node| span(node, length) > node_width);
        let (width, height) = if is_turned {
            (PORT, length)
        } else {
            (length, PORT)
        };
        Self {
            width,
            height,
            is_turned,
        }
    }
}

/// The width of all ports of a node.
fn span(node: &CablingNode, port_width: u32) -> u32 {
    let gaps = size(node.uplinks().count()).saturating_sub(1);
    size(node.ports.len()) * port_width + gaps * PORT_GAP
}

/// The port end of a cable.
struct CableEnd {
    /// The index of the cable's switch.
    switch: usize,
    x: u32,
    kind: &'static str,
}

/// Draws the cables. They reach each switch in the order of their ports, to reduce crossings.
fn cables(switches: &[Spot], ends: &[CableEnd]) -> Vec<Cable> {
    let mut cables = Vec::new();
    for (switch, index) in switches.iter().zip(0..) {
        let own: Vec<_> = ends.iter().filter(|end| end.switch == index).collect();
        let step = switch.width * 10 / (size(own.len()) + 1);
        for (CableEnd { x, kind, .. }, place) in own.into_iter().zip(1..) {
            let (end, bottom) = (switch.x + step * place / 10, SWITCH_TOP + SWITCH_HEIGHT);
            let top = PORT_TOP;
            let bend = (top - bottom) / 2;
            cables.push(Cable {
                kind,
                path: format!(
                    "M{x} {top}C{x} {} {end} {} {end} {bottom}",
                    top - bend,
                    bottom + bend
                ),
            });
        }
    }
    // Draw broken cables on top.
    cables.sort_by_key(|cable| cable.kind == "cable broken");
    cables
}

/// Wraps a name into at most two lines for a box of this width.
fn broken(name: &str, width: u32) -> Vec<String> {
    let fits = usize::try_from((width - 8) / 7).unwrap_or(usize::MAX);
    if name.chars().count() <= fits {
        return vec![name.to_owned()];
    }
    // Prefer to break after a separator, so that both halves are readable.
    let places = name.char_indices().take(fits);
    let hyphen = places.filter(|(_, letter)| "-_.".contains(*letter)).last();
    let hard = name
        .char_indices()
        .nth(fits)
        .map_or(name.len(), |(at, _)| at);
    let at = hyphen.map_or(hard, |(at, letter)| at + letter.len_utf8());
    let (first, rest) = name.split_at(at);
    vec![first.to_owned(), cut(rest, fits)]
}
