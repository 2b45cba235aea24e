//! Puts faults into words. Nothing here decides anything, and no code reads the result.

mod boot;
mod card;
mod ceph;
mod ha;
mod host;
mod knet;
mod link;
mod network;
mod own;
mod path;
mod presence;
mod qdevice;
mod quorum;
mod rejoin;
mod setting;
mod storage;
mod time;
mod vlan_set;
mod watchdog;

use std::collections::BTreeSet;

use facts::name::enumerated;

use crate::element::purpose::{self, Purpose};
use crate::fault::{ExitReason, Fault, Kind};
use crate::topology::Need;
use facts::name::IfaceName;
use facts::name::NodeName;
use facts::report::Family;

/// The size of the IPv4 and ICMP headers.
const PING_HEADERS_BYTES: u32 = 28;

pub use card::filter_step;
pub use host::{dispute_remedy, symptom};
pub use own::unmatched_route;
pub use path::plugged_into;
pub use time::{clock, exact_time, period, set_time_zone, time_of_day};
pub use vlan_set::VlanSet;
pub use watchdog::coming_resets;

/// Everything that a person reads about one fault.
#[derive(Debug, Default)]
pub struct Words {
    pub headline: String,
    /// The headline for a place that already names the node.
    pub clause: String,
    /// The numbers, lists and consequences.
    pub details: Vec<String>,
    /// A short form of the readings that show the fault. Journal lines are verbatim.
    pub evidence: Vec<String>,
    /// The same, where the witnesses have read different things.
    pub readings: Vec<(NodeName, Family, String)>,
    /// The steps of the fix.
    pub fix: Vec<String>,
    /// The headline for its end, if that of its name is too general.
    pub recovery: String,
    /// If the headline announces a reset: the headline and the details for when its time has passed.
    pub without_reset: Option<(String, Vec<String>)>,
}

pub fn describe(fault: &Fault) -> Words {
    match &fault.kind {
        Kind::Setting(kind) => setting::describe(&fault.at, kind),
        Kind::Network(kind) => network::describe(fault, kind),
        Kind::Path(kind) => path::describe(kind),
        Kind::Card(kind) => card::describe(&fault.at, kind),
        Kind::Knet(kind) => knet::describe(kind, &fault.witnesses),
        Kind::Loop(kind) => path::describe_loop(&fault.at, kind),
        Kind::Storage(kind) => storage::describe(&fault.at, kind),
        Kind::Ceph(kind) => ceph::describe(&fault.at, kind),
        Kind::Ha(kind) => ha::describe(&fault.at, kind),
        Kind::Qdevice(kind) => qdevice::describe(kind),
        Kind::Presence(kind) => presence::describe(&fault.at, kind),
        Kind::Quorum(kind) => quorum::describe(kind),
        Kind::Watchdog(kind) => watchdog::describe(&fault.at, kind),
        Kind::Host(kind) => host::describe(&fault.at, kind),
        Kind::Boot(kind) => boot::describe(&fault.at, kind),
        Kind::Start(kind) => boot::describe_start(&fault.at, kind),
        Kind::Rejoin(kind) => rejoin::describe(kind),
        Kind::Replication(kind) => storage::describe_replication(&fault.at, kind),
        Kind::Own(kind) => own::describe(&fault.at, kind),
        Kind::Unexplained => Words::new(
            format!("{} is unreachable", fault.at),
            "the cause is unknown",
        )
        .seen("no path works")
        .fix(format!(
            "`quorate network {}` shows the path, and what is known about each part of it.",
            enumerated(fault.at.nodes())
        )),
        Kind::Link(kind) => link::describe(&fault.at, kind),
    }
}

/// Adds to the headline of a port's fault that further ports of its node have no link either.
pub fn with_further_ports(headline: &str, ports: &BTreeSet<&IfaceName>) -> String {
    format!("{headline}, after {}", enumerated(ports))
}

/// Returns `no path to storage nas1, corosync link 1 is down`. Empty if no need is lost.
pub fn lost_needs(needs: &[&Need]) -> String {
    let purposes = BTreeSet::from_iter(needs.iter().map(|need| &need.purpose)).into_iter();
    let (links, others): (Vec<&Purpose>, Vec<&Purpose>) =
        purposes.partition(|purpose| matches!(purpose, Purpose::Corosync(_)));

    let mut clauses = Vec::new();
    if !others.is_empty() {
        clauses.push(format!("no path to {}", purpose::listed(others)));
    }
    if needs.iter().all(|need| need.guests.is_empty())
        && let Some(guest) = needs.iter().find_map(|need| need.arriving_guest)
    {
        clauses.push(format!("HA could move guest {guest} there"));
    }
    clauses.extend(links.iter().map(|link| format!("{link} is down")));
    clauses.join(", ")
}

impl Words {
    fn new(headline: impl Into<String>, detail: impl Into<String>) -> Self {
        let headline = headline.into();
        let words = Self {
            clause: headline.clone(),
            headline,
            ..Self::default()
        };
        words.and(&detail.into())
    }

    fn in_short(self, clause: impl Into<String>) -> Self {
        Self {
            clause: clause.into(),
            ..self
        }
    }

    /// Appends a detail, unless it is empty or there already.
    fn and(mut self, clause: &str) -> Self {
        if !clause.is_empty() && !self.details.iter().any(|known| known == clause) {
            self.details.push(clause.to_owned());
        }
        self
    }

    fn and_all(self, clauses: &[String]) -> Self {
        clauses.iter().fold(self, |words, clause| words.and(clause))
    }

    /// Appends the reason why a daemon has exited, if the journal has one.
    fn quoting(self, reason: Option<&ExitReason>) -> Self {
        match reason {
            Some(ExitReason { node, line }) => {
                self.and(&format!("the journal of {node} says \"{line}\""))
            }
            None => self,
        }
    }

    fn seen(mut self, reading: impl Into<String>) -> Self {
        self.evidence.push(reading.into());
        self
    }

    fn seen_on(mut self, node: &NodeName, family: Family, reading: impl Into<String>) -> Self {
        self.readings.push((node.clone(), family, reading.into()));
        self
    }

    fn recovers_as(self, headline: impl Into<String>) -> Self {
        Self {
            recovery: headline.into(),
            ..self
        }
    }

    fn fix(mut self, step: impl Into<String>) -> Self {
        self.fix.push(step.into());
        self
    }
}
