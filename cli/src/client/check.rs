//! Calls to the collector's `Checks` gRPC service, which checks and reserves maintenance work.

use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use judge::check::ReasonKind;
use proto::v1;
use views::convert::VerdictExt;

use super::server::GrpcChannel;
use super::{ChecksClient, Client, ClientError};

/// How many times `begin` sends its request if the response is lost, as in a collector restart.
const ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_secs(2);
/// An agent gives a login up after 30 s.
const LOGINS_WITHIN: Duration = Duration::from_secs(35);

impl Client {
    pub(crate) fn check(&self, request: &v1::CheckRequest) -> Result<v1::Verdict, ClientError> {
        let mut wait = LoginWait::default();
        loop {
            let verdict = self.call(ChecksClient::check, request)?;
            if !wait.goes_on(Some(&verdict)) {
                return Ok(verdict);
            }
        }
    }

    /// Returns the verdicts for the node table. There are none if they fail or take longer than `limit`.
    pub(crate) fn preview_verdicts(&self, cluster: &str, limit: Duration) -> v1::PreviewResponse {
        let preview = async |checks: &mut ChecksClient<GrpcChannel>,
                             request: v1::PreviewRequest| {
            let answer = tokio::time::timeout(limit, checks.preview(request)).await;
            answer.unwrap_or(Ok(v1::PreviewResponse::default().into()))
        };
        let cluster = cluster.to_owned();
        self.call(preview, &v1::PreviewRequest { cluster })
            .unwrap_or_default()
    }

    /// Requests a maintenance, and retries if the response is lost. All attempts carry the
    /// same request id, so a retry cannot create a second maintenance.
    pub(crate) fn begin_maintenance(
        &self,
        mut request: v1::BeginRequest,
    ) -> Result<v1::MaintenanceResponse, ClientError> {
        request.request_id = random_request_id();

        let (mut attempt, mut may_be_granted) = (1, false);
        let mut wait = LoginWait::default();
        loop {
            let answer = self.call(ChecksClient::begin, &request);
            let is_definite = match &answer {
                Ok(answer) if !answer.is_done() && wait.goes_on(answer.verdict.as_ref()) => {
                    continue;
                }
                Ok(answer) => {
                    may_be_granted |= maintenance_may_be_saved(answer);
                    answer.is_done() || verdict_answer(answer) != v1::Answer::Unknown
                }
                Err(error) => {
                    may_be_granted |= error.may_have_arrived();
                    matches!(
                        error,
                        ClientError::Refused { .. } | ClientError::NotFound { .. }
                    )
                }
            };

            if is_definite || !may_be_granted || attempt == ATTEMPTS {
                return answer;
            }
            attempt += 1;
            sleep(PAUSE);
        }
    }

    pub(crate) fn add_note(
        &self,
        node: &str,
        text: &str,
    ) -> Result<v1::MaintenanceResponse, ClientError> {
        let request = v1::AddNoteRequest {
            cluster: self.cluster.clone(),
            node: node.to_owned(),
            text: text.to_owned(),
        };
        self.call(ChecksClient::add_note, &request)
    }

    /// Fetches the rollout with verdicts for which the nodes and Ceph are asked.
    pub(crate) fn plan_rollout(&self) -> Result<v1::Rollout, ClientError> {
        let request = v1::GetRolloutRequest {
            cluster: self.cluster.clone(),
            ..Default::default()
        };
        self.call(ChecksClient::get_rollout, &request)
    }

    /// Fetches the rollout as the latest reports show it.
    pub(crate) fn watch_rollout(&self) -> Result<v1::Rollout, ClientError> {
        let request = v1::GetRolloutRequest {
            cluster: self.cluster.clone(),
            is_watch: true,
            ..Default::default()
        };
        self.call(ChecksClient::get_rollout, &request)
    }

    pub(crate) fn list_maintenances(&self) -> Result<v1::ListMaintenancesResponse, ClientError> {
        let cluster = self.cluster.clone();
        self.call(
            ChecksClient::list_maintenances,
            &v1::ListMaintenancesRequest { cluster },
        )
    }
}

/// Waits for the test logins that a verdict has started. A slow node needs longer than one call.
#[derive(Default)]
struct LoginWait {
    began: Option<Instant>,
}

impl LoginWait {
    /// Pauses, and returns `true` if it is worth asking again.
    fn goes_on(&mut self, verdict: Option<&v1::Verdict>) -> bool {
        let is_open = |it: &v1::Verdict| {
            it.answer() == v1::Answer::Unknown && it.has_reason(ReasonKind::LoginRuns)
        };
        if !verdict.is_some_and(is_open) {
            return false;
        }

        let began = self.began.get_or_insert_with(|| {
            let _ = writeln!(
                anstream::stderr(),
                "Waiting up to {} s for the test logins…",
                LOGINS_WITHIN.as_secs()
            );
            Instant::now()
        });
        sleep(PAUSE);
        began.elapsed() < LOGINS_WITHIN
    }
}

fn random_request_id() -> String {
    let random = || RandomState::new().hash_one(std::process::id());
    format!("{:016x}{:016x}", random(), random())
}

fn verdict_answer(answer: &v1::MaintenanceResponse) -> v1::Answer {
    let verdict = answer.verdict.as_ref();
    verdict.map_or(v1::Answer::Unknown, v1::Verdict::answer)
}

/// Whether the collector itself cannot tell if the maintenance was saved.
fn maintenance_may_be_saved(answer: &v1::MaintenanceResponse) -> bool {
    let verdict = answer.verdict.as_ref();
    verdict.is_some_and(|verdict| verdict.has_reason(ReasonKind::NotRecorded))
}
