//! The column with each node's problems of the last 24 hours.

use jiff::Timestamp;
use proto::v1::Problem;

use super::{Cell, ColumnKind, NodeTable};
use crate::html::parts::Symbol;
use crate::layout::causes;
use crate::layout::item::Item;

const HOURS: i64 = 24;
const HOUR_MS: i64 = 3_600_000;

impl NodeTable {
    /// Adds the column of the last 24 hours, with each node's worst problem in each hour. An hour
    /// without one has no symbol, because the collector may not have been watching.
    pub fn add_day_column(&mut self, problems: &[Problem], now: Timestamp) {
        let first_hour = now.as_millisecond() / HOUR_MS + 1 - HOURS;

        let mut recent = Vec::from_iter(problems);
        recent.retain(|problem| {
            let end_ms = problem.closed_unix_ms.unwrap_or(i64::MAX);
            end_ms >= first_hour * HOUR_MS && !causes::is_weak_point(problem)
        });

        let mut cells = Vec::new();
        for row in &self.rows {
            let mut of_node = recent.clone();
            of_node.retain(|problem| problem.concerns_node(&row.node.text));

            let hours = first_hour..first_hour + HOURS;
            cells.push(Cell {
                parts: hours
                    .map(|hour| worst_problem_in_hour(hour, &of_node))
                    .collect(),
                summary: Item::default(),
            });
        }
        self.add_column(ColumnKind::Day, Item::plain("24 hours"), cells);
    }
}

/// Returns an item for the most severe problem that was open in `hour`, counted from the Unix
/// epoch.
fn worst_problem_in_hour(hour: i64, problems: &[&Problem]) -> Item {
    let mut worst = Item::default();
    for problem in problems {
        let symbol = Symbol::of_severity(problem.severity());
        if Some(symbol) > worst.symbol && was_open_in_hour(problem, hour) {
            worst = Item::new(symbol, "").with_hint(&problem.headline);
        }
    }
    worst
}

fn was_open_in_hour(problem: &Problem, hour: i64) -> bool {
    problem.periods.iter().any(|period| {
        let end_ms = period.closed_unix_ms.unwrap_or(i64::MAX);
        (period.opened_unix_ms / HOUR_MS..=end_ms / HOUR_MS).contains(&hour)
    })
}
