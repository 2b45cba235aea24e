//! The one shape of bad news: who suffers, why, and the one thing to do first.
//!
//! Chats, page and terminal only lay this out. Each part is a whole sentence, written where the facts
//! are known. Parts of different findings are never joined, because such clauses repeat and contradict
//! each other. [`News::with_effect`] chooses among them instead.

use std::collections::BTreeSet;
use std::fmt;

use facts::name::NodeName;
use facts::name::identity::short_name;
use facts::name::list::listed;
use serde::{Deserialize, Serialize};

use super::Step;
use crate::element::guest::{Harm, HurtGuest};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct News {
    /// What the cluster or its nodes suffer. Empty if `cause` says it all.
    pub harm: String,
    /// How bad that is.
    pub loss: Loss,
    /// The guests that suffer now, the worst first.
    pub hurt: Vec<HurtGuest>,
    /// The part at fault, and what it does.
    #[serde(alias = "headline")]
    pub cause: String,
    /// The setting that changed just before.
    pub change: String,
    pub step: Option<Step>,
    /// What nobody must do meanwhile.
    pub caution: String,
    /// Names of people, and whatever they typed, are only ever here.
    pub people: Vec<Attribution>,
}

/// The kinds of harm besides that to guests, the worst first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// A watchdog is about to reset nodes.
    Reset,
    Quorum,
    Node,
    /// Guests that an action would hurt. Those that suffer now are in [`News::hurt`].
    Guests,
    /// A storage, a network or a service of the cluster. Hurt guests are worse news than this.
    Service,
    Redundancy,
    /// One part has failed. The cause is only its own error message.
    Part,
    /// Nothing yet, but a reboot or other work would go wrong.
    Later,
    #[default]
    Nothing,
}

/// A person's part in something, with the reason that the person gave.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribution {
    pub action: PersonAction,
    /// The identity in the person's certificate or login.
    pub name: String,
    pub reason: String,
}

/// The action that an [`Attribution`] records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PersonAction {
    /// Began a maintenance, and owns it.
    Began,
    /// Ended a maintenance by force.
    Broke,
    /// Accepted a warning.
    Accepted,
}

impl News {
    /// Returns the sentence that names the trouble in a list, without its guests.
    pub fn headline(&self) -> &str {
        match self.loss {
            Loss::Reset | Loss::Quorum | Loss::Node | Loss::Guests | Loss::Part | Loss::Later => {
                self.harm_or_cause()
            }
            Loss::Service | Loss::Redundancy | Loss::Nothing => &self.cause,
        }
    }

    /// Returns the trouble as the cause of something else. An error message alone would not name it.
    pub fn as_cause(&self) -> String {
        match self.headline() {
            headline if headline == self.cause => self.cause.clone(),
            headline => format!("{headline}: {}", self.cause),
        }
    }

    fn harm_or_cause(&self) -> &str {
        match self.harm.as_str() {
            "" => &self.cause,
            harm => harm,
        }
    }

    /// Returns the first line, which has the worst harm and counts all hurt guests.
    pub fn title(&self) -> String {
        let harm = self.harm_or_cause();
        match (self.hurt.as_slice(), self.loss <= Loss::Node) {
            ([], _) => harm.to_owned(),
            (hurt, true) => format!("{harm}; {}", describe_guests(hurt)),
            (hurt, false) => describe_guests(hurt),
        }
    }

    /// Returns the cause, unless the title has it.
    pub fn cause_below_title(&self) -> Option<&str> {
        let is_title =
            self.harm_or_cause() == self.cause && (self.hurt.is_empty() || self.loss <= Loss::Node);
        (!is_title).then_some(&self.cause)
    }

    /// Returns the second line. It can be empty.
    pub fn cause_line(&self) -> String {
        let cause = self.cause_below_title().map(|it| format!("Cause: {it}."));
        let change = Some(&self.change).filter(|it| !it.is_empty());
        let change = change.map(|it| format!("Just before: {it}."));
        Vec::from_iter(cause.into_iter().chain(change)).join(" ")
    }

    /// Returns the cause as a verdict gives it. It can be empty.
    pub fn cause_with_change(&self) -> String {
        match (self.cause_below_title(), self.change.as_str()) {
            (cause, "") => cause.unwrap_or_default().to_owned(),
            (Some(cause), change) => format!("{cause}; just before, {change}"),
            (None, change) => format!("just before, {change}"),
        }
    }

    /// Returns the third line. It can be empty.
    pub fn step_line(&self) -> String {
        let step = self.step.as_ref().map(Step::to_string).unwrap_or_default();
        step_line(&step, &self.caution)
    }

    /// Returns harm, cause and people in one line.
    pub fn attributed(&self) -> String {
        let people = self.people.iter().map(|person| format!("; {person}"));
        format!("{self}{}", String::from_iter(people))
    }

    /// Adds an effect of this cause. Its harm is the news if that is worse.
    #[must_use]
    pub fn with_effect(mut self, effect: &Self) -> Self {
        HurtGuest::add_to(&mut self.hurt, &effect.hurt);
        if effect.loss >= self.loss {
            return self;
        }

        // To ignore a caution about quorum can destroy data (trial `kind-two-quorate-parts`).
        let keeps_caution = self.loss == Loss::Quorum && !self.caution.is_empty();
        if !effect.caution.is_empty() && !keeps_caution {
            self.caution.clone_from(&effect.caution);
        }
        self.harm = effect.harm_or_cause().to_owned();
        self.loss = effect.loss;
        // One command on the node can still avert its reset, whatever else is broken.
        let is_urgent = effect.loss == Loss::Reset && matches!(effect.step, Some(Step::Run { .. }));
        if is_urgent || self.step.is_none() {
            self.step.clone_from(&effect.step);
        }
        self
    }

    /// Adds the same trouble on other nodes, with their guests.
    #[must_use]
    pub fn with_counterparts<'a>(
        mut self,
        others: impl IntoIterator<Item = (Option<&'a NodeName>, &'a Self)>,
    ) -> Self {
        let mut nodes = BTreeSet::new();
        for (node, other) in others {
            nodes.extend(node);
            HurtGuest::add_to(&mut self.hurt, &other.hurt);
        }

        let is_in_title = self.hurt.is_empty() || self.loss <= Loss::Node;
        let sentence = match is_in_title && !self.harm.is_empty() {
            true => &mut self.harm,
            false => &mut self.cause,
        };
        *sentence = same_on(sentence, nodes);
        self
    }

    /// Returns the news as something that is no longer certain: `5 min ago: …`. A deadline and a
    /// step would mislead by now.
    #[must_use]
    pub fn dated(&self, label: &str) -> Self {
        Self {
            cause: format!("{label}: {self}"),
            people: self.people.clone(),
            ..Self::default()
        }
    }
}

/// Puts a step and its caution into one line. Either can be empty.
pub fn step_line(step: &str, caution: &str) -> String {
    format!("{step} {caution}").trim().to_owned()
}

/// Adds the other nodes of which a sentence is true too.
pub fn same_on<'a>(sentence: &str, nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    let nodes = BTreeSet::from_iter(nodes);
    if nodes.is_empty() || sentence.is_empty() {
        return sentence.to_owned();
    }
    format!("{sentence}; the same on {}", listed(nodes))
}

/// Describes hurt guests by their worst harm, and counts the others: `3 guests on pve-02 are stopped`.
pub fn describe_guests(hurt: &[HurtGuest]) -> String {
    let Some(worst) = hurt.chunk_by(|one, next| one.harm == next.harm).next() else {
        return String::new();
    };

    let nodes = Vec::from_iter(BTreeSet::from_iter(worst.iter().map(|it| &it.guest.node)));
    let (who, is, has) = match (worst, nodes.as_slice()) {
        ([only], _) => (only.guest.to_string(), "is", "has"),
        (_, [node]) => (format!("{} guests on {node}", worst.len()), "are", "have"),
        _ => (format!("{} guests", worst.len()), "are", "have"),
    };
    let sentence = match worst.first().map(|it| it.harm) {
        Some(Harm::Stopped) => format!("{who} {is} stopped"),
        Some(Harm::StorageAndNetwork) => format!("{who} lost storage and network"),
        Some(Harm::Storage) => format!("{who} lost storage"),
        Some(Harm::NoNetwork) => format!("{who} {has} no network"),
        Some(Harm::OneNetwork) => format!("{who} lost a network"),
        Some(Harm::MayBeOffline) | None => format!("{who} might be offline"),
    };

    match hurt.len() - worst.len() {
        0 => sentence,
        1 => format!("{sentence}, and 1 more is hurt"),
        more => format!("{sentence}, and {more} more are hurt"),
    }
}

impl From<String> for News {
    fn from(cause: String) -> Self {
        Self {
            cause,
            ..Self::default()
        }
    }
}

impl From<&str> for News {
    fn from(cause: &str) -> Self {
        cause.to_owned().into()
    }
}

/// Formats harm and cause as one line, without the people.
impl fmt::Display for News {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cause_below_title() {
            Some(cause) => write!(f, "{}: {cause}", self.title()),
            None => f.write_str(&self.title()),
        }
    }
}

impl fmt::Display for Attribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = match self.action {
            PersonAction::Began => "begun",
            PersonAction::Broke => "ended by force",
            PersonAction::Accepted => "accepted",
        };
        write!(f, "{done} by {} ({})", short_name(&self.name), self.reason)
    }
}
