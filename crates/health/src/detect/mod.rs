//! Finds the faults that a node can read, one file for each subject.
//!
//! A detector reads only fresh facts, and finds nothing in those that are unknown.

mod bond;
mod port;
mod speed;

use crate::fault::Fault;
use crate::world::{Bond, World};

pub(crate) fn faults(world: &World<'_>) -> Vec<Fault> {
    let mut faults = Vec::new();
    for node in &world.nodes {
        port::detect(world, node, &mut faults);
        for bond in Bond::all(node) {
            bond::detect(world, node, &bond, &mut faults);
        }
    }

    speed::compare_nodes(world, &mut faults);
    faults
}
