//! The web UI's JSON API: the objects that the CLI prints with `--json`, and `glance`, a summary of
//! ten flat fields. `proto/generate/src/openapi.rs` lists them.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use proto::{json, v1};
use tonic::{Code, Status};

use super::maker::PageMaker;
use super::server::WebServer;
use super::target::{last_query_value, query_values};
use super::visitor::bearer_key;
use crate::access::permission::peer::Peer;

/// Serves the description of the API, which needs no login.
pub(super) async fn serve_openapi() -> Response {
    ([(CONTENT_TYPE, "application/json")], json::OPENAPI).into_response()
}

/// Handles `GET /api/v1/NAME`: authenticates the caller, and returns that endpoint's JSON.
pub(super) async fn serve_api(
    State(server): State<Arc<WebServer>>,
    Path(name): Path<String>,
    uri: Uri,
    parts: Parts,
) -> Response {
    let query = uri.query().unwrap_or_default();
    let Some(peer) = server.api_caller(&parts) else {
        let why = "no login: send a key of `quorate-collector add key NAME` as `Authorization: Bearer KEY`";
        return json_error_response(StatusCode::UNAUTHORIZED, why);
    };

    let maker = server
        .page_maker(&peer, &last_query_value(query, "cluster"))
        .await;
    if let Err(status) = maker.check_cluster() {
        return json_error_response(http_code(&status), status.message());
    }
    match render_json(&server, &maker, &name, query).await {
        Ok(text) => json_response(StatusCode::OK, text),
        Err(status) => json_error_response(http_code(&status), status.message()),
    }
}

fn http_code(status: &Status) -> StatusCode {
    match status.code() {
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl WebServer {
    /// Authenticates a program by its key, or a person by the browser session. A key cannot be in the
    /// URL, because proxies log URLs.
    pub(super) fn api_caller(&self, parts: &Parts) -> Option<Peer> {
        match bearer_key(&parts.headers) {
            Some(key) => self.key_holder(key),
            None => Some(self.authenticate_visitor(parts)?.peer),
        }
    }
}

/// Returns the JSON text of the endpoint `name`.
async fn render_json(
    server: &WebServer,
    maker: &PageMaker,
    name: &str,
    query: &str,
) -> Result<String, Status> {
    let cluster = maker.cluster_id();
    let (checks, alerts) = (&mut maker.services.checks(), &mut maker.services.alerts());
    Ok(match name {
        "glance" => json::to_line(&glance_summary(&maker.status().await?)),
        "status" | "problems" => {
            let request = v1::GetStatusRequest {
                cluster,
                with_closed_problems: name == "problems",
                with_overview: name == "status",
            };
            let status = maker.services.query().get_status(request).await?;
            json::to_line(&v1::GetStatusResponse {
                address: Some(server.settings.address()),
                ..status.into_inner()
            })
        }
        "network" => {
            let node = last_query_value(query, "node");
            let request = v1::GetNetworkRequest { cluster, node };
            json::to_line(maker.services.query().get_network(request).await?.get_ref())
        }
        "risks" => json::to_line(maker.risks()?),
        "what-if" => {
            let failures = views::html::failure::from_words(&query_values(query, "down"));
            let request = v1::WhatIfRequest { cluster, failures };
            json::to_line(maker.services.query().what_if(request).await?.get_ref())
        }
        "check" => {
            let request = v1::CheckRequest {
                cluster,
                nodes: query_values(query, "node"),
                switches: query_values(query, "switch"),
                ..v1::CheckRequest::default()
            };
            if request.nodes.is_empty() && request.switches.is_empty() {
                let why = "name a node or a switch: `check?node=pve-01` or `check?switch=sw-a`";
                return Err(Status::not_found(why));
            }
            json::to_line(checks.check(request).await?.get_ref())
        }
        "maintenance" => {
            let request = v1::ListMaintenancesRequest { cluster };
            json::to_line(checks.list_maintenances(request).await?.get_ref())
        }
        "rollout" => {
            let is_watch = true;
            let request = v1::GetRolloutRequest {
                cluster,
                is_watch,
                ..Default::default()
            };
            json::to_line(checks.get_rollout(request).await?.get_ref())
        }
        "mutes" => {
            let request = v1::ListMutesRequest { cluster };
            json::to_line(alerts.list_mutes(request).await?.get_ref())
        }
        _ => {
            let why = format!("there is no {name:?}; `openapi.json` lists the endpoints");
            return Err(Status::not_found(why));
        }
    })
}

/// Reduces a cluster's status to the ten flat fields of the `glance` endpoint. Muted problems do
/// not count.
fn glance_summary(status: &v1::ClusterStatus) -> v1::Glance {
    let mut open = Vec::from_iter(&status.problems);
    open.retain(|problem| problem.closed_unix_ms.is_none() && problem.mute.is_none());
    let severities = [
        v1::Severity::Critical,
        v1::Severity::Unspecified,
        v1::Severity::Warning,
        v1::Severity::Info,
    ];
    let worst = severities
        .into_iter()
        .find(|severity| open.iter().any(|problem| problem.severity() == *severity));

    let votes = status.votes.first();
    let connected = status
        .nodes
        .iter()
        .filter(|node| node.agent_state() == v1::AgentState::Connected);
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);

    v1::Glance {
        cluster: status.name.clone(),
        quorate: votes.map(|votes| votes.quorate),
        votes: votes.and_then(|votes| votes.votes),
        votes_needed: votes.and_then(|votes| votes.needed),
        spare_votes: votes.and_then(|votes| votes.spare_votes),
        nodes: count(status.nodes.len()),
        nodes_connected: count(connected.count()),
        problems: count(open.len()),
        worst: worst.map(i32::from),
        sentence: match votes {
            Some(votes) => votes.sentence.clone(),
            None => "no node reports its votes".to_owned(),
        },
    }
}

fn json_response(code: StatusCode, text: String) -> Response {
    (code, [(CONTENT_TYPE, "application/json")], text).into_response()
}

fn json_error_response(code: StatusCode, why: &str) -> Response {
    json_response(code, json::error_line(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glance_leaves_out_muted_problems() {
        let muted = v1::Problem {
            mute: Some(v1::Mute::default()),
            ..v1::Problem::default()
        };
        let glance = glance_summary(&v1::ClusterStatus {
            problems: vec![muted],
            ..v1::ClusterStatus::default()
        });
        assert_eq!((glance.problems, glance.worst), (0, None));
    }
}
