//! A timeline of the incidents and maintenance of the last 24 hours.

use jiff::Timestamp;
use proto::v1::subject::Kind;
use proto::v1::{Incident, Subject};

use super::NowPage;
use crate::causes;
use crate::convert::HasText;
use crate::leases;
use crate::parts::{self, Html, Symbol};

const MAX_ROWS: usize = 8;
/// The length of the axis: one unit per minute.
const MINUTES: i64 = 24 * 60;
/// The minimum length of a bar on the timeline, in minutes. Shorter ones would be invisible.
const SHORTEST: i64 = 8;

pub(super) struct DayRow {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) spans: Vec<DaySpan>,
    last: i64,
}

pub(super) struct DaySpan {
    pub(super) symbol: Symbol,
    pub(super) start: i64,
    pub(super) length: i64,
    pub(super) words: String,
}

impl NowPage<'_> {
    /// The rows, most recently active first.
    pub(super) fn day_rows(&self) -> Vec<DayRow> {
        let mut rows: Vec<DayRow> = Vec::new();
        let causes = self
            .status
            .incidents
            .iter()
            .filter(|one| !causes::is_weak_point(one) && causes::weight(one.severity()) > 0);
        for one in causes {
            for span in self.spans(one) {
                let address = self.context.links.incident(one.number);
                // Label cluster-wide incidents by their headline, because many different problems
                // have the cluster as their subject.
                let name = match &one.subject {
                    None
                    | Some(Subject {
                        kind: Some(Kind::Cluster(_)),
                        ..
                    }) => &one.headline,
                    Some(subject) => &subject.label,
                };
                add(&mut rows, name, address, span);
            }
        }
        for lease in self.leases {
            let end = match lease.is_held() {
                true => self.context.now.as_millisecond(),
                false => lease.began_unix_ms + i64::from(lease.planned_s) * 1_000,
            };
            let words = leases::work(lease);
            if let Some(span) = self.part(lease.began_unix_ms, end, Symbol::Plain, words) {
                add(
                    &mut rows,
                    "maintenance",
                    self.context.links.maintenance(),
                    span,
                );
            }
        }
        rows.sort_by_key(|row| std::cmp::Reverse(row.last));
        rows.truncate(MAX_ROWS);
        rows
    }

    /// One span for each period in which the incident was open.
    fn spans(&self, one: &Incident) -> Vec<DaySpan> {
        let now = self.context.now.as_millisecond();
        let symbol = Symbol::of_severity(one.severity());
        let earlier = one.periods.iter().rev().skip(1).rev();
        let earlier = earlier.map(|period| (period.opened_unix_ms, period.closed_unix_ms));
        let all = earlier.chain([(one.since_unix_ms(), one.closed_unix_ms)]);
        let span = |(from, to): (i64, Option<i64>)| {
            self.part(from, to.unwrap_or(now), symbol, one.text().attributed())
        };
        all.filter_map(span).collect()
    }

    /// Places a time span on the axis. Returns `None` if it ended before the axis begins.
    fn part(&self, from_ms: i64, to_ms: i64, symbol: Symbol, words: String) -> Option<DaySpan> {
        let now = self.context.now.as_millisecond();
        let minute = |ms: i64| (MINUTES - (now - ms) / 60_000).clamp(0, MINUTES);
        let end = minute(to_ms);
        let start = minute(from_ms).min(end.max(SHORTEST) - SHORTEST);
        (end > 0).then_some(DaySpan {
            symbol,
            start,
            length: end - start,
            words,
        })
    }

    /// The axis labels, one every six hours. They are rounded to the minute, so that the region
    /// does not change with every rendering.
    pub(super) fn hours(&self) -> Vec<Html> {
        let now_s = self.context.now.as_second();
        let ago = |hours: i64| Timestamp::from_second(now_s - now_s % 60 - hours * 3_600);
        let ago = |hours: i64| parts::hour(ago(hours).unwrap_or_default());
        [24, 18, 12, 6].map(ago).into()
    }
}

fn add(rows: &mut Vec<DayRow>, name: &str, address: String, span: DaySpan) {
    let last = span.start + span.length;
    match rows.iter_mut().find(|row| row.name == name) {
        Some(row) => {
            row.last = row.last.max(last);
            row.spans.push(span);
        }
        None => rows.push(DayRow {
            name: name.to_owned(),
            address,
            spans: vec![span],
            last,
        }),
    }
}
