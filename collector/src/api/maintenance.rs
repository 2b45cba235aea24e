//! Protobuf conversions for maintenance requests and maintenances.

use std::collections::BTreeSet;

use alerts::unplanned::UnplannedShutdown;
use facts::name::NodeName;
use facts::system::power::ShutdownKind;
use facts::text::is_unprintable;
use health::element::Element;
use judge::maintenance::record::{
    Difference, MAX_PLANNED_S, MAX_REASON, Maintenance, MaintenanceState, Maintenances, PLANNED_S,
};
use judge::maintenance::recovery::{Pending, Reboot, differences, missing};
use judge::scene::Scene;
use proto::v1;
use tonic::Status;
use views::convert::FromModel;
use views::convert::IntoMessage;

use crate::api::enrol::{check_name_length, parse_node_name};
use crate::api::judged_verdict;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginMaintenance, MaintenanceAnswer, MaintenanceRequest};
use crate::cluster::keeper::view::ClusterView;

const MAX_REQUEST_ID: usize = 64;

/// Parses and validates a request to begin a maintenance.
pub(crate) fn parse_begin_request(
    request: v1::BeginRequest,
    nodes: Vec<NodeName>,
    owner: String,
) -> Result<MaintenanceRequest, Status> {
    let check = request.check.unwrap_or_default();
    let asked = judged_verdict::parse_check_request(nodes, &check)?;
    let is_nodes_or_one_switch = match (asked.nodes.is_empty(), asked.elements.len()) {
        (false, count) => count == 0,
        (true, count) => count == 1 && check.networks.is_empty(),
    };
    if !is_nodes_or_one_switch {
        let why = "maintenance is for nodes, or for one switch";
        return Err(Status::invalid_argument(why));
    }

    let planned_s = match request.planned_s {
        0 => PLANNED_S,
        planned_s if planned_s <= MAX_PLANNED_S => planned_s,
        planned_s => {
            let why = format!("planned_s: {planned_s} is longer than a week ({MAX_PLANNED_S})");
            return Err(Status::invalid_argument(why));
        }
    };

    Ok(MaintenanceRequest::Begin(BeginMaintenance {
        overrides: parse_override(&request.r#override, &check)?,
        request: asked,
        owner,
        reason: parse_required_reason(&request.reason)?,
        planned_s,
        waits_for_end: request.waits_for_end,
        request_id: check_request_id(request.request_id)?,
        fresh_answers: FreshAnswers::default(),
    }))
}

fn check_request_id(text: String) -> Result<String, Status> {
    let is_id = text.len() <= MAX_REQUEST_ID && text.chars().all(|c| c.is_ascii_alphanumeric());
    if is_id {
        return Ok(text);
    }
    Err(Status::invalid_argument(format!(
        "request_id: must be at most {MAX_REQUEST_ID} letters and digits"
    )))
}

/// Parses the node or switch that identifies a maintenance.
pub(crate) fn parse_maintenance_target(node: String, switch: String) -> Result<Element, Status> {
    if switch.is_empty() {
        return Ok(Element::Node(parse_node_name("node", node)?));
    }
    check_name_length("switch", &switch)?;
    if node.is_empty() {
        return Ok(Element::Switch(switch));
    }
    let why = "name the nodes, or one switch, of the maintenance";
    Err(Status::invalid_argument(why))
}

pub(crate) fn end_request(of: Element, by: String, not_rebooted: bool) -> MaintenanceRequest {
    let reboot = if not_rebooted {
        Reboot::NotDone
    } else {
        Reboot::AsPlanned
    };
    MaintenanceRequest::End { of, by, reboot }
}

/// Parses a reason. It is required, so that the action can be explained later.
pub(crate) fn parse_required_reason(text: &str) -> Result<String, Status> {
    if text.trim().is_empty() {
        return Err(Status::invalid_argument("reason: it is required"));
    }
    parse_single_line("reason", text)
}

/// Trims a text from a request, and rejects it if it is too long or has unprintable characters.
pub(crate) fn parse_single_line(field: &str, text: &str) -> Result<String, Status> {
    let text = text.trim();
    if text.chars().count() > MAX_REASON || text.chars().any(is_unprintable) {
        return Err(Status::invalid_argument(format!(
            "{field}: must be one line of at most {MAX_REASON} characters"
        )));
    }
    Ok(text.to_owned())
}

/// Parses the override field, which must be empty or repeat the names in the request.
fn parse_override(typed: &str, check: &v1::CheckRequest) -> Result<bool, Status> {
    if typed.is_empty() {
        return Ok(false);
    }
    let again: BTreeSet<&str> = typed.split(',').map(str::trim).collect();
    let named = check.nodes.iter().chain(&check.switches);
    if again == named.map(String::as_str).collect() {
        return Ok(true);
    }
    Err(Status::invalid_argument(
        "override: repeat exactly the names that you gave",
    ))
}

/// Builds the response to a maintenance request. `maintenance` is the answer's maintenance, already converted with
/// [`MaintenanceView::message`].
pub(crate) fn maintenance_response(
    answer: MaintenanceAnswer,
    maintenance: Option<v1::Maintenance>,
) -> v1::MaintenanceResponse {
    v1::MaintenanceResponse {
        outcome: Some(answer.outcome.into_message()),
        verdict: answer.verdict.map(IntoMessage::into_message),
        maintenance,
    }
}

/// The maintenances of a cluster at one moment.
pub(crate) struct MaintenanceView<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) now: Now,
}

impl MaintenanceView<'_> {
    /// Returns the maintenances, or an error if they could not be read from the ledger.
    pub(crate) fn known_maintenances(&self) -> Result<&Maintenances, Status> {
        self.view.maintenances.as_deref().ok_or_else(|| {
            Status::failed_precondition(
                "cannot read what is in maintenance; the collector's log says why",
            )
        })
    }

    /// Lists the current maintenance, the past ones from newest to oldest, and the shutdowns without a
    /// maintenance.
    pub(crate) fn list(&self) -> Result<v1::ListMaintenancesResponse, Status> {
        let maintenances = self.known_maintenances()?;
        let all = maintenances
            .current()
            .into_iter()
            .chain(maintenances.over().rev());
        let unplanned =
            UnplannedShutdown::all(&self.view.problems, maintenances, &self.view.seen, self.now);
        Ok(v1::ListMaintenancesResponse {
            maintenances: all.map(|maintenance| self.message(maintenance)).collect(),
            unplanned_shutdowns: unplanned.into_iter().map(unplanned_shutdown).collect(),
        })
    }

    pub(crate) fn scene(&self) -> Scene<'_> {
        self.view.scene_with_maintenances(self.now)
    }

    /// Returns how the maintenance's nodes differ from their state before the maintenance. For a finished
    /// maintenance, returns what was recorded when it ended.
    pub(crate) fn differences(&self, maintenance: &Maintenance) -> Vec<v1::Difference> {
        let found = if maintenance.state.is_over() {
            maintenance.differences.clone()
        } else {
            differences(&self.scene(), maintenance)
        };
        found.into_iter().map(difference_message).collect()
    }

    /// Returns what keeps an open maintenance from ending: revoked nodes, and whatever has not recovered.
    /// The second value is the monotonic time since which everything has been healthy.
    fn pending_recoveries(
        &self,
        maintenance: &Maintenance,
    ) -> (Vec<v1::PendingRecovery>, Option<u64>) {
        let mut waiting_for = Vec::new();
        if maintenance.state.is_over() {
            return (waiting_for, None);
        }

        let identities = &self.view.seen.identities;
        for node in identities.revoked_since(&maintenance.grant.nodes, maintenance.began_unix_ms) {
            waiting_for.push(v1::PendingRecovery {
                node: node.to_string(),
                sentence: format!("{node} was revoked. {}", maintenance.break_advice()),
            });
        }

        let missing = missing(&self.scene(), maintenance, Reboot::AsPlanned);
        if missing.is_empty() {
            return (waiting_for, self.view.well_since_ms);
        }
        waiting_for.extend(missing.into_iter().map(pending_recovery));
        (waiting_for, None)
    }

    pub(crate) fn message(&self, maintenance: &Maintenance) -> v1::Maintenance {
        let (waiting_for, healthy_since_ms) = self.pending_recoveries(maintenance);
        let grant = &maintenance.grant;
        let overridden = grant.overrode.as_ref().map(|verdict| verdict.answer);
        v1::Maintenance {
            number: maintenance.number,
            nodes: grant.nodes.iter().map(ToString::to_string).collect(),
            switch: grant.switch.as_ref().map(|switch| switch.name.clone()),
            action: v1::Action::from_model(grant.action).into(),
            owner: grant.owner.clone(),
            reason: grant.reason.clone(),
            began_unix_ms: maintenance.began_unix_ms,
            planned_s: grant.planned_s,
            state: maintenance_state_message(maintenance.state).into(),
            is_overdue: maintenance.is_overdue,
            overridden: overridden.map(|answer| v1::Answer::from_model(answer).into()),
            sentence: maintenance.sentence(),
            detail: maintenance.words.clone(),
            waiting_for,
            healthy_for_ms: healthy_since_ms.map(|since| self.now.mono_ms.saturating_sub(since)),
            settles_ms: maintenance.settles_ms(),
            differences: self.differences(maintenance),
        }
    }
}

fn maintenance_state_message(state: MaintenanceState) -> v1::MaintenanceState {
    match state {
        MaintenanceState::Granted => v1::MaintenanceState::Granted,
        MaintenanceState::Withdrawn => v1::MaintenanceState::Withdrawn,
        MaintenanceState::Departed => v1::MaintenanceState::Departed,
        MaintenanceState::Back => v1::MaintenanceState::Back,
        MaintenanceState::Settled => v1::MaintenanceState::Settled,
        MaintenanceState::Ended => v1::MaintenanceState::Ended,
        MaintenanceState::Broken => v1::MaintenanceState::Broken,
    }
}

fn difference_message(found: Difference) -> v1::Difference {
    v1::Difference {
        node: found.node.to_string(),
        sentence: found.sentence,
        is_loss: found.is_loss,
    }
}

fn pending_recovery(pending: Pending) -> v1::PendingRecovery {
    v1::PendingRecovery {
        node: pending.node.to_string(),
        sentence: pending.sentence,
    }
}

fn unplanned_shutdown(shutdown: UnplannedShutdown) -> v1::UnplannedShutdown {
    let kind = match shutdown.kind {
        ShutdownKind::Reboot => v1::ShutdownKind::Reboot,
        ShutdownKind::Shutdown => v1::ShutdownKind::Shutdown,
        ShutdownKind::Unknown => v1::ShutdownKind::Unspecified,
    };
    v1::UnplannedShutdown {
        node: shutdown.node.to_string(),
        kind: kind.into(),
        since_unix_ms: shutdown.since_unix_ms,
        sentence: shutdown.sentence,
    }
}
