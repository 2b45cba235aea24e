//! An incident as people see it: all faults with one number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::wait::CAUSE_SETTLES_MS;
use super::{Cost, Fault, Impact, Incidents, Number};
use facts::name::NodeName;
use health::cluster::settings::{SettingChange, can_be_cause};
use health::element::Element;
use health::state::HurtGuest;
use judge::finding::merge::OtherNodes;
use judge::finding::text::Text;
use judge::finding::{Finding, Severity};
use judge::rule::{InMaintenance, Urgency};

const MAX_CHANGES: usize = 3;

/// One problem: its cause, its effects, and the same fault on other nodes.
#[derive(Debug, Clone)]
pub struct Incident<'a> {
    pub number: Number,
    /// The open and the closed faults, oldest first.
    pub faults: Vec<&'a Fault>,
    /// The worst fault, which the headline is about. It is an open one if there is any.
    pub lead: &'a Fault,
    /// The root cause of `lead`, or `lead` itself.
    pub cause: &'a Fault,
    incidents: &'a Incidents,
}

/// A fault and the same fault on other nodes. They share one sentence.
#[derive(Debug, Clone)]
pub struct Line<'a> {
    pub first: &'a Fault,
    /// All faults of the line, `first` included. Either all are open, or none is.
    pub faults: Vec<&'a Fault>,
}

impl Incidents {
    /// Returns the open and the closed incidents, by number.
    pub fn all(&self) -> Vec<Incident<'_>> {
        let mut by_number: BTreeMap<Number, Vec<&Fault>> = BTreeMap::new();
        for fault in self.faults() {
            by_number
                .entry(fault.place.incident)
                .or_default()
                .push(fault);
        }

        let all = by_number.into_values();
        all.filter_map(|faults| Incident::new(self, faults))
            .collect()
    }

    /// Returns the incident with this number, or the one that it has become part of.
    pub fn incident(&self, number: Number) -> Option<Incident<'_>> {
        let member = self
            .faults()
            .find(|fault| fault.place.incident == number)
            .or_else(|| self.faults().find(|fault| fault.is_part_of(number)))?;

        let current = member.place.incident;
        let faults = self
            .faults()
            .filter(|fault| fault.place.incident == current);
        Incident::new(self, faults.collect())
    }
}

impl Fault {
    /// Whether the harm of `lead` lasts as long as this fault. One that is much older had another cause.
    fn prolongs(&self, lead: &Self) -> bool {
        let earliest_ms = lead
            .opened_unix_ms
            .saturating_sub_unsigned(CAUSE_SETTLES_MS);
        self.was_effect
            && self.said.severity == Severity::Critical
            && self.opened_unix_ms >= earliest_ms
            && !lead.is_plan()
    }

    /// The key by which one of several faults is chosen for a headline. The greatest wins.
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

impl<'a> Incident<'a> {
    fn new(incidents: &'a Incidents, mut faults: Vec<&'a Fault>) -> Option<Self> {
        faults.sort_by_key(|fault| fault.id);

        // The expected effects of planned work do not count.
        let is_planned = faults
            .iter()
            .any(|fault| fault.is_plan() && !fault.is_attached());
        let lead = faults.iter().copied().max_by_key(|fault| {
            let is_expected = is_planned
                && fault.is_attached()
                && fault.rule.maintenance != InMaintenance::NeverExpected;
            (fault.is_open(), !is_expected, fault.precedence())
        })?;

        Some(Self {
            number: lead.place.incident,
            faults,
            lead,
            cause: incidents.root_of(lead),
            incidents,
        })
    }

    pub fn is_open(&self) -> bool {
        self.lead.is_open()
    }

    pub(crate) fn root_of(&self, fault: &'a Fault) -> &'a Fault {
        self.incidents.root_of(fault)
    }

    pub fn is_weak_point(&self) -> bool {
        self.lead.rule.urgency == Urgency::WeakPoint
    }

    pub fn open_faults(&self) -> impl Iterator<Item = &'a Fault> {
        self.faults.iter().copied().filter(|fault| fault.is_open())
    }

    /// The faults that determine the incident's times. An attached fault can be much older.
    fn own_faults(&self) -> impl Iterator<Item = &'a Fault> {
        let faults = self.faults.iter().copied();
        faults.filter(|fault| !fault.is_attached() || fault.id == self.lead.id)
    }

    pub fn opened_unix_ms(&self) -> i64 {
        let times = self.own_faults().map(|fault| fault.opened_unix_ms);
        times.min().unwrap_or(self.lead.opened_unix_ms)
    }

    pub fn closed_unix_ms(&self) -> Option<i64> {
        let last = self.faults.iter().filter_map(|fault| fault.closed_unix_ms);
        last.max().filter(|_| !self.is_open())
    }

    /// Returns the periods in which the incident was open, oldest first. The current one has no end.
    pub fn periods(&self) -> Vec<(i64, Option<i64>)> {
        let mut spans = Vec::new();
        for fault in self.own_faults() {
            for outage in &fault.outages {
                spans.push((outage.opened_unix_ms, outage.closed_unix_ms));
            }
            if fault.is_open() {
                spans.push((fault.since_unix_ms(), i64::MAX));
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

    /// Returns every guest that the incident has ever hurt, the worst first.
    pub fn hurt_guests(&self) -> Vec<HurtGuest> {
        let mut guests = Vec::new();
        for fault in &self.faults {
            HurtGuest::add_to(&mut guests, &fault.said.touched.guests);
        }
        guests
    }

    /// Returns every element that the incident has ever touched, including guests.
    pub fn touched(&self) -> BTreeSet<Element> {
        let mut elements = BTreeSet::new();
        for fault in &self.faults {
            let touched = &fault.said.touched;
            elements.insert(fault.subject.clone());
            elements.extend(touched.elements.iter().cloned());

            let hurt = touched.guests.iter().map(|hurt| hurt.guest.id);
            let troubled = touched.troubled_guests.iter().copied();
            elements.extend(hurt.chain(troubled).map(Element::Guest));
        }
        elements
    }

    /// The numbers of the incidents that have become part of this one.
    pub fn former_numbers(&self) -> Vec<Number> {
        let places = self.faults.iter().filter_map(|fault| fault.former);
        let mut numbers = Vec::from_iter(places.map(|place| place.incident));
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }

    /// Groups a fault with the same fault on the incident's other nodes, so that one sentence
    /// describes them all.
    pub fn line_of(&self, first: &'a Fault) -> Line<'a> {
        let mut faults = vec![first];
        let others = self.faults.iter().filter(|other| other.id != first.id);
        faults.extend(others.filter(|other| first.shares_line_with(other)));
        Line { first, faults }
    }

    /// Returns the faults grouped into one line per problem, the cause first.
    pub fn lines(&self) -> Vec<Line<'a>> {
        let mut lines = vec![self.line_of(self.cause)];
        for fault in &self.faults {
            if !lines.iter().any(|line| line.contains(fault)) {
                lines.push(self.line_of(fault));
            }
        }
        lines
    }

    /// Returns the text and the repair steps with `lead` in the headline. If that is an effect, the
    /// steps repair its cause.
    pub fn describe(&self, lead: &'a Fault, findings: &[Finding]) -> (Text, Vec<String>) {
        let line = self.line_of(lead);
        let (mut text, mut remedy) = (line.text(findings), line.remedy(findings));

        let mut resets = Cost::default();
        for fault in self.open_faults() {
            resets.add_resets(&fault.resets);
        }
        text.clauses.extend(resets.clauses());

        let cause = self.incidents.root_of(lead);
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
        for fault in self.line_of(self.cause).faults {
            let found = fault.finding(findings).into_iter();
            let all = found.flat_map(|found| &found.changes);
            changes.extend(
                all.filter(|(_, change)| can_be_cause(change.at_unix_ms, fault.since_unix_ms())),
            );
        }

        changes.sort_by_key(|(node, change)| (Reverse(change), node));
        changes.dedup();
        changes.truncate(MAX_CHANGES);
        changes
    }

    /// Returns how long the line of `lead` or its critical effects lasted in their outages since the
    /// given time, and what the whole incident has cost.
    pub fn impact_since(&self, lead: &'a Fault, unix_ms: i64) -> Impact {
        let mut total = lead.impact_since(unix_ms);
        for fault in &self.faults {
            let impact = fault.impact_since(unix_ms);
            if fault.is_same_or_counterpart(lead) || fault.prolongs(lead) {
                total.lasted_ms = total.lasted_ms.max(impact.lasted_ms);
            }
            total.cost.merge_concurrent(&impact.cost);
            total.cost.add_resets(&fault.resets);
        }
        total
    }
}

impl Line<'_> {
    pub fn contains(&self, fault: &Fault) -> bool {
        self.faults.iter().any(|own| own.id == fault.id)
    }

    /// The highest current severity of the line's faults.
    pub fn severity(&self, findings: &[Finding]) -> Severity {
        let severities = self.faults.iter().map(|fault| {
            let found = fault.finding(findings);
            found.map_or(fault.said.severity, |found| found.severity)
        });
        severities.max().unwrap_or(self.first.said.severity)
    }

    /// Returns the current findings of the line as one.
    pub fn finding(&self, findings: &[Finding]) -> Option<Finding> {
        let found = self
            .faults
            .iter()
            .filter_map(|fault| fault.finding(findings));
        Finding::merged(&Vec::from_iter(found))
    }

    /// Returns the current text of the first fault, with the other nodes and all hurt guests.
    pub fn text(&self, findings: &[Finding]) -> Text {
        let texts = self.faults.iter().map(|fault| fault.text(findings));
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
        OtherNodes::of_subjects(self.faults.iter().map(|fault| &fault.subject))
    }
}
