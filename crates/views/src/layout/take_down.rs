//! The verdicts on taking down each node and switch.

use std::cmp::Reverse;

use facts::name::list::listed;
use judge::finding::merge;
use judge::rule::{self, Urgency};
use proto::v1::{Answer, Reason, Verdict};

use crate::convert::VerdictExt;
use crate::html::form_target::FormTarget;
use crate::html::parts::Symbol;
use crate::layout::item::Item;

/// The number of reasons above the node table. The pages of the nodes have the others.
const MAX_REASONS: usize = 2;

/// A node or switch that can be taken down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TakeDownTarget {
    Node(String),
    Switch {
        /// The id that `check` accepts.
        id: String,
        /// The display name.
        name: String,
    },
}

/// A node or switch, and whether it is currently safe to take down.
#[derive(Debug, Clone, PartialEq)]
pub struct TakeDown {
    pub target: TakeDownTarget,
    pub answer: TakeDownAnswer,
}

#[derive(Debug, Clone, PartialEq)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly every answer is a verdict"
)]
pub enum TakeDownAnswer {
    /// The result of `Checks.Check` for rebooting the node or taking down the switch.
    Verdict(Verdict),
    /// The verdict needs an answer from Ceph, and there is none yet.
    Ask,
    /// There is no verdict yet, or the check failed.
    Unknown,
}

impl TakeDownTarget {
    /// The display name.
    pub fn name(&self) -> &str {
        match self {
            Self::Node(name) | Self::Switch { name, .. } => name,
        }
    }

    pub fn form_target(&self) -> FormTarget {
        match self {
            Self::Node(name) => FormTarget::Node(name.clone()),
            Self::Switch { id, .. } => FormTarget::Switch(id.clone()),
        }
    }
}

impl TakeDownAnswer {
    /// Whether it lacks an answer from Ceph, or rests on one that can be minutes old.
    pub fn depends_on_ceph(&self) -> bool {
        use judge::check::ReasonKind::{CephNoAnswer, CephNotOk, CephOk};
        match self {
            Self::Verdict(verdict) => [CephOk, CephNotOk, CephNoAnswer]
                .into_iter()
                .any(|kind| verdict.has_reason(kind)),
            Self::Ask => true,
            Self::Unknown => false,
        }
    }

    /// Returns the answer, or `None` if it needs one from Ceph.
    pub fn preview(&self) -> Option<Answer> {
        match self {
            Self::Verdict(verdict) => Some(verdict.answer()),
            Self::Ask => None,
            Self::Unknown => Some(Answer::Unknown),
        }
    }
}

impl TakeDown {
    /// Returns the verdict on a target, which is unknown if `all` has none.
    pub fn find(all: &[Self], target: TakeDownTarget) -> Self {
        let known = all.iter().find(|known| known.target == target);
        known.cloned().unwrap_or(Self {
            target,
            answer: TakeDownAnswer::Unknown,
        })
    }

    /// Returns the answer, with its main reason as the hint.
    pub(crate) fn verdict_item(&self) -> Item {
        let item = Item::verdict(self.answer.preview());
        let TakeDownAnswer::Verdict(verdict) = &self.answer else {
            return item;
        };

        item.with_hint(&verdict.summary)
    }
}

/// The reason why some nodes are not safe to reboot.
pub(crate) struct Objection<'a> {
    pub(crate) nodes: String,
    /// The reason of the first node.
    pub(crate) reason: &'a Reason,
    /// That node's name, if the other nodes have a similar reason and not the same.
    pub(crate) example: Option<&'a str>,
}

/// Explains the nodes' verdicts other than GO, the worst first.
pub(crate) fn objections(take_downs: &[TakeDown]) -> Vec<Objection<'_>> {
    let mut reasons = main_reasons(take_downs);
    reasons.sort_by_key(|(_, reason)| Reverse(Symbol::of_reason(reason)));

    let groups = merge::group(reasons, |(_, first), (_, other)| match first.problem {
        Some(_) => (first.answer, first.problem) == (other.answer, other.problem),
        None => {
            (first.answer, &first.kind, &first.rule) == (other.answer, &other.kind, &other.rule)
        }
    });

    let mut objections = Vec::new();
    for group in groups.iter().take(MAX_REASONS) {
        let Some(&(node, reason)) = group.first() else {
            continue;
        };

        let differs = group
            .iter()
            .any(|(_, other)| other.headline != reason.headline);
        objections.push(Objection {
            nodes: listed(group.iter().map(|(node, _)| node)),
            reason,
            example: differs.then_some(node),
        });
    }
    objections
}

/// Returns an urgent fault that forbids a reboot. A verdict asks the nodes, so it can know of one
/// that no report shows.
pub(crate) fn urgent_fault(take_downs: &[TakeDown]) -> Option<&Reason> {
    let mut reasons = main_reasons(take_downs).into_iter().map(|(_, main)| main);
    reasons.find(|reason| {
        reason.answer() == Answer::NoGo
            && rule::named(reason.rule()).is_some_and(|rule| rule.urgency == Urgency::AtOnce)
    })
}

/// Returns each node whose verdict is not GO, with the main reason.
fn main_reasons(take_downs: &[TakeDown]) -> Vec<(&str, &Reason)> {
    let mut reasons = Vec::new();
    for take_down in take_downs {
        if let TakeDownTarget::Node(node) = &take_down.target
            && let TakeDownAnswer::Verdict(verdict) = &take_down.answer
            && let Some(reason) = verdict.reasons.first()
            && verdict.answer() != Answer::Go
        {
            reasons.push((node.as_str(), reason));
        }
    }
    reasons
}
