//! Outages that no rule saw, because their node could not reach the collector meanwhile. The changes
//! in the agents' spools arrive afterwards, with their real times.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use facts::name::list::listed;
use facts::name::{NodeName, is_guest_interface};
use facts::report::Family;
use health::words::format_duration;

/// A change that is stored this long after it happened was not seen live.
const LATE_MS: i64 = 10_000;
/// Outages that begin and end within this time of each other share a line.
const TOGETHER_MS: u64 = 15_000;
/// Shorter outages are given in seconds.
const EXACT_MS: i64 = 300_000;

/// A node's loss or return of quorum or of a link, as the collector stored it.
#[derive(Debug, Clone)]
pub struct StoredChange {
    pub node: NodeName,
    what: Loss,
    is_lost: bool,
    /// When it happened, by the node's clock.
    at_unix_ms: i64,
    stored_unix_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Quorum,
    /// The carrier of an interface.
    Link(String),
}

#[derive(Deserialize)]
struct ChangeJson {
    at: Timestamp,
    family: Family,
    subject: String,
    changes: Vec<DifferenceJson>,
}

#[derive(Deserialize)]
struct DifferenceJson {
    path: String,
    before: Value,
    after: Value,
}

impl StoredChange {
    /// Parses an agent's event. Returns `None` if it is about something else.
    pub fn parse(node: &NodeName, stored_unix_ms: i64, json: &str) -> Option<Self> {
        let change: ChangeJson = serde_json::from_str(json).ok()?;
        let (what, path) = match change.family {
            Family::Corosync => (Loss::Quorum, "quorate"),
            Family::Links if !is_guest_interface(&change.subject) => {
                (Loss::Link(change.subject), "carrier")
            }
            _ => return None,
        };

        let difference = change.changes.iter().find(|value| value.path == path)?;
        let is_lost = match (difference.before.as_bool(), difference.after.as_bool()) {
            (Some(true), Some(false)) => true,
            (_, Some(true)) => false,
            _ => return None,
        };
        Some(Self {
            node: node.clone(),
            what,
            is_lost,
            at_unix_ms: change.at.as_millisecond(),
            stored_unix_ms,
        })
    }
}

/// One loss on some nodes, by the collector's clock.
#[derive(Debug)]
struct Outage<'a> {
    nodes: BTreeSet<&'a NodeName>,
    losses: BTreeSet<&'a Loss>,
    from_unix_ms: i64,
    /// `None` if its end was not reported, as after a reset.
    to_unix_ms: Option<i64>,
}

/// Describes the outages that were reported afterwards, each with its start:
/// `pve-01..03 had no quorum for 75 s (reported afterwards)`.
///
/// `changes` are in the order of each node. `skews_ms` says how far the nodes' clocks are ahead.
pub fn outages(
    changes: &[StoredChange],
    skews_ms: &BTreeMap<NodeName, i64>,
) -> Vec<(Timestamp, String)> {
    let single = unmerged_outages(changes, skews_ms);
    let by_loss = merge_simultaneous(single, |earlier, later| earlier.losses == later.losses);
    let merged = merge_simultaneous(by_loss, |earlier, later| {
        earlier.nodes == later.nodes && !earlier.is_quorum_loss() && !later.is_quorum_loss()
    });

    let mut lines = Vec::new();
    for outage in merged {
        let at = Timestamp::from_millisecond(outage.from_unix_ms).unwrap_or_default();
        lines.push((at, outage.describe()));
    }
    lines
}

/// Pairs each loss with its end, if that was reported.
fn losses_with_ends(changes: &[StoredChange]) -> Vec<(&StoredChange, Option<&StoredChange>)> {
    let mut pairs = Vec::new();
    let mut lost = BTreeMap::new();
    for change in changes {
        // A second loss follows a reboot, which reports no end of the first.
        let key = (&change.node, &change.what);
        if let Some(begin) = lost.remove(&key) {
            let end = if change.is_lost { None } else { Some(change) };
            pairs.push((begin, end));
        }
        if change.is_lost {
            lost.insert(key, change);
        }
    }

    pairs.extend(lost.into_values().map(|begin| (begin, None)));
    pairs
}

/// Returns one outage for each loss that the collector did not see. Oldest first.
fn unmerged_outages<'a>(
    changes: &'a [StoredChange],
    skews_ms: &BTreeMap<NodeName, i64>,
) -> Vec<Outage<'a>> {
    let mut outages = Vec::new();
    for (begin, end) in losses_with_ends(changes) {
        let skew_ms = skews_ms.get(&begin.node).copied().unwrap_or(0);
        let from_unix_ms = begin.at_unix_ms.saturating_sub(skew_ms);
        let to_unix_ms = end.map(|end| end.at_unix_ms.saturating_sub(skew_ms));

        let was_over = to_unix_ms.is_some_and(|to_ms| to_ms <= begin.stored_unix_ms);
        if was_over || begin.stored_unix_ms.saturating_sub(from_unix_ms) >= LATE_MS {
            outages.push(Outage {
                nodes: BTreeSet::from([&begin.node]),
                losses: BTreeSet::from([&begin.what]),
                from_unix_ms,
                to_unix_ms,
            });
        }
    }
    outages.sort_by_key(|outage| outage.from_unix_ms);
    outages
}

/// Merges simultaneous outages that are alike.
fn merge_simultaneous<'a>(
    outages: Vec<Outage<'a>>,
    is_alike: impl Fn(&Outage<'_>, &Outage<'_>) -> bool,
) -> Vec<Outage<'a>> {
    let mut merged: Vec<Outage<'a>> = Vec::new();
    for outage in outages {
        let earlier = merged.iter_mut().rev();
        let mut near = earlier
            .take_while(|other| other.from_unix_ms.abs_diff(outage.from_unix_ms) <= TOGETHER_MS);

        match near.find(|other| other.ends_together_with(&outage) && is_alike(other, &outage)) {
            Some(other) => {
                other.nodes.extend(outage.nodes);
                other.losses.extend(outage.losses);
                other.to_unix_ms = other.to_unix_ms.max(outage.to_unix_ms);
            }
            None => merged.push(outage),
        }
    }
    merged
}

impl Outage<'_> {
    fn is_quorum_loss(&self) -> bool {
        self.losses.contains(&Loss::Quorum)
    }

    /// Whether a later outage overlaps this one, and ends at about the same time.
    fn ends_together_with(&self, later: &Self) -> bool {
        match (self.to_unix_ms, later.to_unix_ms) {
            (Some(own), Some(other)) => {
                later.from_unix_ms <= own && own.abs_diff(other) <= TOGETHER_MS
            }
            (own, other) => own == other,
        }
    }

    fn describe(&self) -> String {
        let mut links = Vec::new();
        for loss in &self.losses {
            if let Loss::Link(name) = loss {
                links.push(name.as_str());
            }
        }
        let what = if links.is_empty() {
            "quorum".to_owned()
        } else {
            format!("link on {}", links.join(", "))
        };

        let nodes = listed(&self.nodes);
        let duration_ms = self
            .to_unix_ms
            .map(|to_ms| to_ms.saturating_sub(self.from_unix_ms));
        let news = match duration_ms {
            None => format!("{nodes} lost {what}"),
            Some(ms) if ms < EXACT_MS => {
                format!("{nodes} had no {what} for {} s", (ms / 1_000).max(1))
            }
            Some(ms) => format!("{nodes} had no {what} for {}", format_duration(ms)),
        };
        format!("{news} (reported afterwards)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use judge::testing::name;

    /// Builds a change from its node, its subject, and the seconds at which it happened and was stored.
    fn change(
        node: &str,
        subject: &str,
        is_up: bool,
        at_s: i64,
        stored_s: i64,
    ) -> Option<StoredChange> {
        let (family, path) = match subject {
            "quorum" => ("corosync", "quorate"),
            _ => ("links", "carrier"),
        };
        let json = serde_json::json!({
            "at": Timestamp::from_second(at_s).unwrap(),
            "family": family,
            "subject": subject,
            "changes": [{"path": path, "before": !is_up, "after": is_up}],
        });
        StoredChange::parse(&name(node), stored_s * 1_000, &json.to_string())
    }

    #[test]
    fn lists_only_what_the_collector_did_not_see() {
        let changes = [
            // Seen live, although this clock is an hour slow.
            change("pve-03", "eno1", false, 1_400, 5_000),
            change("pve-03", "eno1", true, 1_460, 5_060),
            // Three seconds, during five without a connection.
            change("pve-01", "eno2", false, 101, 105),
            change("pve-01", "eno2", true, 104, 105),
            change("pve-01", "tap100i0", false, 101, 200),
            // Quorum returns after the connection, or a reset ends the outage.
            change("pve-01", "quorum", false, 200, 260),
            change("pve-02", "quorum", false, 201, 261),
            change("pve-04", "quorum", false, 202, 400),
            change("pve-01", "quorum", true, 275, 275),
            change("pve-02", "quorum", true, 275, 275),
        ];
        let changes = Vec::from_iter(changes.into_iter().flatten());
        let skews_ms = BTreeMap::from([(name("pve-03"), -3_600_000)]);

        let lines = outages(&changes, &skews_ms).into_iter();
        let lines = Vec::from_iter(lines.map(|(at, line)| format!("{} {line}", at.as_second())));
        expect![[r#"
            101 pve-01 had no link on eno2 for 3 s (reported afterwards)
            200 pve-01, pve-02 had no quorum for 75 s (reported afterwards)
            202 pve-04 lost quorum (reported afterwards)"#]]
        .assert_eq(&lines.join("\n"));
    }
}
