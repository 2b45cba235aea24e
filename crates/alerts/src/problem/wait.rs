//! Decides the wait between a finding and its first message. Two clocks start when it is first found,
//! and the message goes out when both have run out.
//!
//! A finding opens a problem when it has lasted for the [`Delay`] of its kind, rests on more than one
//! slow reading, and its cause has had time to open first. People can see the problem from then on.
//! The other clock depends on its harm. Both hide the same short events, so their sum would only be late.

use std::collections::{BTreeMap, BTreeSet};

use super::{FindingRecord, Problems, is_recent};
use facts::report::Family;
use health::element::Element;
use health::state::Harm;
use health::world::delay::Delay;
use judge::finding::cause::Causes;
use judge::finding::{Evidence, Finding, Severity};
use judge::rule::{RuleId, Urgency};
use judge::scene::Scene;

/// The minimum age of a finding that opens a problem. All effects of one cause arrive within this time.
pub const WINDOW_MS: u64 = 300;

/// The longest time that an effect is delayed while its cause is too new to open a problem. Without
/// this wait, an effect with a shorter delay would be a problem of its own. The minute is a
/// judgement.
pub(crate) const CAUSE_SETTLES_MS: u64 = 60_000;
/// Replaces `CAUSE_SETTLES_MS` for effects whose alerts are sent without delay. A loss of quorum
/// must not wait for a cause with a long delay (test `urgent_finding_is_sent_under_any_cause`). The
/// price: the first message can lack the cause.
const URGENT_CAUSE_SETTLES_MS: u64 = 5_000;

/// A source that is read at least this often repeats its reading within the usual delays.
const FAST_S: u64 = 30;
/// A reading counts as another one after this time. Agents report ages in whole seconds.
const REPEATED_AFTER_MS: u64 = 2_000;
/// An agent repeats new trouble at once. If it has not by now, it did so before the finding appeared.
const REPEATED_WITHIN_MS: u64 = 150_000;

/// A finding is forgotten after this long an absence.
const FORGOTTEN_MS: u64 = 30_000;
/// Absence counts against a finding at this fraction of the rate at which presence counts for it.
const DECAY_DIVISOR: u64 = 4;
/// Fewer returns are ordinary, for example when corosync is restarted on one node after another.
const MIN_RETURNS: u32 = 3;
/// The time that an intermittent finding needs in addition to its delay.
const INTERMITTENT_EXTRA_MS: u64 = 5_000;

/// How long a critical finding must last before an alert is sent. Corosync needs that long for a new
/// membership, and an earlier alert would be followed by a second one about quorum (trial `tie`).
const CRITICAL_LASTS_MS: i64 = 20_000;
/// Replaces it if guests are hurt. A card that `ifreload` resets, or a switch's failover, is back
/// sooner. Scenario `guest-cut-off-briefly` must stay quiet for 5 s, and `guest-cut-off` must be
/// sent within 15 s.
const HURTS_MS: i64 = 10_000;
/// How long a finding below critical severity must last before an alert is sent. Nothing has
/// stopped, and a fault that is over by then needs nobody. The minute is a judgement.
const WARNING_LASTS_MS: i64 = 60_000;
/// Replaces it if running guests feel the finding. A lowered MTU is only a warning, but it hangs
/// the open connections to a storage (scenario `storage-mtu-lowered`).
const TROUBLES_MS: i64 = 10_000;

/// The late events of all nodes arrive within this time, and then make one message.
const HISTORY_ARRIVES_MS: i64 = 20_000;

/// A node that was cut off has stale news when it returns: pvestatd needs two rounds to see a
/// storage again (test `old_reading_of_a_returning_node_opens_nothing`). The price: a new fault in
/// that time is reported this much later.
const CATCHES_UP_MS: u64 = 30_000;

/// The ages of the findings, which decide when they open a problem.
#[derive(Debug, Clone)]
pub(super) struct Ages {
    window_ms: u64,
    ages: BTreeMap<(RuleId, Element), Age>,
    updated_ms: u64,
}

#[derive(Debug, Clone, Default)]
struct Age {
    /// The time since which the finding has been found continuously. `None` while it is absent.
    since_ms: Option<u64>,
    /// The time for which it was present, less a part of the time for which it was absent.
    present_ms: u64,
    last_seen_ms: u64,
    appearances: u32,
    /// The elements at which it last showed, and its suspects.
    places: BTreeSet<Element>,
    /// The age of the findings that it has replaced, or the wait of the software that reported it.
    head_start_ms: u64,
    /// Whether it has been the effect of another kind of finding, such as a reboot. Its age then
    /// does not pass to a successor: the last link that comes up after a reboot would be sent at
    /// once (test `effect_of_a_reboot_gives_no_head_start`).
    was_explained: bool,
}

impl Ages {
    pub(super) fn new(window_ms: u64) -> Self {
        Self {
            window_ms,
            ages: BTreeMap::new(),
            updated_ms: 0,
        }
    }

    /// Records one evaluation.
    pub(super) fn update(&mut self, findings: &[Finding], now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.updated_ms);
        self.updated_ms = now_ms;

        let mut before = std::mem::take(&mut self.ages);
        for age in before.values_mut() {
            if age.since_ms.is_some() {
                age.last_seen_ms = now_ms;
                age.present_ms = age.present_ms.saturating_add(elapsed_ms);
            } else {
                age.present_ms = age.present_ms.saturating_sub(elapsed_ms / DECAY_DIVISOR);
            }
        }
        before.retain(|_, age| now_ms.saturating_sub(age.last_seen_ms) < FORGOTTEN_MS);

        for finding in findings {
            let key = (finding.rule, finding.subject.clone());
            let mut age = before.remove(&key).unwrap_or_default();
            if age.since_ms.is_none() {
                age.since_ms = Some(now_ms);
                age.appearances = age.appearances.saturating_add(1);
                age.head_start_ms = finding.waited_ms;
                age.was_explained = false;
            }
            age.was_explained = age.was_explained
                || findings
                    .iter()
                    .any(|cause| cause.rule != finding.rule && cause.explains(finding));
            age.places = finding.shows_at() | &finding.suspects;
            self.ages.entry(key).or_insert(age);
        }

        for (key, mut age) in before {
            if let Some(since_ms) = age.since_ms.take()
                && !age.was_explained
            {
                let lasted_ms = now_ms.saturating_sub(since_ms) + age.head_start_ms;
                self.hand_over(key.0, &age.places, lasted_ms);
            }
            self.ages.insert(key, age);
        }
    }

    /// Passes the age of a finding that has just vanished to the new ones at its places. A flapping
    /// link first shows between two nodes, then at one port, then in the whole network. If each of
    /// these restarted the wait, the alert might never be sent (test
    /// `fault_that_changes_its_subject_does_not_wait_again`).
    fn hand_over(&mut self, rule: RuleId, places: &BTreeSet<Element>, lasted_ms: u64) {
        for ((own_rule, _), age) in &mut self.ages {
            let is_new = age.since_ms == Some(self.updated_ms);
            if is_new && *own_rule == rule && !age.places.is_disjoint(places) {
                age.head_start_ms = age.head_start_ms.max(lasted_ms);
            }
        }
    }

    /// Returns for how long a finding has lasted, together with those that it has replaced.
    pub(super) fn lasted_ms(&self, finding: &Finding, now_ms: u64) -> u64 {
        self.age_of(finding).map_or(0, |age| {
            let found_for_ms = now_ms.saturating_sub(age.since_ms.unwrap_or(now_ms));
            found_for_ms + age.head_start_ms
        })
    }

    fn age_of(&self, finding: &Finding) -> Option<&Age> {
        self.ages.get(&(finding.rule, finding.subject.clone()))
    }

    /// Returns for how long a finding has been found continuously.
    pub(super) fn found_for_ms(&self, finding: &Finding, scene: &Scene<'_>) -> u64 {
        let since_ms = self.age_of(finding).and_then(|age| age.since_ms);
        since_ms.map_or(0, |since_ms| scene.now.mono_ms.saturating_sub(since_ms))
    }

    /// Returns the time until a finding is old enough to open a problem.
    pub(super) fn remaining_ms(&self, finding: &Finding, scene: &Scene<'_>) -> u64 {
        let delay_ms = finding.delay.ms().max(self.window_ms);
        delay_ms.saturating_sub(self.found_for_ms(finding, scene))
    }

    /// Whether a finding can open a problem now. An effect waits a limited time for its cause to open
    /// first.
    pub(super) fn can_open(
        &self,
        finding: &Finding,
        causes: &Causes<'_>,
        problems: &Problems,
        scene: &Scene<'_>,
    ) -> bool {
        if self.is_intermittent(finding) {
            return true;
        }
        if !self.is_old_and_confirmed(finding, scene) {
            return false;
        }

        let Some(cause) = causes.cause_of(finding) else {
            return true;
        };
        let found_for_ms = self.found_for_ms(finding, scene);

        // If the cause is just becoming worse than both were, one message can tell of both.
        if let Some(record) = problems.open_record_for(cause) {
            return cause.severity <= record.details.severity.max(finding.severity)
                || found_for_ms >= finding.delay.ms().saturating_add(URGENT_CAUSE_SETTLES_MS);
        }

        let longest_ms = match finding.rule.urgency {
            Urgency::AtOnce => URGENT_CAUSE_SETTLES_MS,
            Urgency::IfItLasts | Urgency::WeakPoint => CAUSE_SETTLES_MS,
        };
        found_for_ms >= longest_ms || self.is_old_and_confirmed(cause, scene)
    }

    fn is_old_and_confirmed(&self, finding: &Finding, scene: &Scene<'_>) -> bool {
        self.remaining_ms(finding, scene) == 0
            && is_confirmed(finding, self.found_for_ms(finding, scene), scene)
    }

    /// Whether the finding keeps coming and going. Each return restarts its delay, so one node
    /// could otherwise hide a loss of quorum for ever by alternating between two reports (test
    /// `finding_that_keeps_returning_opens_a_problem`). The four constants for this are judgements.
    fn is_intermittent(&self, finding: &Finding) -> bool {
        let needed_ms = finding.delay.ms().saturating_add(INTERMITTENT_EXTRA_MS);
        self.age_of(finding)
            .is_some_and(|age| age.appearances > MIN_RETURNS && age.present_ms >= needed_ms)
    }
}

/// Whether a finding that appeared `found_for_ms` ago needs no further reading. Waiting does not
/// confirm a single reading of a slow source, because that would only get older. A clock that was
/// read once at boot would raise an alarm, although chrony has long found its server (test
/// `only_a_repeated_reading_opens_a_problem`).
fn is_confirmed(finding: &Finding, found_for_ms: u64, scene: &Scene<'_>) -> bool {
    if finding.delay == Delay::AT_ONCE
        || finding.evidence.is_empty()
        || found_for_ms >= REPEATED_WITHIN_MS
    {
        return true;
    }

    let mut evidence = finding.evidence.iter();
    evidence.any(|seen| {
        let is_stale =
            finding.rule.urgency < Urgency::AtOnce && predates_return(seen, found_for_ms, scene);
        !is_stale && !awaits_repetition(seen, found_for_ms, scene)
    })
}

/// Whether the finding came with the return of a silent node, and can describe the time before that.
fn predates_return(seen: &Evidence, found_for_ms: u64, scene: &Scene<'_>) -> bool {
    let Some(back) = scene
        .node(&seen.node)
        .and_then(|node| node.node.past.last_return)
    else {
        return false;
    };

    let back_for_ms = scene.now.mono_ms.saturating_sub(back.at_ms);
    // The kernel's state of ports is read anew, and is no memory of the outage.
    let is_memory = matches!(
        seen.family,
        Family::Storage | Family::Routes | Family::Tests | Family::Ceph
    );
    is_memory && back_for_ms < CATCHES_UP_MS && found_for_ms <= back_for_ms + REPEATED_AFTER_MS
}

/// Whether the agent is going to repeat this reading, and has not since the finding appeared.
fn awaits_repetition(seen: &Evidence, found_for_ms: u64, scene: &Scene<'_>) -> bool {
    let Some(held) = scene
        .node(&seen.node)
        .and_then(|node| node.node.held(seen.family))
    else {
        return false;
    };

    let is_repeated = held.age_ms(scene.now) + REPEATED_AFTER_MS <= found_for_ms;
    seen.family.read_every_s() > FAST_S && held.fact.faults() > 0 && !is_repeated
}

/// Whether the finding has lasted long enough for an alert to be sent.
pub(crate) fn has_outlasted_delay(
    open: &FindingRecord,
    finding: Option<&Finding>,
    now: i64,
) -> bool {
    let waits_ms = match (open.rule.urgency, open.details.severity, finding) {
        (Urgency::WeakPoint, ..) => return false,
        _ if open.is_history() => HISTORY_ARRIVES_MS,
        (Urgency::AtOnce, ..) => 0,
        (_, Severity::Critical, Some(found)) if hurts_guests(found) => HURTS_MS,
        (_, Severity::Critical, _) => CRITICAL_LASTS_MS,
        (_, _, Some(found)) if !found.troubled_guests.is_empty() => TROUBLES_MS,
        _ => WARNING_LASTS_MS,
    };

    let left_ms = waits_ms.saturating_sub_unsigned(open.details.head_start_ms);
    !is_recent(open.since_unix_ms(), left_ms, now)
}

/// Whether guests are certainly hurt. If they only may be offline, their node is silent, and the
/// other nodes need time to show why.
fn hurts_guests(finding: &Finding) -> bool {
    let mut guests = finding.news.hurt.iter();
    guests.any(|guest| guest.harm != Harm::MayBeOffline)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::{ProblemWatch, Problems};
    use judge::rule;
    use judge::rule::names::KNET_LINK_FLAPPING;
    use judge::testing::{ClusterFixture, finding_of, iface, name, value};

    /// Returns whether an unsynchronised clock has a problem after 100 s.
    fn opens(is_read_again: bool) -> bool {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            value(&mut report.time).synchronised = Some(false);
        });
        let node = name("pve-02");
        let first_reading = fixture.cluster.nodes[&node].seen.facts.clone();

        let (mut watch, mut problems) = (ProblemWatch::default(), Problems::default());
        for _ in 0..10 {
            let mut found = rule::findings(&fixture.scene());
            found.retain(|finding| finding.rule.name == "node-clock-unsynchronised");
            for step in watch.update(&problems, &found, &fixture.scene()) {
                problems.apply(&step);
            }

            fixture.advance_s(10);
            if !is_read_again {
                let mut seen = fixture.cluster.nodes[&node].seen.clone();
                seen.facts = first_reading.clone();
                fixture.base.cluster.apply(&node, seen, fixture.base.now);
            }
        }
        problems.open().count() > 0
    }

    #[test]
    fn only_a_repeated_reading_opens_a_problem() {
        assert!(opens(true));
        assert!(!opens(false));
    }

    #[test]
    fn old_reading_of_a_returning_node_opens_nothing() {
        use health::cluster::ConnectionState::{Connected, Silent};

        let seconds_until_open = |was_away: bool| {
            let mut fixture = ClusterFixture::with_nodes(3);
            fixture.advance_s(300);
            if was_away {
                fixture
                    .connection("pve-02", Silent)
                    .advance_s(120)
                    .connection("pve-02", Connected);
            }

            let nas = Element::Storage("nas".to_owned());
            let mut lost = finding_of(
                rule::names::STORAGE_INACTIVE,
                Severity::Critical,
                nas,
                "it is lost",
            );
            lost.evidence.clear();
            let found = [lost.with_evidence(&name("pve-02"), Family::Storage, "not active")];

            let (mut watch, mut problems) = (ProblemWatch::default(), Problems::default());
            (0..60).find(|_| {
                for step in watch.update(&problems, &found, &fixture.scene()) {
                    problems.apply(&step);
                }
                fixture.advance_s(1);
                problems.open().count() > 0
            })
        };
        assert!(matches!(seconds_until_open(false), Some(..15)));
        assert!(matches!(seconds_until_open(true), Some(25..)));
    }

    #[test]
    fn waits_do_not_add_up() {
        for (delay, due_s) in [(Delay::LASTING, 60), (Delay::timer(90_000), 90)] {
            let node = Element::Node(name("pve-02"));
            let found = [
                finding_of(KNET_LINK_FLAPPING, Severity::Warning, node, "it flaps").delay(delay),
            ];

            let mut fixture = ClusterFixture::with_nodes(3);
            let (mut watch, mut problems) = (ProblemWatch::default(), Problems::default());
            let sent_s = (0..200).step_by(5).find(|_| {
                for step in watch.update(&problems, &found, &fixture.scene()) {
                    problems.apply(&step);
                }
                let (record, now) = (problems.open_record_for(&found[0]), fixture.now.unix_ms);
                fixture.advance_s(5);
                record.is_some_and(|record| has_outlasted_delay(record, found.first(), now))
            });
            assert_eq!(sent_s, Some(due_s));
        }
    }

    #[test]
    fn effect_of_a_reboot_gives_no_head_start() {
        let link = Element::knet(&name("pve-01"), &name("pve-02"), 0);
        let node = Element::Node(name("pve-02"));
        let down = |subject| {
            finding_of(
                rule::names::KNET_LINK_DOWN,
                Severity::Warning,
                subject,
                "it is down",
            )
            .showing_at([link.clone()])
        };
        let reboot = finding_of(
            rule::names::NODE_LEFT,
            Severity::Critical,
            node.clone(),
            "it is gone",
        )
        .causing([node.clone()]);

        let mut ages = Ages::new(0);
        ages.update(&[reboot, down(node)], 0);
        ages.update(&[down(link.clone())], 120_000);
        assert_eq!(ages.lasted_ms(&down(link.clone()), 120_000), 0);
    }

    #[test]
    fn fault_that_changes_its_subject_does_not_wait_again() {
        let link = |to| Element::knet(&name("pve-01"), &name(to), 0);
        let bond = |node| Element::Iface(name(node), iface("bond0"));
        let flapping = |subject, peer| {
            vec![
                finding_of(KNET_LINK_FLAPPING, Severity::Warning, subject, "it flaps")
                    .showing_at([link(peer)]),
            ]
        };

        for (next, gap_s, is_due) in [
            (flapping(Element::Network(0), "pve-02"), 0, true),
            (flapping(bond("pve-02"), "pve-02"), 0, true),
            (flapping(bond("pve-03"), "pve-03"), 0, false),
            (flapping(Element::Network(0), "pve-02"), 15, false),
        ] {
            let mut fixture = ClusterFixture::healthy();
            let (mut watch, mut problems) = (ProblemWatch::default(), Problems::default());
            let first = flapping(link("pve-02"), "pve-02");
            for (found, seconds) in [(&first, 45), (&Vec::new(), gap_s), (&next, 25)] {
                for _ in 0..seconds / 5 {
                    for step in watch.update(&problems, found, &fixture.scene()) {
                        problems.apply(&step);
                    }
                    fixture.advance_s(5);
                }
            }

            let record = problems.open_record_for(&next[0]).unwrap();
            assert_eq!(
                has_outlasted_delay(record, next.first(), fixture.now.unix_ms),
                is_due,
                "{next:?}"
            );
        }
    }
}
