//! Has a node pass an alert to Proxmox VE's notification system. If it fails, the next one tries.

use std::time::Duration;

use alerts::alert::cut;
use facts::name::NodeName;
use facts::proxmox::notification::{Notification, NotificationOutcome};
use facts::text::escape_unprintable;
use health::cluster::ConnectionState;
use proto::v1::{EtcPve, Notify, probe::Question};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::QuestionError;
use crate::cluster::registry::keepers::Keepers;
use crate::notify::service::proxmox::{DELIVERED, FAILED, UNWANTED};
use crate::notify::{ChatAnswer, NodeCall};

/// The most nodes whose health is checked for one attempt.
const MAX_CANDIDATES: usize = 64;
/// The most nodes that try to send in one attempt.
const MAX_SENDERS: usize = 3;
/// The timeout for the health check. An agent answers within 3.5 s, even if `/etc/pve` hangs.
const CHECK_WITHIN: Duration = Duration::from_secs(4);
/// The limit for an error text from a node.
const MAX_ERROR_CHARS: usize = 200;

/// Has a node of the alert's cluster pass the notification to Proxmox VE.
pub(super) async fn deliver(keepers: &Keepers, call: &NodeCall) -> Result<ChatAnswer, String> {
    let wanted = call.cluster_id.as_deref();
    let mut clusters = Vec::new();
    for (id, keeper) in keepers.all().await {
        if wanted.is_none_or(|wanted| wanted == id.as_str()) {
            clusters.push(keeper);
        }
    }

    // Another member has the cluster's agents, or no cluster has joined yet.
    if clusters.is_empty() {
        return Ok(ChatAnswer::new(
            UNWANTED,
            "no cluster reports to this collector",
        ));
    }
    send_through_best_node(&clusters, &call.notification).await
}

/// Tries up to `MAX_SENDERS` nodes, the healthiest first, until one has sent the notification.
async fn send_through_best_node(
    clusters: &[Keeper],
    notification: &Notification,
) -> Result<ChatAnswer, String> {
    let mut candidates = Candidates::start_health_checks(clusters);
    let (mut errors, mut has_candidate) = (Vec::new(), false);
    for _ in 0..MAX_SENDERS {
        let Some(candidate) = candidates.next_best().await else {
            break;
        };
        has_candidate = true;

        let node = &candidate.node;
        match candidate.notify(notification).await {
            Ok(NotificationOutcome::Delivered { failures }) => {
                // A retry would repeat the alert at the targets that work.
                let why = printable_error(&failures.join("; "));
                if !why.is_empty() {
                    tracing::warn!(%node, "an alert missed a target of Proxmox VE: {why}");
                }
                return Ok(ChatAnswer::new(DELIVERED, why));
            }
            Ok(NotificationOutcome::Unmatched) => {
                let why = "no matcher in Datacenter → Notifications sends it to a target";
                return Ok(ChatAnswer::new(UNWANTED, why));
            }
            Ok(NotificationOutcome::Unsupported) => {}
            Err(why) => {
                tracing::debug!(%node, "cannot send an alert: {why}");
                errors.push(why);
            }
        }
    }

    if !has_candidate {
        Err("no node answers, and only nodes can use Proxmox VE's notifications".to_owned())
    } else if errors.is_empty() {
        Ok(ChatAnswer::new(
            UNWANTED,
            "the nodes need Proxmox VE 8.2.3 or newer",
        ))
    } else {
        Ok(ChatAnswer::new(FAILED, errors.join("; ")))
    }
}

/// A node that has just answered.
struct Candidate {
    keeper: Keeper,
    node: NodeName,
    has_pmxcfs: bool,
}

impl Candidate {
    /// Asks a node whether its `/etc/pve` works. Returns `None` if the node does not answer.
    async fn check_health(keeper: Keeper, node: NodeName) -> Option<Self> {
        let asked = keeper.ask(&node, Question::EtcPve(EtcPve {}));
        let has_pmxcfs = match timeout(CHECK_WITHIN, asked).await.ok()? {
            Ok(_) => true,
            Err(QuestionError::Failed { .. }) => false,
            Err(_) => return None,
        };
        Some(Self {
            keeper,
            node,
            has_pmxcfs,
        })
    }

    async fn notify(&self, notification: &Notification) -> Result<NotificationOutcome, String> {
        let node = &self.node;
        let notification_json =
            serde_json::to_string(notification).map_err(|error| error.to_string())?;
        let question = Question::Notify(Notify { notification_json });

        match self.keeper.ask(node, question).await {
            Ok(json) => {
                serde_json::from_str(&json).map_err(|_| format!("{node} gave an unknown answer"))
            }
            Err(QuestionError::Failed { error, .. }) => {
                Err(format!("{node}: {}", printable_error(&error.detail)))
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

/// The nodes in the order in which they prove to be healthy.
///
/// All are asked at once, because the alert is often about a node that has just died and still
/// counts as connected.
struct Candidates {
    checks: JoinSet<Option<Candidate>>,
    without_pmxcfs: Vec<Candidate>,
}

impl Candidates {
    fn start_health_checks(clusters: &[Keeper]) -> Self {
        let mut checks = JoinSet::new();
        for keeper in clusters {
            for (name, node) in &keeper.view().nodes {
                if node.connection == ConnectionState::Connected && checks.len() < MAX_CANDIDATES {
                    checks.spawn(Candidate::check_health(keeper.clone(), name.clone()));
                }
            }
        }
        Self {
            checks,
            without_pmxcfs: Vec::new(),
        }
    }

    /// Returns the next node that answers and has a working `/etc/pve`. The nodes without one come
    /// last.
    async fn next_best(&mut self) -> Option<Candidate> {
        while let Some(checked) = self.checks.join_next().await {
            match checked.ok().flatten() {
                Some(candidate) if candidate.has_pmxcfs => return Some(candidate),
                Some(candidate) => self.without_pmxcfs.push(candidate),
                None => {}
            }
        }
        self.without_pmxcfs.pop()
    }
}

fn printable_error(text: &str) -> String {
    escape_unprintable(&cut(text, MAX_ERROR_CHARS))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use facts::proxmox::notification::NotificationSeverity;
    use facts::report::read_error::ReadError;
    use proto::v1::probe_answer::Answer;
    use tokio::time::Instant;

    use super::*;
    use crate::api::node_questions::tests::agent;
    use crate::cluster::keeper::tests::actor::keeper;
    use crate::store::ledger::testing::Memory;

    fn json(text: &str) -> Option<Answer> {
        Some(Answer::Json(text.to_owned()))
    }

    fn delivered() -> Option<Answer> {
        json(r#"{"delivered":{"failures":[]}}"#)
    }

    fn hangs() -> Option<Answer> {
        Some(Answer::Failed(ReadError::timeout("it hangs").into()))
    }

    /// Sends through nodes that give one answer to every question. Returns the status, and how many
    /// nodes were asked to send.
    async fn send_through(answers: &[Option<Answer>]) -> (Option<u16>, usize) {
        let keeper = keeper(Arc::new(Memory::new()));
        let names = ["pve-01", "pve-02", "pve-03", "pve-04"];
        let mut questions = Vec::new();
        for (name, answer) in names.into_iter().zip(answers) {
            questions.push(agent(&keeper, name, answer.clone()).await);
        }

        let notification = Notification {
            severity: NotificationSeverity::Error,
            title: "title".to_owned(),
            text: "text".to_owned(),
        };
        let start = Instant::now();
        let status = send_through_best_node(&[keeper], &notification).await.ok();
        assert!(status.is_none() || start.elapsed() < CHECK_WITHIN);

        questions.retain(|asked| asked.lock().unwrap().len() > 1);
        (status.map(|answer| answer.status), questions.len())
    }

    #[tokio::test(start_paused = true)]
    async fn one_healthy_node_sends_without_waiting_for_others() {
        let answers = [None, hangs(), delivered(), delivered()];
        assert_eq!(send_through(&answers).await, (Some(DELIVERED), 1));
    }

    #[tokio::test(start_paused = true)]
    async fn next_node_sends_if_one_cannot_confirm() {
        let answers = [json("true"), json(r#""unsupported""#), delivered()];
        assert_eq!(send_through(&answers).await.0, Some(DELIVERED));

        let answers = [json("true"), json("true"), hangs(), hangs()];
        assert_eq!(send_through(&answers).await, (Some(FAILED), MAX_SENDERS));
        assert_eq!(send_through(&[None]).await, (None, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn no_matcher_and_no_proxmox_are_not_failures() {
        let unmatched = vec![json(r#""unmatched""#); 2];
        assert_eq!(send_through(&unmatched).await, (Some(UNWANTED), 1));

        let unsupported = vec![json(r#""unsupported""#); 2];
        assert_eq!(send_through(&unsupported).await, (Some(UNWANTED), 2));
    }
}
