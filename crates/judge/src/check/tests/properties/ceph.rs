//! Property tests with Ceph's answers: valid, mismatched, stale or missing.

use fastrand::Rng;

use super::situation::{Question, Situation};
use super::{draw, is_allowed};
use crate::check::{
    Answer, CephAnswer, CephQuestion, OLDEST_ANSWER_MS, ReasonKind, Request, ceph_questions,
};
use crate::scene::Scene;
use crate::testing::ceph::of_nodes;
use crate::testing::known;
use facts::proxmox::ceph::{self, OkToStop};
use facts::report::reading::Reading;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ceph {
    None,
    /// Ceph runs on all nodes, and each has OSDs.
    Listed,
    /// The agents could not list Ceph's daemons.
    Unlisted,
}

impl Ceph {
    pub(super) fn reading_for(self, nodes: u32) -> Reading<ceph::Ceph> {
        match self {
            Self::None => Reading::Absent,
            Self::Listed => known(of_nodes(nodes)),
            Self::Unlisted => known(ceph::Ceph {
                daemons: None,
                ..of_nodes(nodes)
            }),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CephSays {
    Yes,
    No,
    /// A reply from Ceph that is neither yes nor no.
    Unclear,
    NotAsked,
    /// A yes that is too old to be used.
    Old,
    /// A yes to this question that names other daemons.
    OfOthers,
    /// A yes to another question.
    ToAnother,
    /// A yes to a larger question that includes this one.
    ToAPart,
    /// A yes that names no daemons.
    OfNobody,
    Failed,
}

impl CephSays {
    pub(super) const ALL: [Self; 10] = [
        Self::Yes,
        Self::No,
        Self::Unclear,
        Self::NotAsked,
        Self::Old,
        Self::OfOthers,
        Self::ToAnother,
        Self::ToAPart,
        Self::OfNobody,
        Self::Failed,
    ];

    pub(super) fn answers(self, scene: &Scene<'_>, request: &Request) -> Vec<CephAnswer> {
        let Some(asking) = ceph_questions(scene, request) else {
            return Vec::new();
        };
        let mut answers = Vec::new();
        for node in asking.of.iter().take(2) {
            let questions = asking.questions.iter();
            answers.extend(questions.filter_map(|question| self.answer(scene, question, node)));
        }
        answers
    }

    pub(super) fn answer(
        self,
        scene: &Scene<'_>,
        question: &CephQuestion,
        node: &facts::name::NodeName,
    ) -> Option<CephAnswer> {
        let mut question = question.clone();
        let mut reply = OkToStop {
            what: question.what.kind(),
            ids: question.ids.iter().cloned().collect(),
            ok: Some(true),
            text: String::new(),
            inactive_pgs: Vec::new(),
        };
        let mut asked_at_ms = scene.now.mono_ms - 1_000;
        match self {
            Self::Yes | Self::Failed => {}
            Self::No => reply.ok = Some(false),
            Self::Unclear => reply.ok = None,
            Self::NotAsked => return None,
            Self::Old => asked_at_ms = scene.now.mono_ms - OLDEST_ANSWER_MS - 1,
            Self::OfOthers => reply.ids = vec!["99".to_owned()],
            Self::ToAnother => {
                question.ids = ["99".to_owned()].into();
                reply.ids = vec!["99".to_owned()];
            }
            Self::ToAPart => {
                reply.ids.push("99".to_owned());
                question.ids.insert("99".to_owned());
            }
            Self::OfNobody => reply.ids.clear(),
        }
        let reply = match self {
            Self::Failed => Err("asked too often".to_owned()),
            _ => Ok(reply),
        };
        Some(CephAnswer {
            question,
            node: node.clone(),
            asked_at_ms,
            said: reply,
        })
    }
}

#[test]
fn only_a_valid_yes_allows_a_request() {
    let mut random = Rng::with_seed(11);
    let (mut allowed, mut refused) = (0, 0);
    let cases = super::case_count(600);
    for _ in 0..cases {
        let mut situation = draw::anything(&mut random);
        situation.ceph = Ceph::Listed;
        let fixture = situation.fixture();
        let question = Question {
            ceph: CephSays::Yes,
            ..draw::question(&mut random, &situation)
        };
        allowed += u32::from(is_allowed(&question.ask(&fixture)));
        for ceph in CephSays::ALL.into_iter().skip(1) {
            let spoiled = Question {
                ceph,
                ..question.clone()
            };
            let verdict = spoiled.ask(&fixture);
            assert!(!is_allowed(&verdict), "{spoiled:?}; {situation:?}");
            refused += 1;
            let is_no = verdict
                .reasons
                .iter()
                .any(|it| it.kind == ReasonKind::CephNotOk);
            let expects_refusal = ceph == CephSays::No && question.asks_ceph(&fixture);
            assert_eq!(is_no, expects_refusal, "{spoiled:?}; {situation:?}");
            assert!(!is_no || verdict.answer == Answer::NoGo);
        }
    }
    println!("{allowed} allowed with Ceph's yes; {refused} refused without it");
    assert!(allowed > cases / 12, "{allowed}");
}

#[test]
fn every_node_is_go_when_ceph_agrees() {
    for nodes in super::cluster_sizes(16) {
        let situation = Situation {
            ceph: Ceph::Listed,
            ..Situation::nothing_wrong(nodes)
        };
        let fixture = situation.fixture();
        for node in 1..=nodes {
            let question = Question::of(node, crate::check::Action::Reboot);
            let verdict = question.ask(&fixture);
            assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
        }
    }
}
