//! A bond that has left LACP, and has lost its network with that.

use std::collections::BTreeSet;

use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::network::bond::{Bond, BondMode};
use facts::report::{Facts as _, Family};

use crate::cluster::{ConnectionState, FreshNode, Node};
use crate::element::purpose::Purpose;
use crate::fault::{Fault, Kind, LacpWait, NetworkFault};
use crate::world::World;
use crate::world::delay::Delay;
use crate::world::knet;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in world.enrolled() {
        // In a maintenance, a bond can leave LACP before its switch does.
        if world.in_maintenance.contains(&node.name) {
            continue;
        }

        if let Some(node) = world.node(&node.name) {
            for bond in node.bonds().into_iter().flatten() {
                faults.extend(lost_peers(world, node, bond));
            }
        }
        if node.seen.connection == ConnectionState::Silent
            && node.past.going_down.is_none()
            && !world.nodes.is_empty()
        {
            for bond in node.past.bonds.keys() {
                faults.extend(lost_agent(world, node, bond));
            }
        }
    }
}

/// Blames the bond if a corosync link over it has had no peer since it left LACP.
fn lost_peers(world: &World<'_>, node: &FreshNode<'_>, bond: &Bond) -> Option<Fault> {
    let mode = bond
        .mode
        .as_ref()
        .filter(|mode| **mode != BondMode::Ieee8023ad)?;
    let left_ms = node.node.past.bonds.get(&bond.name)?.left_lacp_ms?;
    // Without a port that is up, the mode does not matter.
    bond.slaves.iter().find(|port| port.is_up())?;

    let name = node.name();
    let peer_counts = knet::peer_counts(node.corosync()?);
    for (_, link, times) in knet::all_transitions(node) {
        if let Some(need) = world.graph.need(name, &Purpose::Corosync(link))
            && let Some(stack) = need.only_stack()
            && stack.fails_with(&BTreeSet::from([bond.name.clone()]))
            && let Some(changed_ms) = times.latest_ms()
            && follows(changed_ms, left_ms)
            && matches!(peer_counts.get(&link), Some((0, _)))
        {
            let fault = left_lacp(name, &bond.name, mode, Some(link));
            return Some(fault.seen_by([name], Family::Corosync));
        }
    }
    None
}

/// Blames the bond if an agent that reports over it fell silent when it left LACP.
fn lost_agent(world: &World<'_>, node: &Node, bond: &IfaceName) -> Option<Fault> {
    let left_ms = node.past.bonds.get(bond)?.left_lacp_ms?;
    let agent = world.graph.need(&node.name, &Purpose::Collector)?;
    if !follows(node.seen.heard_at_ms?, left_ms) || !agent.only_stack()?.uses(bond) {
        return None;
    }

    let modes = [
        node.seen.running_bond_mode(bond),
        node.seen.configured_bond_mode(bond),
    ];
    let mode = modes
        .into_iter()
        .flatten()
        .find(|mode| **mode != BondMode::Ieee8023ad)?;
    Some(left_lacp(&node.name, bond, mode, None))
}

/// Whether a loss at `lost_ms` can come from leaving LACP at `left_ms`. The ports go down just before
/// the mode changes, and the switch gives up on them after three frames at the latest.
fn follows(lost_ms: u64, left_ms: u64) -> bool {
    let earliest_ms = left_ms.saturating_sub(Delay::SPREAD.ms());
    (earliest_ms..=left_ms.saturating_add(LacpWait::ThreeFrames.ms())).contains(&lost_ms)
}

fn left_lacp(
    node: &NodeName,
    bond: &IfaceName,
    mode: &BondMode,
    link: Option<LinkNumber>,
) -> Fault {
    let mode = mode.clone();
    let kind = Kind::Network(NetworkFault::LeftLacp { mode, link });
    Fault::on_iface(node, bond, kind, Family::Bonds)
}
