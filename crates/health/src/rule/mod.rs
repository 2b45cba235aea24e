//! The name under which a problem or a piece of advice is reported, and how it counts in alerts.

mod help_page;

use std::fmt;
use std::ops::Deref;

use serde::{Serialize, Serializer};

pub use help_page::HelpPage;

/// `quorate mute --accept` can turn the rule's warning into a note.
pub const ACCEPTABLE: bool = true;
/// The rule cannot be accepted: no verdict depends on it, or it can get worse unnoticed, or it
/// is about votes or a certain failure.
pub const BINDING: bool = false;

/// Declares a constant for each row, and `RULES` with all of them. A row has the fields of a [`Rule`].
#[macro_export]
macro_rules! rules {
    ($($id:ident: $name:literal, $page:ident, $urgency:ident, $maintenance:ident, $acceptable:ident, $recovery:literal;)+) => {
        $(pub const $id: $crate::rule::RuleId = $crate::rule::RuleId::new(&$crate::rule::Rule {
            name: $name,
            page: $crate::rule::HelpPage::$page,
            urgency: $crate::rule::Urgency::$urgency,
            maintenance: $crate::rule::InMaintenance::$maintenance,
            acceptable: $crate::rule::$acceptable,
            recovery: $recovery,
        });)+

        pub(super) const RULES: &[$crate::rule::RuleId] = &[$($id,)+];
    };
}

/// Rules sort by their names, which are unique.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// The rule's name, in lower case with hyphens. Configuration files and stored problems refer
    /// to it.
    pub name: &'static str,
    /// The page that `quorate explain` shows for it.
    pub page: HelpPage,
    pub urgency: Urgency,
    pub maintenance: InMaintenance,
    /// Whether `quorate mute --accept` can turn its warning into a note.
    pub acceptable: bool,
    /// The text of the alert sent when the problem is resolved, unless the finding has its own.
    pub recovery: &'static str,
}

impl Rule {
    /// Returns a Markdown list item that says how the rule is sent, and whether it can be accepted.
    pub fn list_item(&self) -> String {
        let alert = match self.urgency {
            Urgency::AtOnce => "sent at once",
            Urgency::IfItLasts => "sent if it lasts",
            Urgency::WeakPoint => "at most in the weekly message",
        };
        let is_always_sent =
            self.urgency != Urgency::WeakPoint && self.maintenance == InMaintenance::NeverExpected;

        let mut item = format!("- `{}`: {alert}", self.name);
        if is_always_sent {
            item += ", also during maintenance";
        }
        if self.acceptable {
            item += "; can be accepted";
        }
        item + "\n"
    }
}

/// How soon an alert is sent for a finding. The least urgent variant comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// A weakness of the setup. Only the weekly message lists it.
    WeakPoint,
    /// The alert is sent if the problem is still there after a short wait.
    IfItLasts,
    /// Sent immediately: quorum is lost, a node is about to reset itself, a switch is down.
    AtOnce,
}

/// Whether planned work can suppress the alert for a finding.
///
/// Planned work is a granted maintenance or an orderly shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum InMaintenance {
    /// The finding describes the planned work itself.
    Plan,
    /// The alert is suppressed if the work takes down everything that the finding reports as lost.
    Expected,
    /// Like `Expected`, but the work must also take down the finding's subject itself.
    ExpectedOnTarget,
    /// The alert is sent even during planned work.
    NeverExpected,
}

/// A handle to a declared rule. Compared and serialized by name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuleId(&'static Rule);

impl RuleId {
    /// The placeholder for a stored rule name that this version does not have.
    pub const UNKNOWN: Self = Self(&Rule {
        name: "unknown-rule",
        page: HelpPage::Collector,
        urgency: Urgency::IfItLasts,
        maintenance: InMaintenance::Expected,
        acceptable: false,
        recovery: "the problem is gone",
    });

    pub const fn new(rule: &'static Rule) -> Self {
        Self(rule)
    }
}

impl Deref for RuleId {
    type Target = Rule;

    fn deref(&self) -> &Rule {
        self.0
    }
}

impl fmt::Display for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

impl fmt::Debug for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// Serializes the rule's name. Reading it needs the list of all rules, which `judge::rule` has.
impl Serialize for RuleId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}
