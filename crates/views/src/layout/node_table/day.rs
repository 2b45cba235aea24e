//! The column with each node's incidents of the last 24 hours.

use jiff::Timestamp;
use proto::v1::Incident;

use super::{Cell, ColumnKind, NodeTable};
use crate::html::parts::Symbol;
use crate::layout::causes;
use crate::layout::item::Item;

const HOURS: i64 = 24;
const HOUR_MS: i64 = 3_600_000;

impl NodeTable {
    /// Adds the column of the last 24 hours, with each node's worst incident in each hour. An hour
    /// without one has no symbol, because the collector may not have been watching.
    pub fn add_day_column(&mut self, incidents: &[Incident], now: Timestamp) {
        let first_hour = now.as_millisecond() / HOUR_MS + 1 - HOURS;

        let mut recent = Vec::from_iter(incidents);
        recent.retain(|incident| {
            let end_ms = incident.closed_unix_ms.unwrap_or(i64::MAX);
            end_ms >= first_hour * HOUR_MS && !causes::is_weak_point(incident)
        });

        let mut cells = Vec::new();
        for row in &self.rows {
            let mut of_node = recent.clone();
            of_node.retain(|incident| incident.concerns_node(&row.node.text));

            let hours = first_hour..first_hour + HOURS;
            cells.push(Cell {
                parts: hours
                    .map(|hour| worst_incident_in_hour(hour, &of_node))
                    .collect(),
                summary: Item::default(),
            });
        }
        self.add_column(ColumnKind::Day, Item::plain("24 hours"), cells);
    }
}

/// Returns an item for the most severe incident that was open in `hour`, counted from the Unix
/// epoch.
fn worst_incident_in_hour(hour: i64, incidents: &[&Incident]) -> Item {
    let mut worst = Item::default();
    for incident in incidents {
        let symbol = Symbol::of_severity(incident.severity());
        if Some(symbol) > worst.symbol && was_open_in_hour(incident, hour) {
            worst = Item::new(symbol, "").with_hint(&incident.headline);
        }
    }
    worst
}

fn was_open_in_hour(incident: &Incident, hour: i64) -> bool {
    incident.periods.iter().any(|period| {
        let end_ms = period.closed_unix_ms.unwrap_or(i64::MAX);
        (period.opened_unix_ms / HOUR_MS..=end_ms / HOUR_MS).contains(&hour)
    })
}
