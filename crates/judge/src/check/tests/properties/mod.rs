//! Property tests with random clusters and requests. The seeds are fixed.

mod by_hand;
mod ceph;
mod draw;
mod fault;
mod liar;
mod rename;
mod situation;
mod spoil;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use fastrand::Rng;

use super::*;
use crate::testing::node_name;
use facts::report::Family;
use fault::Injury;
use rename::Names;
use situation::{Device, Question, Rules, Situation, id_of};
use spoil::{Spoiling, Word};

/// Counts test cases by category, and keeps the shortest case of each as an example.
#[derive(Default)]
struct Table(BTreeMap<String, (u32, String)>);

impl Table {
    fn add(&mut self, row: String, case: String) {
        let (count, shortest) = self.0.entry(row).or_default();
        *count += 1;
        if shortest.is_empty() || case.len() < shortest.len() {
            *shortest = case;
        }
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|(row, (count, case))| writeln!(f, "{count:6}  {row}: {case}"))
    }
}

/// The number of cases to run: all with `QUORATE_LONG`, and otherwise a tenth.
fn case_count(cases: u32) -> u32 {
    match std::env::var_os("QUORATE_LONG") {
        Some(_) => cases,
        None => cases / 10,
    }
}

/// The sizes of cluster to run: all from 3 to `largest` with `QUORATE_LONG`, and otherwise the small
/// ones and the largest.
fn cluster_sizes(largest: u32) -> Vec<u32> {
    match std::env::var_os("QUORATE_LONG") {
        Some(_) => (3..=largest).collect(),
        None => (3..=9).chain([largest]).collect(),
    }
}

fn is_allowed(verdict: &Verdict) -> bool {
    matches!(verdict.answer, Answer::Go | Answer::Warn)
}

/// Puts an unlocated qdevice outside the cluster, if the verdict warns that it assumes so.
fn as_warned(mut situation: Situation, verdict: &Verdict) -> Situation {
    let is_warned = against(verdict).contains(&ReasonKind::QdevicePlaceUnknown);
    if situation.device == Device::Somewhere && is_warned {
        situation.device = Device::External;
    }
    situation
}

/// Returns the kinds of the verdict's reasons that are more serious than a note.
fn against(verdict: &Verdict) -> BTreeSet<ReasonKind> {
    let reasons = verdict.reasons.iter();
    let weighs = reasons.filter(|reason| reason.answer > Answer::Go);
    weighs.map(|reason| reason.kind).collect()
}

fn named(verdict: &Verdict) -> String {
    let kinds = against(verdict).into_iter();
    let names: Vec<&str> = kinds.map(ReasonKind::name).collect();
    names.join(", ")
}

/// Returns the node id and kind of each piece of data that the verdict cites as evidence.
fn rests_on(verdict: &Verdict) -> Vec<(u32, Family)> {
    let quoted = verdict.reasons.iter().flat_map(|reason| &reason.evidence);
    let reading = |seen: &ReasonEvidence| (id_of(&seen.node), seen.family);
    quoted.map(reading).collect()
}

/// Picks how to corrupt a report: the reporting node, the method, and the node that a false
/// statement is about.
fn spoiling(
    random: &mut Rng,
    situation: &Situation,
    question: &Question,
    before: &Verdict,
) -> (u32, Spoiling, u32) {
    let quoted = rests_on(before);
    let (node, how) = if !quoted.is_empty() && random.bool() {
        let (node, family) = quoted[random.usize(..quoted.len())];
        (node, Spoiling::of(random, family))
    } else {
        let node = random.u32(1..=situation.nodes);
        (node, Spoiling::random(random))
    };
    let missed: Vec<u32> = situation.silent.union(&situation.away).copied().collect();
    let asked: Vec<u32> = question.nodes.iter().copied().collect();
    let other = match random.u32(0..3) {
        0 if !missed.is_empty() => missed[random.usize(..missed.len())],
        1 => asked[random.usize(..asked.len())],
        _ => random.u32(1..=situation.nodes),
    };
    (node, how, other)
}

#[test]
fn corrupting_a_report_never_turns_a_verdict_into_go() {
    let mut random = Rng::with_seed(6);
    let (mut tried, mut made) = (0, Table::default());
    let cases = case_count(1_000);
    for _ in 0..cases {
        let situation = draw::anything(&mut random);
        let question = draw::question(&mut random, &situation);
        let truth = situation.fixture();
        let before = question.ask(&truth);
        if before.answer == Answer::Go {
            continue;
        }
        for _ in 0..4 {
            let (node, how, other) = spoiling(&mut random, &situation, &question, &before);
            // If the qnetd's location is unknown, a node that claims to run it adds information and
            // contradicts nobody.
            let is_news = situation.device == Device::Somewhere
                && matches!(how, Spoiling::Contradict(Word::QnetdToo));
            // Flipping a wrong `quorate` flag makes the node agree with the others again.
            let is_mended = matches!(how, Spoiling::Contradict(Word::Quorate))
                && situation.has(|fault| matches!(fault, Injury::SaysNoQuorum(on) if *on == node));
            if !situation.is_reporting(node) || is_news || is_mended {
                continue;
            }
            tried += 1;
            let mut fixture = truth.clone();
            how.spoil(&mut random, &mut fixture, node, other);
            if question.ask(&fixture).answer == Answer::Go {
                let is_own = question.nodes.contains(&node);
                let whose = if is_own { "its own" } else { "another's" };
                let row = format!("{} [{}] {how:?}, {whose}", before.answer, named(&before));
                made.add(
                    row,
                    format!("{node} of {other}; {question:?}; {situation:?}"),
                );
            }
        }
    }
    println!("{tried} readings were spoiled where it was no GO");
    assert!(made.is_empty(), "made a GO:\n{made}");
    assert!(tried > cases * 2, "{tried}");
}

#[test]
fn lost_readings_never_lift_a_refusal() {
    let mut random = Rng::with_seed(12);
    for _ in 0..case_count(100) {
        let (situation, target) = draw::everyday(&mut random);
        let question = Question::of(target, draw::action(&mut random));
        let fixture = situation.fixture();
        let verdict = question.ask(&fixture);

        let answers = question.ceph.answers(&fixture.scene(), &verdict.request);
        let scene = fixture.scene().with_ceph_answers(&answers);
        lost_readings::check_losses(&scene, &verdict, 10);
    }
}

#[test]
fn allowed_request_leaves_enough_votes() {
    let mut random = Rng::with_seed(7);
    let (mut answers, mut wrong) = (BTreeMap::<Answer, u32>::new(), Table::default());
    let mut by_tie_breaker = 0;
    let cases = case_count(3_000);
    for _ in 0..cases {
        let situation = draw::anything(&mut random);
        let question = draw::question(&mut random, &situation);
        let verdict = question.ask(&situation.fixture());
        *answers.entry(verdict.answer).or_default() += 1;
        if !is_allowed(&verdict) {
            continue;
        }
        let situation = as_warned(situation, &verdict);
        let case = || format!("{}; {question:?}; {situation:?}", verdict.sentence());

        // A reload of unchanged files takes no vote. On all nodes, only that is judged, with a warning.
        let is_everywhere = (1..=situation.nodes).all(|id| question.nodes.contains(&id));
        if question.action == Action::Network && is_everywhere {
            let is_warned = against(&verdict).contains(&ReasonKind::NetworkWaits);
            assert!(is_warned, "{}", case());
            continue;
        }

        let is_enough = by_hand::enough_stay(&situation, &question.nodes);
        // The test's own vote count ignores the tie-breaker, which keeps one half quorate with too
        // few votes.
        let by_tie = situation.rules == Rules::TieBreaker && verdict.answer == Answer::Warn;
        if !is_enough && by_tie {
            by_tie_breaker += 1;
        } else if !is_enough {
            wrong.add(format!("{}, by hand", verdict.answer), case());
        }
        if !by_hand::machine_confirms(&situation, &question.nodes) {
            wrong.add(format!("{}, by the machine", verdict.answer), case());
        }
    }
    println!(
        "answers, each GO and WARN counted again: {answers:?}; {by_tie_breaker} by the tie-breaker"
    );
    assert!(wrong.is_empty(), "too few votes:\n{wrong}");
    assert!(answers[&Answer::Go] > cases / 10, "{answers:?}");
}

#[test]
fn renaming_nodes_does_not_change_verdicts() {
    let mut random = Rng::with_seed(8);
    let mut answers = BTreeMap::<Answer, u32>::new();
    for _ in 0..case_count(500) {
        let situation = draw::anything(&mut random);
        let question = draw::question(&mut random, &situation);
        let fixture = situation.fixture();
        let judge = |names: &Names| {
            let fixture = names.fixture(&situation, &fixture);
            question.ask_by(&fixture, |id| names.of(id))
        };
        let one = judge(&Names::as_they_are(situation.nodes));
        let two = judge(&Names::random(&mut random, situation.nodes));
        let weighed = |verdict: &Verdict| {
            let reasons = verdict.reasons.iter();
            let mut all: Vec<(ReasonKind, Answer)> =
                reasons.map(|it| (it.kind, it.answer)).collect();
            all.sort_unstable();
            (verdict.answer, all)
        };
        assert_eq!(weighed(&one), weighed(&two), "{question:?}; {situation:?}");
        *answers.entry(one.answer).or_default() += 1;
    }
    println!("the same under other names: {answers:?}");
    assert_eq!(answers.len(), 4, "{answers:?}");
}

#[test]
fn healthy_cluster_of_any_size_is_go() {
    let mut random = Rng::with_seed(9);
    let mut answers = BTreeMap::<Answer, u32>::new();
    for nodes in cluster_sizes(32) {
        for (device, is_one_link) in [
            (Device::None, false),
            (Device::None, true),
            (Device::External, false),
            (Device::External, true),
        ] {
            let situation = Situation {
                device,
                is_one_link,
                ..Situation::nothing_wrong(nodes)
            };
            let question = Question::of(random.u32(1..=nodes), draw::action(&mut random));
            let verdict = question.ask(&situation.fixture());
            let actual = (verdict.answer, against(&verdict));
            let expect = (Answer::Go, BTreeSet::new());
            assert_eq!(actual, expect, "{situation:?}: {}", verdict.sentence());
            // With three or four votes, a reboot never leaves a spare one.
            let mut kinds = verdict.reasons.iter().map(|reason| reason.kind);
            let is_reported = kinds.any(|kind| kind == ReasonKind::OneMore);
            assert_eq!(
                is_reported,
                !by_hand::has_margin(&situation),
                "{situation:?}"
            );
            *answers.entry(verdict.answer).or_default() += 1;
        }
    }
    println!("nothing wrong: {answers:?}");
}

#[test]
fn only_harmless_requests_are_allowed() {
    let mut random = Rng::with_seed(10);
    let mut harmless = BTreeMap::<Answer, u32>::new();
    let (mut harmful, mut let_go) = (Table::default(), Table::default());
    let mut refused = Table::default();
    let cases = case_count(800);
    for _ in 0..cases {
        let (situation, target) = draw::everyday(&mut random);
        let question = Question {
            ceph: draw::ceph_reply(&mut random),
            ..Question::of(target, draw::action(&mut random))
        };
        let verdict = question.ask(&situation.fixture());
        let situation = as_warned(situation, &verdict);
        let case = || format!("{question:?}; {situation:?}");
        if let Some(harm) = by_hand::harm(&situation, &question) {
            harmful.add(format!("{harm}: {}", verdict.answer), String::new());
            if is_allowed(&verdict) {
                let_go.add(format!("{}, though {harm}", verdict.answer), case());
            }
        } else if by_hand::gap(&situation, &question).is_none() {
            *harmless.entry(verdict.answer).or_default() += 1;
            let heavy = verdict.reasons.iter();
            let heavy = heavy.filter(|reason| reason.answer > Answer::Warn);
            for reason in heavy {
                let row = format!("{}, {}", verdict.answer, reason.kind.name());
                refused.add(row, case());
            }
        }
    }
    let all: u32 = harmless.values().sum();
    let allowed = [Answer::Go, Answer::Warn].map(|answer| harmless.get(&answer).copied());
    let allowed: u32 = allowed.into_iter().flatten().sum();
    println!("harmless: {allowed} of {all} allowed, {harmless:?}\n{harmful}");
    assert!(let_go.is_empty(), "allowed what does harm:\n{let_go}");
    assert!(refused.is_empty(), "refused what does no harm:\n{refused}");
    assert!(allowed * 100 >= all * 95, "{allowed} of {all}");
    assert!(all > cases / 8 * 3, "{all}");
}

#[test]
fn reboot_in_two_node_cluster_is_allowed_only_if_quorum_survives() {
    let devices = [
        Device::None,
        Device::External,
        Device::Somewhere,
        Device::Mute,
        Device::On(1),
        Device::On(2),
    ];
    let plain = devices.map(|device| (device, Rules::Plain));
    let mut answers = BTreeMap::new();
    for (device, rules) in plain.into_iter().chain([(Device::None, Rules::TwoNode)]) {
        let situation = Situation {
            device,
            rules,
            ..Situation::nothing_wrong(2)
        };
        let question = Question::of(1, Action::Reboot);
        let verdict = question.ask(&situation.fixture());
        let situation = as_warned(situation, &verdict);
        let is_kept = by_hand::machine_confirms(&situation, &question.nodes);
        assert_eq!(
            is_allowed(&verdict),
            is_kept,
            "{}; {situation:?}",
            verdict.sentence()
        );
        answers.insert(format!("{device:?}, {rules:?}"), verdict.answer);
    }
    println!("two nodes: {answers:?}");
}

#[test]
fn stored_inputs_reproduce_the_verdict() {
    let mut random = Rng::with_seed(11);
    let mut answers = BTreeMap::<Answer, u32>::new();
    for _ in 0..case_count(300) {
        let situation = draw::anything(&mut random);
        let question = draw::question(&mut random, &situation);
        let fixture = situation.fixture();
        let found = fixture.problems();
        let nodes = question.nodes.iter().copied().map(node_name);
        let request = Request::of_nodes(nodes, question.action);
        let basis = Basis {
            cluster: fixture.cluster.clone(),
            now: fixture.now,
            thresholds: Arc::new(fixture.thresholds.clone()),
            site: Arc::new(fixture.site.clone()),
            maintenances: fixture.maintenances.clone().map(Arc::new),
            ceph_answers: question.ceph.answers(&fixture.scene(), &request),
            found: Arc::new(found),
            request,
            is_holder: question.is_holder,
        };
        let given = question.ask(&fixture);
        assert_eq!(basis.judge(), given, "{question:?}; {situation:?}");
        let inputs = (
            &basis.cluster,
            &basis.thresholds,
            &basis.site,
            &basis.maintenances,
            &basis.ceph_answers,
        );
        let json = serde_json::to_value(inputs).unwrap();
        let mut again = basis.clone();
        (
            again.cluster,
            again.thresholds,
            again.site,
            again.maintenances,
            again.ceph_answers,
        ) = serde_json::from_value(json).unwrap();
        let mut found = rule::findings(&again.scene());
        for (new, old) in found.iter_mut().zip(basis.found.iter()) {
            (new.problem, new.acceptance) = (old.problem, old.acceptance.clone());
        }
        again.found = Arc::new(found);
        assert_eq!(again.judge(), given, "{question:?}; {situation:?}");
        *answers.entry(given.answer).or_default() += 1;
    }
    println!("judged again: {answers:?}");
    assert_eq!(answers.len(), 4, "{answers:?}");
}
