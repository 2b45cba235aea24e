//! A problem as people see it: all findings with one number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::wait::CAUSE_SETTLES_MS;
use super::{Cost, FindingRecord, Impact, Number, Problems};
use facts::name::NodeName;
use health::cluster::settings::{SettingChange, can_be_cause};
use health::element::Element;
use health::state::HurtGuest;
use judge::finding::merge::OtherNodes;
use judge::finding::text::Text;
use judge::finding::{Finding, Severity};
use judge::rule::{InMaintenance, Urgency};

const MAX_CHANGES: usize = 3;

/// One problem: its cause, its effects, and the same finding on other nodes.
#[derive(Debug, Clone)]
pub struct Problem<'a> {
    pub number: Number,
    /// The open and the closed findings, oldest first.
    pub records: Vec<&'a FindingRecord>,
    /// The worst finding, which the headline is about. It is an open one if there is any.
    pub lead: &'a FindingRecord,
    /// The root cause of `lead`, or `lead` itself.
    pub cause: &'a FindingRecord,
    problems: &'a Problems,
}

/// A finding and the same finding on other nodes. They share one sentence.
#[derive(Debug, Clone)]
pub struct Line<'a> {
    pub first: &'a FindingRecord,
    /// All findings of the line, `first` included. Either all are open, or none is.
    pub records: Vec<&'a FindingRecord>,
}

impl Problems {
    /// Returns the open and the closed problems, by number.
    pub fn all(&self) -> Vec<Problem<'_>> {
        let mut by_number: BTreeMap<Number, Vec<&FindingRecord>> = BTreeMap::new();
        for record in self.records() {
            by_number
                .entry(record.place.problem)
                .or_default()
                .push(record);
        }

        let all = by_number.into_values();
        all.filter_map(|records| Problem::new(self, records))
            .collect()
    }

    /// Returns the problem with this number, or the one that it has become part of.
    pub fn problem(&self, number: Number) -> Option<Problem<'_>> {
        let member = self
            .records()
            .find(|record| record.place.problem == number)
            .or_else(|| self.records().find(|record| record.is_part_of(number)))?;

        let current = member.place.problem;
        let records = self
            .records()
            .filter(|record| record.place.problem == current);
        Problem::new(self, records.collect())
    }
}

impl FindingRecord {
    /// Whether the harm of `lead` lasts as long as this finding. One that is much older had another cause.
    fn prolongs(&self, lead: &Self) -> bool {
        let earliest_ms = lead
            .opened_unix_ms
            .saturating_sub_unsigned(CAUSE_SETTLES_MS);
        self.was_effect
            && self.said.severity == Severity::Critical
            && self.opened_unix_ms >= earliest_ms
            && !lead.is_plan()
    }

    /// The key by which one of several findings is chosen for a headline. The greatest wins.
    pub(crate) fn precedence(&self) -> impl Ord + use<> {
        (
            self.rule.urgency > Urgency::WeakPoint,
            self.rank(),
            !self.was_effect,
            self.is_cluster_wide(),
            !self.is_attached(),
            Reverse(self.id),
        )
    }
}

impl<'a> Problem<'a> {
    fn new(problems: &'a Problems, mut records: Vec<&'a FindingRecord>) -> Option<Self> {
        records.sort_by_key(|record| record.id);

        // The expected effects of planned work do not count.
        let is_planned = records
            .iter()
            .any(|record| record.is_plan() && !record.is_attached());
        let lead = records.iter().copied().max_by_key(|record| {
            let is_expected = is_planned
                && record.is_attached()
                && record.rule.maintenance != InMaintenance::NeverExpected;
            (record.is_open(), !is_expected, record.precedence())
        })?;

        Some(Self {
            number: lead.place.problem,
            records,
            lead,
            cause: problems.root_of(lead),
            problems,
        })
    }

    pub fn is_open(&self) -> bool {
        self.lead.is_open()
    }

    pub(crate) fn root_of(&self, record: &'a FindingRecord) -> &'a FindingRecord {
        self.problems.root_of(record)
    }

    pub fn is_weak_point(&self) -> bool {
        self.lead.rule.urgency == Urgency::WeakPoint
    }

    pub fn open_records(&self) -> impl Iterator<Item = &'a FindingRecord> {
        self.records
            .iter()
            .copied()
            .filter(|record| record.is_open())
    }

    /// The findings that determine the problem's times. An attached finding can be much older.
    fn own_records(&self) -> impl Iterator<Item = &'a FindingRecord> {
        let records = self.records.iter().copied();
        records.filter(|record| !record.is_attached() || record.id == self.lead.id)
    }

    pub fn opened_unix_ms(&self) -> i64 {
        let times = self.own_records().map(|record| record.opened_unix_ms);
        times.min().unwrap_or(self.lead.opened_unix_ms)
    }

    pub fn closed_unix_ms(&self) -> Option<i64> {
        let last = self
            .records
            .iter()
            .filter_map(|record| record.closed_unix_ms);
        last.max().filter(|_| !self.is_open())
    }

    /// Returns the periods in which the problem was open, oldest first. The current one has no end.
    pub fn periods(&self) -> Vec<(i64, Option<i64>)> {
        let mut spans = Vec::new();
        for record in self.own_records() {
            for outage in &record.outages {
                spans.push((outage.opened_unix_ms, outage.closed_unix_ms));
            }
            if record.is_open() {
                spans.push((record.since_unix_ms(), i64::MAX));
            }
        }
        spans.sort_unstable();

        let mut periods: Vec<(i64, i64)> = Vec::new();
        for (from, to) in spans {
            match periods.last_mut() {
                Some((_, end)) if from < *end => *end = to.max(*end),
                _ => periods.push((from, to)),
            }
        }

        periods
            .into_iter()
            .map(|(from, to)| (from, (to != i64::MAX).then_some(to)))
            .collect()
    }

    /// Returns every guest that the problem has ever hurt, the worst first.
    pub fn hurt_guests(&self) -> Vec<HurtGuest> {
        let mut guests = Vec::new();
        for record in &self.records {
            HurtGuest::add_to(&mut guests, &record.said.touched.guests);
        }
        guests
    }

    /// Returns every element that the problem has ever touched, including guests.
    pub fn touched(&self) -> BTreeSet<Element> {
        let mut elements = BTreeSet::new();
        for record in &self.records {
            let touched = &record.said.touched;
            elements.insert(record.subject.clone());
            elements.extend(touched.elements.iter().cloned());

            let hurt = touched.guests.iter().map(|hurt| hurt.guest.id);
            let troubled = touched.troubled_guests.iter().copied();
            elements.extend(hurt.chain(troubled).map(Element::Guest));
        }
        elements
    }

    /// The numbers of the problems that have become part of this one.
    pub fn former_numbers(&self) -> Vec<Number> {
        let places = self.records.iter().filter_map(|record| record.former);
        let mut numbers = Vec::from_iter(places.map(|place| place.problem));
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }

    /// Groups a finding with the same finding on the problem's other nodes, so that one sentence
    /// describes them all.
    pub fn line_of(&self, first: &'a FindingRecord) -> Line<'a> {
        let mut records = vec![first];
        let others = self.records.iter().filter(|other| other.id != first.id);
        records.extend(others.filter(|other| first.shares_line_with(other)));
        Line { first, records }
    }

    /// Returns the findings grouped into one line per problem, the cause first.
    pub fn lines(&self) -> Vec<Line<'a>> {
        let mut lines = vec![self.line_of(self.cause)];
        for record in &self.records {
            if !lines.iter().any(|line| line.contains(record)) {
                lines.push(self.line_of(record));
            }
        }
        lines
    }

    /// Returns the text and the repair steps with `lead` in the headline. If that is an effect, the
    /// steps repair its cause.
    pub fn describe(&self, lead: &'a FindingRecord, findings: &[Finding]) -> (Text, Vec<String>) {
        let line = self.line_of(lead);
        let (mut text, mut remedy) = (line.text(findings), line.remedy(findings));

        let mut resets = Cost::default();
        for record in self.open_records() {
            resets.add_resets(&record.resets);
        }
        text.clauses.extend(resets.clauses());

        let cause = self.problems.root_of(lead);
        if cause.id != lead.id {
            let cause = self.line_of(cause);
            text = text.caused_by(&cause.text(findings));

            // The effect ends with its cause. Only a coming reset can need a step of its own.
            let repair = cause.remedy(findings);
            if !repair.is_empty() && lead.said.prediction.is_none() {
                remedy.clear();
            }
            remedy = [repair, remedy].concat();
        }
        (text, remedy)
    }

    /// Returns the settings that changed on the nodes of its cause just before that began, newest first.
    pub fn changes_before<'f>(
        &self,
        findings: &'f [Finding],
    ) -> Vec<&'f (NodeName, SettingChange)> {
        let mut changes = Vec::new();
        for record in self.line_of(self.cause).records {
            let found = record.finding(findings).into_iter();
            let all = found.flat_map(|found| &found.changes);
            changes.extend(
                all.filter(|(_, change)| can_be_cause(change.at_unix_ms, record.since_unix_ms())),
            );
        }

        changes.sort_by_key(|(node, change)| (Reverse(change), node));
        changes.dedup();
        changes.truncate(MAX_CHANGES);
        changes
    }

    /// Returns how long the line of `lead` or its critical effects lasted in their outages since the
    /// given time, and what the whole problem has cost.
    pub fn impact_since(&self, lead: &'a FindingRecord, unix_ms: i64) -> Impact {
        let mut total = lead.impact_since(unix_ms);
        for record in &self.records {
            let impact = record.impact_since(unix_ms);
            if record.is_same_or_counterpart(lead) || record.prolongs(lead) {
                total.lasted_ms = total.lasted_ms.max(impact.lasted_ms);
            }
            total.cost.merge_concurrent(&impact.cost);
            total.cost.add_resets(&record.resets);
        }
        total
    }
}

impl Line<'_> {
    pub fn contains(&self, record: &FindingRecord) -> bool {
        self.records.iter().any(|own| own.id == record.id)
    }

    /// The highest current severity of the line's findings.
    pub fn severity(&self, findings: &[Finding]) -> Severity {
        let severities = self.records.iter().map(|record| {
            let found = record.finding(findings);
            found.map_or(record.said.severity, |found| found.severity)
        });
        severities.max().unwrap_or(self.first.said.severity)
    }

    /// Returns the current findings of the line as one.
    pub fn finding(&self, findings: &[Finding]) -> Option<Finding> {
        let found = self
            .records
            .iter()
            .filter_map(|record| record.finding(findings));
        Finding::merged(&Vec::from_iter(found))
    }

    /// Returns the current text of the first finding, with the other nodes and all hurt guests.
    pub fn text(&self, findings: &[Finding]) -> Text {
        let texts = self.records.iter().map(|record| record.text(findings));
        self.other_nodes().text(texts)
    }

    fn remedy(&self, findings: &[Finding]) -> Vec<String> {
        let found = self.finding(findings);
        found.map(|found| found.remedy).unwrap_or_default()
    }

    /// The text for the end: `switch sw-b is back`.
    pub fn recovery(&self) -> String {
        self.other_nodes().after(&self.first.said.recovery)
    }

    fn other_nodes(&self) -> OtherNodes<'_> {
        OtherNodes::of_subjects(self.records.iter().map(|record| &record.subject))
    }
}
