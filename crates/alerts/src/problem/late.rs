//! History that arrives late: journal lines that nodes wrote while they were disconnected. They are
//! reported as one problem in the past tense, which closes once no more lines arrive.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use facts::name::list::listed;

use super::{Assignment, ProblemDetails, ProblemStep, ProblemTransition, Problems};
use facts::journal::{JournalEvent, Meaning};
use facts::name::NodeName;
use facts::text::counted;
use health::element::Element;
use health::words::{News, Step, clock};
use judge::finding::Severity;
use judge::rule::names::{LATE_HISTORY as RULE, NODE_LEFT, NODE_SHUTTING_DOWN, NODE_SILENT};

/// A journal line that is older than this when it arrives is history.
pub const LATE_MS: i64 = 300_000;
/// The time in which the problem about a shutdown opens. The node logs its first lines before that
/// (recording `rollout-node-stays-away`).
const SHUTDOWN_SHOWS_MS: i64 = 10_000;
/// The number of late lines that a problem records. Beyond it, only a node's first line of each
/// kind is recorded.
const MAX_RECORDED: u64 = 40;

/// Returns the phrase that follows the node names in the summary, such as `lost quorum`. `None` if
/// the event is not worth reporting late.
fn phrase_for(meaning: &Meaning) -> Option<&'static str> {
    Some(match meaning {
        Meaning::WatchdogRanOut => "let the HA watchdog expire",
        Meaning::FencesItself => "gave up the HA lock to be fenced",
        Meaning::EndedAbruptly => "went down without a shutdown",
        Meaning::Fencing => "saw a node fenced",
        Meaning::QuorumLost => "lost quorum",
        Meaning::Started => "restarted",
        Meaning::WatchdogNear => "nearly let the HA watchdog expire",
        Meaning::HaLockLost => "lost the HA lock",
        Meaning::TokenLost => "lost corosync's token",
        Meaning::CorosyncPaused => "did not let corosync run in time",
        Meaning::PeerUnreachable => "lost all corosync links to a peer",
        Meaning::CardHung => "had a network card that hung",
        Meaning::CarrierLost => "had a network card that lost its carrier",
        Meaning::QdeviceLost => "lost the qdevice",
        // A container's bond logs the same lines as the node's, so a bond's lines are left out too.
        _ => return None,
    })
}

/// One journal line that arrived late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LateLine {
    pub node: NodeName,
    /// The time of the line, by the collector's wall clock.
    pub at_unix_ms: i64,
    pub what: Meaning,
    /// The line's program and message: `corosync: [QUORUM] This node is …`.
    pub words: String,
}

/// The meaning of a line and its time by the node's clock. `None` if it is not worth reporting
/// late.
pub fn reportable_event(line: &JournalEvent) -> Option<(Meaning, i64)> {
    let meaning = line.meaning.as_ref()?;
    phrase_for(meaning)?;
    Some((meaning.clone(), line.time?.as_millisecond()))
}

/// A summary of the journal events that arrived late.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    who: BTreeMap<Meaning, BTreeSet<NodeName>>,
    first_unix_ms: Option<i64>,
    last_unix_ms: Option<i64>,
    /// The number of lines recorded.
    pub told: u64,
}

impl History {
    pub(super) fn add(&mut self, node: &NodeName, what: &Meaning, at_unix_ms: i64) {
        self.who
            .entry(what.clone())
            .or_default()
            .insert(node.clone());

        let first = self.first_unix_ms.unwrap_or(at_unix_ms);
        self.first_unix_ms = Some(first.min(at_unix_ms));
        self.last_unix_ms = self.last_unix_ms.max(Some(at_unix_ms));
        self.told = self.told.saturating_add(1);
    }

    /// Whether this kind of event is already recorded for the line's node.
    fn contains(&self, late: &LateLine) -> bool {
        let who = self.who.get(&late.what);
        who.is_some_and(|nodes| nodes.contains(&late.node))
    }

    /// Names the worst event, and counts the other kinds. The problem's page lists them all.
    pub(super) fn news(&self) -> News {
        let Some((worst, nodes)) = self.who.first_key_value() else {
            return News::default();
        };

        let (what, time) = (
            phrase_for(worst).unwrap_or_default(),
            self.first_unix_ms.unwrap_or_default(),
        );
        let further = match self.who.len() - 1 {
            0 => String::new(),
            more => format!(", with {}", counted(more, "other kind") + " of event"),
        };
        let cause = format!(
            "reported late: {} {what} at about {}{further}",
            listed(nodes),
            clock(time)
        );
        News {
            step: Some(Step::Look(
                "It is over. `quorate why` tells what happened.".to_owned(),
            )),
            ..cause.into()
        }
    }
}

/// Whether some problem has this line already.
pub fn is_recorded(problems: &Problems, line: &LateLine) -> bool {
    problems.open().chain(problems.closed()).any(|record| {
        let history = &record.history;
        let period = history.first_unix_ms..=history.last_unix_ms;
        history.contains(line) && period.contains(&Some(line.at_unix_ms))
    })
}

/// Whether the node was reported missing between this line and `until_unix_ms`. A collector that restarts
/// soon after a crash must not report it a second time.
pub fn was_missed(problems: &Problems, line: &LateLine, until_unix_ms: i64) -> bool {
    problems.records().any(|record| {
        [NODE_LEFT, NODE_SILENT].contains(&record.rule)
            && record.subject.node() == Some(&line.node)
            && (line.at_unix_ms..until_unix_ms).contains(&record.since_unix_ms())
    })
}

/// Whether every reboot writes such a line, and the node was seen to shut down then. A node that stays off
/// for a while sends its last lines late (recording `rollout-node-stays-away`).
fn is_part_of_reboot(problems: &Problems, line: &LateLine) -> bool {
    use Meaning::{CarrierLost, PeerUnreachable, QdeviceLost, QuorumLost, Started, TokenLost};
    let is_usual = matches!(
        line.what,
        QuorumLost | Started | TokenLost | PeerUnreachable | CarrierLost | QdeviceLost
    );

    is_usual
        && problems.records().any(|record| {
            let began_ms = record.since_unix_ms().saturating_sub(SHUTDOWN_SHOWS_MS);
            let period = began_ms..=record.closed_unix_ms.unwrap_or(i64::MAX);
            record.rule == NODE_SHUTTING_DOWN
                && record.subject.node() == Some(&line.node)
                && period.contains(&line.at_unix_ms)
        })
}

/// Returns the problem transitions that record the `late` journal lines, in the order to store
/// them.
pub fn steps(problems: &Problems, late: &[LateLine], now_unix_ms: i64) -> Vec<ProblemTransition> {
    let late = Vec::from_iter(
        late.iter()
            .filter(|line| !is_part_of_reboot(problems, line)),
    );
    if late.is_empty() {
        return Vec::new();
    }

    let mut steps = Vec::new();
    let open = problems.open().find(|open| open.rule == RULE);
    let (record, assignment, mut history) = match open {
        Some(open) => (open.id, open.assignment, open.history.clone()),
        None => {
            let text = "late events are arriving from the time without a connection";
            steps.push(ProblemStep::Opened {
                rule: RULE,
                subject: Element::Cluster,
                // It is over, so it must wake nobody. What still lasts has a problem of its own.
                details: ProblemDetails::new(Severity::Warning, text),
            });
            let assignment = Assignment::first(problems.last + 1);
            (problems.last_record + 1, assignment, History::default())
        }
    };

    for line in late {
        if history.told >= MAX_RECORDED && history.contains(line) {
            continue;
        }
        history.add(&line.node, &line.what, line.at_unix_ms);
        steps.push(ProblemStep::Told {
            happened_unix_ms: line.at_unix_ms,
            node: line.node.clone(),
            what: line.what.clone(),
            words: line.words.clone(),
        });
    }

    let transitions = steps.into_iter().map(|step| ProblemTransition {
        record,
        assignment,
        at_unix_ms: now_unix_ms,
        step,
    });
    transitions.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::{CloseReason, ProblemWatch};
    use expect_test::expect;
    use judge::testing::{ClusterFixture, name};

    const AT: i64 = 1_800_000_000_000;

    fn late_line(node: &str, after_s: i64, what: Meaning) -> LateLine {
        LateLine {
            node: name(node),
            at_unix_ms: AT + after_s * 1_000,
            what,
            words: "corosync: words".to_owned(),
        }
    }

    fn apply(problems: &mut Problems, steps: &[ProblemTransition]) {
        steps.iter().for_each(|step| problems.apply(step));
    }

    #[test]
    fn late_events_form_one_problem() {
        let mut problems = Problems::default();
        let first = [
            late_line("pve-02", 60, Meaning::QuorumLost),
            late_line("pve-01", 58, Meaning::QuorumLost),
        ];
        let steps = super::steps(&problems, &first, AT + 3_600_000);
        apply(&mut problems, &steps);
        let more = [late_line("pve-03", 0, Meaning::CarrierLost)];
        let steps = super::steps(&problems, &more, AT + 3_601_000);
        apply(&mut problems, &steps);
        let open: Vec<_> = problems.open().collect();
        assert_eq!(open.len(), 1);
        assert_eq!(open[0].details.severity, Severity::Warning);
        expect!["reported late: pve-01, pve-02 lost quorum at about 2027-01-15 08:00 UTC, with 1 other kind of event"].assert_eq(&open[0].details.news.to_string());
        let lines: Vec<i64> = open[0].lines.iter().map(|line| line.at_unix_ms).collect();
        assert!(lines.is_sorted(), "{lines:?}");
    }

    #[test]
    fn problem_closes_when_no_more_late_events_arrive() {
        let mut fixture = ClusterFixture::healthy();
        let (mut problems, mut watch) = (Problems::default(), ProblemWatch::default());
        let steps = super::steps(&problems, &[late_line("pve-01", 0, Meaning::Started)], AT);
        apply(&mut problems, &steps);
        assert!(watch.update(&problems, &[], &fixture.scene()).is_empty());
        fixture.advance_s(20);
        let more = [late_line("pve-02", 0, Meaning::Started)];
        let steps = super::steps(&problems, &more, AT);
        apply(&mut problems, &steps);
        assert!(watch.update(&problems, &[], &fixture.scene()).is_empty());
        fixture.advance_s(20);
        assert!(watch.update(&problems, &[], &fixture.scene()).is_empty());
        fixture.advance_s(20);
        let over = watch.update(&problems, &[], &fixture.scene());
        assert!(matches!(
            over[0].step,
            ProblemStep::Closed {
                why: CloseReason::AllTold,
                ..
            }
        ));
    }

    #[test]
    fn capped_flood_of_late_events_still_lists_every_node() {
        let flood: Vec<LateLine> = (0..10_000)
            .map(|number| late_line("pve-01", number, Meaning::CarrierLost))
            .chain([late_line("pve-08", 0, Meaning::CarrierLost)])
            .collect();
        let steps = super::steps(&Problems::default(), &flood, AT);
        assert_eq!(steps.len() as u64, 1 + MAX_RECORDED + 1);
        let mut problems = Problems::default();
        apply(&mut problems, &steps);
        let open = problems.open().next().unwrap();
        expect!["reported late: pve-01, pve-08 had a network card that lost its carrier at about 2027-01-15 08:00 UTC"].assert_eq(&open.details.news.to_string());
    }

    #[test]
    fn bond_lines_open_no_problem() {
        assert_eq!(phrase_for(&Meaning::NoActivePort), None);
        assert_eq!(phrase_for(&Meaning::PortLost), None);
    }
}
