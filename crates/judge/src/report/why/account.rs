//! Writes the account of one outage: its cause and one step, and then the details.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{Ending, JournalEvent};
use facts::name::NodeName;
use facts::name::list::listed;
use facts::shell;

use super::cause::{self, Kind, Onset};
use super::changes::{self, RECENT_DAYS};
use super::clock::{DAY, MINUTE, Ms, SECOND, timestamp};
use super::logged_fault::LoggedFault;
use super::outage::{Case, Fate, LEAD, Outage, PAUSE, was_running};
use super::report::{Account, Line, sections};
use super::timeline::{BOOTING, LEAVING, What};
use super::{Analysis, DATE, unusual, words};
use health::words::format_duration;

/// The most steps of a timeline. Those in the middle are left out.
const MAX_STEPS: usize = 30;

pub(super) struct Writer<'a> {
    pub(super) analysis: &'a Analysis<'a>,
    pub(super) outage: &'a Outage,
}

impl Writer<'_> {
    pub(super) fn account(&self) -> Account {
        let (analysis, outage) = (self.analysis, self.outage);
        let cases = outage.fates();
        let outcome = match outage.end_of(&cases) {
            Some(until) => format!("back after {}", format_duration(until - outage.at)),
            None => "no journal shows a return".to_owned(),
        };
        let mut account = Account {
            at: timestamp(outage.at),
            label: analysis.format_local_time(outage.at, DATE),
            headline: words::headline(outage),
            outcome,
            is_planned: outage.is_planned(),
            why: Vec::new(),
            step: None,
            details: Vec::new(),
        };

        let fates = ("What became of the nodes", self.fate_lines());
        let changes = ("What had changed", self.recent_change_lines());
        if outage.is_planned() {
            account.details = sections([fates, changes]);
            return account;
        }

        let (why, step) = self.cause_and_step();
        (account.why, account.step) = (why, Some(step));
        account.details = sections([
            ("What the journals show", self.timeline_lines()),
            fates,
            ("Unusual lines", self.unusual_lines()),
            changes,
        ]);
        account
    }

    fn format_time(&self, at: Ms) -> String {
        self.analysis.format_time_near(at, self.outage.at)
    }

    fn timed_line(&self, at: Ms, text: impl Into<String>) -> Line {
        Line::timed(timestamp(at), self.format_time(at), text)
    }

    /// Lists the events of the outage in order of time.
    fn timeline_lines(&self) -> Vec<Line> {
        let (analysis, outage) = (self.analysis, self.outage);
        let next = analysis.outages.iter().find(|other| other.at > outage.at);
        let end = next
            .map_or(Ms::MAX, |next| next.at - LEAVING)
            .max(outage.last_case_at());
        let affected = outage.nodes();

        let mut shown = Vec::new();
        for moment in analysis.timeline.all() {
            let (is_own, lead) = match moment.what {
                What::LinkUp(_) | What::LoggedFault(LoggedFault::TokenLost) => continue,
                What::Booted | What::Joined | What::QuorumGained => (true, 0),
                What::LoggedFault(_) => (moment.at <= end && affected.contains(&moment.node), LEAD),
                _ => (moment.at <= end, 2 * MINUTE),
            };
            if is_own
                && outage.is_near(moment.at, moment.until, lead)
                && !analysis.timeline.has_booted_since(moment, outage.at)
            {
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

        let fenced = self.outage.cases.iter();
        let fenced = fenced.filter(|it| matches!(it.fate, Fate::Ended(Ending::ProbablyFenced(_))));
        let fenced = BTreeSet::from_iter(fenced.map(|case| &case.node));
        if !fenced.is_empty() {
            lines.push(Line::new(format!(
                "The fence of {}: HA was armed and cut off, and the journal ends by the time that \
                 the watchdog was due. The watchdog's own lines often do not reach the disk.",
                listed(fenced)
            )));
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
        let text = words::describe_fate(&nodes, first.fate);

        let outcome = match self.outage.end_of(group) {
            Some(until) => {
                let back = if first.fate.is_restart() {
                    "Booted"
                } else {
                    "Back"
                };
                let later = format_duration(until - first.at);
                format!("{back} at {}, {later} later", self.format_time(until))
            }
            None => "No journal shows a return".to_owned(),
        };

        let mut lines = vec![Line::new(format!("{text}. {outcome}."))];
        if first.is_unseen_end() {
            let when = "The exact time lies between the last line and the boot.";
            lines.push(Line::new(when));
        }
        if let Some(end) = &first.end
            && let Some(line) = &end.evidence
        {
            let at = line.time.map_or(first.at, |time| time.as_millisecond());
            lines.push(
                self.timed_line(at, words::quote(&first.node, line, ""))
                    .quoted(),
            );
        }

        let Analysis { past, timeline, .. } = self.analysis;
        for case in group {
            if let Some(booted) = case.until.filter(|_| case.fate.is_restart())
                && past.ids.len() > 1
                && timeline.return_of(&case.node, booted).is_none()
            {
                let node = &case.node;
                lines.push(Line::new(format!(
                    "No journal shows that {node} joined the cluster again."
                )));
            }
        }
        lines
    }

    fn unusual_lines(&self) -> Vec<Line> {
        let outage = self.outage;
        self.analysis
            .quote_lines(&outage.nodes(), outage.at - LEAD, outage.at, |quote| {
                outage.is_near(quote.at, quote.until, LEAD)
            })
    }

    /// Returns the cause with the line that shows it, and the one thing to do first.
    fn cause_and_step(&self) -> (Vec<Line>, Line) {
        let (outage, hit) = (self.outage, self.outage.first_wave());
        let (sentence, mut step) = match &outage.cause {
            Some(cause) => (words::describe_cause(cause), words::cause_remedy(cause)),
            None => self.without_cause(),
        };
        let mut why = vec![Line::new(sentence)];

        let kind = outage.cause.as_ref().map(|cause| &cause.kind);
        let quote = |node, line| Line::new(words::quote(node, line, "")).quoted();
        match (self.panic(), kind, self.clue()) {
            (Some((node, reason)), ..) => {
                why.push(Line::new(format!("{node} kernel: {reason}")).quoted());
            }
            (_, Some(Kind::LoggedFault(_)), Some((node, line))) if line.is_fault() => {
                why.push(quote(node, line));
            }
            // These name no part, so a line that does is the better lead.
            (
                _,
                None | Some(Kind::HaStuck | Kind::Stalled | Kind::DiedTogether { .. }),
                Some((node, line)),
            ) => {
                if kind.is_none() {
                    why = vec![Line::new("No line names a cause, but this one is unusual.")];
                }
                why.push(quote(node, line));
                step = self.follow_up(node, line);
            }
            _ => {}
        }

        let mut later = outage.nodes();
        later.retain(|node| {
            let mut own = outage.cases.iter().filter(|case| case.node == **node);
            !hit.contains_key(node) && own.any(|case| !case.fate.is_planned())
        });
        if !later.is_empty() {
            let text = format!(
                "{} failed later, and can have another cause.",
                listed(later)
            );
            why.push(Line::new(text));
        }
        (why, Line::new(step))
    }

    /// Says what stays unknown, and where to look next.
    fn without_cause(&self) -> (String, String) {
        let outage = self.outage;
        let silent = outage.with_fate(Fate::Ended(Ending::NoTrace));
        if !silent.is_empty() {
            let mut cases = outage.cases.iter().filter(|it| silent.contains(&it.node));
            let was_armed = cases.any(|case| case.end.as_ref().is_some_and(|end| end.was_armed));
            let fence = match was_armed {
                true => " HA was armed, so it can also be a fence whose last lines were lost.",
                false => "",
            };
            return (
                format!(
                    "Unknown. A power cut, a reset, a frozen kernel and a dead system disk all \
                     leave no line.{fence}"
                ),
                format!("Read the BMC's event log of {}.", listed(silent)),
            );
        }

        let unread = |nodes| format!("Unknown. The lines of {nodes} from that time were not read.");
        let unseen = outage.with_fate(Fate::Unknown);
        if !unseen.is_empty() {
            let nodes = listed(unseen);
            let step = format!(
                "If {nodes} is still down, photograph its console before you reset it. Then ask again."
            );
            return (unread(nodes), step);
        }

        let restarted = outage.with_fate(Fate::Restarted);
        let sentence = match restarted.is_empty() {
            true => "Unknown. No line explains it.".to_owned(),
            false => unread(listed(restarted)),
        };
        let step = "Run `quorate doctor` to see what is still wrong.";
        (sentence, step.to_owned())
    }

    /// Returns the reason in the crash dump that a node saved at its next boot.
    fn panic(&self) -> Option<(&NodeName, &str)> {
        for (name, case) in self.outage.first_wave() {
            let (Some(node), Some(booted)) = (self.analysis.past.nodes.get(name), case.until)
            else {
                continue;
            };
            let is_next = |at: Ms| (booted..booted + BOOTING).contains(&(at + SECOND));
            let saved = node
                .panics
                .iter()
                .find(|(at, _)| is_next(at.as_millisecond()));
            if let Some((_, reason)) = saved.filter(|_| case.fate == Fate::Ended(Ending::Crashed)) {
                return Some((name, reason));
            }
        }
        None
    }

    /// Returns the most telling error that a failed node logged in the minutes before its first sign of
    /// failure.
    fn clue(&self) -> Option<(&NodeName, &JournalEvent)> {
        let (analysis, outage) = (self.analysis, self.outage);
        let onset = Onset::new(&analysis.past, &analysis.timeline, outage);
        for name in outage.first_wave().into_keys() {
            let is_blamed = (outage.cause.as_ref()).is_none_or(|it| it.nodes.contains(name));
            let Some(node) = analysis.past.nodes.get(name).filter(|_| is_blamed) else {
                continue;
            };

            let sign = onset.first_sign(name);
            let quotes = unusual::quotes(node, &analysis.outages, outage.at - LEAD, |quote| {
                // A line with another meaning is a part of the failure, and is in the timeline. An
                // error that the node has lived with for longer is no lead (machine `watchdog`).
                let line = quote.line;
                let is_new = line.is_error() && line.meaning.is_none() && quote.at >= sign - PAUSE;
                (line.is_fault() || is_new) && quote.at <= sign && quote.until >= sign - PAUSE
            });
            if let Some(quote) = quotes.first() {
                return Some((name, quote.line));
            }
        }
        None
    }

    fn follow_up(&self, node: &NodeName, line: &JournalEvent) -> String {
        let at = line.time.map_or(self.outage.at, |it| it.as_millisecond());
        let since = self.analysis.format_local_time(at - MINUTE, "%F %H:%M");
        let command = shell!("journalctl --since {}", since);
        format!("On {node}, read the lines around it: `{command}`.")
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

        // A log proves that nothing happened only if it reaches back far enough.
        let week_before = timestamp(outage.at - RECENT_DAYS * DAY);
        let (mut no_packages, mut no_tasks) = (outage.nodes(), outage.nodes());
        for (name, node) in &past.nodes {
            if node.packages.iter().any(|change| change.at < week_before) {
                no_packages.remove(name);
            }
            if node
                .tasks
                .iter()
                .any(|entry| entry.task.started < timestamp(outage.at))
            {
                no_tasks.remove(name);
            }
        }

        if lines.is_empty() && no_packages.is_empty() {
            lines.push(Line::new(format!(
                "No package changed in the {RECENT_DAYS} days before."
            )));
        }
        for (log, nodes) in [("package", no_packages), ("task", no_tasks)] {
            if !nodes.is_empty() {
                let nodes = listed(nodes);
                lines.push(Line::new(format!(
                    "No {log} log of {nodes} reaches back far enough."
                )));
            }
        }
        lines
    }
}
