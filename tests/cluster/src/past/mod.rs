//! The demo's past 30 days, which are written into a ledger before its collector starts.
//!
//! Problems and changes come from faults that the simulator plays to the real rules. Maintenance
//! and the daily rhythm of the measurements are made up.

mod episode;
mod rhythm;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use alerts::problem::{ProblemTransition, Problems};
use anyhow::{Result, ensure};
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use health::trend::{DAY, Minutes, Trends, minutes, step_start, unix_ms};
use jiff::Timestamp;
use judge::check::Action;
use judge::maintenance::record::{Grant, MaintenanceStep, MaintenanceTransition, PLANNED_S};
use quorate_collector::store::ledger::decision::{Decision, DecisionId, Revision};
use quorate_collector::store::ledger::store::LedgerStore;
use quorate_collector::store::ledger::trends::TrendRow;
use quorate_collector::store::ledger::{AppendOutcome, Ledger as _};
use quorate_collector::store::sql::DATABASE;
use site::{Node, Site};

use crate::fault::DemoFault;
use crate::fleet::{FIRST_CLUSTER, demo_site};

const HOUR: Minutes = 60;
/// The time of day of last night's problem, in UTC.
const NIGHT: Minutes = 3 * HOUR + 12;
/// Each fault with its start before last night's problem and its duration, oldest first.
const FAULTS: [(DemoFault, Minutes, Minutes); 4] = [
    (DemoFault::CABLE_PULLED, 22 * DAY + 13 * HOUR + 25, 41),
    (DemoFault::SWITCH_OFF, 12 * DAY + 7 * HOUR + 41, 6),
    (DemoFault::VLAN_MISSING, 4 * DAY + 11 * HOUR + 7, 18),
    (DemoFault::NODE_OFF, 0, 9),
];

#[derive(Default)]
struct Past {
    problems: Problems,
    transitions: Vec<ProblemTransition>,
    maintenances: Vec<MaintenanceTransition>,
    trends: Vec<Trends>,
}

/// Writes the past of the demo's site into the new ledger in this directory.
pub(crate) fn write(state_dir: &Path, nodes: usize) -> Result<()> {
    let site = demo_site(nodes, 0)?;
    let past = Past::new(&site, minutes(Timestamp::now().as_millisecond()))?;

    let mut rows = Vec::new();
    for (index, trends) in (0..).zip(&past.trends) {
        // The time is also the key of the row, so it must be unique.
        let began_unix_ms = unix_ms(trends.period().unwrap_or_default().start) + index;
        rows.extend(TrendRow::new(FIRST_CLUSTER, began_unix_ms, trends));
    }
    let decision = Arc::new(Decision {
        id: DecisionId {
            writer: 1,
            number: 1,
        },
        events: Vec::new(),
        transitions: past.transitions,
        maintenances: past.maintenances,
        alerts: Vec::new(),
    });

    let cluster = ClusterId::new(FIRST_CLUSTER)?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let ledger = LedgerStore::open(&state_dir.join(DATABASE)).await;
        let outcome = ledger.append(&cluster, Revision(0), 0, decision).await;
        ensure!(
            matches!(outcome, AppendOutcome::Ok(_)),
            "cannot store the demo's past: {outcome:?}"
        );
        Ok(ledger.save_trends(rows).await?)
    })
}

impl Past {
    fn new(site: &Site, now: Minutes) -> Result<Self> {
        let night = last_night(now);
        let mut past = Self {
            trends: rhythm::month(site, now)?,
            ..Self::default()
        };
        for (fault, before, duration) in FAULTS {
            episode::play(&mut past, site, fault, night - before, duration)?;
        }

        let mut start = night - 17 * DAY - 9 * HOUR;
        for (node, duration) in site.nodes().zip([14, 9, 11].into_iter().cycle()) {
            past.add_maintenance(node, "monthly updates", start, duration)?;
            start += duration + 4;
        }
        past.add_maintenance(Node(2), "BIOS update", night - 8 * HOUR - 37, 26)?;
        Ok(past)
    }

    fn add_maintenance(
        &mut self,
        node: Node,
        reason: &str,
        start: Minutes,
        duration: Minutes,
    ) -> Result<()> {
        let granted = MaintenanceStep::Granted(Box::new(Grant {
            nodes: BTreeSet::from([NodeName::new(node.to_string())?]),
            switch: None,
            action: Action::Reboot,
            owner: "anna".to_owned(),
            reason: reason.to_owned(),
            planned_s: PLANNED_S,
            overrode: None,
            known_objections: BTreeSet::new(),
            waits_for_end: false,
            request_id: String::new(),
            before: BTreeMap::new(),
        }));
        let ended = MaintenanceStep::Ended {
            by: None,
            words: "everything is healthy again".to_owned(),
        };

        let number = self.maintenances.last().map_or(1, |last| last.number + 1);
        for (at, step) in [(start, granted), (start + duration, ended)] {
            self.maintenances.push(MaintenanceTransition {
                number,
                at_unix_ms: unix_ms(at),
                step,
            });
        }
        Ok(())
    }
}

/// Returns a time at night that is between 1 and 23 hours ago.
fn last_night(now: Minutes) -> Minutes {
    let night = step_start(now - HOUR - NIGHT, DAY) + NIGHT;
    night.max(now - 23 * HOUR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_night_is_within_the_last_day() {
        for now in 100 * DAY..101 * DAY {
            let night = last_night(now);
            assert!((HOUR..=23 * HOUR).contains(&(now - night)));
            assert!(night % DAY < 6 * HOUR);
        }
    }
}
