//! Asks one machine of a multi-machine collector which of them is responsible for this cluster. The
//! agent does this on behalf of a collector machine that has lost its database.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use facts::read_error::ReadError;
use proto::dial::dial;
use proto::v1;
use proto::v1::fleet_client::FleetClient;
use proto::v1::probe_answer::Answer;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::identity::enrolled::NodeEnrolment;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before each query. Only a few probes can run at once, so this limits the rate of TLS
/// handshakes that a collector can cause.
const PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn answer(
    id: u64,
    address: &str,
    enrolled: Arc<NodeEnrolment>,
) -> v1::ProbeAnswer {
    sleep(PAUSE).await;
    let answer = match timeout(TIMEOUT, ask(address, enrolled)).await {
        Ok(Ok(json)) => Answer::Json(json),
        // Hide the reason, so that a collector cannot explore this node's network.
        _ => Answer::Failed(ReadError::other("no member answers there").into()),
    };
    v1::ProbeAnswer {
        id,
        answer: Some(answer),
    }
}

async fn ask(address: &str, enrolled: Arc<NodeEnrolment>) -> Result<String> {
    let tls = spawn_blocking(move || enrolled.tls()).await??;
    let mut member = FleetClient::new(dial(address, tls).await?);
    let decider = member
        .get_decider(v1::GetDeciderRequest {})
        .await?
        .into_inner();
    Ok(serde_json::json!([decider.member, decider.epoch]).to_string())
}
