//! Measures the traffic from an idle node to the collector over one simulated hour. The node is one
//! of eight, with three links to each peer, and only its measurements fluctuate.

use facts::corosync::cmap::{Cmap, CmapValue};
use facts::name::IfaceName;
use facts::network::link::{Link, Statistics};
use facts::proxmox::ha::Ha;
use facts::report::Family;
use serde_json::json;

use super::*;

/// Framing overhead per message: the gRPC prefix, an HTTP/2 frame header and a TLS record.
const FRAME_BYTES: usize = 5 + 9 + 22;
/// Overhead per packet: IPv4 and TCP headers with timestamps. Each segment also causes one empty
/// acknowledgement packet.
const PACKET_BYTES: usize = 52;
const SEGMENT_BYTES: usize = 1448;
const HOUR_S: u64 = 3600;
const BUDGET_BYTES_A_SECOND: usize = 150;

fn on_the_wire(message: &impl prost::Message) -> usize {
    let bytes = message.encoded_len() + FRAME_BYTES;
    bytes + bytes.div_ceil(SEGMENT_BYTES) * 2 * PACKET_BYTES
}

/// Returns a pseudo-random number from 0 to 99 that depends only on the arguments.
fn wavering(second: u64, series: u64) -> u64 {
    let mixed = (second * 31 + series + 7).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed >> 40) % 100
}

fn cmap(second: u64) -> Fact {
    let mut keys = std::collections::BTreeMap::new();
    let mut set = |key: String, value: u64| drop(keys.insert(key, CmapValue::U64(value)));
    for (node, link) in (1..=7).flat_map(|node| (0..3).map(move |link| (node, link))) {
        let key = |field: &str| format!("stats.knet.node{node}.link{link}.{field}");
        let series = node * 3 + link;
        // The latency is nearly constant, but occasionally jumps by more than a tenth.
        let strays = u64::from(wavering(second, series) == 0) * 60;
        set(
            key(facts::corosync::cmap::RECENT_LATENCY),
            300 + wavering(second, series) / 5 + strays,
        );
        for counter in ["tx_ping_packets", "rx_pong_packets"] {
            set(key(counter), second * 3 + series);
        }
        for still in ["connected", "mtu", "down_count", "tx_total_errors"] {
            set(key(still), 1);
        }
    }
    Fact::Cmap(known(Cmap::from_iter(keys)))
}

fn links() -> Fact {
    let link = |name: &str| {
        let mut link = Link::named(IfaceName::new(name).unwrap());
        link.statistics = Some(Statistics {
            rx_errors: Some(0),
            carrier_changes: Some(2),
            ..Statistics::default()
        });
        link
    };
    let names = [
        "eno1", "eno2", "eno3", "eno4", "bond0", "bond1", "vmbr0", "vmbr1", "bond0.30", "tap100i0",
        "tap101i0", "lo",
    ];
    Fact::Links(known(names.map(link).into()))
}

fn of(family: Family, value: &Value) -> Fact {
    let at = Timestamp::from_second(1_700_000_000).unwrap();
    family.known(&value.to_string(), at, Vec::new()).unwrap()
}

fn ha(second: u64) -> Fact {
    let mut ha = serde_json::to_value(Ha::default()).unwrap();
    let stamp = |ago: u64| {
        let at = i64::try_from(1_700_000_000 + (second - ago) / 10 * 10).unwrap();
        Timestamp::from_second(at).unwrap().to_string()
    };
    for node in 1..=8 {
        ha["lrm"][format!("pve-0{node}")] = json!({
            "mode": "active", "state": "active", "timestamp": stamp(node), "results": {}, "other": {},
        });
    }
    of(Family::Ha, &ha)
}

fn host(second: u64) -> Fact {
    let load = |series| 0.5 + wavering(second, series) as f64 / 400.0;
    let traffic = ["eno1", "eno2", "eno3", "eno4"].map(|name| {
        json!({
            "name": name, "rx_bytes": second * 40_321, "tx_bytes": second * 38_765,
            "rx_packets": 0, "tx_packets": 0, "rx_missed": 0,
        })
    });
    let value = json!({
        "uptime_s": second,
        "load": {"over_1_min": load(1), "over_5_min": load(2) / 2.0, "over_15_min": 0.41},
        "memory": {"total_bytes": 1_u64 << 37, "available_bytes": (1_u64 << 36) + (wavering(second, 4) << 20)},
        "pressure": null,
        "traffic": traffic,
    });
    of(Family::Host, &value)
}

fn own() -> Fact {
    let value = json!({
        "version": "0.1.0", "blind_spots": [], "limits_hit": {}, "spool": null,
    });
    of(Family::Agent, &value)
}

/// Returns the facts that the sources read in this second.
fn readings(second: u64) -> Vec<Fact> {
    let mut facts = Vec::new();
    if second.is_multiple_of(2) {
        facts.push(neighbours(1));
    }
    if second.is_multiple_of(30) {
        facts.extend([cmap(second), links(), ha(second)]);
    }
    if second.is_multiple_of(60) {
        facts.extend([host(second), own()]);
    }
    facts
}

#[test]
fn idle_traffic_stays_within_budget() {
    let mut session = open(1, 0);
    let (mut bytes, mut fact_bytes) = (0, 0);
    for second in 60..=60 + HOUR_S {
        let now = at((second - 60) as f64);
        for fact in readings(second) {
            session.update_fact(read(fact, now));
        }
        while let Some(sent) = session.next(now) {
            let size = on_the_wire(&proto::codec::pack(sent.clone()));
            match sent.message {
                // Do not count the full report, because it is sent only once per stream.
                Some(Message::Report(_)) => continue,
                Some(Message::Heartbeat(ref beat)) if beat.number % 5 == 0 => {
                    let number = beat.number;
                    let answer =
                        from_collector(FromCollector::HeartbeatAnswer(v1::HeartbeatAnswer {
                            number,
                        }));
                    bytes += on_the_wire(&answer);
                    session.take(answer, now).unwrap();
                }
                Some(Message::Delta(_)) => fact_bytes += size,
                _ => {}
            }
            bytes += size;
        }
    }
    let (a_second, fact_bytes) = (bytes / HOUR_S as usize, fact_bytes / HOUR_S as usize);
    println!("idle: {a_second} B/s at IP level, {fact_bytes} of them facts");
    assert!(
        a_second < BUDGET_BYTES_A_SECOND,
        "{a_second} B/s, {fact_bytes} of them facts"
    );
}
