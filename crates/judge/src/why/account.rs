//! Writes the account of one outage. What the journals show, what is inferred and what is unknown
//! each have their own section.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{Ending, JournalEvent};
use facts::name::NodeName;
use facts::name_list::listed;
use facts::shell;
use facts::text::counted;

use super::cause::{self, Cause};
use super::changes::{self, RECENT_DAYS};
use super::clock::{Ms, SECOND, timestamp};
use super::outage::{Case, Fate, Outage, PAUSE, was_running};
use super::report::{Account, Line, sections};
use super::timeline::What;
use super::{Analysis, DATE, unusual, words};
use crate::text::format_duration;

/// The most steps of a timeline. Those in the middle are left out.
const MAX_STEPS: usize = 30;
/// The most quotes for one outage. Each node gets its share, but at least [`MIN_QUOTES`].
const MAX_QUOTES: usize = 10;
const MIN_QUOTES: usize = 3;
/// From this count on, the limits of reading can hide further lines.
const MANY_LINES: usize = 50;
/// The most earlier outages that are listed.
const MAX_EARLIER: usize = 3;

pub(super) struct Writer<'a> {
    pub(super) analysis: &'a Analysis<'a>,
    pub(super) outage: &'a Outage,
}

impl Writer<'_> {
    pub(super) fn account(&self) -> Account {
        let (analysis, outage) = (self.analysis, self.outage);
        let parts = if outage.is_planned() {
            sections([
                ("What became of the nodes", self.fate_lines()),
                ("Unusual lines", self.unusual_journal_lines()),
                ("What had changed", self.recent_change_lines()),
            ])
        } else {
            let cause = Cause::of(&analysis.past, &analysis.timeline, outage);
            sections([
                ("What failed first", self.first_failure_lines()),
                ("What the journals show", self.timeline_lines()),
                ("What became of the nodes", self.fate_lines()),
                ("Unusual lines", self.unusual_journal_lines()),
                ("Inferred, not seen", self.inference_lines(&cause)),
                ("Unknown", self.open_question_lines(&cause)),
                ("What had changed", self.recent_change_lines()),
                ("Has it happened before?", self.earlier_outage_lines()),
                ("What to do", self.remedy(&cause)),
            ])
        };
        Account {
            at: timestamp(outage.at),
            label: analysis.format_local_time(outage.at, DATE),
            headline: words::headline(&analysis.timeline, outage),
            is_planned: outage.is_planned(),
            sections: parts,
        }
    }

    /// Formats a time, without the date if it is that of the outage.
    fn format_time(&self, at: Ms) -> String {
        let analysis = self.analysis;
        let is_same_day = analysis.format_local_time(at, "%F")
            == analysis.format_local_time(self.outage.at, "%F");
        analysis.format_local_time(at, if is_same_day { "%T" } else { "%a %d %b %T" })
    }

    fn timed_line(&self, at: Ms, text: impl Into<String>) -> Line {
        Line::timed(timestamp(at), self.format_time(at), text)
    }

    fn quote_journal_line(&self, node: &NodeName, line: &JournalEvent, count: usize) -> Line {
        let sender = line.identifier.as_deref().unwrap_or_default();
        let text = line.message.lines().next().unwrap_or_default();
        let repeats = match count {
            0 | 1 => String::new(),
            2..MANY_LINES => format!(" ({count} times)"),
            _ => format!(" (at least {count} times)"),
        };
        let at = line
            .time
            .map_or(self.outage.at, |time| time.as_millisecond());

        let mut quote = self.timed_line(at, format!("{node} {sender}: {text}{repeats}"));
        quote.is_quote = true;
        quote.foreign()
    }

    fn first_failure_lines(&self) -> Vec<Line> {
        let timeline = &self.analysis.timeline;
        let Some(first) = cause::first_failure(timeline, self.outage) else {
            return vec![Line::new(
                "Unknown: no journal shows a failure before the end.",
            )];
        };

        let same = timeline.between(first.at, first.at + 3 * SECOND);
        let steps = words::describe_steps(same.filter(|moment| moment.what == first.what));
        Vec::from_iter(
            steps
                .into_iter()
                .map(|(at, text)| self.timed_line(at, text)),
        )
    }

    /// Lists the events of the outage in order of time, followed by what the collector recorded.
    fn timeline_lines(&self) -> Vec<Line> {
        let (analysis, outage) = (self.analysis, self.outage);
        let first = cause::first_failure(&analysis.timeline, outage);
        let from = first.map_or(outage.at, |first| first.at.min(outage.at));

        // A node can stay away for weeks, while other outages come and go.
        let mut shown = Vec::new();
        for moment in analysis.timeline.between(from, outage.until() + PAUSE) {
            let is_own = moment.at <= outage.last_case_at().min(outage.at + PAUSE)
                || analysis.outage_at(moment) == Some(outage.at);
            if is_own && !matches!(moment.what, What::LinkUp(_)) {
                shown.push(moment);
            }
        }

        let mut steps = words::describe_steps(shown.into_iter());
        for case in &outage.cases {
            if let Some(end) = &case.end {
                steps.push((
                    end.last_line_at,
                    format!("the journal of {} ends", case.node),
                ));
            }
        }
        steps.sort_by_key(|(at, _)| *at);

        let mut lines = self.fold_repeats(steps);
        if lines.len() > MAX_STEPS {
            let left_out = lines.len() - MAX_STEPS + 1;
            let middle = MAX_STEPS / 2..MAX_STEPS / 2 + left_out;
            lines.splice(middle, [Line::new(format!("({left_out} more steps)"))]);
        }

        for (at, text) in analysis.recorded {
            let at = at.as_millisecond();
            if outage.shows_record_at(at) {
                lines.push(self.timed_line(at, format!("collector: {text}")).foreign());
            }
        }
        lines
    }

    /// Shows a step that comes more than twice as one line, with its count.
    fn fold_repeats(&self, steps: Vec<(Ms, String)>) -> Vec<Line> {
        let mut times: BTreeMap<String, Vec<Ms>> = BTreeMap::new();
        for (at, text) in &steps {
            times.entry(text.clone()).or_default().push(*at);
        }

        let mut lines = Vec::new();
        for (at, text) in steps {
            match times.get(&text).map_or(&[][..], Vec::as_slice) {
                [_] | [_, _] => lines.push(self.timed_line(at, text)),
                all @ [first, .., last] if *first == at => {
                    let (count, last) = (all.len(), self.format_time(*last));
                    lines.push(self.timed_line(at, format!("{text} ({count} times until {last})")));
                }
                _ => {}
            }
        }
        lines
    }

    /// Says what became of each node. Nodes with the same fate at the same time share a line.
    fn fate_lines(&self) -> Vec<Line> {
        let mut lines = Vec::new();
        let fates = self.outage.fates();
        let mut by_fate = Vec::from_iter(fates.chunk_by(|case, next| case.fate == next.fate));
        by_fate.sort_by_key(|cases| cases.iter().map(|case| case.at).min());

        for same in by_fate {
            let mut by_time = same.to_vec();
            by_time.sort_by_key(|case| case.at);
            for group in cause::simultaneous_groups(&by_time) {
                lines.extend(self.describe_fate(group));
            }
        }

        let unaffected = self.unaffected_nodes();
        if !unaffected.is_empty() {
            let nodes = listed(unaffected);
            lines.push(Line::new(format!("{nodes} kept running, with quorum.")));
        }
        lines
    }

    /// Returns the nodes that are known to have kept running, with quorum.
    fn unaffected_nodes(&self) -> Vec<&NodeName> {
        let (analysis, outage) = (self.analysis, self.outage);
        let affected = outage.nodes();

        let mut nodes = Vec::from_iter(analysis.past.nodes.keys());
        nodes.retain(|node| {
            !affected.contains(node)
                && was_running(&analysis.past, node, outage.last_case_at())
                && analysis.timeline.keeps_quorum(node, outage.at)
        });
        nodes
    }

    /// Describes one fate of a group of nodes and when they were back, with the journal line that
    /// shows it.
    fn describe_fate(&self, group: &[&Case]) -> Vec<Line> {
        let Some(first) = group.first() else {
            return Vec::new();
        };
        let nodes = BTreeSet::from_iter(group.iter().map(|case| &case.node));
        let mut text = words::describe_fate(&nodes, first.fate);
        if nodes.len() > 1 && first.end.is_some() {
            text.push_str(", at the same time");
        }

        let outcome = match (first.fate, self.latest_end_of(group)) {
            (Fate::LoggedFault, Some(until)) => {
                format!("Last logged at {}", self.format_time(until))
            }
            (fate, Some(until)) => {
                let back = if fate.is_restart() { "Booted" } else { "Back" };
                let later = format_duration(until - first.at);
                format!("{back} at {}, {later} later", self.format_time(until))
            }
            (_, None) => "No journal shows a return".to_owned(),
        };

        let mut lines = vec![Line::new(format!("{text}. {outcome}."))];
        if let Some(end) = &first.end
            && let Some(line) = &end.evidence
        {
            lines.push(self.quote_journal_line(&first.node, line, 1));
        }
        lines
    }

    /// Returns when the last of these cases ended. `None` if one of them has no known end.
    fn latest_end_of(&self, cases: &[&Case]) -> Option<Ms> {
        let mut latest: Option<Ms> = None;
        for case in cases {
            let end = self.outage.final_end_of(case)?;
            latest = latest.max(Some(end));
        }
        latest
    }

    fn unusual_journal_lines(&self) -> Vec<Line> {
        let (analysis, affected) = (self.analysis, self.outage.nodes());
        let share = (MAX_QUOTES / affected.len().max(1)).max(MIN_QUOTES);

        let mut lines = Vec::new();
        for (name, node) in &analysis.past.nodes {
            let is_affected = affected.contains(name);
            let limit = if is_affected { share } else { 1 };
            for quote in unusual::quotes(node, self.outage, &analysis.outages, limit) {
                // The fault of a bystander counts only if it is new.
                let is_new = quote.at >= self.outage.at - PAUSE && !self.outage.is_planned();
                if is_affected || (quote.line.is_fault() && is_new) {
                    lines.push(self.quote_journal_line(name, quote.line, quote.count));
                }
            }
        }
        lines.sort_by_key(|line| line.at);

        if lines.is_empty() && !self.outage.is_planned() && self.has_journal_from_before() {
            lines.push(Line::new("None was found."));
        }
        lines
    }

    /// Whether the journal of an affected node reaches back before the outage.
    fn has_journal_from_before(&self) -> bool {
        let began = timestamp(self.outage.at);
        self.outage
            .nodes()
            .into_iter()
            .filter_map(|name| self.analysis.past.nodes.get(name))
            .flat_map(|node| &node.boots)
            .any(|boot| boot.first < began)
    }

    /// Lists the conclusions that no journal line states, such as the probable cause or a probable
    /// fence.
    fn inference_lines(&self, cause: &Cause) -> Vec<Line> {
        let is_obvious = self.outage.has_only_logged_faults() && matches!(cause, Cause::Symptom(_));
        let mut found = Vec::from_iter(cause.inference().filter(|_| !is_obvious));

        let mut fenced = BTreeSet::new();
        for case in &self.outage.cases {
            match case.fate {
                Fate::Ended(Ending::ProbablyFenced(_)) => drop(fenced.insert(&case.node)),
                Fate::Ended(Ending::NoTrace) => found.extend(self.staggered_link_losses(case)),
                _ => {}
            }
        }
        if !fenced.is_empty() {
            found.push(format!(
                "The fence of {}: HA was armed and cut off, and the journal ends by the time that \
                 the watchdog was due. The watchdog's own lines often do not reach the disk.",
                listed(fenced)
            ));
        }
        found.into_iter().map(Line::new).collect()
    }

    /// Notes that the peers lost their links to a node one after another, which rules out a power
    /// cut.
    fn staggered_link_losses(&self, case: &Case) -> Option<String> {
        let mut first_loss = BTreeMap::new();
        for moment in self.analysis.timeline.between(case.at - PAUSE, case.at) {
            if moment.peer.as_ref() != Some(&case.node) {
                continue;
            }
            match moment.what {
                What::LinkDown(link) => drop(first_loss.entry(link).or_insert(moment.at)),
                What::LinkUp(link) => drop(first_loss.remove(&link)),
                _ => {}
            }
        }

        let apart = first_loss.values().max()? - first_loss.values().min()?;
        (apart >= 10 * SECOND).then(|| {
            format!(
                "The others lost their links to {} one after another, {} apart. So it was still \
                 running when the trouble began: a power cut ends all links at once.",
                case.node,
                format_duration(apart)
            )
        })
    }

    fn open_question_lines(&self, cause: &Cause) -> Vec<Line> {
        let outage = self.outage;
        let mut found = self.open_questions_of_traceless_ends();

        if let Cause::HaStuck(nodes) = cause {
            let nodes = listed(nodes);
            found.push(format!(
                "What stopped HA on {nodes}: no line names the reason."
            ));
        }

        let mut unseen = outage.with_fate(Fate::Unknown);
        unseen.extend(outage.with_fate(Fate::Restarted));
        if !unseen.is_empty() {
            let nodes = listed(unseen);
            found.push(format!(
                "What happened on {nodes}: no journal of that time was read."
            ));
        }
        found.into_iter().map(Line::new).collect()
    }

    /// Says what stays unknown about the nodes that ended without a trace.
    fn open_questions_of_traceless_ends(&self) -> Vec<String> {
        let silent = self.outage.with_fate(Fate::Ended(Ending::NoTrace));
        if silent.is_empty() {
            return Vec::new();
        }

        let (mut was_armed, mut was_missed) = (false, false);
        for case in &self.outage.cases {
            if silent.contains(&case.node)
                && let Some(end) = &case.end
            {
                was_armed |= end.was_armed;
                was_missed |= end.missed_at.is_some();
            }
        }

        let mut why = format!(
            "Why {} went down. A power cut, a reset, a frozen kernel and a dead system disk all \
             leave no line.",
            listed(silent)
        );
        if was_armed {
            why += " HA was armed, so it can also be a fence whose last lines were lost.";
        }

        let mut unknowns = vec![why];
        if !was_missed {
            let when = "The exact time: it lies between the last line and the boot.";
            unknowns.push(when.to_owned());
        }
        unknowns
    }

    fn recent_change_lines(&self) -> Vec<Line> {
        let (past, outage) = (&self.analysis.past, self.outage);
        let changes = changes::changes_before(past, &self.analysis.timeline, outage);
        let mut lines = Vec::from_iter(
            changes
                .into_iter()
                .map(|(at, text)| self.timed_line(at, text)),
        );
        if outage.is_planned() {
            return lines;
        }

        let nodes = outage.nodes().into_iter();
        let (read, unread): (Vec<_>, Vec<_>) =
            nodes.partition(|name| past.nodes.get(*name).is_some_and(|node| node.is_read));
        if lines.is_empty() && !read.is_empty() {
            lines.push(Line::new(format!(
                "No package or kernel changed on {} in the {RECENT_DAYS} days before. No backup was running.",
                listed(read)
            )));
        }
        if !unread.is_empty() {
            let nodes = listed(unread);
            lines.push(Line::new(format!(
                "Unknown for the packages and backups of {nodes}."
            )));
        }
        lines
    }

    fn earlier_outage_lines(&self) -> Vec<Line> {
        let (analysis, outage) = (self.analysis, self.outage);
        let mut fates = outage.fates();
        let has_restart = fates.first().is_some_and(|case| case.fate.is_restart());
        fates.retain(|case| !case.fate.is_planned() && case.fate.is_restart() == has_restart);
        let nodes = Vec::from_iter(BTreeSet::from_iter(fates.iter().map(|case| &case.node)));

        let mut earlier = Vec::from_iter(&analysis.outages);
        earlier.retain(|other| {
            other.at < outage.at
                && other.has_only_logged_faults() == outage.has_only_logged_faults()
                && other.has_failure_of(&nodes)
        });

        let who = listed(&nodes);
        let known_since = analysis.known_since(&nodes);
        let since = analysis.format_local_time(known_since, DATE);
        let answer = if !earlier.is_empty() {
            let failures = counted(earlier.len(), "earlier failure");
            format!("{failures} involved {who} since {since}:")
        } else if known_since >= outage.at {
            "Unknown: no earlier journal was read.".to_owned()
        } else {
            format!("Not to {who} in the journals since {since}.")
        };

        let mut lines = vec![Line::new(answer)];
        let left_out = earlier.len().saturating_sub(MAX_EARLIER);
        for other in earlier.into_iter().skip(left_out) {
            lines.push(analysis.headline_line(other));
        }
        lines
    }

    fn remedy(&self, cause: &Cause) -> Vec<Line> {
        let outage = self.outage;
        let mut steps = Vec::from_iter(cause.remedy());

        if cause.is_network_fault() && self.analysis.timeline.count_links() == 1 {
            let step = "The journals show only one corosync link. Add one on another switch.";
            steps.push(step.to_owned());
        }

        let silent = outage.with_fate(Fate::Ended(Ending::NoTrace));
        if !silent.is_empty() {
            steps.push(format!(
                "Read the BMC's event log of {} (`ipmitool sel elist`). To catch a kernel's last \
                 lines next time, set up netconsole.",
                listed(silent)
            ));
        }

        for node in outage.with_fate(Fate::Unknown) {
            let past = self.analysis.past.nodes.get(node);
            if past.is_some_and(|past| past.error.is_some()) {
                steps.push(format!(
                    "If {node} is still down, photograph its console before you reset it. Once \
                     `{}` works, ask again.",
                    shell!("ssh root@{}", node)
                ));
            }
        }

        if steps.is_empty() {
            steps.push("Run `quorate doctor` to see what is still wrong.".to_owned());
        }
        steps.into_iter().map(Line::new).collect()
    }
}
