//! Logs requests about maintenances and alerts. Successful changes are marked as audit lines.

use proto::v1;
use views::convert::HasText;

use crate::access::identity::audit::AuditActor;
use crate::access::identity::node::KnownCluster;
use crate::access::permission::role::AuthorizedCaller;

/// The result of a request, which ends its log line.
#[derive(Debug)]
pub(crate) struct LoggedResult {
    /// Whether the request changed something. Only such requests are audit lines.
    is_done: bool,
    sentence: String,
}

impl From<&v1::Verdict> for LoggedResult {
    fn from(verdict: &v1::Verdict) -> Self {
        Self {
            is_done: false,
            sentence: verdict.sentence.clone(),
        }
    }
}

impl From<&v1::Outcome> for LoggedResult {
    fn from(outcome: &v1::Outcome) -> Self {
        let reasons = outcome.reasons.iter().map(|reason| reason.one_line());
        let parts: Vec<String> = [outcome.to_string()].into_iter().chain(reasons).collect();
        Self {
            is_done: outcome.is_done(),
            sentence: parts.join("; "),
        }
    }
}

impl From<&v1::MaintenanceResponse> for LoggedResult {
    /// Builds the log text from the outcome, the verdict and the changed maintenance. The last two show
    /// what was overridden and why a maintenance was broken.
    fn from(response: &v1::MaintenanceResponse) -> Self {
        let mut logged = Self::from(&response.outcome.clone().unwrap_or_default());
        if let Some(verdict) = &response.verdict {
            logged.sentence = format!("{}; {}", logged.sentence, verdict.sentence);
        }
        if response.is_done()
            && let Some(maintenance) = &response.maintenance
        {
            let (sentence, progress) = (&maintenance.sentence, maintenance.progress());
            logged.sentence = format!("{}; {sentence}. {progress}", logged.sentence);
        }
        logged
    }
}

/// Logs a request. `what` is the verb (begin, end, mute and so on), and `things` are its
/// objects.
pub(crate) fn log_request(
    caller: &AuthorizedCaller,
    what: &str,
    cluster: &KnownCluster,
    things: &[String],
    outcome: &LoggedResult,
) {
    let actor = AuditActor::remote(caller.name(), caller.peer.address);
    let did = format!(
        "asked to {what} {} of the cluster {:?}: {}",
        things.join(", "),
        cluster.name,
        outcome.sentence
    );
    if outcome.is_done {
        actor.log(&did);
    } else {
        tracing::info!("{actor} {did}");
    }
}
