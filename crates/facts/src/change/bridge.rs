//! Describes changes of bridges and the VLANs of their ports.

use std::collections::BTreeSet;

use crate::change::item::Item;
use crate::change::pair::{ItemChange, pair_by_key};
use crate::change::sentence::value_clause;
use crate::network::bridge::{Bridge, BridgePort, VlanRange};
use crate::report::Family;

impl Item for Bridge {
    const FAMILY: Family = Family::Bridges;
    /// Learnt addresses change with the traffic.
    const LEFT_OUT: &[&str] = &["seen"];

    fn name(&self) -> &str {
        let name = self.name.as_ref();
        name.map_or("ports without a known bridge", |name| name.as_str())
    }

    fn clauses(was: &Self, is: &Self) -> Vec<String> {
        let mut clauses = Vec::new();
        match (was.vlan_filtering, is.vlan_filtering) {
            (Some(true), Some(false)) => clauses.push("is not VLAN-aware any more".to_owned()),
            (Some(false), Some(true)) => clauses.push("is VLAN-aware".to_owned()),
            _ => {}
        }
        clauses.extend(vlan_clauses(
            "the bridge itself",
            was.vlans.as_deref(),
            is.vlans.as_deref(),
        ));
        for pair in pair_by_key(&was.ports, &is.ports, |port| &port.name) {
            match pair {
                ItemChange::Came(port) => clauses.push(format!("port {} joined", port.name)),
                ItemChange::Went(port) => clauses.push(format!("port {} left", port.name)),
                ItemChange::Stayed(was, is) => clauses.extend(port_clauses(was, is)),
            }
        }
        clauses.extend(value_clause("state", "", &was.operstate, &is.operstate));
        clauses
    }
}

/// Returns one phrase for each change of a bridge port's VLANs or state.
fn port_clauses(was: &BridgePort, is: &BridgePort) -> Vec<String> {
    let name = format!("port {}", is.name);
    let mut clauses = vlan_clauses(&name, was.vlans.as_deref(), is.vlans.as_deref());
    clauses.extend(value_clause(&name, "", &was.state, &is.state));
    clauses
}

/// Returns phrases for the VLANs that a port or bridge, named by `who`, has lost or gained.
fn vlan_clauses(who: &str, was: Option<&[VlanRange]>, is: Option<&[VlanRange]>) -> Vec<String> {
    let (was, is) = match (was, is) {
        (Some(was), Some(is)) => (vlan_ids(was), vlan_ids(is)),
        (None, Some(_)) => return vec![format!("{who}: its VLANs are known")],
        (Some(_), None) => return vec![format!("{who}: its VLANs are unknown")],
        (None, None) => return Vec::new(),
    };

    let mut clauses = Vec::new();
    let lost: Vec<u16> = was.difference(&is).copied().collect();
    let got: Vec<u16> = is.difference(&was).copied().collect();
    if !lost.is_empty() {
        clauses.push(format!("{who} lost {}", format_vlan_ranges(&lost)));
    }
    if !got.is_empty() {
        clauses.push(format!("{who} got {}", format_vlan_ranges(&got)));
    }
    clauses
}

fn vlan_ids(ranges: &[VlanRange]) -> BTreeSet<u16> {
    ranges
        .iter()
        .flat_map(|range| range.first.get()..=range.last.get())
        .collect()
}

/// The maximum number of VLAN ranges listed in the description of a change.
const MAX_RANGES: usize = 6;

/// Formats VLAN ids as text with ranges, such as `VLAN 30` or `VLANs 2-4, 7`.
fn format_vlan_ranges(ids: &[u16]) -> String {
    let mut runs = ids.chunk_by(|id, next| id + 1 == *next);
    let mut named = Vec::new();
    for run in runs.by_ref().take(MAX_RANGES) {
        match run {
            [first, .., last] => named.push(format!("{first}-{last}")),
            single => named.extend(single.iter().map(u16::to_string)),
        }
    }

    let more = runs.next().map_or("", |_| " and more");
    let word = if ids.len() == 1 { "VLAN" } else { "VLANs" };
    format!("{word} {}{more}", named.join(", "))
}
