//! Describes changes of bonds and their ports.

use crate::change::item::Item;
use crate::change::pair::{ItemChange, pair_by_key};
use crate::change::sentence::value_clause;
use crate::name::hardware_address::HardwareAddress;
use crate::network::bond::{Bond, BondPort, MiiStatus};
use crate::report::Family;
use crate::text::counted;

impl Item for Bond {
    const FAMILY: Family = Family::Bonds;

    fn name(&self) -> &str {
        self.name.as_str()
    }

    fn clauses(was: &Self, is: &Self) -> Vec<String> {
        let mut clauses = Vec::new();
        if was.mii_status != is.mii_status {
            clauses.push(match is.mii_status {
                Some(MiiStatus::Up) => "is up".to_owned(),
                Some(MiiStatus::Down) => "is down: no port carries traffic".to_owned(),
                Some(ref status) => format!("status is {status}"),
                None => "status is unknown".to_owned(),
            });
        }

        for pair in pair_by_key(&was.slaves, &is.slaves, |port| &port.name) {
            match pair {
                ItemChange::Came(port) => clauses.push(format!("port {} joined", port.name)),
                ItemChange::Went(port) => clauses.push(format!("port {} left", port.name)),
                ItemChange::Stayed(was, is) => clauses.extend(port_clauses(was, is)),
            }
        }
        if !clauses.is_empty() {
            clauses.push(ports_up_clause(is));
        }

        if was.active_slave != is.active_slave {
            clauses.push(match &is.active_slave {
                Some(port) => format!("{port} is the active port"),
                None => "no port is active".to_owned(),
            });
        }
        clauses.extend(partner_clause(
            "the bond",
            &was.partner_mac,
            &is.partner_mac,
        ));
        clauses
    }
}

/// Returns one phrase for each change of a bond port, such as `port eno1 is down`.
fn port_clauses(was: &BondPort, is: &BondPort) -> Vec<String> {
    let name = format!("port {}", is.name);
    let mut clauses = Vec::new();
    if was.mii_status != is.mii_status {
        clauses.push(match &is.mii_status {
            Some(status) => format!("{name} is {status}"),
            None => format!("the state of {name} is unknown"),
        });
    } else if let (Some(was), Some(is)) = (was.failures, is.failures)
        && is > was
    {
        clauses.push(format!("{name} went down and came back"));
    }
    clauses.extend(partner_clause(&name, &was.partner_mac, &is.partner_mac));

    let values = [
        value_clause("speed", " Mbit/s", &was.speed_mbps, &is.speed_mbps),
        value_clause("duplex", "", &was.duplex, &is.duplex),
        value_clause("aggregator", "", &was.aggregator_id, &is.aggregator_id),
        value_clause("actor churn", "", &was.actor_churn, &is.actor_churn),
        value_clause("partner churn", "", &was.partner_churn, &is.partner_churn),
    ];
    for clause in values.into_iter().flatten() {
        clauses.push(format!("{name}: {clause}"));
    }
    clauses
}

/// Describes a change of LACP partner. The kernel prints an all-zero address if none answers.
fn partner_clause(
    who: &str,
    was: &Option<HardwareAddress>,
    is: &Option<HardwareAddress>,
) -> Option<String> {
    Some(match (was, is) {
        _ if was == is => return None,
        (_, None) => format!("the LACP partner of {who} is unknown"),
        (_, Some(is)) if !is.is_zero() => format!("{who} hears LACP partner {is}"),
        (Some(was), _) if !was.is_zero() => {
            format!("{who} hears no LACP partner any more (it was {was})")
        }
        _ => format!("{who} hears no LACP partner"),
    })
}

fn ports_up_clause(bond: &Bond) -> String {
    let count = bond.slaves.iter().filter(|port| port.is_up()).count();
    let all = counted(bond.slaves.len(), "port");
    format!("{count} of {all} up")
}
