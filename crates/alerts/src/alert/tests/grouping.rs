//! Tests the path from findings through problems to alert messages: grouping under a cause must
//! never hide a worse effect.

use fastrand::Rng;

use super::*;
use crate::problem::ProblemWatch;
use judge::rule::{self, InMaintenance, RuleId, Urgency};
use judge::testing::{self, finding_of};

const EFFECT: &str = "the effect";
const CAUSE: &str = "the cause";

/// Runs findings through problems to alert messages, in virtual time and with one receiver.
pub(super) struct AlertPipeline {
    pub(super) cluster: testing::ClusterFixture,
    pub(super) watch: ProblemWatch,
    pub(super) chat: AlertHarness,
    /// The findings of the last run. A mute remembers their symptoms.
    findings: Vec<Finding>,
}

impl AlertPipeline {
    pub(super) fn new(cluster: &testing::ClusterFixture, route: Route) -> Self {
        let mut chat = AlertHarness::new(vec![route]);
        chat.now = cluster.now.unix_ms;
        Self {
            cluster: cluster.clone(),
            watch: ProblemWatch::default(),
            chat,
            findings: Vec::new(),
        }
    }

    /// Advances the clock by each of `pauses_s` and evaluates `findings` after each. Returns the
    /// messages that notify a person.
    pub(super) fn run(&mut self, findings: &[Finding], pauses_s: &[u64]) -> Vec<Message> {
        self.findings = findings.to_vec();
        for pause_s in pauses_s {
            self.cluster.advance_s(*pause_s);
            let scene = self.cluster.scene();
            for step in self.watch.update(&self.chat.problems, findings, &scene) {
                self.chat.problems.apply(&step);
            }
            self.chat.now = self.cluster.now.unix_ms;
            self.chat.decide_with(findings);
        }
        let sent = self
            .chat
            .newly_pending
            .drain(..)
            .map(|pending| pending.message);
        sent.filter(|sent| !matches!(sent.kind, MessageKind::Changed | MessageKind::Joined))
            .collect()
    }

    pub(super) fn mute_all(&mut self) {
        let open = self.chat.problems.open();
        for problem in Vec::from_iter(open.map(|record| record.assignment.problem)) {
            let muted = self.chat.mute_with(&self.findings, problem, 600 * MIN);
            assert!(matches!(muted, Ok(()) | Err(MuteRefusal::ResetPending(_))));
        }
    }
}

/// Builds two findings: a cause on pve-02, and its effect on pve-01.
fn cause_and_effect(cause: (RuleId, Severity), effect: (RuleId, Severity)) -> [Finding; 2] {
    let (going, staying) = (Element::Node(node("pve-02")), Element::Node(node("pve-01")));
    let link = Element::Knet {
        from: node("pve-01"),
        to: node("pve-02"),
        link: 0,
    };
    [
        finding_of(cause.0, cause.1, going.clone(), CAUSE).causing([going, link.clone()]),
        finding_of(effect.0, effect.1, staying, EFFECT).showing_at([link]),
    ]
}

fn rules_with_findings() -> impl Iterator<Item = RuleId> {
    let rules = rule::all();
    rules.filter(|rule| *rule != rule::names::LATE_HISTORY)
}

const SEVERITIES: [Severity; 3] = [Severity::Info, Severity::Warning, Severity::Critical];

#[test]
fn urgent_finding_is_sent_under_any_cause() {
    let cluster = testing::ClusterFixture::with_nodes(2);
    let mut random = Rng::with_seed(40);
    for effect in rules_with_findings().filter(|rule| rule.urgency == Urgency::AtOnce) {
        for cause in rules_with_findings().filter(|cause| *cause != effect) {
            for severity in SEVERITIES {
                let mut both = cause_and_effect((cause, severity), (effect, Severity::Critical));
                let mut pipeline = AlertPipeline::new(&cluster, route(&["chat"]));
                let history = random.u8(0..5);
                if history < 3 {
                    pipeline.run(&both[..1], &[0, 4, 61]);
                }
                match history {
                    1 | 2 => pipeline.mute_all(),
                    3 => both[0].delay = health::world::delay::Delay::timer(90_000),
                    _ => {}
                }
                let sent = pipeline.run(&both, &[0, 3, 2]);
                let has_effect = |sent: &Message| {
                    sent.severity == Severity::Critical && sent.text().contains(EFFECT)
                };
                assert!(
                    sent.iter().any(has_effect),
                    "{effect} under {severity} {cause}, history {history}: {sent:#?}"
                );
            }
        }
    }
}

#[test]
fn message_is_about_the_critical_effect_if_its_cause_is_milder() {
    let cluster = testing::ClusterFixture::with_nodes(2);
    let mut random = Rng::with_seed(41);
    let records = rules_with_findings().filter(|rule| rule.maintenance != InMaintenance::Plan);
    let records: Vec<RuleId> = records.collect();
    let effects: Vec<&RuleId> = records
        .iter()
        .filter(|rule| rule.urgency > Urgency::WeakPoint)
        .collect();
    let pairs = records
        .iter()
        .map(|cause| (*cause, **random.choice(&effects).unwrap()));
    let mut pairs: Vec<_> = pairs.collect();
    pairs.extend(
        effects
            .iter()
            .map(|effect| (*random.choice(&records).unwrap(), **effect)),
    );
    for (cause, effect) in pairs.into_iter().filter(|(cause, effect)| cause != effect) {
        for route_severity in [Severity::Warning, Severity::Critical] {
            let severity = *random.choice(&SEVERITIES[..2]).unwrap();
            let both = cause_and_effect((cause, severity), (effect, Severity::Critical));
            let route = Route {
                severity: route_severity,
                ..route(&["chat"])
            };
            let mut pipeline = AlertPipeline::new(&cluster, route);
            if random.bool() {
                pipeline.run(&both[..1], &[0, 4, 61]);
            }
            let sent = pipeline.run(&both, &[0, 3, 17]);
            let last = sent
                .last()
                .unwrap_or_else(|| panic!("{effect} under {cause} is not sent"));
            assert_eq!(
                (last.severity, last.rule.as_str()),
                (Severity::Critical, effect.name),
                "under {cause}"
            );
            assert!(last.text().contains(CAUSE), "{effect} under {cause}");
        }
    }
}

#[test]
fn end_of_the_worst_effect_is_sent_while_its_cause_remains() {
    let cause = (judge::rule::names::ROUTE_DIVERTED, Severity::Warning);
    let both = cause_and_effect(cause, (judge::rule::names::QUORUM_LOST, Severity::Critical));
    let mut pipeline =
        AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route(&["chat"]));
    let mut run = |findings: &[Finding]| -> Vec<(MessageKind, Severity)> {
        let sent = pipeline.run(findings, &[0, 4, 61, 301]);
        sent.iter().map(|sent| (sent.kind, sent.severity)).collect()
    };
    assert_eq!(run(&both[..1]), [(MessageKind::Opened, Severity::Warning)]);
    for _ in 0..2 {
        assert_eq!(run(&both), [(MessageKind::Worse, Severity::Critical)]);
        let remains = [
            (MessageKind::Over, Severity::Critical),
            (MessageKind::Again, Severity::Warning),
        ];
        assert_eq!(run(&both[..1]), remains);
    }
    assert_eq!(run(&[]), [(MessageKind::Over, Severity::Warning)]);
}

#[test]
fn muting_a_cause_also_mutes_its_minor_effects() {
    let cause = judge::rule::names::SWITCH_DOWN;
    let effect = (judge::rule::names::KNET_NETWORK_DOWN, Severity::Critical);
    let both = cause_and_effect((cause, Severity::Critical), effect);
    let mut pipeline =
        AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route(&["chat"]));
    pipeline.run(&both[..1], &[0, 4]);
    pipeline.mute_all();
    assert_eq!(pipeline.run(&both, &[0, 4, 61]), []);
}

#[test]
fn cluster_wide_quorum_loss_notifies_again_after_partial_loss() {
    let lost = (judge::rule::names::QUORUM_LOST, Severity::Critical);
    let mut both = cause_and_effect(lost, lost);
    both[0].subject = Element::Cluster;
    let mut pipeline =
        AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route(&["chat"]));
    assert_eq!(pipeline.run(&both[1..], &[0, 4, 61]).len(), 1);
    let sent = pipeline.run(&both, &[0, 4]);
    assert_eq!(
        Vec::from_iter(sent.iter().map(|sent| sent.kind)),
        [MessageKind::Worse]
    );
}

#[test]
fn muted_cause_is_sent_if_it_reopens_with_an_urgent_effect() {
    let cause = (judge::rule::names::SWITCH_DOWN, Severity::Critical);
    let both = cause_and_effect(cause, (judge::rule::names::QUORUM_LOST, Severity::Critical));
    let mut pipeline =
        AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route(&["chat"]));
    pipeline.run(&both[..1], &[0, 4]);
    pipeline.mute_all();
    assert_eq!(pipeline.run(&[], &[1, 31])[0].kind, MessageKind::Over);
    assert_eq!(pipeline.run(&both[..1], &[0, 4]), []);
    assert_eq!(pipeline.run(&both, &[0, 4])[0].kind, MessageKind::Again);
}

#[test]
fn muting_a_cause_stops_reminders_of_its_worst_effect() {
    let cause = (judge::rule::names::ROUTE_DIVERTED, Severity::Warning);
    let both = cause_and_effect(cause, (judge::rule::names::QUORUM_LOST, Severity::Critical));
    let route = Route {
        repeat_ms: Some(MIN),
        ..route(&["chat"])
    };
    let mut pipeline = AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route);
    assert_eq!(
        pipeline.run(&both, &[0, 4, 61]).last().unwrap().kind,
        MessageKind::Reminder
    );
    pipeline.mute_all();
    assert_eq!(pipeline.run(&both, &[61, 61]), []);
    pipeline.run(&[], &[1, 31, 1]);
    let over = pipeline.chat.problems.problem(1).unwrap();
    assert_eq!((over.is_open(), over.lead.rule), (false, both[1].rule));
}

#[test]
fn effect_that_spreads_to_the_whole_cluster_takes_the_headline() {
    let quorum_lost = judge::rule::names::QUORUM_LOST;
    let [cause, of_node] = cause_and_effect(
        (judge::rule::names::PORT_DOWN, Severity::Critical),
        (quorum_lost, Severity::Critical),
    );
    let of_cluster = finding_of(
        quorum_lost,
        Severity::Critical,
        Element::Cluster,
        "no quorum",
    )
    .showing_at(of_node.shows_at().clone());

    let mut pipeline =
        AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route(&["chat"]));
    let [first] = pipeline
        .run(&[cause.clone(), of_node], &[0, 4])
        .try_into()
        .unwrap();
    assert_eq!(first.news.title(), EFFECT);

    let [worse] = pipeline
        .run(&[cause, of_cluster], &[1, 4, 61])
        .try_into()
        .unwrap();
    assert_eq!(worse.kind, MessageKind::Worse);
    assert_eq!(worse.news.title(), "no quorum");
}

#[test]
fn vague_alert_gets_its_cause_in_one_more_message() {
    let storage = Element::Storage("nas".to_owned());
    let with_step = |rule, subject, sentence: &str| {
        let mut found = finding_of(rule, Severity::Critical, subject, sentence);
        found.news.step = Some(sentence.into());
        found
    };
    let port = |name: &str| {
        let subject = Element::Iface(node("pve-01"), IfaceName::new(name).unwrap());
        with_step(rule::names::PORT_DOWN, subject, name).causing([storage.clone()])
    };
    let vague = with_step(rule::names::STORAGE_INACTIVE, storage.clone(), "nas")
        .showing_at([storage.clone()]);

    let mut pipeline =
        AlertPipeline::new(&testing::ClusterFixture::with_nodes(2), route(&["chat"]));
    let mut kinds = |findings: &[Finding]| {
        let sent = pipeline.run(findings, &[0, 4, 61]).into_iter();
        Vec::from_iter(sent.map(|sent| (sent.kind, sent.news.step_line())))
    };
    assert_eq!(
        kinds(std::slice::from_ref(&vague)),
        [(MessageKind::Opened, "nas".to_owned())]
    );

    let both = [vague, port("eno1")];
    assert_eq!(kinds(&both)[0], (MessageKind::Located, "eno1".to_owned()));
    assert!(kinds(&both).is_empty());
}
