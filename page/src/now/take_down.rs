//! What is safe to take down: a cell for each node and each switch, and each reason once.

use proto::v1::{Answer, Reason, Verdict, Weight};

use super::NowPage;
use crate::causes;
use crate::form_target::FormTarget;
use crate::parts::{self, Html, Symbol};

/// Reasons in the list; more are counted.
const MOST_REASONS: usize = 6;

/// What can be taken down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TakeDownTarget {
    Node(String),
    Switch {
        /// As `check --switch` takes it.
        id: String,
        /// What people call it.
        name: String,
    },
}

/// Whether one thing is safe to take down now.
#[derive(Debug, Clone, PartialEq)]
pub struct TakeDown {
    pub target: TakeDownTarget,
    pub answer: TakeDownAnswer,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TakeDownAnswer {
    /// `Gate.Check` of a reboot, or of the switch.
    Verdict(Verdict),
    /// Ceph would have to be asked, which is done only for a person who wants to know.
    Ask,
    /// It was not judged yet, or could not be.
    Unknown,
}

pub(crate) struct TakeDownCell {
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) word: Html,
    /// For the order on a narrow screen.
    pub(crate) symbol: Symbol,
}

pub(super) struct SharedReason {
    pub(super) symbol: Symbol,
    pub(super) who: String,
    pub(super) sentence: String,
}

impl TakeDownTarget {
    /// As a person calls it.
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

    /// Nobody has to ask whether a dead switch may be taken down.
    fn is_down(&self, target: &TakeDownTarget) -> bool {
        matches!(target, TakeDownTarget::Switch { id, .. } if self.is_switch_down(id))
    }

    pub(super) fn is_switch_down(&self, id: &str) -> bool {
        causes::open(self.status).any(|one| {
            one.rule == model::rule::switch_down::RULE.name
                && one.subject.iter().any(|it| it.switch() == Some(id))
        })
    }

    /// The worst first, and of these what is true of most.
    pub(super) fn reasons(&self) -> Vec<SharedReason> {
        let mut shared: Vec<(&Reason, Vec<&str>)> = Vec::new();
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
                .filter(|it| it.weight() != Weight::Note)
            {
                match shared.iter_mut().find(|(it, _)| it.text() == reason.text()) {
                    Some((_, names)) => names.push(name),
                    None => shared.push((reason, vec![name])),
                }
            }
        }
        shared.sort_by_key(|(reason, names)| {
            std::cmp::Reverse((symbol_of(reason.weight()), names.len()))
        });
        let more = shared.len().saturating_sub(MOST_REASONS);
        let reason = |(reason, names): &(&Reason, Vec<&str>)| SharedReason {
            symbol: symbol_of(reason.weight()),
            who: match names.len() {
                all if all == judged.len() && all > 1 => "all".to_owned(),
                _ => parts::names(names),
            },
            sentence: reason.text().attributed(),
        };
        let mut reasons: Vec<SharedReason> = shared.iter().take(MOST_REASONS).map(reason).collect();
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

pub(crate) fn symbol_of(weight: Weight) -> Symbol {
    match weight {
        Weight::Blocker => Symbol::Bad,
        Weight::Missing => Symbol::Unknown,
        // One that a newer collector knows weighs at least as much as a warning.
        Weight::Warning | Weight::Unspecified => Symbol::Doubtful,
        Weight::Note => Symbol::Plain,
    }
}
