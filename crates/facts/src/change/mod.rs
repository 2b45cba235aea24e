//! Computes the changes between two readings of the same kind of fact (a `Family`, such as bonds).
//! Each change has a sentence for people and the differing values for programs. The history,
//! the web page and alerts share these sentences.
//!
//! Values that grow or fluctuate all the time (counters, loads, latencies) are ignored.

mod bond;
mod bridge;
mod corosync;
mod counterparts;
mod item;
mod link;
mod pair;
mod power;
mod sentence;
mod task;
mod value;

use serde::Serialize;
use serde_json::Value;

use crate::report::measure;
use crate::report::read_error::ReadError;
use crate::report::reading::Reading;
use crate::report::{Fact, Family};

pub use value::Difference;

/// The maximum number of changes that one comparison reports. The rest are only counted.
pub const MAX_CHANGES: usize = 200;

/// A difference between two readings.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Change {
    pub family: Family,
    /// What changed: `eno1`, `bond0`, `node 3`, or the name of the kind of fact if all of it is
    /// affected.
    pub subject: String,
    /// The change in words, such as `eno1 lost its carrier`.
    pub sentence: String,
    /// Every value that differs.
    pub changes: Vec<Difference>,
}

impl Change {
    fn new(family: Family, subject: impl Into<String>, sentence: impl Into<String>) -> Self {
        Self {
            family,
            subject: subject.into(),
            sentence: sentence.into(),
            changes: Vec::new(),
        }
    }

    /// Creates the change which reports that a whole fact could not be read.
    pub fn failed(family: Family, error: &ReadError) -> Self {
        let sentence = format!("{} cannot be read: {error}", family.key());
        Self::new(family, family.key(), sentence)
    }

    /// Joins the clauses about one subject into a sentence. Returns `None` if there are none.
    fn of_clauses(
        family: Family,
        subject: &str,
        clauses: &[String],
        found: Vec<Difference>,
    ) -> Option<Self> {
        let sentence = format!("{subject}: {}", clauses.join("; "));
        (!clauses.is_empty()).then(|| Self::new(family, subject, sentence).with_differences(found))
    }

    fn with_differences(mut self, changes: Vec<Difference>) -> Self {
        self.changes = changes;
        self
    }
}

/// Returns all changes between two readings of the same kind of fact. The very first reading is not
/// a change.
pub fn changes(before: &Fact, after: &Fact) -> Vec<Change> {
    let family = after.family();
    let key = family.key();
    let whole = |sentence: String| vec![Change::new(family, key, sentence)];
    let mut changes = match (before.without_value(), after.without_value()) {
        (Reading::Known { .. }, Reading::Known { .. }) => {
            value_changes(before, after).unwrap_or_default()
        }
        (Reading::NeverHeard, _) | (_, Reading::NeverHeard) => Vec::new(),
        (Reading::Failed(was), Reading::Failed(is)) if is.repeats(&was) => Vec::new(),
        (_, Reading::Failed(error)) => vec![Change::failed(family, &error)],
        (Reading::Absent, Reading::Absent) => Vec::new(),
        (_, Reading::Absent) => whole(format!("{key}: no longer present")),
        (Reading::Failed(_), Reading::Known { .. }) => whole(format!("{key} can be read again")),
        (Reading::Absent, Reading::Known { .. }) => whole(format!("{key}: now present")),
    };

    if changes.len() > MAX_CHANGES {
        let more = changes.len() - MAX_CHANGES;
        changes.truncate(MAX_CHANGES);
        changes.extend(whole(format!("{more} more changes of {key} at once")));
    }
    changes
}

/// Compares the values of two known readings.
fn value_changes(before: &Fact, after: &Fact) -> Option<Vec<Change>> {
    Some(match (before, after) {
        (Fact::Bonds(was), Fact::Bonds(is)) => item::changes(was.known()?, is.known()?),
        (Fact::Links(was), Fact::Links(is)) => link::changes(was.known()?, is.known()?),
        (Fact::Bridges(was), Fact::Bridges(is)) => item::changes(was.known()?, is.known()?),
        (Fact::Corosync(was), Fact::Corosync(is)) => corosync::changes(was.known()?, is.known()?),
        (Fact::Tasks(was), Fact::Tasks(is)) => task::changes(was.known()?, is.known()?),
        (Fact::Power(was), Fact::Power(is)) => power::changes(was.known()?, is.known()?),
        _ => vec![generic_change(before, after)?],
    })
}

/// Compares facts that have no dedicated module, and describes any change with the generic sentence
/// from [`generic_sentence`].
fn generic_change(before: &Fact, after: &Fact) -> Option<Change> {
    let family = after.family();
    let sentence = generic_sentence(family)?;
    if before.has_same_value(after) == Some(true) {
        return None;
    }

    // Remove fluctuating values first, so that they cannot affect a list that is compared as one
    // value.
    let facts = |fact: &Fact| Some(measure::without(family, fact.to_json().known()?));
    let mut found = value::differences(&facts(before)?, &facts(after)?);
    // The result of the start check also changes with other files, and with DNS.
    found.retain(|difference| family != Family::CorosyncConf || !difference.is_below("start"));
    // This part changes when the files are applied.
    found.retain(|difference| !difference.is_below("current.last_applied"));
    if found.is_empty() {
        return None;
    }
    Some(Change::new(family, family.key(), sentence).with_differences(found))
}

/// Returns the generic sentence for a change in this kind of fact. Returns `None` for kinds whose
/// changes are better described by corosync, the tasks or the journal, and for routes, which a
/// routing daemon can change all day.
fn generic_sentence(family: Family) -> Option<&'static str> {
    Some(match family {
        Family::Interfaces => "/etc/network/interfaces was changed",
        Family::CorosyncConf => "corosync.conf was changed",
        Family::Certificates => "certificates of Proxmox VE were changed",
        Family::Packages => "packages were installed, updated or removed",
        Family::Lldp => "the LLDP neighbours changed",
        Family::Ovs => "the configuration of Open vSwitch was changed",
        _ => return None,
    })
}

/// Returns the differences between two values, except those under the `left_out` paths.
fn differences<T: Serialize>(before: &T, after: &T, left_out: &[&str]) -> Vec<Difference> {
    let json = |value: &T| serde_json::to_value(value).unwrap_or(Value::Null);
    let mut differences = value::differences(&json(before), &json(after));
    differences.retain(|difference| !left_out.iter().any(|path| difference.is_below(path)));
    differences
}

#[cfg(test)]
mod tests;
