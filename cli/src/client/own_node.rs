//! This node's name, and its report from the socket of its running agent.

use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use facts::name::{BadName, NodeName, without_domain};
use facts::report::NodeReport;

use super::SOCKET;

/// The timeout for the agent's response. The agent answers from memory, so this is ample.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The size limit for the agent's report. A report with 2,000 guests takes about 4 MiB.
const MAX_BYTES: u64 = 64 << 20;
const HOSTNAME: &str = "/proc/sys/kernel/hostname";

/// The reason why this node's agent did not answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OwnNodeError {
    #[error(
        "cannot reach the agent of this node at {SOCKET}{}",
        socket_error_hint(source)
    )]
    Ask { source: io::Error },
    #[error("quorate-agent says: {why}")]
    Refused { why: String },
    #[error("cannot understand quorate-agent: check that it has the same version as quorate")]
    Nonsense { source: serde_json::Error },
    #[error("quorate-agent has another version than quorate: upgrade the older one")]
    OtherVersion,
    #[error("the name of this node cannot be read")]
    NoName { source: io::Error },
    #[error("this machine's host name is not a valid node name")]
    BadName { source: BadName },
}

impl OwnNodeError {
    /// Whether no agent listens on the socket.
    pub(crate) fn is_stopped(&self) -> bool {
        let kinds = [io::ErrorKind::NotFound, io::ErrorKind::ConnectionRefused];
        matches!(self, Self::Ask { source } if kinds.contains(&source.kind()))
    }
}

fn socket_error_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
            " (`systemctl status quorate-agent`)"
        }
        io::ErrorKind::PermissionDenied => " (only root can use it)",
        _ => "",
    }
}

/// The node's name as Proxmox VE derives it: the first label of the host name.
pub(crate) fn node_name() -> Result<NodeName, OwnNodeError> {
    let name =
        std::fs::read_to_string(HOSTNAME).map_err(|source| OwnNodeError::NoName { source })?;
    NodeName::new(without_domain(&name)).map_err(|source| OwnNodeError::BadName { source })
}

/// Whether this machine is `node`.
pub(crate) fn is_this_node(node: &str) -> bool {
    node_name().is_ok_and(|name| name.as_str() == node)
}

/// This machine's node name, if an agent runs here.
pub(crate) fn name_if_agent_runs() -> Option<NodeName> {
    if !Path::new(SOCKET).exists() {
        return None;
    }
    node_name().ok()
}

pub(crate) fn is_root() -> bool {
    // The directory belongs to the process's effective user.
    std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}

pub(crate) fn fetch_report() -> Result<NodeReport, OwnNodeError> {
    parse_report(&request_report().map_err(|source| OwnNodeError::Ask { source })?)
}

/// Parses an answer of the agent's socket, or the output of `quorate-agent snapshot --json`.
pub(crate) fn parse_report(answer: &[u8]) -> Result<NodeReport, OwnNodeError> {
    if let Ok(AgentRefusal { error }) = serde_json::from_slice(answer) {
        return Err(OwnNodeError::Refused { why: error });
    }

    let report: NodeReport =
        serde_json::from_slice(answer).map_err(|source| OwnNodeError::Nonsense { source })?;
    // A report has no format numbers, so what another version leaves out would look healthy.
    match report.agent.known() {
        Some(agent) if agent.version != env!("CARGO_PKG_VERSION") => {
            Err(OwnNodeError::OtherVersion)
        }
        _ => Ok(report),
    }
}

#[derive(serde::Deserialize)]
struct AgentRefusal {
    error: String,
}

fn request_report() -> io::Result<Vec<u8>> {
    let mut agent = UnixStream::connect(SOCKET)?;
    agent.set_read_timeout(Some(TIMEOUT))?;
    agent.set_write_timeout(Some(TIMEOUT))?;
    agent.write_all(b"report\n")?;

    let mut answer = Vec::new();
    agent.take(MAX_BYTES).read_to_end(&mut answer)?;
    Ok(answer)
}
