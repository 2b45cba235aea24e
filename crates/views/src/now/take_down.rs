//! The verdicts on taking down each node and switch, with each reason listed once.

use proto::v1::{Answer, Reason, Verdict};

use super::NowPage;
use crate::causes;
use crate::convert::HasText;
use crate::form_target::FormTarget;
use crate::parts::{self, Html, Symbol};

/// The maximum number of reasons listed. The rest are only counted.
const MAX_REASONS: usize = 6;

/// A node or switch that can be taken down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TakeDownTarget {
    Node(String),
    Switch {
        /// The id that `check --switch` accepts.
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
    /// The result of `Gate.Check` for rebooting the node or taking down the switch.
    Verdict(Verdict),
    /// The verdict needs an answer from Ceph, which is asked only on a person's request.
    Ask,
    /// There is no verdict yet, or the check failed.
    Unknown,
}

pub(crate) struct TakeDownCell {
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) word: Html,
    /// The verdict's severity, by which the cells are ordered on a narrow screen.
    pub(crate) symbol: Symbol,
}

pub(super) struct SharedReason {
    pub(super) symbol: Symbol,
    pub(super) who: String,
    pub(super) sentence: String,
}

/// The reasons with one headline, and the targets that have them.
struct ReasonGroup<'a> {
    first: &'a Reason,
    /// The symbol of the heaviest.
    symbol: Symbol,
    /// Whether they also have the same detail.
    is_uniform: bool,
    targets: Vec<&'a str>,
}

impl ReasonGroup<'_> {
    /// Names the targets, or nothing if the headline starts with the only one.
    fn who(&self, judged: &[(&str, &Verdict)]) -> String {
        let names = judged.iter().map(|(name, _)| *name);
        let others: Vec<&str> = names.filter(|name| !self.targets.contains(name)).collect();
        match (self.targets.as_slice(), others.as_slice()) {
            ([only], _) if self.first.headline.split(' ').next() == Some(*only) => String::new(),
            ([_, _, ..], []) => "all".to_owned(),
            ([_, _, _, ..], [other]) => format!("all but {other}"),
            _ => parts::names(&self.targets),
        }
    }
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

impl TakeDown {
    pub(crate) fn verdict(&self) -> Option<&Verdict> {
        match &self.answer {
            TakeDownAnswer::Verdict(verdict) => Some(verdict),
            TakeDownAnswer::Ask | TakeDownAnswer::Unknown => None,
        }
    }
}

impl NowPage<'_> {
    pub(super) fn cells(&self) -> Vec<TakeDownCell> {
        self.take_downs.iter().map(|it| self.cell(it)).collect()
    }

    fn cell(&self, of: &TakeDown) -> TakeDownCell {
        let links = self.context.links;
        let (symbol, word) = match &of.answer {
            _ if self.is_down(&of.target) => (Symbol::Plain, parts::state(Symbol::Plain, "down")),
            TakeDownAnswer::Verdict(verdict) => {
                let answer = verdict.answer();
                (Symbol::of_answer(answer), parts::verdict(answer))
            }
            TakeDownAnswer::Ask => (Symbol::Plain, parts::state(Symbol::Plain, "ask")),
            TakeDownAnswer::Unknown => (Symbol::Unknown, parts::verdict(Answer::Unknown)),
        };
        TakeDownCell {
            name: of.target.name().to_owned(),
            address: match &of.target {
                TakeDownTarget::Node(name) => links.node(name),
                TakeDownTarget::Switch { id, .. } => links.switch(id),
            },
            word,
            symbol,
        }
    }

    /// Whether the target is a switch that is already down, and so needs no verdict.
    fn is_down(&self, target: &TakeDownTarget) -> bool {
        matches!(target, TakeDownTarget::Switch { id, .. } if self.is_switch_down(id))
    }

    pub(super) fn is_switch_down(&self, id: &str) -> bool {
        // Incidents name a switch by its label.
        let names = [id, self.cabling.label(id)];
        causes::open(self.status).any(|one| {
            one.rule == judge::rule::network::switch_down::RULE.name
                && one
                    .subject
                    .iter()
                    .filter_map(|it| it.switch())
                    .any(|it| names.contains(&it))
        })
    }

    /// Whether the top of the page already describes this reason, as an incident.
    fn is_listed_above(&self, reason: &Reason) -> bool {
        let mut listed = self.causes().found.into_iter();
        listed.any(|one| reason.rule.as_ref() == Some(&one.rule) && reason.subject == one.subject)
    }

    /// The reasons, worst first, and then by the number of targets that share them. Reasons with
    /// the same headline are one line.
    pub(super) fn reasons(&self) -> Vec<SharedReason> {
        let mut shared: Vec<ReasonGroup<'_>> = Vec::new();
        let judged = self
            .take_downs
            .iter()
            .filter(|it| !self.is_down(&it.target));
        let judged: Vec<(&str, &Verdict)> = judged
            .filter_map(|it| Some((it.target.name(), it.verdict()?)))
            .collect();
        for (name, verdict) in &judged {
            for reason in verdict
                .reasons
                .iter()
                .filter(|it| it.answer() != Answer::Go)
            {
                let symbol = Symbol::of_reason(reason);
                match shared
                    .iter_mut()
                    .find(|it| it.first.headline == reason.headline)
                {
                    Some(group) => {
                        group.symbol = group.symbol.max(symbol);
                        group.is_uniform &= group.first.text() == reason.text();
                        group.targets.push(name);
                        group.targets.dedup();
                    }
                    None => shared.push(ReasonGroup {
                        first: reason,
                        symbol,
                        is_uniform: true,
                        targets: vec![name],
                    }),
                }
            }
        }
        shared.sort_by_key(|group| std::cmp::Reverse((group.symbol, group.targets.len())));
        let more = shared.len().saturating_sub(MAX_REASONS);
        let reason = |group: &ReasonGroup<'_>| SharedReason {
            symbol: group.symbol,
            who: group.who(&judged),
            sentence: match group.is_uniform && !self.is_listed_above(group.first) {
                true => group.first.text().attributed(),
                false => group.first.headline.clone(),
            },
        };
        let mut reasons: Vec<SharedReason> = shared.iter().take(MAX_REASONS).map(reason).collect();
        if more > 0 {
            reasons.push(SharedReason {
                symbol: Symbol::Plain,
                who: String::new(),
                sentence: format!("{more} more: each node and switch has its own page"),
            });
        }
        reasons
    }
}
