//! The page of one problem: who is hurt, the cause, the fix, and the events on all nodes.

use askama::Template;
use facts::name::list::group_by_key;
use proto::v1::{
    AlertDelivery, ClusterStatus, HistoryEntry, Problem, ProblemFinding, SettingChange,
};

use crate::convert::HasText;
use crate::html::parts::{self, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region, Tab};
use crate::layout::causes;
use crate::text;

#[derive(Debug, Template)]
#[template(path = "problem.html", blocks = ["problem", "cause", "fix", "lines", "act"])]
pub struct ProblemPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, including its closed problems.
    pub status: &'a ClusterStatus,
    pub problem: &'a Problem,
    /// The node events and problem updates, starting 30 s before the problem opened, oldest first
    /// (`Query.ListHistory`).
    pub history: &'a [HistoryEntry],
    /// The settings that changed on its nodes around its time, oldest first.
    pub changes: &'a [SettingChange],
}

impl Page for ProblemPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: format!("Problem {}", self.problem.number),
            layout: Layout::Full(Some(Tab::History)),
            regions: vec![
                Region::new("problem", &self.as_problem()),
                Region::new("cause", &self.as_cause()),
                Region::new("fix", &self.as_fix()),
                Region::new("act", &self.as_act()),
                Region::new("lines", &self.as_lines()),
            ],
            forms: match self.can_act() {
                true => &["mute-form"],
                false => &[],
            },
        }
    }
}

/// The maximum number of history lines shown.
const MAX_LINES: usize = 400;
/// Further guests are folded away.
const MAX_GUESTS: usize = 8;

impl ProblemPage<'_> {
    fn needs_fix(&self) -> bool {
        self.problem.closed_unix_ms.is_none() && !causes::is_maintenance(self.problem)
    }

    fn can_act(&self) -> bool {
        self.context.can_act && self.needs_fix()
    }

    fn symbol(&self) -> Symbol {
        match self.problem.closed_unix_ms {
            Some(_) if self.problem.recovery.is_some() => Symbol::Good,
            Some(_) => Symbol::Plain,
            None => Symbol::of_severity(self.problem.severity()),
        }
    }

    /// The deliveries grouped by receiver, in the order of each receiver's first message.
    fn deliveries_by_receiver(&self) -> Vec<(&str, Vec<&AlertDelivery>)> {
        group_by_key(&self.problem.deliveries, |&it| it.receiver.as_str())
    }

    /// The finding that explains the others.
    fn cause(&self) -> Option<&ProblemFinding> {
        self.problem.findings.first()
    }

    fn help_title(&self) -> &str {
        match judge::rule::named(&self.problem.rule) {
            Some(rule) => rule.page.title(),
            None => &self.problem.rule,
        }
    }

    /// Returns the changes that came just before the problem opened or came back.
    fn suspect_changes(&self) -> Vec<&SettingChange> {
        // Advice is often far older than its problem.
        if causes::is_weak_point(self.problem) {
            return Vec::new();
        }

        let starts = [self.problem.opened_unix_ms, self.problem.since_unix_ms()];
        let mut suspects = Vec::new();
        for change in self.changes {
            if starts
                .iter()
                .any(|start| health::cluster::settings::can_be_cause(change.at_unix_ms, *start))
            {
                suspects.push(change);
            }
        }
        suspects
    }

    /// Returns the problem's updates and the nodes' events until its end, each with its time.
    fn events(&self) -> Vec<(i64, &HistoryEntry)> {
        let mut events = Vec::new();
        for entry in self.history {
            let unix_ms = entry.at_unix_ms.unwrap_or(entry.stored_unix_ms);
            let belongs = match entry.problem {
                Some(number) => self.problem.has_number(number),
                None => self
                    .problem
                    .closed_unix_ms
                    .is_none_or(|end| unix_ms.min(entry.stored_unix_ms) <= end),
            };
            if belongs {
                events.push((unix_ms, entry));
            }
        }

        events.sort_by_key(|(unix_ms, _)| *unix_ms);
        events.truncate(MAX_LINES);
        events
    }

    /// The spread of the nodes' clocks, which limits how reliable the order of the lines is.
    fn clock_spread_ms(&self) -> i64 {
        let skews = self.status.nodes.iter().filter_map(|node| node.skew_ms);
        let (min, max) = (skews.clone().min(), skews.max());
        max.unwrap_or_default() - min.unwrap_or_default()
    }
}
