//! Switches above, nodes with their ports below, and a line for each cable.

use super::artist::{Artist, Cable, Drawing, PORT, Spot, size};
use crate::cabling::{CablingNode, CablingPort};
use crate::text::cut;

/// The page width, including the gap after the last node.
const WIDTH: u32 = 1164;
const SWITCH_TOP: u32 = 8;
const SWITCH_HEIGHT: u32 = 40;
const NODE_TOP: u32 = 210;
const NODE_HEIGHT: u32 = 46;
const NODE_GAP: u32 = 12;
/// The gap between ports that do not share a bond.
const PORT_GAP: u32 = 7;

impl Artist<'_> {
    pub(super) fn lines(&self) -> Drawing {
        let nodes = &self.cabling.nodes;
        let count = size(nodes.len()).max(1);
        let spots = self.switches(24);
        let switches = size(spots.len()).max(1);
        let column = (WIDTH / count).clamp(96, 240);
        let width = (count * column - NODE_GAP).max(switches * 150);
        let inset = (width + NODE_GAP - count * column) / 2;
        let mut drawing = Drawing::new(width, NODE_TOP + NODE_HEIGHT + 2, self.marks.stays);
        let slot = width / switches;
        for (spot, place) in spots.into_iter().zip(0..) {
            let wide = (slot - 24).min(260);
            drawing.switches.push(Spot {
                x: place * slot + (slot - wide) / 2,
                y: SWITCH_TOP,
                width: wide,
                height: SWITCH_HEIGHT,
                ..spot
            });
        }
        // The port end of each cable, from left to right.
        let mut ends: Vec<CableEnd> = Vec::new();
        for (node, place) in nodes.iter().zip(0..) {
            let x = inset + place * column;
            let wide = column - NODE_GAP;
            let spot = self.node(node, broken(&node.name, wide));
            drawing.nodes.push(Spot {
                x,
                y: NODE_TOP,
                width: wide,
                height: NODE_HEIGHT,
                ..spot
            });
            let places = port_places(node, wide);
            let first = x + (wide - places.last().map_or(0, |last| last + PORT)) / 2;
            for (port, place) in node.ports.iter().zip(places) {
                let x = first + place;
                let spot = self.port(node, port, x, NODE_TOP - PORT);
                drawing.ports.push(spot);
                ends.push(CableEnd {
                    switch: self.switch_of(port),
                    x: x + PORT / 2,
                    kind: self.cable(node, port),
                });
            }
        }
        drawing.cables = cables(&drawing.switches, &ends);
        drawing
    }
}

/// The port end of a cable.
struct CableEnd {
    /// The index of the cable's switch.
    switch: usize,
    x: u32,
    kind: &'static str,
}

/// The x offsets of as many ports as fit. Ports of one bond touch each other.
fn port_places(node: &CablingNode, width: u32) -> Vec<u32> {
    let mut places = Vec::new();
    let mut next = 0;
    let mut before: Option<&CablingPort> = None;
    for port in &node.ports {
        let is_same = before.is_some_and(|it| it.bond.is_some() && it.bond == port.bond);
        if before.is_some() && !is_same {
            next += PORT_GAP;
        }
        if next + PORT > width {
            break;
        }
        places.push(next);
        next += PORT;
        before = Some(port);
    }
    places
}

/// Draws the cables. They reach each switch in the order of their ports, to reduce crossings.
fn cables(switches: &[Spot], ends: &[CableEnd]) -> Vec<Cable> {
    let mut cables = Vec::new();
    for (switch, index) in switches.iter().zip(0..) {
        let own: Vec<_> = ends.iter().filter(|end| end.switch == index).collect();
        let step = switch.width * 10 / (size(own.len()) + 1);
        for (CableEnd { x, kind, .. }, place) in own.into_iter().zip(1..) {
            let (end, bottom) = (switch.x + step * place / 10, SWITCH_TOP + SWITCH_HEIGHT);
            let top = NODE_TOP - PORT;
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
