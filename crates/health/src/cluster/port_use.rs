//! Remembers what ports have carried, for when they are down or on standby.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::past::MAX_REMEMBERED;
use super::{NodeFacts, NodePast, Now};
use facts::bond::BondMode;
use facts::name::{IfaceName, VlanId};
use facts::ovs::OvsBondMode;
use facts::report::Facts as _;
use facts::routes::RouteOrigin;

/// How long a port must be active before traffic counts as having passed it. By then a bridge has
/// forgotten the addresses that it learnt through the other port.
const PROVES_MS: u64 = 330_000;

/// A port that has a link but no route for this long is no longer part of a routed mesh.
const RETIRED_MS: u64 = 300_000;

/// The time as the active port of an active-backup bond.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveDuty {
    /// `None` while another port is active.
    since_ms: Option<u64>,
    /// The interfaces and VLANs on which the node had neighbours when the port was last active.
    answered: BTreeSet<(IfaceName, Option<VlanId>)>,
}

impl ActiveDuty {
    /// Whether traffic of this VLAN arrived on one of the interfaces while the port was active.
    pub fn has_carried(&self, interfaces: &[IfaceName], vlan: Option<VlanId>) -> bool {
        let mut layers = interfaces.iter();
        layers.any(|name| self.answered.contains(&(name.clone(), vlan)))
    }
}

impl NodePast {
    pub(super) fn learn_port_use(&mut self, facts: &NodeFacts, now: Now) {
        let table = facts.routes().into_iter().flat_map(|routes| &routes.table);
        let dynamic = table.filter(|route| route.origin == RouteOrigin::Daemon);
        let routed = Vec::from_iter(dynamic.flat_map(|it| &it.next_hops).map(|it| &it.interface));
        for (name, port) in &mut self.ports {
            let is_retired = |at_ms: u64| now.mono_ms > at_ms.saturating_add(RETIRED_MS);
            if routed.contains(&name) {
                port.routed_ms = Some(now.mono_ms);
            } else if port.routed_ms.is_some_and(is_retired) {
                let links = facts.links().into_iter().flatten();
                let has_link = links
                    .into_iter()
                    .any(|it| it.name == *name && it.carrier == Some(true));
                let has_long_had_link = has_link && port.got_carrier_ms.is_none_or(is_retired);
                port.routed_ms = port.routed_ms.filter(|_| !has_long_had_link);
            }
        }
        let active = active_ports(facts);
        for (name, port) in &mut self.ports {
            if active.contains(&name.as_str()) {
                let duty = port.duty.get_or_insert_default();
                let since_ms = *duty.since_ms.get_or_insert(now.mono_ms);
                if now.mono_ms >= since_ms.saturating_add(PROVES_MS) {
                    duty.answered = answered(facts);
                }
            } else if let Some(duty) = &mut port.duty {
                duty.since_ms = None;
            }
        }
    }
}

fn active_ports(facts: &NodeFacts) -> Vec<&str> {
    let linux = facts.bonds().into_iter().flatten();
    let linux = linux.filter(|bond| bond.mode == Some(BondMode::ActiveBackup));
    let linux = linux.filter_map(|bond| Some(bond.active_slave.as_ref()?.as_str()));
    let ovs = facts
        .ovs()
        .into_iter()
        .flat_map(|ovs| ovs.bonds.iter().flatten());
    let ovs = ovs.filter(|bond| bond.mode == Some(OvsBondMode::ActiveBackup));
    linux
        .chain(ovs.filter_map(|bond| bond.active_member.as_deref()))
        .collect()
}

/// Returns the interfaces on which neighbours answer or a bridge learns addresses, with the VLAN.
fn answered(facts: &NodeFacts) -> BTreeSet<(IfaceName, Option<VlanId>)> {
    let vlan_of = |name: &IfaceName| {
        let link = facts.links()?.iter().find(|link| link.name == *name)?;
        let mut ports = facts
            .ovs()
            .into_iter()
            .flat_map(|it| &it.bridges)
            .flat_map(|it| &it.ports);
        let tag = ports
            .find(|port| port.name.as_deref() == Some(name.as_str()))
            .and_then(|it| it.tag);
        link.vlan.or_else(|| VlanId::new(tag?.into()).ok())
    };
    let entries = facts
        .routes()
        .into_iter()
        .flat_map(|routes| &routes.neighbours);
    let entries = entries.filter(|entry| entry.mac.is_some() && !entry.has_failed);
    let interfaces: BTreeSet<&IfaceName> = entries.map(|entry| &entry.interface).collect();
    let neighbours = interfaces
        .into_iter()
        .map(|name| (name.clone(), vlan_of(name)));
    let bridges = facts.bridges().into_iter().flatten();
    let rows = bridges.flat_map(|bridge| bridge.seen.iter().flatten());
    // VLAN 1 is the untagged one, unless the uplink says otherwise.
    let learnt = rows.map(|row| {
        let vlan = row.vlan.filter(|vlan| vlan.get() != 1);
        (row.port.clone(), vlan.or_else(|| vlan_of(&row.port)))
    });
    neighbours.chain(learnt).take(MAX_REMEMBERED).collect()
}
