//! The post-mortem of `quorate why`: finds the outages in the nodes' journals, and explains each.
//!
//! The journals are put on one clock and merged into a timeline of typed moments. Those give each
//! node's fate, and fates that belong together are an outage. Words come last.

mod account;
mod cause;
mod changes;
mod clock;
mod logged_fault;
mod outage;
mod report;
mod timeline;
mod unusual;
mod words;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::past::{NodePast, Past};
use facts::name::list::listed;
use facts::name::{NodeName, enumerated};
use facts::text::counted;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use account::Writer;
use clock::{DAY, Ms, timestamp};
use health::words::format_duration;
use logged_fault::LoggedFault;
use outage::{LEAD, Outage};
use timeline::{Moment, Timeline};
use unusual::Quote;

pub use report::{Account, Line, PostMortem, Section};
pub use words::ending;

/// How far back earlier outages are searched.
const MEMORY: Ms = 30 * DAY;
/// The most outages that are explained. The others get one line each.
const MAX_ACCOUNTS: usize = 20;
/// The most outages that get one line.
const MAX_BRIEFS: usize = 12;
/// The most quotes in a section. Each node gets its share, but at least [`MIN_QUOTES`].
const MAX_QUOTES: usize = 12;
const MIN_QUOTES: usize = 3;
const DATE: &str = "%a %d %b %H:%M";

type Faults<'a> = BTreeMap<&'a LoggedFault, Vec<&'a Moment>>;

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

    fn is_about(&self, node: &NodeName) -> bool {
        self.node.as_ref().is_none_or(|asked| asked == node)
    }

    /// The time from which the journals must be read.
    pub fn read_since(&self) -> Timestamp {
        timestamp(self.now.as_millisecond() - MEMORY).min(self.begins())
    }
}

#[derive(Debug)]
pub struct Analysis<'a> {
    question: &'a Question,
    past: Past,
    clock_errors: BTreeMap<NodeName, Ms>,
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
        let clock_errors = clock::align(&mut past);
        let mut timeline = Timeline::new(&past);
        let mut outages = outage::find_outages(&past, &mut timeline);
        outages.retain(|outage| outage.until() >= question.read_since().as_millisecond());
        Self {
            question,
            past,
            clock_errors,
            timeline,
            outages,
            recorded,
        }
    }

    /// Builds the post-mortem. `notes` are the caller's, about what it could not read or do.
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

        let begins = self.question.begins().as_millisecond();
        let faults = self.other_faults(|moment| moment.until >= begins);
        let earlier = self.other_faults(|moment| moment.until < begins);
        let starts = faults.values().flatten().map(|moment| moment.at);
        let unusual = self.other_unusual_lines(&explained, starts.min().unwrap_or(begins));

        let mut recorded = Vec::new();
        for (at, text) in self.recorded {
            recorded.push(self.dated_line(at.as_millisecond(), text.clone()));
        }

        let summary = self.summary(&explained, faults.len(), !unusual.is_empty());
        let mut sections = report::sections([
            ("What the collector recorded", recorded),
            ("Other problems of this period", self.fault_lines(&faults)),
            ("Notes", notes),
        ]);
        let mut details = report::sections([
            ("Other outages and restarts", self.other_outages(&explained)),
            ("Earlier problems", self.fault_lines(&earlier)),
            ("About this report", self.notes()),
        ]);

        // Without a failure, these lines are all that there is to see.
        let unusual = report::sections([("Unusual lines of this period", unusual)]);
        match explained.iter().all(|outage| outage.is_planned()) {
            true => sections.extend(unusual),
            false => details = [unusual, details].concat(),
        }
        PostMortem {
            summary,
            outages: accounts,
            sections,
            details,
        }
    }

    /// Returns the wanted faults that are neither the cause of an outage nor its usual effect.
    fn other_faults(&self, is_wanted: impl Fn(&Moment) -> bool) -> Faults<'_> {
        let mut faults = Faults::new();
        for moment in self.timeline.all().filter(|moment| is_wanted(moment)) {
            if let Some(fault) = moment.what.fault()
                && self.question.is_about(&moment.node)
                && !self
                    .outages
                    .iter()
                    .any(|outage| outage.covers(moment, fault))
            {
                faults.entry(fault).or_default().push(moment);
            }
        }
        faults
    }

    /// Describes each kind of fault, with its first and its last time, and says what to do.
    fn fault_lines(&self, faults: &Faults<'_>) -> Vec<Line> {
        let mut lines = Vec::new();
        for (fault, moments) in faults {
            let nodes = listed(BTreeSet::from_iter(
                moments.iter().map(|moment| &moment.node),
            ));
            let at = moments.first().map_or(0, |moment| moment.at);
            let until = moments.iter().map(|moment| moment.until).max();

            let last = self.format_time_near(until.unwrap_or(at), at);
            let text = format!(
                "{}, last logged at {last}",
                words::describe_fault(fault, &nodes)
            );
            lines.push(self.dated_line(at, text));
            lines.push(Line::new(words::fault_remedy(fault, &nodes)));
        }
        lines
    }

    /// Quotes the unusual lines of the period that no account has, and those with which its faults
    /// began.
    fn other_unusual_lines(&self, explained: &[&Outage], faults_since: Ms) -> Vec<Line> {
        let mut quoting = explained.to_vec();
        quoting.retain(|outage| !outage.is_planned());

        let mut nodes = BTreeSet::from_iter(self.past.nodes.keys());
        nodes.retain(|name| self.question.is_about(name));

        let from = self.question.begins().as_millisecond();
        self.quote_lines(&nodes, from, self.question.now.as_millisecond(), |quote| {
            let mut outages = quoting.iter();
            (quote.until >= from || (quote.line.is_fault() && quote.until >= faults_since))
                && !outages.any(|outage| outage.is_near(quote.at, quote.until, LEAD))
        })
    }

    /// Quotes the unusual ones of the wanted lines since `from`, and says how many are left out. Nodes
    /// other than `main` get few lines, and none if the question is about one node.
    fn quote_lines(
        &self,
        main: &BTreeSet<&NodeName>,
        from: Ms,
        day: Ms,
        is_wanted: impl Fn(&Quote<'_>) -> bool,
    ) -> Vec<Line> {
        let (mut lines, mut notes) = (Vec::new(), Vec::new());
        for (name, node) in &self.past.nodes {
            let limit = match (main.contains(name), &self.question.node) {
                (true, _) => (MAX_QUOTES / main.len()).max(MIN_QUOTES),
                (false, None) => MIN_QUOTES,
                (false, Some(_)) => continue,
            };

            let quotes = unusual::quotes(node, &self.outages, from, &is_wanted);
            for quote in quotes.iter().take(limit) {
                let repeats = match quote.count {
                    1 => String::new(),
                    count => format!(
                        " ({count} times until {})",
                        self.format_time_near(quote.until, day)
                    ),
                };
                let label = self.format_time_near(quote.at, day);
                let text = words::quote(name, quote.line, &repeats);
                lines.push(Line::timed(timestamp(quote.at), label, text).quoted());
            }
            if quotes.len() > limit {
                let more = counted(quotes.len() - limit, "more unusual line");
                notes.push(Line::new(format!("The journal of {name} has {more}.")));
            }
        }

        lines.sort_by_key(|line| line.at);
        [lines, notes].concat()
    }

    /// Returns one line for each outage that is not explained.
    fn other_outages(&self, explained: &[&Outage]) -> Vec<Line> {
        let mut lines = Vec::new();
        for outage in self.outages_of_node() {
            if explained.iter().all(|other| other.at != outage.at) {
                lines.push(self.dated_line(outage.at, words::headline(outage)));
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

        outages.sort_by_key(|outage| (outage.is_planned(), -outage.at));
        outages.truncate(MAX_ACCOUNTS);
        outages.sort_by_key(|outage| outage.at);
        outages
    }

    fn summary(&self, explained: &[&Outage], faults: usize, has_unusual_lines: bool) -> String {
        let outages = self.outages_in_period();
        let stops = outages.iter().filter(|outage| outage.is_planned()).count();
        let mut found = Vec::new();
        for (count, noun) in [
            (outages.len() - stops, "outage"),
            (faults, "problem"),
            (stops, "orderly stop"),
        ] {
            if count > 0 {
                found.push(counted(count, noun));
            }
        }

        let since = self.format_local_time(self.question.begins().as_millisecond(), DATE);
        let period = match &self.question.node {
            Some(node) => format!(" of {node} since {since}"),
            None => format!(" since {since}"),
        };

        let mut summary = if !found.is_empty() {
            format!("{}{period}.", enumerated(found))
        } else if !self.recorded.is_empty() {
            format!("The collector recorded this{period}.")
        } else if self.past.nodes.is_empty() {
            format!("The collector recorded nothing{period}.")
        } else {
            format!("No restart and no loss of quorum was found{period}.")
        };

        if outages.is_empty() && !explained.is_empty() {
            summary += " The last outage before that is explained.";
        }
        if has_unusual_lines {
            summary += " There are unusual lines.";
        }
        let mut nodes = self.past.nodes.values();
        if nodes.any(|node| node.error.is_some() || self.gap_before(node).is_some()) {
            summary += " Some journals are incomplete.";
        }
        summary
    }

    /// Returns when the node's own journal begins, or was cut, if that is within the period.
    fn gap_before(&self, node: &NodePast) -> Option<Timestamp> {
        let begins = node.boots.first().map(|boot| boot.first);
        let known_since = begins.max(node.cut_before)?;
        (node.is_read && known_since > self.question.begins()).then_some(known_since)
    }

    /// Names what limits the report: unread nodes, short journals and clocks that differ.
    fn notes(&self) -> Vec<Line> {
        let mut notes = vec![self.sources_note()];
        for (name, node) in &self.past.nodes {
            if let Some(error) = &node.error {
                let all = if node.is_read { "all of " } else { "" };
                notes.push(Line::new(format!("Cannot read {all}{name}: {error}")));
            }

            let date = |at: Timestamp| self.format_local_time(at.as_millisecond(), DATE);
            if let Some(cut) = node.cut_before.map(date) {
                notes.push(Line::new(format!(
                    "{name} logged too much. Some of its lines before {cut} were not read."
                )));
            } else if node.volatile_since.is_some() {
                notes.push(Line::new(format!(
                    "The journal of {name} is not persistent, so a reboot erases it. Set \
                     `Storage=persistent` in /etc/systemd/journald.conf."
                )));
            } else if let Some(begins) = self.gap_before(node).map(date) {
                notes.push(Line::new(format!(
                    "Nothing is known of {name} before {begins}."
                )));
            }
        }

        for (name, offset) in &self.clock_errors {
            let offset = format_duration(offset + 500);
            notes.push(Line::new(format!(
                "The clock of {name} was off by up to {offset}. Its times are corrected."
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
        Line::new(format!(
            "Read the journals of {nodes}: the kernel, the cluster's daemons, and the warnings of \
             root's other programs. Warnings of every day, boot or shutdown are left out. Guests \
             were not checked. A fault can outlast its lines: `quorate doctor` shows the present \
             state. Times are {zone}."
        ))
    }

    fn dated_line(&self, at: Ms, text: String) -> Line {
        Line::timed(timestamp(at), self.format_local_time(at, DATE), text)
    }

    /// Formats a time, without the date if it is that of `day`.
    fn format_time_near(&self, at: Ms, day: Ms) -> String {
        let is_same_day = self.format_local_time(at, "%F") == self.format_local_time(day, "%F");
        self.format_local_time(at, if is_same_day { "%T" } else { "%a %d %b %T" })
    }

    fn format_local_time(&self, at: Ms, format: &str) -> String {
        let zoned = timestamp(at).to_zoned_datetime(self.question.zone.clone());
        zoned.strftime(format).to_string()
    }
}
