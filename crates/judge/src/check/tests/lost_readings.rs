//! The loss of a reading never turns NO-GO into GO, and an answer that it changes names it.
//!
//! Every refusal in the tests of checks is checked with a few losses, and so are random clusters and the
//! simulated sites with their faults. With `QUORATE_LONG`, the sites get every loss. That is about 600
//! for each verdict, which would take hours for the others.

use std::sync::Arc;

use fastrand::Rng;
use serde_json::Value;

use super::*;
use health::cluster::limit_ms;
use health::world::input::Input;

#[derive(Debug, Clone, Copy)]
enum Loss {
    Failed,
    Stale,
    NeverSent,
    /// The part at this index is unreadable. The index wraps around.
    Partial(usize),
}

/// The number of different parts of a reading that a long run removes.
const PARTS: usize = 6;

pub(super) fn is_long() -> bool {
    std::env::var_os("QUORATE_LONG").is_some()
}

/// Checks a verdict of the tests of checks, if it is a refusal.
pub(super) fn check_refusal(scene: &Scene<'_>, verdict: &Verdict) {
    if verdict.answer == Answer::NoGo {
        check_losses(scene, verdict, if is_long() { 20 } else { 1 });
    }
}

impl Loss {
    fn all() -> Vec<Self> {
        let mut losses = vec![Self::Failed, Self::Stale, Self::NeverSent];
        losses.extend((0..PARTS).map(Self::Partial));
        losses
    }
}

/// Loses readings, one at a time: `samples` random ones, and those that the verdict quotes.
pub(super) fn check_losses(scene: &Scene<'_>, before: &Verdict, samples: usize) {
    let mut random = Rng::with_seed(before.sentence().bytes().map(u64::from).sum());
    let losses = Loss::all();

    let mut cases = Vec::new();
    for node in chosen_nodes(scene, before) {
        for &family in Family::ALL {
            cases.extend(losses.iter().map(|loss| (node, family, *loss)));
        }
    }
    random.shuffle(&mut cases);
    cases.truncate(samples);
    let found = rule::findings(scene);
    for reason in before.reasons_for(Answer::NoGo) {
        let causes = found.iter().filter(|it| Some(it.rule) == reason.rule);
        let of_causes = causes
            .flat_map(|it| &it.evidence)
            .map(|it| (&it.node, it.family));
        for (node, family) in reason
            .evidence
            .iter()
            .map(|it| (&it.node, it.family))
            .chain(of_causes)
        {
            cases.push((node, family, losses[random.usize(..4)]));
        }
    }

    for (node, family, loss) in cases {
        check_reading(scene, &[before], node, family, &[loss]);
    }
}

/// Loses every reading of the nodes that matter to these verdicts, in every way.
pub(super) fn check_every_loss(scene: &Scene<'_>, verdicts: &[Verdict]) {
    for node in scene.cluster.nodes.keys() {
        let mut concerned = Vec::from_iter(verdicts);
        concerned.retain(|verdict| chosen_nodes(scene, verdict).contains(node));
        if concerned.is_empty() {
            continue;
        }

        for &family in Family::ALL {
            check_reading(scene, &concerned, node, family, &Loss::all());
        }
    }
}

/// Asks for the verdicts again after each of these losses of one reading. The rules take most of
/// the time, so they run once for all verdicts, and once for losses that leave the same fact.
fn check_reading(
    scene: &Scene<'_>,
    verdicts: &[&Verdict],
    node: &NodeName,
    family: Family,
    losses: &[Loss],
) {
    let mut tried = Vec::new();
    for &loss in losses {
        let Some(cluster) = without(scene, node, family, loss) else {
            continue;
        };
        let left = cluster.nodes[node].held(family).cloned();
        if tried.contains(&left) {
            continue;
        }
        tried.push(left);

        let scene = Scene::new(&cluster, scene.now, scene.world().thresholds, scene.site)
            .with_maintenances(scene.maintenances)
            .with_ceph_answers(scene.ceph_answers);
        let found = rule::findings(&scene);

        for before in verdicts {
            let after = check(&scene, &found, &before.request);
            let is_lifted = before.answer == Answer::NoGo && after.answer == Answer::Go;
            let is_unexplained = after.answer != before.answer && !names(&after, node, family);
            assert!(
                !is_lifted && !is_unexplained,
                "{family:?} of {node} is {loss:?}:\n{}\n{}",
                before.sentence(),
                after.sentence()
            );
        }
    }
}

/// Returns the targets, the nodes that the verdict's objections quote, and the first other node.
fn chosen_nodes<'a>(scene: &Scene<'a>, verdict: &'a Verdict) -> BTreeSet<&'a NodeName> {
    let mut nodes = BTreeSet::from_iter(&verdict.request.nodes);
    for reason in verdict
        .reasons
        .iter()
        .filter(|reason| reason.answer > Answer::Go)
    {
        nodes.extend(reason.evidence.first().map(|seen| &seen.node));
        nodes.extend(reason.subject.nodes());
    }

    let other = scene
        .cluster
        .nodes
        .keys()
        .find(|name| !nodes.contains(name));
    nodes.extend(other);
    nodes
}

fn without(
    scene: &Scene<'_>,
    node: &NodeName,
    family: Family,
    loss: Loss,
) -> Option<health::cluster::Cluster> {
    let mut seen = scene.node(node)?.node.seen.clone();
    let facts = Arc::make_mut(&mut seen.facts);
    let held = facts.get_mut(&family)?;
    match loss {
        Loss::Failed => held.fact = Arc::new(family.failed(ReadError::other("it failed"))),
        Loss::Stale => held.read_at_ms -= limit_ms(family).cast_signed() + 1,
        // Such a reading does not exist yet, so it cannot be lost.
        Loss::NeverSent if Input::of(family).is_sent_late => return None,
        Loss::NeverSent => drop(facts.remove(&family)),
        Loss::Partial(index) => held.fact = Arc::new(without_part(&held.fact, index)?),
    }

    let mut cluster = scene.cluster.clone();
    cluster.apply(node, seen, scene.now);
    Some(cluster)
}

/// Removes one field or entry, and reports a problem. `None` if the fact cannot lack that part.
fn without_part(fact: &facts::report::Fact, index: usize) -> Option<facts::report::Fact> {
    let family = fact.family();
    let Reading::Known { mut value, at, .. } = fact.to_json() else {
        return None;
    };

    match &mut value {
        // These sources are read as a whole, or fail.
        _ if Input::of(family).has_lasting_problems => return None,
        Value::Array(entries) => drop(entries.remove(index.checked_rem(entries.len())?)),
        Value::Object(fields) => {
            let index = index.checked_rem(fields.len())?;
            match fields.values_mut().nth(index)? {
                Value::Array(entries) => entries.clear(),
                Value::Object(entries) if index % 2 == 0 => entries.clear(),
                field => *field = Value::Null,
            }
        }
        _ => return None,
    }

    let problems = vec![ReadProblem::whole("a file", "it could not be read")];
    family.known(&value.to_string(), at, problems).ok()
}

/// Whether a reason names the reading, or the verdict lists it as not checked.
fn names(verdict: &Verdict, node: &NodeName, family: Family) -> bool {
    let name = Input::of(family).name;
    // An unreadable membership is how a dead pmxcfs shows, and the answer then names that cause.
    let dead_pmxcfs = format!("pmxcfs on {node} does not answer");
    let is_named = |text: String| {
        (text.contains(name) && text.contains(node.as_str()))
            || (family == Family::Members && text.contains(&dead_pmxcfs))
    };

    let reasons = verdict.reasons.iter().map(|reason| reason.news.to_string());
    reasons.chain(verdict.not_checked.clone()).any(is_named)
}

#[test]
fn advice_that_is_missing_is_not_checked() {
    let mut fixture = ordinary(4);
    fixture.edit_all(|_, report| {
        report.lldp = Reading::Failed(ReadError::timeout("stuck"));
        report.time = Reading::Failed(ReadError::timeout("stuck"));
        report.ovs = Reading::Absent;
    });

    let verdict = reboot(&fixture, "pve-02");
    assert_eq!(verdict.answer, Answer::Go);
    expect_test::expect!["the LLDP neighbours of pve-01..04"]
        .assert_eq(&verdict.not_checked.join("; "));
}

#[test]
fn target_without_processor_facts_is_unknown() {
    let mut fixture = ordinary(4);
    fixture.edit("pve-02", |report| {
        report.host = Reading::Failed(ReadError::timeout("stuck"));
    });

    let verdict = reboot(&fixture, "pve-02");
    assert_eq!(verdict.answer, Answer::Unknown);
    assert!(names(&verdict, &name("pve-02"), Family::Host));
}

#[test]
fn disagreeing_vote_counts_are_never_go() {
    for node in ["pve-02", "pve-03"] {
        let mut fixture = ordinary(5);
        fixture.edit(node, |report| {
            report.quorumtool = known(value(&mut report.corosync).clone());
        });
        assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);

        fixture.edit(node, |report| {
            let tool = value(&mut report.quorumtool);
            tool.total_votes = Some(4);
            tool.members.as_mut().unwrap().pop();
        });
        expect(
            &reboot(&fixture, "pve-03"),
            Answer::Warn,
            ReasonKind::ReadingMissing,
        );

        // A reading from before the last change of the membership is only outdated.
        for (seconds, answer) in [(-60, Answer::Go), (120, Answer::Warn)] {
            fixture.edit(node, |report| {
                if let Reading::Known { value, at, .. } = &mut report.quorumtool
                    && let Reading::Known { at: changed, .. } = &report.corosync
                {
                    value.ring_id = Some("9.9".to_owned());
                    *at = *changed + jiff::SignedDuration::from_secs(seconds);
                }
            });
            assert_eq!(reboot(&fixture, "pve-03").answer, answer);
        }

        // A number that the tool does not print contradicts nothing.
        fixture.edit(node, |report| {
            value(&mut report.quorumtool).total_votes = None
        });
        assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    }
}
