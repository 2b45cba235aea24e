//! The post-mortem of `quorate why`: finds the outages in the nodes' journals, and explains each.
//!
//! The journals are put on one clock and merged into a timeline of typed moments. Those give each
//! node's fate, and fates that belong together are an outage. Words come last.

mod account;
mod cause;
mod changes;
mod clock;
mod errors;
mod outage;
mod report;
mod timeline;
mod unusual;
mod words;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use facts::name::{NodeName, enumerated};
use facts::name_list::listed;
use facts::past::Past;
use facts::text::counted;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::text::format_duration;
use account::Writer;
use clock::{Clocks, DAY, MINUTE, Ms, timestamp};
use outage::{Outage, PAUSE};
use timeline::{BOOTING, Moment, Timeline, What};

pub use report::{Account, Line, PostMortem, Section};
pub use words::ending;

/// How far back earlier outages are searched.
const MEMORY: Ms = 30 * DAY;
/// The most outages that are explained. The others get one line each.
const MAX_ACCOUNTS: usize = 5;
/// The most outages that get one line.
const MAX_BRIEFS: usize = 12;
const DATE: &str = "%a %d %b %H:%M";

#[derive(Debug, Clone)]
pub struct Question {
    pub now: Timestamp,
    /// Without it, the answer covers the last day, or else the latest outage.
    pub since: Option<Timestamp>,
    /// Only the outages that affected this node.
    pub node: Option<NodeName>,
    pub zone: TimeZone,
}

impl Question {
    /// The start of the period that was asked about.
    pub fn begins(&self) -> Timestamp {
        let day_ago = timestamp(self.now.as_millisecond() - DAY);
        self.since.unwrap_or(day_ago)
    }

    /// The time from which the journals must be read.
    pub fn read_since(&self) -> Timestamp {
        timestamp(self.now.as_millisecond() - MEMORY).min(self.begins())
    }
}

/// The time around an outage whose lines are needed in full, by one node's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    pub from: Timestamp,
    pub outage: Timestamp,
    pub to: Timestamp,
}

#[derive(Debug)]
pub struct Analysis<'a> {
    question: &'a Question,
    past: Past,
    clocks: Clocks,
    timeline: Timeline,
    outages: Vec<Outage>,
    /// What a collector noticed, each with its time.
    recorded: &'a [(Timestamp, String)],
}

impl<'a> Analysis<'a> {
    pub fn new(
        question: &'a Question,
        mut past: Past,
        recorded: &'a [(Timestamp, String)],
    ) -> Self {
        let clocks = Clocks::align(&mut past);
        let mut timeline = Timeline::new(&past);
        let mut outages = outage::find_outages(&past, &mut timeline);
        outages.retain(|outage| outage.until() >= question.read_since().as_millisecond());
        Self {
            question,
            past,
            clocks,
            timeline,
            outages,
            recorded,
        }
    }

    /// Returns the times for which more of this node's journal should be read.
    pub fn windows(&self, node: &NodeName) -> Vec<Window> {
        let mut windows = Vec::new();
        for outage in self.outages_to_explain() {
            let ahead = self.clocks.ahead_ms(node, outage.at);
            let end = outage.until().min(outage.last_case_at() + DAY);
            windows.push(Window {
                from: timestamp(outage.at + ahead - unusual::LEAD),
                outage: timestamp(outage.at + ahead),
                to: timestamp(end + ahead + BOOTING),
            });
        }
        windows
    }

    /// Builds the post-mortem. `notes` are added to those about the sources.
    pub fn report(&self, notes: Vec<Line>) -> PostMortem {
        let explained = self.outages_to_explain();
        let mut accounts = Vec::new();
        for &outage in &explained {
            let writer = Writer {
                analysis: self,
                outage,
            };
            accounts.push(writer.account());
        }

        PostMortem {
            summary: self.summary(),
            outages: accounts,
            sections: report::sections([
                (
                    "What the collector recorded",
                    self.other_records(&explained),
                ),
                ("Other outages and restarts", self.other_outages(&explained)),
                ("Errors without an outage", self.other_errors(&explained)),
                (
                    "About this report",
                    [self.notes(&explained), notes].concat(),
                ),
            ]),
        }
    }

    /// Returns what the collector recorded outside the explained outages.
    fn other_records(&self, explained: &[&Outage]) -> Vec<Line> {
        let mut lines = Vec::new();
        for (at, text) in self.recorded {
            let at = at.as_millisecond();
            if !explained.iter().any(|outage| outage.shows_record_at(at)) {
                lines.push(self.dated_line(at, text.clone()).foreign());
            }
        }
        lines
    }

    /// Returns one line for each outage that is not explained.
    fn other_outages(&self, explained: &[&Outage]) -> Vec<Line> {
        let mut lines = Vec::new();
        for outage in self.outages_of_node() {
            if explained.iter().all(|other| other.at != outage.at) {
                lines.push(self.headline_line(outage));
            }
        }

        if lines.len() > MAX_BRIEFS {
            let older = lines.len() - MAX_BRIEFS;
            lines.splice(..older, [Line::new(format!("({older} older ones)"))]);
        }
        lines
    }

    /// Returns the outages that affected the node in question, or all if the question names no
    /// node.
    fn outages_of_node(&self) -> Vec<&Outage> {
        let mut outages = Vec::from_iter(&self.outages);
        if let Some(node) = &self.question.node {
            outages.retain(|outage| outage.nodes().contains(node));
        }
        outages
    }

    fn outages_in_period(&self) -> Vec<&Outage> {
        let mut outages = self.outages_of_node();
        outages.retain(|outage| {
            // A node that was removed from the cluster never returns.
            let mut open = outage.cases.iter().filter(|case| case.until.is_none());
            open.any(|case| self.past.nodes.contains_key(&case.node))
                || outage.until() >= self.question.begins().as_millisecond()
        });
        outages
    }

    /// Chooses the outages that get a full account: failures before planned work, and recent ones
    /// before old ones.
    fn outages_to_explain(&self) -> Vec<&Outage> {
        let mut outages = self.outages_in_period();
        if outages.is_empty() && self.recorded.is_empty() && self.question.since.is_none() {
            let mut all = self.outages_of_node().into_iter();
            return Vec::from_iter(all.rfind(|outage| !outage.is_planned()));
        }

        outages.sort_by_key(|outage| {
            (
                outage.is_planned(),
                outage.has_only_logged_faults(),
                -outage.at,
            )
        });
        outages.truncate(MAX_ACCOUNTS);
        outages.sort_by_key(|outage| outage.at);
        outages
    }

    fn summary(&self) -> String {
        let mut counts = BTreeMap::new();
        for outage in self.outages_in_period() {
            let noun = if outage.is_planned() {
                "planned stop"
            } else if outage.has_only_logged_faults() {
                "fault"
            } else {
                "outage"
            };
            *counts.entry(noun).or_insert(0_usize) += 1;
        }
        let found = Vec::from_iter(counts.iter().map(|(noun, count)| counted(*count, noun)));

        let since = self.format_local_time(self.question.begins().as_millisecond(), DATE);
        let period = match &self.question.node {
            Some(node) => format!(" of {node} since {since}"),
            None => format!(" since {since}"),
        };

        if !found.is_empty() {
            format!("{}{period}.", enumerated(found))
        } else if !self.recorded.is_empty() {
            format!("The collector recorded this{period}.")
        } else if self.past.nodes.is_empty() {
            format!("The collector recorded nothing{period}.")
        } else if self.outages_to_explain().is_empty() {
            format!("The journals show no outage{period}.")
        } else {
            format!("The journals show no outage{period}. This was the last one.")
        }
    }

    /// Names what limits the report: unread nodes, short journals and clocks that differ.
    fn notes(&self, explained: &[&Outage]) -> Vec<Line> {
        let mut notes = vec![self.sources_note()];

        let mut short: BTreeMap<String, Vec<&NodeName>> = BTreeMap::new();
        for (name, node) in &self.past.nodes {
            if let Some(error) = &node.error {
                let all = if node.is_read { "all of " } else { "" };
                notes.push(Line::new(format!("Cannot read {all}{name}: {error}")).foreign());
            }

            let known_since = self.known_since(&[name]);
            if node.volatile_since.is_some() {
                notes.push(Line::new(format!(
                    "The journal of {name} is not persistent, so a reboot erases it. Set \
                     `Storage=persistent` in /etc/systemd/journald.conf."
                )));
            } else if node.is_read && known_since > self.question.begins().as_millisecond() {
                short
                    .entry(self.format_local_time(known_since, DATE))
                    .or_default()
                    .push(name);
            }

            notes.extend(self.clock_note(name, explained));
        }

        for (since, nodes) in short {
            notes.push(Line::new(format!(
                "Nothing is known of {} before {since}.",
                listed(nodes)
            )));
        }
        notes
    }

    fn sources_note(&self) -> Line {
        let zone = self.format_local_time(self.question.now.as_millisecond(), "%Z");
        let read = self.past.nodes.iter().filter(|(_, node)| node.is_read);
        let nodes = listed(read.map(|(name, _)| name));

        if nodes.is_empty() {
            return Line::new(format!("Times are {zone}."));
        }
        Line::new(format!("Read the journals of {nodes}. Times are {zone}."))
    }

    /// Names the largest error of the node's clock at any of the explained outages.
    fn clock_note(&self, name: &NodeName, explained: &[&Outage]) -> Option<Line> {
        let reference = self.clocks.reference.as_ref()?;
        let ahead = explained
            .iter()
            .map(|outage| self.clocks.ahead_ms(name, outage.at))
            .max_by_key(|ahead| ahead.abs())?;
        if ahead == 0 {
            return None;
        }

        let side = if ahead > 0 { "ahead of" } else { "behind" };
        Some(Line::new(format!(
            "The clock of {name} was {} {side} that of {reference}. Its times are corrected.",
            format_duration(ahead.abs() + 500)
        )))
    }

    /// Returns the time from which the journals of all these nodes were read.
    fn known_since(&self, nodes: &[&NodeName]) -> Ms {
        let mut since = self.question.read_since();
        for name in nodes {
            // The other nodes would have noticed the loss of one that has no journal.
            let Some(node) = self.past.nodes.get(*name) else {
                continue;
            };
            if let Some(boot) = node.boots.first() {
                since = since.max(boot.first);
            }
            if let Some(cut) = node.cut_before {
                since = since.max(cut);
            }
        }
        since.as_millisecond()
    }

    /// Returns the start of the latest outage that a moment can be part of.
    fn outage_at(&self, moment: &Moment) -> Option<Ms> {
        let is_recovery = matches!(
            moment.what,
            What::Booted | What::Joined | What::QuorumGained
        );

        for outage in self.outages.iter().rev() {
            if moment.at < outage.at - 2 * MINUTE {
                continue;
            }
            if moment.at <= outage.last_case_at() + PAUSE
                || (is_recovery && outage.has_case_just_ended(moment.at))
            {
                return Some(outage.at);
            }
        }
        None
    }

    /// Returns one line with the date and the headline of an outage.
    fn headline_line(&self, outage: &Outage) -> Line {
        self.dated_line(outage.at, words::headline(&self.timeline, outage))
    }

    fn dated_line(&self, at: Ms, text: String) -> Line {
        Line::timed(timestamp(at), self.format_local_time(at, DATE), text)
    }

    fn format_local_time(&self, at: Ms, format: &str) -> String {
        let zoned = timestamp(at).to_zoned(self.question.zone.clone());
        zoned.strftime(format).to_string()
    }
}
