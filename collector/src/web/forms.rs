//! Handlers for the operators' forms. Each sends the same request to the same service as the
//! matching CLI command, so the same rules apply.

use std::sync::Arc;

use axum::Form;
use axum::extract::{FromRequest, Path, Query, Request};
use axum::response::{IntoResponse as _, Redirect, Response};
use jiff::{SignedDuration, Timestamp};
use proto::v1;
use serde::Deserialize;
use tonic::Status;
use views::html::form_target::FormTarget;
use views::layout::take_down::TakeDownTarget;
use views::page::maintenance::BeginForm;

use super::maker::PageMaker;
use super::server::WebServer;
use super::visitor::Visitor;

/// The size limit of a form.
pub(super) const MAX_BODY_BYTES: usize = 16 << 10;

/// The fields of all forms. `token` is the CSRF token from the page's frame.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct OperatorForm {
    token: String,
    target: Option<FormTarget>,
    action: String,
    minutes: String,
    reason: String,
    r#override: String,
    not_rebooted: String,
    hours: String,
    accept: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ClusterQuery {
    pub(super) cluster: String,
}

/// A form submission with a verified CSRF token.
pub(super) struct Submission {
    server: Arc<WebServer>,
    visitor: Visitor,
    maker: PageMaker,
    form: OperatorForm,
}

impl FromRequest<Arc<WebServer>> for Submission {
    type Rejection = Response;

    /// Checks the CSRF token and the cluster. The error is the page that shows the refusal.
    async fn from_request(request: Request, server: &Arc<WebServer>) -> Result<Self, Response> {
        type Sent = (Visitor, Query<ClusterQuery>, Form<OperatorForm>);
        let (visitor, Query(query), Form(form)) =
            <Sent as FromRequest<_>>::from_request(request, server).await?;
        let maker = server.page_maker(&visitor.peer, &query.cluster).await;
        let submission = Self {
            server: Arc::clone(server),
            visitor,
            maker,
            form,
        };
        if submission.form.token != submission.visitor.form_token {
            let why = "this form belongs to another login: reload the page and try again";
            return Err(submission.refusal_response(&Status::permission_denied(why)));
        }
        match submission.maker.check_cluster() {
            Ok(()) => Ok(submission),
            Err(status) => Err(submission.refusal_response(&status)),
        }
    }
}

impl Submission {
    fn refusal_response(&self, status: &Status) -> Response {
        let page = self.maker.finish_page(Err(status.clone()));
        self.server.page_response(&page, &self.visitor, "")
    }

    /// Returns the form's target as the `node` and `switch` fields of a gRPC request.
    fn node_and_switch(&self) -> (Option<String>, Option<String>) {
        match self.form.target.clone() {
            Some(FormTarget::Node(node)) => (Some(node), None),
            Some(FormTarget::Switch(switch)) => (None, Some(switch)),
            None => (None, None),
        }
    }

    fn action(&self) -> v1::Action {
        v1::Action::from_str_name(&self.form.action).unwrap_or(v1::Action::Reboot)
    }

    /// Redirects to the live maintenance page on success. After a refusal, shows the form again so
    /// that it can be corrected.
    async fn maintenance_response(
        &self,
        answer: Result<tonic::Response<v1::MaintenanceResponse>, Status>,
    ) -> Response {
        let answer = match answer.map(tonic::Response::into_inner) {
            Ok(answer) if answer.is_done() => {
                return Redirect::to(&self.maker.links.maintenance()).into_response();
            }
            Ok(answer) => answer,
            Err(status) => return self.refusal_response(&status),
        };
        let wanted = BeginForm {
            target: self.form.target.clone(),
            action: self.action(),
            minutes: self.form.minutes.clone(),
            reason: self.form.reason.clone(),
        };
        let page = self.maker.maintenance_page(&wanted, Some(&answer)).await;
        let page = self.maker.finish_page(page);
        self.server.page_response(&page, &self.visitor, "")
    }

    /// Redirects to the problem on success, or shows the error.
    fn mute_response(
        &self,
        number: u64,
        answer: Result<tonic::Response<v1::MuteResponse>, Status>,
    ) -> Response {
        match answer.map(|answer| answer.into_inner().outcome.unwrap_or_default()) {
            Ok(outcome) if outcome.is_done() => {
                Redirect::to(&self.maker.links.problem(number)).into_response()
            }
            Ok(outcome) => self.refusal_response(&Status::failed_precondition(outcome.to_string())),
            Err(status) => self.refusal_response(&status),
        }
    }
}

pub(super) async fn begin_maintenance(submission: Submission) -> Response {
    let (node, switch) = submission.node_and_switch();
    let minutes = submission.form.minutes.parse().unwrap_or(0_u32);
    let request = v1::BeginRequest {
        check: Some(v1::CheckRequest {
            cluster: submission.maker.cluster_id(),
            nodes: node.into_iter().collect(),
            switches: switch.clone().into_iter().collect(),
            action: submission.action().into(),
            ..v1::CheckRequest::default()
        }),
        reason: submission.form.reason.clone(),
        planned_s: minutes.saturating_mul(60),
        r#override: override_confirmation(&submission, &switch.unwrap_or_default()),
        ..v1::BeginRequest::default()
    };
    let answer = submission.maker.services.checks().begin(request).await;
    submission.maintenance_response(answer).await
}

/// Returns the confirmation that the user typed to force maintenance. If that is the switch's name,
/// returns the switch's id instead, which the service expects.
fn override_confirmation(submission: &Submission, switch: &str) -> String {
    let typed = submission.form.r#override.trim();
    for target in submission.maker.take_down_targets() {
        if let TakeDownTarget::Switch { id, name } = target
            && id == switch
            && name == typed
        {
            return id;
        }
    }
    typed.to_owned()
}

pub(super) async fn end_maintenance(submission: Submission) -> Response {
    let (node, switch) = submission.node_and_switch();
    let request = v1::EndRequest {
        cluster: submission.maker.cluster_id(),
        node: node.unwrap_or_default(),
        switch: switch.unwrap_or_default(),
        not_rebooted: !submission.form.not_rebooted.is_empty(),
    };
    let answer = submission.maker.services.checks().end(request).await;
    submission.maintenance_response(answer).await
}

pub(super) async fn unmute(Path(problem): Path<u64>, submission: Submission) -> Response {
    let request = v1::UnmuteRequest {
        cluster: submission.maker.cluster_id(),
        problem,
    };
    let answer = submission.maker.services.alerts().unmute(request).await;
    submission.mute_response(problem, answer)
}

pub(super) async fn mute(Path(problem): Path<u64>, submission: Submission) -> Response {
    let hours = submission.form.hours.parse().unwrap_or(0_u32);
    let until = Timestamp::now().saturating_add(SignedDuration::from_hours(hours.into()));
    let request = v1::MuteRequest {
        cluster: submission.maker.cluster_id(),
        problem,
        until_unix_ms: until.map_or(0, Timestamp::as_millisecond),
        reason: submission.form.reason.clone(),
        accept: !matches!(
            submission.form.accept.as_str(),
            "" | "0" | "false" | "no" | "off"
        ),
    };
    let answer = submission.maker.services.alerts().mute(request).await;
    submission.mute_response(problem, answer)
}
