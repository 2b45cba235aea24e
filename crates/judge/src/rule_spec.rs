//! The name under which a problem or a piece of advice is reported, and how it counts in alerts.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;

use serde::{Serialize, Serializer};

/// Everything about a rule except the function that evaluates it.
#[derive(Debug)]
pub struct Rule {
    /// The rule's name, in lower case with hyphens. Configuration files and stored incidents refer
    /// to it.
    pub name: &'static str,
    /// The Markdown that `quorate explain` prints. Its first line is the title.
    pub page: &'static str,
    pub urgency: Urgency,
    pub maintenance: InMaintenance,
    /// Whether `quorate mute --accept` can turn its warning into a note.
    pub acceptable: bool,
    /// The text of the alert sent when the problem is resolved, unless the finding has its own.
    pub recovery: &'static str,
}

impl Rule {
    /// Returns the first line of the rule's documentation page, without the `# `.
    pub fn title(&self) -> &'static str {
        let first = self.page.lines().next().unwrap_or_default();
        first.trim_start_matches("# ")
    }

    /// Returns the rule's documentation page, plus a generated section on when it alerts and
    /// whether it can be accepted.
    pub fn documentation(&self) -> String {
        let alert = match self.urgency {
            Urgency::AtOnce => "sent at once",
            Urgency::IfItLasts => "sent if it lasts",
            Urgency::WeakPoint => "at most listed in the weekly message",
        };
        let maintenance = match self.maintenance {
            InMaintenance::Plan => "its predicted effects are not sent",
            InMaintenance::Expected => "not sent if the work explains it",
            InMaintenance::ExpectedOnTarget => {
                "not sent if it is about the node or switch that is worked on"
            }
            InMaintenance::NeverExpected => "makes no difference",
        };
        let accept = match self.acceptable {
            true => "- To accept it: `quorate mute INCIDENT --for 30d --accept`.\n",
            false => "",
        };
        format!(
            "{}\n## Alerts and verdicts\n\n- Alert: {alert}.\n- Maintenance: {maintenance}.\n{accept}",
            self.page
        )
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InMaintenance {
    /// The finding describes the planned work itself. Its `impact` field lists the predicted
    /// effects.
    Plan,
    /// The alert is suppressed if the work takes down everything that the finding reports as lost.
    Expected,
    /// Like `Expected`, but the work must also take down the finding's subject itself.
    ExpectedOnTarget,
    /// The alert is sent even during planned work.
    NeverExpected,
}

/// A handle to a declared rule. Compared and serialized by name.
#[derive(Clone, Copy)]
pub struct RuleId(&'static Rule);

impl RuleId {
    /// The placeholder for a stored rule name that this version does not have.
    pub const UNKNOWN: Self = Self(&Rule {
        name: "unknown-rule",
        page: "# A rule of another version of Quorate\n",
        urgency: Urgency::IfItLasts,
        maintenance: InMaintenance::Expected,
        acceptable: false,
        recovery: "the fault is gone",
    });

    pub(crate) const fn new(rule: &'static Rule) -> Self {
        Self(rule)
    }
}

impl Deref for RuleId {
    type Target = Rule;

    fn deref(&self) -> &Rule {
        self.0
    }
}

impl PartialEq for RuleId {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for RuleId {}

impl PartialOrd for RuleId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RuleId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.name.cmp(other.name)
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

/// Serializes the rule's name. `Deserialize` needs the list of all rules, so it is implemented in
/// the `rule` module.
impl Serialize for RuleId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}
