//! The map for many nodes: a grid with a row per switch, a column per node, and ports in the cells.

use super::artist::{Artist, Drawing, PORT, Spot, size};
use crate::cabling::{Cabling, CablingNode, CablingPort};
use proto::link_matrix::name_ends;

const GRID_LEFT: u32 = 150;
const GRID_HEAD: u32 = 36;
const GRID_COLUMN: u32 = 31;
const GRID_STEP: u32 = PORT + 2;

impl Artist<'_> {
    pub(super) fn grid(&self) -> Drawing {
        let nodes = &self.cabling.nodes;
        let names: Vec<String> = nodes.iter().map(|node| node.name.clone()).collect();
        let ends = name_ends(&names);
        let rows = MapRows::of(self.cabling);
        let width = GRID_LEFT + GRID_COLUMN * size(nodes.len());
        let mut drawing = Drawing::new(width, rows.end(), self.marks.stays);
        for (mut spot, row) in self.switches().into_iter().zip(0..) {
            // There is room for the name only. The title still lists the traffic.
            spot.lines.truncate(1);
            let spot = Spot {
                y: rows.top(row),
                width: GRID_LEFT - 10,
                height: rows.height(row),
                ..spot
            };
            drawing.switches.push(spot.fitted());
        }
        for ((node, end), place) in nodes.iter().zip(ends).zip(0..) {
            let x = GRID_LEFT + place * GRID_COLUMN;
            let skipped = end.chars().count().saturating_sub(4);
            let spot = self.node(node, vec![end.chars().skip(skipped).collect()]);
            drawing.nodes.push(Spot {
                x,
                width: GRID_COLUMN - 3,
                height: GRID_HEAD - 8,
                ..spot
            });
            for (ports, row) in by_row(self.cabling, node).into_iter().zip(0..) {
                for (port, index) in ports.into_iter().zip(0..) {
                    drawing.ports.push(Spot {
                        x: x + (GRID_COLUMN - 3 - PORT) / 2,
                        y: rows.top(row) + 2 + index * GRID_STEP,
                        width: PORT,
                        height: PORT,
                        lines: vec![port.links().iter().map(u32::to_string).collect()],
                        ..self.port(node, port)
                    });
                }
            }
        }
        drawing
    }
}

/// The height of each grid row: one per switch, and one for ports whose switch is unknown.
struct MapRows(Vec<u32>);

impl MapRows {
    fn of(cabling: &Cabling) -> Self {
        let mut max_ports = vec![0; cabling.switches.len() + 1];
        for node in &cabling.nodes {
            for (max_ports, ports) in max_ports.iter_mut().zip(by_row(cabling, node)) {
                *max_ports = size(ports.len()).max(*max_ports);
            }
        }
        let height = |ports: &u32| {
            if *ports == 0 {
                0
            } else {
                *ports * GRID_STEP + 2
            }
        };
        Self(max_ports.iter().map(height).collect())
    }

    fn height(&self, row: usize) -> u32 {
        self.0.get(row).copied().unwrap_or_default()
    }

    fn top(&self, row: usize) -> u32 {
        let before = self.0.iter().take(row);
        GRID_HEAD + before.map(|height| height + 8).sum::<u32>()
    }

    fn end(&self) -> u32 {
        self.top(self.0.len())
    }
}

/// A node's ports grouped by switch. Those with an unknown switch come last.
fn by_row<'a>(cabling: &Cabling, node: &'a CablingNode) -> Vec<Vec<&'a CablingPort>> {
    let switches = cabling.switches.iter().map(|switch| Some(&switch.id));
    let at = |id: Option<&String>| {
        let ports = node.ports.iter();
        ports.filter(|port| port.switch.as_ref() == id).collect()
    };
    switches.chain([None]).map(at).collect()
}
