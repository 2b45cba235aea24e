//! Forwards root's connections to the collector, authenticated with the node's certificate. The
//! plain HTTP/2 traffic is not inspected; the collector's role table decides what a node's root may
//! request.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use facts::text::error_chain;
use proto::dial::connect;
use rustls::ClientConfig;
use tokio::io::copy_bidirectional;
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;

use super::socket::{error_json, write_line};
use crate::identity::enrolled::NodeEnrolment;

/// Connects root to the first address of the collector that answers.
pub(super) async fn forward_to_collector(
    mut root: UnixStream,
    state_dir: PathBuf,
) -> io::Result<()> {
    let (addresses, tls) = match spawn_blocking(move || load_enrolment(&state_dir)).await? {
        Ok(enrolment) => enrolment,
        Err(why) => return write_line(&mut root, error_json(&why)).await,
    };

    let mut failures = Vec::new();
    for address in &addresses {
        match connect(address, tls.clone()).await {
            Ok(mut collector) => {
                let answer = serde_json::json!({ "connected_to": address });
                write_line(&mut root, answer.to_string()).await?;
                copy_bidirectional(&mut root, &mut collector).await?;
                return Ok(());
            }
            Err(error) => failures.push(format!("no connection to {address}: {error}")),
        }
    }
    write_line(&mut root, error_json(&failures.join("; "))).await
}

/// Loads the collector's addresses and this node's TLS configuration from disk.
fn load_enrolment(state_dir: &Path) -> Result<(Vec<String>, Arc<ClientConfig>), String> {
    let enrolled = NodeEnrolment::load(state_dir).map_err(|error| error_chain(&error))?;
    let enrolled = enrolled.ok_or("this node is not enrolled: run `quorate-agent join`")?;
    let tls = enrolled.tls().map_err(|error| error_chain(&error))?;
    Ok((enrolled.about.addresses, tls))
}
