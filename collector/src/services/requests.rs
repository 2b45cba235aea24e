//! What people asked of leases and alerts, in the log; and in the audit log, if it was done.

use std::sync::Arc;

use facts::text::error_chain;
use jiff::Timestamp;
use proto::v1;

use crate::access::role::Asker;
use crate::identity::Identities;
use crate::identity::audit::AuditActor;
use crate::identity::node::KnownCluster;

/// How a request ended.
#[derive(Debug)]
pub(crate) struct RequestOutcome {
    pub(crate) is_done: bool,
    pub(crate) sentence: String,
}

impl From<&v1::LeaseAnswer> for RequestOutcome {
    /// The verdict, and what was done: an override does it against the verdict, and a break has a reason.
    fn from(answer: &v1::LeaseAnswer) -> Self {
        let verdict = answer.verdict.as_ref();
        let verdict = verdict.map_or("", |verdict| verdict.sentence.as_str());
        let lease = answer.lease.as_ref().filter(|_| answer.is_done);
        let sentence = match lease {
            Some(lease) => format!(
                "{verdict}; {}; now {}. {}",
                lease.sentence, lease.state, lease.words
            ),
            None => verdict.to_owned(),
        };
        Self {
            is_done: answer.is_done,
            sentence,
        }
    }
}

/// `what`: begin, end, silence and so on, of these things of the cluster.
pub(crate) async fn log_request(
    identities: &Arc<Identities>,
    asker: &Asker,
    what: &str,
    cluster: &KnownCluster,
    things: &[String],
    outcome: RequestOutcome,
) {
    let actor = AuditActor::remote(asker.name(), asker.peer.address);
    let did = format!(
        "asked to {what} {} of the cluster {:?}: {}",
        things.join(", "),
        cluster.name,
        outcome.sentence
    );
    if !outcome.is_done {
        return tracing::info!("{actor} {did}");
    }
    let identities = Arc::clone(identities);
    let record = move || {
        // It is done, and stays done.
        if let Err(error) = identities.record(&actor, &did, Timestamp::now()) {
            let why = error_chain(&error);
            tracing::error!("{actor} {did}; the audit log cannot be written: {why}");
        }
    };
    // An error: the collector ends.
    let _ = tokio::task::spawn_blocking(record).await;
}
