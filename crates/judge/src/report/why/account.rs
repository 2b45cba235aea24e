//! Writes the account of one outage. What the journals show, what is inferred and what is unknown
//! each have their own section.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::Ending;
use facts::name::NodeName;
use facts::name::list::listed;

use super::ailment::Ailment;
use super::cause;
use super::changes::{self, RECENT_DAYS};
use super::clock::{DAY, MINUTE, Ms, timestamp};
use super::outage::{Case, Fate, LEAD, Outage, was_running};
use super::report::{Account, Line, sections};
use super::timeline::{LEAVING, What};
use super::{Analysis, DATE, words};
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
        let parts = if outage.is_planned() {
            sections([
                ("What became of the nodes", self.fate_lines()),
                ("What had changed", self.recent_change_lines()),
            ])
        } else {
            sections([
                ("Why (inferred)", self.inference_lines()),
                ("What the journals show", self.timeline_lines()),
                ("What became of the nodes", self.fate_lines()),
                ("Unusual lines", self.unusual_lines()),
                ("Unknown", self.open_question_lines()),
                ("What had changed", self.recent_change_lines()),
                ("What to do", self.remedy()),
            ])
        };
        Account {
            at: timestamp(outage.at),
            label: analysis.format_local_time(outage.at, DATE),
            headline: words::headline(outage),
            is_planned: outage.is_planned(),
            sections: parts,
        }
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
                What::LinkUp(_) | What::Ailment(Ailment::TokenLost) => continue,
                What::Booted | What::Joined | What::QuorumGained => (true, 0),
                What::Ailment(_) => (moment.at <= end && affected.contains(&moment.node), LEAD),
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

    /// Lists the conclusions that no journal line states, such as the probable cause or a probable
    /// fence.
    fn inference_lines(&self) -> Vec<Line> {
        let hit = self.outage.first_wave();
        let mut found = vec![match &self.outage.cause {
            Some(cause) => words::describe_cause(cause),
            None => format!(
                "Unknown. No line explains what happened to {}.",
                listed(hit.keys())
            ),
        }];

        let (mut later, mut fenced) = (BTreeSet::new(), BTreeSet::new());
        for case in &self.outage.cases {
            if !case.fate.is_planned() && !hit.contains_key(&case.node) {
                later.insert(&case.node);
            }
            if matches!(case.fate, Fate::Ended(Ending::ProbablyFenced(_))) {
                fenced.insert(&case.node);
            }
        }

        if !later.is_empty() {
            found.push(format!(
                "{} failed later, and can have another cause.",
                listed(later)
            ));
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

    fn open_question_lines(&self) -> Vec<Line> {
        let outage = self.outage;
        let mut found = self.open_questions_of_traceless_ends();

        let mut unseen = outage.with_fate(Fate::Unknown);
        unseen.extend(outage.with_fate(Fate::Restarted));
        if !unseen.is_empty() {
            let nodes = listed(unseen);
            found.push(format!(
                "What happened on {nodes}: the lines of that time were not read."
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

    fn remedy(&self) -> Vec<Line> {
        let (outage, cause) = (self.outage, self.outage.cause.as_ref());
        let mut steps = Vec::from_iter(cause.map(words::cause_remedy));

        let silent = outage.with_fate(Fate::Ended(Ending::NoTrace));
        if !silent.is_empty() {
            steps.push(format!(
                "Read the BMC's event log of {} (`ipmitool sel elist`). To catch a kernel's last \
                 lines next time, set up netconsole.",
                listed(silent)
            ));
        }

        let unseen = outage.with_fate(Fate::Unknown);
        if !unseen.is_empty() {
            steps.push(format!(
                "If {} is still down, photograph its console before you reset it. Then ask again.",
                listed(unseen)
            ));
        }

        if steps.is_empty() {
            steps.push("Run `quorate doctor` to see what is still wrong.".to_owned());
        }
        steps.into_iter().map(Line::new).collect()
    }
}
