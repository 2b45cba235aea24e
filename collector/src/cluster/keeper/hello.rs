//! Validates Hello, the first message of a stream.

use facts::name::NodeName;
use facts::name::identity::{ClusterId, is_uuid};
use facts::text::is_unprintable;
use proto::v1;
use serde::{Deserialize, Serialize};

use super::refusal::StreamRefusal;
use crate::store::ledger::decision::SpoolId;

const MAX_NAME_BYTES: usize = 255;
const MAX_INSTANCE_BYTES: usize = 64;
const MAX_VERSION_BYTES: usize = 64;
/// The longest plausible uptime: a hundred years.
pub(crate) const MAX_BOOTTIME_MS: u64 = 100 * 366 * 86_400_000;
/// The largest event number that the ledger can store.
pub(super) const MAX_NUMBER: u64 = i64::MAX.unsigned_abs() - 1;

/// The contents of an agent's `Hello` message, validated against its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Greeting {
    pub node: NodeName,
    pub cluster_name: String,
    pub version: String,
    pub boot_id: String,
    pub spool: SpoolId,
    pub spool_first: u64,
    pub spool_next: u64,
    #[serde(with = "super::recorded::authority")]
    pub authority: Option<v1::Authority>,
    pub instance: Vec<u8>,
    /// The collector addresses to send to the agent, set by the stream's handler.
    #[serde(skip)]
    pub addresses: Vec<String>,
    /// The node's uptime when it sent the Hello.
    pub boottime_ms: u64,
}

/// Checks the first message of a stream against the certificate.
pub fn check(
    message: v1::AgentMessage,
    cluster: &ClusterId,
    node: &NodeName,
) -> Result<Greeting, StreamRefusal> {
    let boottime_ms = check_uptime(message.boottime_ms)?;
    let Some(v1::agent_message::Message::Hello(hello)) = message.message else {
        return Err(StreamRefusal::NoHello);
    };

    let claimed = hello.cluster.unwrap_or_default();
    if claimed.id != cluster.as_str() {
        return Err(StreamRefusal::OtherCluster {
            certified: cluster.to_string(),
            claimed: quoted(&claimed.id),
        });
    }
    if hello.node != node.as_str() {
        return Err(StreamRefusal::OtherNode {
            certified: node.clone(),
            claimed: quoted(&hello.node),
        });
    }

    // No version is refused: the protocol only grows, and facts name their formats.
    let version = hello.agent.unwrap_or_default().version;
    if parse_version(&version).is_none() {
        let why = format!("{} is not MAJOR.MINOR.PATCH", quoted(&version));
        return Err(StreamRefusal::field("hello.agent.version", why));
    }
    if claimed.name.len() > MAX_NAME_BYTES || claimed.name.chars().any(is_unprintable) {
        let why = format!("at most {MAX_NAME_BYTES} bytes, and no control characters");
        return Err(StreamRefusal::field("hello.cluster.name", why));
    }
    if !is_uuid(&hello.boot_id) {
        let why = format!("{} is not a lower-case UUID", quoted(&hello.boot_id));
        return Err(StreamRefusal::field("hello.boot_id", why));
    }

    let length = hello.spool_id.len();
    let spool = hello.spool_id.try_into().map(SpoolId).map_err(|_| {
        StreamRefusal::field("hello.spool_id", format!("{length} bytes instead of 16"))
    })?;
    check_spool_range(hello.spool_first, hello.spool_next)?;

    if hello.instance.is_empty() || hello.instance.len() > MAX_INSTANCE_BYTES {
        let why = format!(
            "{} bytes instead of 1 to {MAX_INSTANCE_BYTES}",
            hello.instance.len()
        );
        return Err(StreamRefusal::field("hello.instance", why));
    }
    if let Some(authority) = &hello.authority
        && !is_uuid(&authority.collector)
    {
        let why = format!("{} is not a lower-case UUID", quoted(&authority.collector));
        return Err(StreamRefusal::field("hello.authority.collector", why));
    }

    Ok(Greeting {
        node: node.clone(),
        cluster_name: claimed.name,
        version,
        boot_id: hello.boot_id,
        spool,
        spool_first: hello.spool_first,
        spool_next: hello.spool_next,
        authority: hello.authority,
        instance: hello.instance,
        addresses: Vec::new(),
        boottime_ms,
    })
}

/// Checks that `1 <= spool_first <= spool_next`.
fn check_spool_range(first: u64, next: u64) -> Result<(), StreamRefusal> {
    if first == 0 {
        return Err(StreamRefusal::field(
            "hello.spool_first",
            "numbers count from 1",
        ));
    }
    if next < first {
        let why = format!("{next} is before spool_first, {first}");
        return Err(StreamRefusal::field("hello.spool_next", why));
    }
    if next > MAX_NUMBER {
        let why = format!("{next} is too large for an event number");
        return Err(StreamRefusal::field("hello.spool_next", why));
    }
    Ok(())
}

pub(super) fn check_uptime(boottime_ms: u64) -> Result<u64, StreamRefusal> {
    if boottime_ms > MAX_BOOTTIME_MS {
        let why = format!("{boottime_ms} ms is not a plausible uptime");
        return Err(StreamRefusal::field("boottime_ms", why));
    }
    Ok(boottime_ms)
}

/// Returns whether the agent's version is later than the collector's.
pub(super) fn is_newer(agent: &str, collector: &str) -> bool {
    match (parse_version(agent), parse_version(collector)) {
        (Some(theirs), Some(ours)) => theirs > ours,
        _ => false,
    }
}

/// Parses MAJOR.MINOR.PATCH, and ignores a suffix such as `-rc.1`.
fn parse_version(version: &str) -> Option<(u64, u64, u64)> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-+".contains(&byte);
    if version.len() > MAX_VERSION_BYTES || !version.bytes().all(is_allowed) {
        return None;
    }
    let mut parts = version.split(['-', '+']).next()?.splitn(3, '.');
    let mut next = || parts.next()?.parse::<u64>().ok();
    Some((next()?, next()?, next()?))
}

/// Quotes untrusted text: truncates it and escapes unprintable characters.
fn quoted(text: &str) -> String {
    const MAX_CHARS: usize = 80;
    format!("{:?}", text.chars().take(MAX_CHARS).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_their_numbers() {
        for (agent, newer) in [
            ("1.2.0", false),
            ("1.3.9", false),
            ("1.4.0", false),
            ("1.4.0+next", false),
            ("1.4.7", true),
            ("1.5.0-rc.1", true),
            ("1.10.0", true),
            ("3.0.0", true),
        ] {
            assert_eq!(is_newer(agent, "1.4.0"), newer, "{agent}");
        }
    }

    #[test]
    fn malformed_versions_are_rejected() {
        let long = format!("1.4.{}", "0".repeat(MAX_VERSION_BYTES));
        let nonsense = [
            "",
            "1.4",
            "1..0",
            "one.four.0",
            "1.4.x",
            "1.4.0 ",
            "-1.4.0",
            &long,
        ];
        for version in nonsense {
            assert_eq!(parse_version(version), None, "{version}");
        }
    }
}
