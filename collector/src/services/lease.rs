//! Leases as messages: what was asked for of one, and which there are.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::text::is_unprintable;
use model::gate::{Action, Verdict};
use model::lease::{self, Lease, MAX_PLANNED_S, MAX_REASON, PLANNED_S};
use model::maintenance::{self, UnleasedShutdown};
use model::recovery::Reboot;
use model::scene::Scene;
use model::whatif::Part;
use proto::v1;
use schemars::JsonSchema;
use serde::Serialize;
use tonic::Status;

use crate::declarations::Declarations;
use crate::keeper::Now;
use crate::keeper::fresh_answers::FreshAnswers;
use crate::keeper::state::{BeginLease, LeaseRequest};
use crate::keeper::view::ClusterView;
use crate::services::enrol::{bounded, node_name};
use crate::services::judged_verdict;

const MAX_REQUEST_ID: usize = 64;

/// What is asked for, as far as it is well formed.
pub(crate) fn begin(
    request: v1::BeginRequest,
    nodes: Vec<NodeName>,
    owner: String,
) -> Result<LeaseRequest, Status> {
    let check = request.check.unwrap_or_default();
    let asked = judged_verdict::request(nodes, &check)?;
    let is_one = match (asked.nodes.is_empty(), asked.things.len()) {
        (false, things) => things == 0,
        (true, things) => things == 1 && check.networks.is_empty(),
    };
    if !is_one {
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
    Ok(LeaseRequest::Begin(BeginLease {
        overrides: overrides(&request.r#override, &check)?,
        request: asked,
        owner,
        reason: reason(&request.reason)?,
        planned_s,
        waits_for_end: request.waits_for_end,
        request_id: request_id(request.request_id)?,
        just_said: FreshAnswers::default(),
    }))
}

fn request_id(text: String) -> Result<String, Status> {
    let is_id = text.len() <= MAX_REQUEST_ID && text.chars().all(|c| c.is_ascii_alphanumeric());
    if is_id {
        return Ok(text);
    }
    Err(Status::invalid_argument(format!(
        "request_id: must be at most {MAX_REQUEST_ID} letters and digits"
    )))
}

/// The node or switch whose lease is spoken of.
pub(crate) fn leased_part(node: String, switch: String) -> Result<Part, Status> {
    if switch.is_empty() {
        return Ok(Part::Node(node_name("node", node)?));
    }
    bounded("switch", &switch)?;
    if node.is_empty() {
        return Ok(Part::Switch(switch));
    }
    let why = "name the nodes, or one switch, of the maintenance";
    Err(Status::invalid_argument(why))
}

pub(crate) fn end(of: Part, by: String, not_rebooted: bool) -> LeaseRequest {
    let reboot = if not_rebooted {
        Reboot::NotDone
    } else {
        Reboot::AsPlanned
    };
    LeaseRequest::End { of, by, reboot }
}

/// Why somebody does it: he is asked for it later.
pub(crate) fn reason(text: &str) -> Result<String, Status> {
    if text.trim().is_empty() {
        return Err(Status::invalid_argument("reason: it is required"));
    }
    line("reason", text)
}

pub(crate) fn line(field: &str, text: &str) -> Result<String, Status> {
    let text = text.trim();
    if text.chars().count() > MAX_REASON || text.chars().any(is_unprintable) {
        return Err(Status::invalid_argument(format!(
            "{field}: must be one line of at most {MAX_REASON} characters"
        )));
    }
    Ok(text.to_owned())
}

/// The names typed again, or nothing.
fn overrides(typed: &str, check: &v1::CheckRequest) -> Result<bool, Status> {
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

/// Who may not judge says so.
pub(crate) fn unknown(verdict: Verdict) -> Result<v1::LeaseAnswer, Status> {
    let json = json(&LeaseAnswerJson {
        verdict: &verdict,
        lease: None,
        is_done: false,
    })?;
    Ok(v1::LeaseAnswer {
        verdict: Some(judged_verdict::message(verdict)?),
        lease: None,
        json,
        is_done: false,
    })
}

#[derive(Serialize)]
struct LeaseAnswerJson<'a> {
    verdict: &'a Verdict,
    lease: Option<&'a maintenance::LeaseSummary>,
    is_done: bool,
}

/// What `quorate maintenance list --json` prints.
#[derive(Serialize, JsonSchema)]
pub(crate) struct LeaseListJson<'a> {
    leases: &'a [maintenance::LeaseSummary],
    unleased: &'a [UnleasedShutdown],
}

/// The leases of a cluster at one moment, ready to be told.
pub(crate) struct LeaseView<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) declared: &'a Declarations,
    pub(crate) now: Now,
}

impl LeaseView<'_> {
    pub(crate) fn answer(
        &self,
        verdict: Verdict,
        lease: Option<&Lease>,
        is_done: bool,
    ) -> Result<v1::LeaseAnswer, Status> {
        let told = lease.and_then(|lease| self.summaries([lease]).pop());
        let json = json(&LeaseAnswerJson {
            verdict: &verdict,
            lease: told.as_ref(),
            is_done,
        })?;
        Ok(v1::LeaseAnswer {
            verdict: Some(judged_verdict::message(verdict)?),
            lease: told.map(message),
            json,
            is_done,
        })
    }

    /// What is decided about them.
    pub(crate) fn decided(&self) -> Result<&lease::Leases, Status> {
        self.view.leases.as_deref().ok_or_else(|| {
            Status::failed_precondition(
                "cannot read what is in maintenance; the collector's log says why",
            )
        })
    }

    pub(crate) fn list(&self) -> Result<v1::ListLeasesResponse, Status> {
        let leases = self.decided()?;
        let all = leases.current().into_iter().chain(leases.over().rev());
        let told = self.summaries(all);
        let unleased =
            UnleasedShutdown::all(&self.view.incidents, leases, &self.view.seen, self.now);
        let json = json(&LeaseListJson {
            leases: &told,
            unleased: &unleased,
        })?;
        Ok(v1::ListLeasesResponse {
            leases: told.into_iter().map(message).collect(),
            json,
            unleased: unleased.into_iter().map(unleased_message).collect(),
        })
    }

    fn scene(&self) -> Scene<'_> {
        self.declared
            .scene(&self.view.seen, self.now)
            .with_leases(self.view.leases.as_deref())
    }

    fn summaries<'b>(
        &self,
        leases: impl IntoIterator<Item = &'b Lease>,
    ) -> Vec<maintenance::LeaseSummary> {
        let scene = self.scene();
        let since = self.view.well_since_ms;
        let well_for_ms = since.map(|since| self.now.mono_ms.saturating_sub(since));
        let told = |lease| maintenance::LeaseSummary::from_lease(lease, &scene, well_for_ms);
        leases.into_iter().map(told).collect()
    }
}

fn json(value: &impl Serialize) -> Result<String, Status> {
    serde_json::to_string(value)
        .map_err(|error| Status::internal(format!("cannot encode the lease as JSON: {error}")))
}

fn unleased_message(told: UnleasedShutdown) -> v1::Unleased {
    v1::Unleased {
        node: told.node.to_string(),
        kind: told.kind.to_string(),
        since_unix_ms: told.since_unix_ms,
        sentence: told.sentence,
    }
}

fn message(told: maintenance::LeaseSummary) -> v1::Lease {
    let action = match told.action {
        Action::Reboot => v1::Action::Reboot,
        Action::Shutdown => v1::Action::Shutdown,
        Action::Upgrade => v1::Action::Upgrade,
        Action::Network => v1::Action::Network,
    };
    v1::Lease {
        id: told.number.to_string(),
        nodes: told.nodes.iter().map(ToString::to_string).collect(),
        owner: told.owner,
        reason: told.reason,
        began_unix_ms: told.began_unix_ms,
        state: told.state.to_string(),
        action: action.into(),
        planned_s: told.planned_s,
        is_overdue: told.is_overdue,
        sentence: told.sentence,
        words: told.words,
        switch: told.switch.unwrap_or_default(),
        missing: told.missing.into_iter().map(|one| one.sentence).collect(),
        well_for_ms: told.well_for_ms,
        settles_ms: told.settles_ms,
    }
}
