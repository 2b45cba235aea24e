//! The stored state of a cluster's maintenances. Only a [`MaintenanceTransition`] changes it.

mod before;
pub mod canary;
pub mod rollout;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use crate::request::kind::ReasonKind;
use crate::request::{Action, Request};
use canary::{MAX_REGRESSIONS, Regression};
use facts::name::identity::short_name;
use facts::name::{NodeName, enumerated};
use facts::shell;
use facts::system::power::ShutdownKind;
use facts::text::shell_command::ShellCommand;
use health::element::Element;
use health::words::{Attribution, News, PersonAction, Words};
use rollout::{Rollout, RolloutStep};

pub use crate::request::answer::OverriddenVerdict;
pub use before::{CardState, Difference, HealthBefore, Inventory, ReservedSwitch};
pub use health::words::clock;

/// A maintenance's sequence number within its cluster.
pub type Number = u64;

/// The number of finished maintenances kept in memory for display. The database has them all.
pub const MAX_OVER: usize = 50;
/// The default planned duration of a maintenance.
pub const PLANNED_S: u32 = 3_600;
/// The longest planned duration: one week.
pub const MAX_PLANNED_S: u32 = 604_800;
/// The maximum number of notes on one maintenance.
pub const MAX_NOTES: u32 = 8;
/// The maximum length, in characters, of the reason that an operator gives.
pub const MAX_REASON: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceState {
    /// The nodes are cleared to go down.
    Granted,
    /// The conditions of the grant no longer hold. The nodes must stay up.
    Withdrawn,
    /// The peers saw one of the nodes leave, or it has rebooted.
    Departed,
    /// All nodes report and are in the membership again.
    Back,
    /// Everything has been as healthy as before the maintenance for [`Maintenance::settles_ms`].
    Settled,
    Ended,
    Broken,
}

impl MaintenanceState {
    /// Whether the maintenance is no longer held.
    pub fn is_over(self) -> bool {
        matches!(self, Self::Ended | Self::Broken)
    }
}

/// The request that a maintenance was granted for, and the state of its nodes at that time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The nodes that can be taken down. Empty if the maintenance covers a switch.
    pub nodes: BTreeSet<NodeName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<ReservedSwitch>,
    pub action: Action,
    /// The holder of the maintenance: an operator, or root on a node.
    pub owner: String,
    pub reason: String,
    pub planned_s: u32,
    /// The NO-GO or UNKNOWN verdict that the owner overrode to get the maintenance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overrode: Option<OverriddenVerdict>,
    /// The objections about other nodes that were already known when the maintenance was granted. They do
    /// not cause it to be withdrawn later.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub known_objections: BTreeSet<(ReasonKind, Element)>,
    /// Whether the maintenance must be ended explicitly, even when all is healthy again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_end: bool,
    /// The client's id for its request, so that it can recognise its maintenance if the reply was lost.
    /// Can be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request_id: String,
    /// The health of the reserved nodes, or of the nodes plugged into the reserved switch.
    pub before: BTreeMap<NodeName, HealthBefore>,
}

/// One timestamped change to one maintenance. Times are the collector's wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceTransition {
    pub number: Number,
    pub at_unix_ms: i64,
    pub step: MaintenanceStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceStep {
    Granted(Box<Grant>),
    Withdrawn {
        why: String,
    },
    Departed,
    Back,
    Settled,
    /// The planned time is over. The maintenance still blocks others.
    Overdue,
    /// The maintenance has ended. `by` is `None` if it ended by itself: all was healthy again, or the
    /// nodes were removed from the cluster.
    Ended {
        by: Option<String>,
        words: String,
    },
    Broken {
        by: String,
        reason: String,
    },
    /// A note from the owner, for example that the script behind the maintenance was interrupted.
    NoteAdded {
        text: String,
    },
    /// The comparison before and after a maintenance that is over.
    Compared(Vec<Difference>),
    /// An update has damaged a node of the maintenance. Replaces an earlier record of the same.
    Regressed(Box<Regression>),
    /// This belongs to no maintenance, so the transition's number is 0.
    Rollout(RolloutStep),
}

#[cfg(any(test, feature = "testing"))]
impl MaintenanceStep {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Granted(_) => "granted",
            Self::Withdrawn { .. } => "withdrawn",
            Self::Departed => "departed",
            Self::Back => "back",
            Self::Settled => "settled",
            Self::Overdue => "overdue",
            Self::Ended { .. } => "ended",
            Self::Broken { .. } => "broken",
            Self::NoteAdded { .. } => "note added",
            Self::Compared(_) => "compared",
            Self::Regressed(_) => "regressed",
            Self::Rollout(_) => "rollout",
        }
    }
}

/// The state after `step`, or `None` if the step does not apply to `from`.
fn next_state(from: MaintenanceState, step: &MaintenanceStep) -> Option<MaintenanceState> {
    use MaintenanceState::{Back, Broken, Departed, Ended, Granted, Settled, Withdrawn};
    match (from, step) {
        (Ended | Broken, _) => None,
        (_, MaintenanceStep::Ended { .. }) => Some(Ended),
        (_, MaintenanceStep::Broken { .. }) => Some(Broken),
        (Granted | Back | Settled, MaintenanceStep::Withdrawn { .. }) => Some(Withdrawn),
        (Granted | Withdrawn | Back | Settled, MaintenanceStep::Departed) => Some(Departed),
        (Departed | Settled, MaintenanceStep::Back) => Some(Back),
        (Back, MaintenanceStep::Settled) => Some(Settled),
        _ => None,
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    pub number: Number,
    pub grant: Grant,
    pub began_unix_ms: i64,
    pub state: MaintenanceState,
    /// The time at which the maintenance entered `state`.
    pub since_unix_ms: i64,
    pub is_overdue: bool,
    /// The latest remark, for the list of maintenances: the owner's note, or why the maintenance was withdrawn,
    /// ended or ended by force. It can name people, so it must not become part of a sentence of [`News`].
    pub words: String,
    /// Why the maintenance was withdrawn. Empty if it never was.
    pub withdrawn_because: String,
    pub broken_by: Option<Attribution>,
    /// The number of notes that its owner added.
    pub notes: u32,
    /// What the maintenance has changed. Filled in when the maintenance is over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<Difference>,
}

impl Maintenance {
    pub fn granted(number: Number, grant: Grant, at_unix_ms: i64) -> Self {
        Self {
            number,
            grant,
            began_unix_ms: at_unix_ms,
            state: MaintenanceState::Granted,
            since_unix_ms: at_unix_ms,
            is_overdue: false,
            words: String::new(),
            withdrawn_because: String::new(),
            broken_by: None,
            notes: 0,
            differences: Vec::new(),
        }
    }

    /// Returns the planned end of the maintenance.
    pub fn until_unix_ms(&self) -> i64 {
        let planned_ms = i64::from(self.grant.planned_s).saturating_mul(1_000);
        self.began_unix_ms.saturating_add(planned_ms)
    }

    /// Whether the node is one of the reserved nodes.
    pub fn holds(&self, node: &NodeName) -> bool {
        self.grant.nodes.contains(node)
    }

    /// Whether the maintenance allows this kind of shutdown of `node`. A reboot maintenance does not allow a
    /// power-off.
    pub fn covers(&self, node: &NodeName, kind: ShutdownKind) -> bool {
        let is_allowed = match self.grant.action {
            Action::Shutdown => true,
            Action::Reboot | Action::Upgrade => kind != ShutdownKind::Shutdown,
            Action::Network => false,
        };
        is_allowed && self.holds(node)
    }

    /// Whether the maintenance covers this node, or this switch by any of its names.
    pub fn is_of(&self, part: &Element) -> bool {
        match part {
            Element::Node(node) => self.holds(node),
            Element::Switch(name) => {
                let switch = self.grant.switch.as_ref();
                switch.is_some_and(|switch| switch.is_called(name))
            }
            _ => false,
        }
    }

    /// Whether the maintenance covers every target of `request`.
    pub fn is_of_all(&self, request: &Request) -> bool {
        let mut parts = request.parts().peekable();
        parts.peek().is_some() && parts.all(|part| self.is_of(&part))
    }

    /// Whether this maintenance was granted for the same owner and request and is still unused. A
    /// repeated request can then get the same answer.
    pub fn awaits(&self, owner: &str, request: &Request) -> bool {
        self.state == MaintenanceState::Granted
            && self.grant.owner == owner
            && self.grant.action == request.action
            && self.grant.nodes == request.nodes
            && self.is_of_all(request)
    }

    /// The request that this maintenance allows.
    pub fn request(&self) -> Request {
        let nodes = self.grant.nodes.iter().cloned();
        let mut request = Request::of_nodes(nodes, self.grant.action);
        if let Some(switch) = &self.grant.switch {
            request.elements.insert(Element::Switch(switch.id.clone()));
        }
        request
    }

    /// Whether the nodes are expected to be down or degraded. This ends when the maintenance is overdue
    /// or has settled.
    pub fn expects_downtime(&self) -> bool {
        // A network change of several nodes should interrupt none, and must not silence a cluster.
        if self.grant.action == Action::Network && self.grant.nodes.len() > 1 {
            return false;
        }

        let is_at_work = matches!(
            self.state,
            MaintenanceState::Granted | MaintenanceState::Departed | MaintenanceState::Back
        );
        is_at_work && !self.is_overdue
    }

    /// Applies a step. A step that is invalid in the current state changes nothing.
    fn apply(&mut self, step: &MaintenanceStep, at_unix_ms: i64) {
        match step {
            MaintenanceStep::Overdue => self.is_overdue = true,
            MaintenanceStep::NoteAdded { text } => {
                self.words = format!("{text}, {}", clock(at_unix_ms));
                self.notes = self.notes.saturating_add(1);
            }
            _ => {}
        }

        let Some(state) = next_state(self.state, step) else {
            return;
        };
        (self.state, self.since_unix_ms) = (state, at_unix_ms);
        match step {
            MaintenanceStep::Withdrawn { why } => {
                self.words.clone_from(why);
                self.withdrawn_because.clone_from(why);
            }
            MaintenanceStep::Ended { words, .. } => self.words.clone_from(words),
            MaintenanceStep::Broken { by, reason } => {
                self.words = format!("ended by force by {}: {reason}", short_name(by));
                self.broken_by = Some(Attribution {
                    action: PersonAction::Broke,
                    name: by.clone(),
                    reason: reason.clone(),
                });
            }
            _ => {}
        }
    }

    pub fn end_command(&self) -> ShellCommand {
        self.with_target(shell!("quorate maintenance end"))
    }

    pub fn break_command(&self) -> ShellCommand {
        self.with_target(shell!("quorate maintenance end --force"))
            .words("--reason TEXT")
    }

    /// Appends the reserved switch, or the first reserved node, to a command.
    fn with_target(&self, command: ShellCommand) -> ShellCommand {
        match &self.grant.switch {
            Some(switch) => command.arg(&switch.name),
            None => command.args(self.grant.nodes.first()),
        }
    }

    /// The advice for a maintenance whose node was revoked.
    pub fn break_advice(&self) -> String {
        format!(
            "If nobody works on {}, run `{}`.",
            self.names(),
            self.break_command()
        )
    }

    /// Names the reserved nodes or switch: `pve-02 and pve-03`, `switch sw-b`.
    pub fn names(&self) -> String {
        match &self.grant.switch {
            Some(switch) => Element::Switch(switch.name.clone()).to_string(),
            None => enumerated(&self.grant.nodes),
        }
    }

    /// Returns the reserved node or switch as the subject of a finding. For several nodes, the
    /// subject is the cluster.
    pub fn subject(&self) -> Element {
        let mut nodes = self.grant.nodes.iter();
        match (&self.grant.switch, nodes.next(), nodes.next()) {
            (Some(switch), _, _) => Element::Switch(switch.name.clone()),
            (None, Some(node), None) => Element::Node(node.clone()),
            _ => Element::Cluster,
        }
    }

    /// The time for which everything must stay healthy before the maintenance ends. A switch gets longer,
    /// because it can restart several times in one maintenance.
    pub fn settles_ms(&self) -> u64 {
        if self.grant.switch.is_some() {
            60_000
        } else {
            30_000
        }
    }

    /// Describes the maintenance: `pve-02: reserved for a reboot, planned 2026-11-21 14:02 to 15:02 UTC;
    /// begun by anna (new kernel)`.
    pub fn sentence(&self) -> String {
        let plan = format!("{}: {}", self.names(), self.describe_plan());
        self.describe(plan).attributed()
    }

    /// Adds the people who are responsible to a sentence about this maintenance.
    pub(crate) fn describe(&self, sentence: String) -> News {
        Words::new(sentence).by(self.people()).news
    }

    pub(crate) fn people(&self) -> impl Iterator<Item = Attribution> {
        let owner = Attribution {
            action: PersonAction::Began,
            name: self.grant.owner.clone(),
            reason: self.grant.reason.clone(),
        };
        [owner].into_iter().chain(self.broken_by.clone())
    }

    /// Describes the planned action and period:
    /// `reserved for a reboot, planned 2026-11-21 14:02 to 15:02 UTC`.
    pub(crate) fn describe_plan(&self) -> String {
        let answer = self.grant.overrode.as_ref().map(|verdict| verdict.answer);
        let despite = answer.map_or_else(String::new, |answer| format!(" despite {answer}"));
        let work = match self.grant.action {
            _ if self.grant.switch.is_some() => "",
            Action::Reboot => " for a reboot",
            Action::Shutdown => " for a shutdown",
            Action::Upgrade => " for an upgrade",
            Action::Network => " for a network change",
        };
        format!(
            "reserved{work}{despite}, planned {}",
            health::words::period(self.began_unix_ms, self.until_unix_ms()),
        )
    }
}

/// All maintenances, failed updates and rollouts of a cluster, built by applying
/// [`MaintenanceTransition`]s in order. At most one maintenance is held at a time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenances {
    last: Number,
    current: Option<Maintenance>,
    over: VecDeque<Maintenance>,
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    regressions: VecDeque<Regression>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rollout: Option<Rollout>,
}

impl Maintenances {
    /// Puts stored records together. `last` is the highest number given out, and both lists have the
    /// newest last.
    pub fn from_records(
        last: Number,
        current: Option<Maintenance>,
        over: VecDeque<Maintenance>,
        regressions: VecDeque<Regression>,
        rollout: Option<Rollout>,
    ) -> Self {
        Self {
            last,
            current,
            over,
            regressions,
            rollout,
        }
    }

    /// The maintenance that is held now.
    pub fn current(&self) -> Option<&Maintenance> {
        self.current.as_ref()
    }

    /// The current maintenance, if it covers this node or switch.
    pub fn of_part(&self, part: &Element) -> Option<&Maintenance> {
        self.current().filter(|maintenance| maintenance.is_of(part))
    }

    /// The current maintenance, if it covers this node.
    pub fn maintenance_of(&self, node: &NodeName) -> Option<&Maintenance> {
        self.current().filter(|maintenance| maintenance.holds(node))
    }

    /// The finished maintenances, newest last.
    pub fn over(&self) -> impl DoubleEndedIterator<Item = &Maintenance> {
        self.over.iter()
    }

    /// Returns the current or a finished maintenance with this number.
    pub fn numbered(&self, number: Number) -> Option<&Maintenance> {
        let mut all = self.current.iter().chain(self.over.iter().rev());
        all.find(|maintenance| maintenance.number == number)
    }

    /// The updates that have damaged a node, newest last.
    pub fn regressions(&self) -> impl Iterator<Item = &Regression> {
        self.regressions.iter()
    }

    /// The latest rollout, open or not.
    pub fn rollout(&self) -> Option<&Rollout> {
        self.rollout.as_ref()
    }

    pub fn open_rollout(&self) -> Option<&Rollout> {
        self.rollout().filter(|rollout| rollout.is_open())
    }

    /// The node's maintenances since the latest rollout began, newest first.
    pub fn in_rollout(&self, node: &NodeName) -> impl Iterator<Item = &Maintenance> {
        let first = self.rollout().map(|rollout| rollout.first_maintenance);
        let all = self.current.iter().chain(self.over.iter().rev());
        all.filter(move |maintenance| {
            first.is_some_and(|first| maintenance.number >= first) && maintenance.holds(node)
        })
    }

    pub fn next_number(&self) -> Number {
        self.last.saturating_add(1)
    }

    /// Applies one transition. An invalid one, such as a second maintenance while one is held, changes
    /// nothing.
    pub fn apply(&mut self, transition: &MaintenanceTransition) {
        let (number, at) = (transition.number, transition.at_unix_ms);
        match &transition.step {
            MaintenanceStep::Granted(grant) => self.begin(number, grant, at),
            MaintenanceStep::Compared(differences) => {
                if let Some(maintenance) = self
                    .over
                    .iter_mut()
                    .find(|maintenance| maintenance.number == number)
                {
                    maintenance.differences.clone_from(differences);
                }
            }
            MaintenanceStep::Regressed(regression) => self.add_regression(regression),
            MaintenanceStep::Rollout(step) => Rollout::apply(&mut self.rollout, step),
            _ => self.apply_to_current(transition),
        }
    }

    fn begin(&mut self, number: Number, grant: &Grant, at_unix_ms: i64) {
        if self.current.is_some() || number <= self.last {
            return;
        }

        self.last = number;
        self.current = Some(Maintenance::granted(number, grant.clone(), at_unix_ms));
    }

    fn add_regression(&mut self, new: &Regression) {
        self.regressions
            .retain(|known| (known.maintenance, &known.node) != (new.maintenance, &new.node));
        self.regressions.push_back(new.clone());
        if self.regressions.len() > MAX_REGRESSIONS {
            self.regressions.pop_front();
        }

        // A node that stays away has an alert, which also says that the rollout has stopped.
        if let Some(rollout) = self
            .rollout
            .as_mut()
            .filter(|it| it.is_open() && new.is_back)
        {
            rollout.news = None;
        }
    }

    fn apply_to_current(&mut self, transition: &MaintenanceTransition) {
        let Some(maintenance) = &mut self.current else {
            return;
        };
        if maintenance.number != transition.number {
            return;
        }

        maintenance.apply(&transition.step, transition.at_unix_ms);
        if maintenance.state.is_over() {
            self.over.extend(self.current.take());
            while self.over.len() > MAX_OVER {
                self.over.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests;
