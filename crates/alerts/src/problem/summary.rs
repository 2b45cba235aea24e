//! A problem as people see it: all findings with one number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::wait::CAUSE_SETTLES_MS;
use super::{FindingRecord, Impact, Number, Problems};
use facts::name::NodeName;
use health::cluster::settings::{SettingChange, can_be_cause};
use health::element::Element;
use health::state::HurtGuest;
use health::words::{Loss, News, Step, same_on};
use judge::finding::{Finding, Severity};
use judge::rule::{InMaintenance, Urgency};

const MAX_CHANGES: usize = 3;
/// The news names a change only if it is this close to the fault. The page has the earlier ones.
const JUST_BEFORE_MS: i64 = 300_000;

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
                .entry(record.assignment.problem)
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
            .find(|record| record.assignment.problem == number)
            .or_else(|| self.records().find(|record| record.is_part_of(number)))?;

        let current = member.assignment.problem;
        let records = self
            .records()
            .filter(|record| record.assignment.problem == current);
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
            && self.details.severity == Severity::Critical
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
            number: lead.assignment.problem,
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
            HurtGuest::add_to(&mut guests, &record.details.touched.guests);
        }
        guests
    }

    /// Returns every element that the problem has ever touched, including guests.
    pub fn touched(&self) -> BTreeSet<Element> {
        let mut elements = BTreeSet::new();
        for record in &self.records {
            let touched = &record.details.touched;
            elements.insert(record.subject.clone());
            elements.extend(touched.elements.iter().cloned());

            let hurt = touched.guests.iter().map(|hurt| hurt.guest.id);
            let troubled = touched.troubled_guests.iter().copied();
            elements.extend(hurt.chain(troubled).map(Element::Guest));

            // HA can restart a guest before its node counts as down, so that no finding names it.
            let down = record.impact_since(i64::MIN).cost.guest_ids;
            elements.extend(down.into_iter().map(Element::Guest));
        }
        elements
    }

    /// The numbers of the problems that have become part of this one.
    pub fn former_numbers(&self) -> Vec<Number> {
        let assignments = self.records.iter().filter_map(|record| record.former);
        let mut numbers = Vec::from_iter(assignments.map(|assignment| assignment.problem));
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

    /// Returns the news about `lead`: its root cause with the step for that, and the worst harm of all
    /// that follows from it.
    pub fn describe(&self, lead: &'a FindingRecord, findings: &[Finding]) -> News {
        let root = self.root_of(lead);
        let mut news = self.line_of(root).news(findings);
        if lead.id != root.id {
            let effect = self.line_of(lead).news(findings);
            news = match root.is_plan() {
                // Nobody repairs planned work.
                true => effect,
                false => news.with_effect(&effect),
            };
        }
        if root.is_plan() || !lead.is_open() {
            return news;
        }

        for record in self.open_records() {
            // A finding stays open for a while after its harm has ended.
            if !findings.is_empty() && record.finding(findings).is_none() {
                continue;
            }
            if self.root_of(record).id == root.id {
                let effect = record.news(findings);
                news = news.with_effect(effect);
                // An urgent effect is the reason for a message, also if it names no kind of loss.
                let is_untold = effect.loss == Loss::Nothing && effect.hurt.is_empty();
                let is_urgent = record.rule.urgency == Urgency::AtOnce && record.is_attached();
                if is_urgent && is_untold && news.loss > Loss::Node {
                    news.harm.clone_from(&effect.cause);
                }
            } else if !root.is_attached() {
                HurtGuest::add_to(&mut news.hurt, &record.news(findings).hurt);
            }
        }

        self.name_change(root, findings, &mut news);
        news
    }

    /// Adds the setting that changed just before `root`. If nothing else explains the fault, the step
    /// is to undo it.
    pub(crate) fn name_change(&self, root: &FindingRecord, findings: &[Finding], news: &mut News) {
        // An edit has a cause that names the change.
        if matches!(news.step, Some(Step::Set { .. } | Step::Rename { .. })) {
            return;
        }
        let mut changes = self.changes_before(findings);
        changes.retain(|(_, change)| root.since_unix_ms() - change.at_unix_ms <= JUST_BEFORE_MS);
        let Some((node, change)) = changes.first() else {
            return;
        };

        // A change on one node does not explain that the others have lost a server too.
        let has_changed = |name| changes.iter().any(|(node, _)| node == name);
        let explains_it = match root.subject.node() {
            Some(name) => name == node,
            None => root.details.nodes.iter().all(has_changed),
        };
        let is_symptom = root.finding(findings).is_some_and(|found| found.is_symptom);
        let is_repair_known = matches!(news.step, Some(Step::Run { .. }));
        let undo = change
            .undo_step(node)
            .filter(|_| explains_it && is_symptom && !is_repair_known);

        // A caution matters more than a mere remark, and the page has both.
        if undo.is_some() || news.caution.is_empty() {
            news.change = format!("{node} {change}");
        }
        news.step = undo.or(news.step.take());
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
            found.map_or(record.details.severity, |found| found.severity)
        });
        severities.max().unwrap_or(self.first.details.severity)
    }

    /// Returns the current findings of the line as one.
    pub fn finding(&self, findings: &[Finding]) -> Option<Finding> {
        let found = self
            .records
            .iter()
            .filter_map(|record| record.finding(findings));
        Finding::merged(&Vec::from_iter(found))
    }

    /// Returns the current news of the first finding, with the other nodes and all hurt guests.
    pub fn news(&self, findings: &[Finding]) -> News {
        let others = self.records.iter().skip(1);
        let others = others.map(|record| (record.subject.node(), record.news(findings)));
        self.first.news(findings).clone().with_counterparts(others)
    }

    /// The text for the end: `switch sw-b is back`.
    pub fn recovery(&self) -> String {
        let others = self.records.iter().skip(1);
        same_on(
            &self.first.details.recovery,
            others.filter_map(|it| it.subject.node()),
        )
    }
}
