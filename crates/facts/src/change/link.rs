//! Describes changes of network interfaces. Bonding state is covered by the `bond` module.

use crate::change::Change;
use crate::change::item::{self, Item};
use crate::change::pair::{ItemChange, pair_by_key};
use crate::change::sentence::value_clause;
use crate::network::link::{Address, Link, Statistics};
use crate::report::Family;
use crate::text::counted;

pub(super) fn changes(before: &[Link], after: &[Link]) -> Vec<Change> {
    let steady = |links: &[Link]| Vec::from_iter(links.iter().map(without_counters));
    item::changes(&steady(before), &steady(after))
}

/// Clears the counters, which grow all the time. Only the number of carrier changes is kept.
fn without_counters(link: &Link) -> Link {
    let mut link = link.clone();
    link.statistics = link.statistics.map(|counters| Statistics {
        carrier_changes: counters.carrier_changes,
        ..Statistics::default()
    });
    link
}

impl Item for Link {
    const FAMILY: Family = Family::Links;
    /// These are reported as changes of the bond.
    const LEFT_OUT: &[&str] = &["bond", "bond_port"];

    fn name(&self) -> &str {
        self.name.as_str()
    }

    fn describe_new(&self) -> String {
        let kind = self.kind.as_deref().unwrap_or("interface");
        let state = match (self.admin_up, self.carrier) {
            (Some(false), _) => ", set down",
            (_, Some(true)) => ", with carrier",
            (_, Some(false)) => ", without carrier",
            _ => "",
        };
        format!("{} is new ({kind}{state})", self.name)
    }

    fn clauses(was: &Self, is: &Self) -> Vec<String> {
        let mut clauses = Vec::new();
        match (was.admin_up, is.admin_up) {
            (Some(true), Some(false)) => clauses.push("was set down".to_owned()),
            (Some(false), Some(true)) => clauses.push("was set up".to_owned()),
            _ => {}
        }

        match (was.carrier, is.carrier) {
            (Some(true), Some(false)) => clauses.push("lost its carrier".to_owned()),
            (Some(false) | None, Some(true)) => clauses.push("has carrier".to_owned()),
            (Some(true), None) if is.admin_up != Some(false) => {
                clauses.push("its carrier is unknown".to_owned());
            }
            (same, other) if same == other => clauses.extend(flap_clause(was, is)),
            _ => {}
        }

        let values = [
            speed_or_duplex_clause("speed", " Mbit/s", &was.speed_mbps, &is.speed_mbps),
            speed_or_duplex_clause("duplex", "", &was.duplex, &is.duplex),
            value_clause("MTU", " bytes", &was.mtu_bytes, &is.mtu_bytes),
            master_clause(was, is),
        ];
        clauses.extend(values.into_iter().flatten());
        clauses.extend(address_clauses(was, is));
        clauses.extend(value_clause("MAC address", "", &was.mac, &is.mac));
        if let (Some(was), Some(is)) = (&was.bridge_port, &is.bridge_port) {
            clauses.extend(value_clause("bridge port", "", &Some(was), &Some(is)));
        }

        if clauses.is_empty() {
            clauses.extend(value_clause("state", "", &was.operstate, &is.operstate));
        }
        clauses
    }
}

/// Describes a change of speed or duplex. A value that disappears is not reported, because that
/// only repeats the loss of carrier.
fn speed_or_duplex_clause<T: PartialEq + std::fmt::Display>(
    what: &str,
    unit: &str,
    was: &Option<T>,
    is: &Option<T>,
) -> Option<String> {
    match (was, is) {
        (Some(_), Some(_)) => value_clause(what, unit, was, is),
        (None, Some(is)) => Some(format!("{what} is {is}{unit}")),
        (_, None) => None,
    }
}

/// Describes a carrier that changed and changed back between two readings.
fn flap_clause(was: &Link, is: &Link) -> Option<String> {
    is.carrier?;
    let before = was.statistics.as_ref()?.carrier_changes?;
    let after = is.statistics.as_ref()?.carrier_changes?;
    if after <= before {
        return None;
    }

    Some(format!(
        "its carrier changed {} between two readings, and is now as before",
        counted(after - before, "time")
    ))
}

/// Returns a phrase if the interface joined or left a bond or bridge.
fn master_clause(was: &Link, is: &Link) -> Option<String> {
    match (&was.master, &is.master) {
        (None, Some(new)) => Some(format!("joined {new}")),
        (Some(old), None) => Some(format!("left {old}")),
        (Some(old), Some(new)) if old != new => Some(format!("left {old} and joined {new}")),
        _ => None,
    }
}

fn address_clauses(was: &Link, is: &Link) -> Vec<String> {
    let (was, is) = match (&was.addresses, &is.addresses) {
        (Some(was), Some(is)) => (was, is),
        (Some(_), None) => return vec!["its addresses are unknown".to_owned()],
        (None, Some(is)) if is.is_empty() => return vec!["has no address".to_owned()],
        (None, Some(is)) => {
            let all: Vec<String> = is.iter().map(with_prefix).collect();
            return vec![format!("its addresses are {}", all.join(", "))];
        }
        (None, None) => return Vec::new(),
    };

    let mut clauses = Vec::new();
    for pair in pair_by_key(was, is, |address| (address.address, address.prefix_len)) {
        match pair {
            ItemChange::Came(address) => {
                clauses.push(format!("got the address {}", with_prefix(address)))
            }
            ItemChange::Went(address) => {
                clauses.push(format!("lost the address {}", with_prefix(address)))
            }
            ItemChange::Stayed(..) => {}
        }
    }
    clauses
}

/// Formats an address as `10.0.0.1/24`, or without the prefix length if that is unknown.
fn with_prefix(address: &Address) -> String {
    match address.prefix_len {
        Some(length) => format!("{}/{length}", address.address),
        None => address.address.to_string(),
    }
}
