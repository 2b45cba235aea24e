//! The messages with which simulated agents load a collector: their facts again, and changes to them.

use std::sync::{Mutex, PoisonError};

use proto::v1::{self, agent_message::Message};
use serde_json::{Map, Value, json};

/// The index of the link whose carrier flaps: the bond's second port.
pub(super) const FLAPPING: usize = 1;

/// Returns a copy of `facts` with their read time set to `now_ms`.
pub(super) fn sent(facts: &[v1::Fact], now_ms: u64) -> Vec<v1::Fact> {
    let mut facts = facts.to_vec();
    for fact in &mut facts {
        fact.read_at_boottime_ms = now_ms;
    }
    facts
}

/// Returns the fact, if any, that an idle agent sends with this heartbeat. Timestamps and counters
/// keep changing, so it resends the quorumtool output, HA's status and its traffic every minute, and
/// corosync's cmap and the storages every 15 minutes.
pub(super) fn measures(facts: &[v1::Fact], heartbeat: u64, now_ms: u64) -> Option<v1::Fact> {
    let schedule = [
        (450, 1, v1::Family::Cmap),
        (450, 2, v1::Family::Storage),
        (30, 0, v1::Family::Quorumtool),
        (30, 15, v1::Family::Ha),
        (30, 20, v1::Family::Host),
    ];
    let (.., family) = schedule
        .into_iter()
        .find(|(every, offset, _)| heartbeat % every == *offset)?;
    let fact = facts.iter().find(|fact| fact.family() == family)?;
    let mut fact = v1::Fact {
        read_at_boottime_ms: now_ms,
        ..fact.clone()
    };
    if let (v1::Family::Host, Some(v1::fact::State::Known(known))) = (family, &mut fact.state) {
        known.json = with_traffic(&known.json, now_ms)?;
    }
    Some(fact)
}

/// Returns the host fact of a node whose two ports each carry 200 Mbit/s.
fn with_traffic(json: &str, now_ms: u64) -> Option<String> {
    let bytes = now_ms * 25_000;
    let port = |name: &str| {
        json!({
            "name": name, "rx_bytes": bytes, "tx_bytes": bytes,
            "rx_packets": 0, "tx_packets": 0, "rx_missed": 0,
        })
    };
    let mut host: Map<String, Value> = serde_json::from_str(json).ok()?;
    host.insert("uptime_s".to_owned(), (now_ms / 1_000).into());
    host.insert("traffic".to_owned(), json!([port("eno0"), port("eno1")]));
    Some(Value::Object(host).to_string())
}

/// Returns the links fact with the carrier of the flapping link set to `carrier`.
pub(super) fn flap(
    facts: &[v1::Fact],
    carrier: bool,
    now_ms: u64,
    unix_ms: i64,
) -> Option<v1::Fact> {
    let path = format!("/{FLAPPING}/carrier");
    changed(
        facts,
        v1::Family::Links,
        &path,
        carrier.into(),
        (now_ms, unix_ms),
    )
}

/// Returns the bonds fact with the second port's cable pulled or plugged in.
pub(super) fn cable(
    facts: &[v1::Fact],
    is_in: bool,
    now_ms: u64,
    unix_ms: i64,
) -> Option<v1::Fact> {
    let status = if is_in { "up" } else { "down" };
    let path = "/0/slaves/1/mii_status";
    changed(
        facts,
        v1::Family::Bonds,
        path,
        status.into(),
        (now_ms, unix_ms),
    )
}

/// Returns the fact of kind `family` with the value at `path` replaced.
fn changed(
    facts: &[v1::Fact],
    family: v1::Family,
    path: &str,
    value: Value,
    (now_ms, unix_ms): (u64, i64),
) -> Option<v1::Fact> {
    let mut fact = facts.iter().find(|fact| fact.family() == family)?.clone();
    fact.read_at_boottime_ms = now_ms;
    let Some(v1::fact::State::Known(known)) = &mut fact.state else {
        return None;
    };
    let mut json: Value = serde_json::from_str(&known.json).ok()?;
    *json.pointer_mut(path)? = value;
    (known.json, known.at_unix_ms) = (json.to_string(), unix_ms);
    Some(fact)
}

/// Returns a journal event as an agent sends it, with `number` in its message.
pub(super) fn event(number: u64) -> String {
    format!(
        r#"{{"time":"2026-11-21T04:46:28.688291Z","boot_id":"52612c4798404c46a92227f771b61824","cursor":"s=07954a91510941d584fa7cc3d37fbaf6;i={number:x}","identifier":"kernel","priority":6,"message":"bond0: (slave eno0): link status definitely down (event {number})","meaning":"port_lost"}}"#
    )
}

/// Compresses a message as a real agent does. The result is cached for equal reports within one
/// second, because real agents would each use their own CPU for this.
pub(super) fn pack(message: v1::AgentMessage) -> v1::AgentMessage {
    static PACKED: Mutex<Vec<(v1::AgentMessage, v1::AgentMessage)>> = Mutex::new(Vec::new());
    let Some(Message::Report(report)) = &message.message else {
        return proto::codec::pack(message);
    };
    let is_same = |plain: &v1::AgentMessage| {
        let Some(Message::Report(known)) = &plain.message else {
            return false;
        };
        let [own, other] = [report, known].map(|of| of.facts.iter().map(|fact| &fact.state));
        own.eq(other)
    };
    let mut known = PACKED.lock().unwrap_or_else(PoisonError::into_inner);
    known.retain(|(plain, _)| plain.boottime_ms + 1_000 > message.boottime_ms);
    if let Some((_, packed)) = known.iter().find(|(plain, _)| is_same(plain)) {
        return packed.clone();
    }
    let packed = proto::codec::pack(message.clone());
    known.push((message, packed.clone()));
    packed
}
