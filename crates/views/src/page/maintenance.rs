//! The maintenance page: the current maintenance, the forms to begin and end one, and the rollout.

use askama::Template;
use proto::v1::{
    Action, ListMaintenancesResponse, Maintenance, MaintenanceResponse, MaintenanceState, Outcome,
    OutcomeStatus, Reason, Rollout, RolloutNode, RolloutState, Verdict,
};

use crate::block::HasBlock;
use crate::html::form_target::FormTarget;
use crate::html::parts::{self, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region, Tab};
use crate::layout::rollout::{later_obstacles, remark};
use crate::layout::take_down::TakeDownTarget;
use crate::text;

#[derive(Debug, Template)]
#[template(path = "maintenance.html", blocks = ["answer", "held", "begin", "rollout", "past"])]
pub struct MaintenancePage<'a> {
    pub context: PageContext<'a>,
    pub maintenances: &'a ListMaintenancesResponse,
    /// `None` if the collector cannot tell now.
    pub rollout: Option<&'a Rollout>,
    /// The selectable nodes and switches.
    pub targets: &'a [TakeDownTarget],
    /// The form's values: those of a refused request, or else the defaults.
    pub wanted: &'a BeginForm,
    /// The answer to the form that was just sent.
    pub answer: Option<&'a MaintenanceResponse>,
}

/// The values in the form that begins a maintenance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BeginForm {
    pub target: Option<FormTarget>,
    pub action: Action,
    pub minutes: String,
    pub reason: String,
}

impl Page for MaintenancePage<'_> {
    fn content(&self) -> Content {
        Content {
            title: "Maintenance".to_owned(),
            layout: Layout::Full(Some(Tab::Maintenance)),
            regions: vec![
                Region::new("answer", &self.as_answer()),
                Region::new("held", &self.as_held()),
                Region::new("begin", &self.as_begin()),
                Region::new("rollout", &self.as_rollout()),
                Region::new("past", &self.as_past()),
            ],
            // List both forms, so that both get the CSRF token: a live update can replace one with the
            // other.
            forms: match self.context.can_act {
                true => &["begin-form", "end-form"],
                false => &[],
            },
        }
    }
}

/// The actions in the form, with their labels.
const ACTIONS: &[(Action, &str)] = &[
    (Action::Reboot, "Reboot"),
    (Action::Shutdown, "Shut down"),
    (Action::Upgrade, "Upgrade packages"),
    (Action::Network, "Change the network"),
];

impl MaintenancePage<'_> {
    fn held_maintenance(&self) -> Option<&Maintenance> {
        self.maintenances
            .maintenances
            .iter()
            .find(|maintenance| maintenance.is_held())
    }

    fn past_maintenances(&self) -> Vec<&Maintenance> {
        let maintenances = self.maintenances.maintenances.iter();
        maintenances
            .filter(|maintenance| !maintenance.is_held())
            .collect()
    }

    fn verdict(&self) -> Option<&Verdict> {
        self.answer?.verdict.as_ref()
    }

    fn outcome(&self) -> Option<&Outcome> {
        self.answer?.outcome.as_ref()
    }

    fn symbol_of_outcome(outcome: &Outcome) -> Symbol {
        match outcome.status() {
            OutcomeStatus::Done => Symbol::Good,
            OutcomeStatus::Refused => Symbol::Bad,
            OutcomeStatus::Unknown | OutcomeStatus::Unspecified => Symbol::Unknown,
        }
    }

    fn refusal_reasons(&self) -> &[Reason] {
        self.outcome().map_or(&[], |outcome| &outcome.reasons)
    }

    /// Whether to offer an override: only if the request was refused because of a safety verdict.
    fn can_override(&self) -> bool {
        self.verdict().is_some() && self.outcome().is_some_and(|outcome| !outcome.is_done())
    }

    /// Whether the form has this node or switch selected.
    fn is_chosen(&self, target: &TakeDownTarget) -> bool {
        self.wanted.target == Some(target.form_target())
    }

    fn next_node(rollout: &Rollout) -> Option<&RolloutNode> {
        rollout
            .nodes
            .iter()
            .find(|node| node.name == rollout.next())
    }

    fn is_open(rollout: &Rollout) -> bool {
        rollout.state() == RolloutState::Open
    }

    fn symbol_of_maintenance(maintenance: &Maintenance) -> Symbol {
        match maintenance.state() {
            MaintenanceState::Withdrawn => Symbol::Bad,
            _ if maintenance.is_overdue => Symbol::Doubtful,
            _ => Symbol::Good,
        }
    }
}
