//! Defines which values of a fact are measures: numbers and times that grow or fluctuate by
//! themselves. A changed fact is sent to the collector at once. A changed measure is sent with it,
//! or after a delay. Otherwise eight idle nodes would send all day.
//!
//! Error counters are not measures, because every increase matters. The frames that a full port
//! drops are one, because healthy cards drop a few. So is the number of learnt addresses,
//! but not whether a VLAN is silent, quiet or busy.

use serde_json::Value;

use crate::corosync::cmap::{RECENT_LATENCY, RECENT_LOSS};
use crate::name::{IfaceName, VlanId};
use crate::network::active_tests::Echo;
use crate::network::bridge::{LearntAddresses, Silence};
use crate::report::reading::Reading;
use crate::report::{Fact, Family};

/// The longest time that a reading may wait before it is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SendDelay {
    AtOnce,
    Minute,
    QuarterHour,
}

type Row = (
    Family,
    &'static [(&'static str, f64)],
    &'static [&'static str],
);

/// The fields of each kind of fact that fluctuate by themselves. The first list has the fields that
/// rules or plots use: they are sent within a minute once they differ by the given amount. The
/// second list has all others. Keys of corosync's map are matched by their last segment.
const MEASURES: &[Row] = &[
    (Family::Agent, &[], &["bytes", "first", "last", "at"]),
    (Family::Boot, &[("used_percent", 1.0)], &[]),
    (Family::Bridges, &[], &["seen"]),
    (Family::Ceph, &[("pgs_by_state", 0.0)], &[]),
    (
        Family::Cmap,
        &[(RECENT_LATENCY, 500.0), (RECENT_LOSS, 5.0)],
        &[
            "latency_ave",
            "latency_max",
            "latency_samples",
            "tx_ping_packets",
            "rx_pong_packets",
        ],
    ),
    (Family::Ha, &[("timestamp", 0.0)], &[]),
    (
        Family::Host,
        &[
            ("available_bytes", 536_870_912.0),
            ("over_5_min", 2.0),
            ("cpu_percent", 5.0),
            ("io_percent", 5.0),
            ("memory_percent", 5.0),
            ("rx_bytes", 1e9),
            ("tx_bytes", 1e9),
            ("rx_missed", 1_000.0),
        ],
        &["uptime_s", "over_1_min", "over_15_min", "rx_packets"],
    ),
    (
        Family::Journal,
        &[],
        &[
            "entries_read",
            "entries_of_others",
            "events_dropped",
            "first",
            "last",
        ],
    ),
    (Family::Members, &[], &["version"]),
    (Family::Ovs, &[], &["seen"]),
    (Family::Power, &[], &["queued_jobs"]),
    (Family::Storage, &[], &["at"]),
    (
        Family::Tests,
        &[("latency_us", 500.0), ("loss_permille", 0.0)],
        &["rounds"],
    ),
];

/// A latency that changes by this many microseconds is a fault or its end, and is sent at once.
const LATENCY_JUMP_US: f64 = 2_000.0;

/// For a fluctuating field, returns its send delay and the minimum difference at which that delay
/// applies. Returns `None` for other fields.
fn send_policy(family: Family, field: &str) -> Option<(SendDelay, f64)> {
    let (_, judged, others) = MEASURES.iter().find(|(of, ..)| *of == family)?;
    let name = field.rsplit('.').next()?;
    if let Some((_, step)) = judged.iter().find(|(of, _)| *of == name) {
        return Some((SendDelay::Minute, *step));
    }
    others
        .contains(&name)
        .then_some((SendDelay::QuarterHour, 0.0))
}

/// Returns the JSON value without the fields that fluctuate by themselves, such as counters.
pub fn without(family: Family, value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let facts = fields
                .iter()
                .filter(|(key, _)| send_policy(family, key).is_none());
            let facts = facts.map(|(key, value)| (key.clone(), without(family, value)));
            Value::Object(facts.collect())
        }
        Value::Array(items) => items.iter().map(|item| without(family, item)).collect(),
        other => other.clone(),
    }
}

/// Returns how long a new reading may wait, given the previous one. Returns `None` if there is
/// nothing new to send.
pub fn send_delay(before: &Fact, now: &Fact) -> Option<SendDelay> {
    match before.has_same_value(now) {
        Some(true) => return None,
        Some(false) => return delay_of_change(before, now),
        None => {}
    }

    let is_new = match (before.without_value(), now.without_value()) {
        (Reading::Failed(was), Reading::Failed(is)) => !is.repeats(&was),
        (Reading::Absent, Reading::Absent) | (_, Reading::NeverHeard) => false,
        _ => true,
    };
    is_new.then_some(SendDelay::AtOnce)
}

/// Returns how long a known value may wait that differs from the previous one.
fn delay_of_change(before: &Fact, now: &Fact) -> Option<SendDelay> {
    let family = now.family();
    // Converting to JSON costs more than reading most facts, so it is done only to find measures.
    if !MEASURES.iter().any(|(of, ..)| *of == family) {
        return Some(SendDelay::AtOnce);
    }
    if vlan_activity(before) != vlan_activity(now) {
        return Some(SendDelay::AtOnce);
    }

    let (was, is) = (before.to_json(), now.to_json());
    let delay = delay_of_value(family, was.known()?, is.known()?)?;

    // An agent keeps two minutes of rounds at least, so the collector gets each one around a loss.
    if let Fact::Tests(Reading::Known { value, .. }) = now
        && value.echoes.iter().any(Echo::has_lossy_round)
    {
        return Some(delay.min(SendDelay::Minute));
    }
    Some(delay)
}

/// Summarises a bridge fact's learnt addresses: each port and VLAN that has any, whether it is
/// busy, and its silence. A change needs no delay, because an idle node reads its bridges only once
/// a minute.
fn vlan_activity(fact: &Fact) -> Vec<(&IfaceName, Option<VlanId>, bool, Silence)> {
    let mut rows: Vec<&LearntAddresses> = Vec::new();
    match fact {
        Fact::Bridges(Reading::Known { value, .. }) => {
            rows.extend(value.iter().flat_map(|bridge| &bridge.seen).flatten());
        }
        Fact::Ovs(Reading::Known { value, .. }) => rows.extend(&value.seen),
        _ => {}
    }

    rows.into_iter()
        .map(|row| {
            (
                &row.port,
                row.vlan,
                row.addresses >= LearntAddresses::BUSY,
                row.silence,
            )
        })
        .collect()
}

/// Returns the shortest delay of all differences, or `None` if there is none.
fn delay_of_value(family: Family, was: &Value, is: &Value) -> Option<SendDelay> {
    match (was, is) {
        (Value::Object(was), Value::Object(is)) if was.len() == is.len() => is
            .iter()
            .filter_map(|(key, is)| delay_of_field(family, key, was.get(key), is))
            .min(),
        (Value::Array(was), Value::Array(is)) if was.len() == is.len() => {
            let both = was.iter().zip(is);
            both.filter_map(|(was, is)| delay_of_value(family, was, is))
                .min()
        }
        _ => (was != is).then_some(SendDelay::AtOnce),
    }
}

/// Returns how long the change of one JSON field may wait before it is sent, or `None` if the field
/// is unchanged.
fn delay_of_field(family: Family, key: &str, was: Option<&Value>, is: &Value) -> Option<SendDelay> {
    let Some(was) = was else {
        return Some(SendDelay::AtOnce);
    };
    let Some((delay, step)) = send_policy(family, key) else {
        return delay_of_value(family, was, is);
    };

    if was == is {
        return None;
    }
    // A measure that becomes known or unknown is sent at once.
    if was.is_null() != is.is_null() {
        return Some(SendDelay::AtOnce);
    }
    if differs_by_less_than(was, is, step) {
        return Some(SendDelay::QuarterHour);
    }

    let is_jump = key.ends_with(RECENT_LATENCY) && !differs_by_less_than(was, is, LATENCY_JUMP_US);
    Some(if is_jump { SendDelay::AtOnce } else { delay })
}

fn differs_by_less_than(was: &Value, is: &Value, step: f64) -> bool {
    let both = was.as_f64().zip(is.as_f64());
    both.is_some_and(|(was, is)| (was - is).abs() < step)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_rounds_around_a_loss_are_sent_soon() {
        let tests = |delivery: Option<&str>, age_s: u32, lost: u32| {
            let echo = json!({
                "source": "10.0.0.1", "destination": "10.0.0.2", "bytes": 1500, "delivery": delivery,
                "rounds": [{"age_s": age_s, "sent": 12, "lost": lost}],
            });
            let json = json!({"echoes": [echo]}).to_string();
            Family::Tests
                .known(&json, jiff::Timestamp::UNIX_EPOCH, Vec::new())
                .unwrap()
        };

        for (delivery, lost, expected) in [
            (Some("passed"), 0, SendDelay::QuarterHour),
            (Some("passed"), 12, SendDelay::Minute),
            (None, 12, SendDelay::QuarterHour),
        ] {
            let delay = send_delay(&tests(delivery, 0, 0), &tests(delivery, 20, lost));
            assert_eq!(delay, Some(expected));
        }
    }

    #[test]
    fn only_fluctuating_values_are_sent_with_a_delay() {
        let cmap = |latency: u64, packets: u64, retransmits: u64| {
            json!({
                "stats.knet.node2.link0.recent_latency_us": latency,
                "stats.knet.node2.link0.rx_pong_packets": packets,
                "stats.srp.mcast_retx": retransmits,
            })
        };
        let delay = |now| delay_of_value(Family::Cmap, &cmap(200, 1000, 0), &now);
        assert_eq!(delay(cmap(200, 1000, 0)), None);
        assert_eq!(delay(cmap(600, 1000, 0)), Some(SendDelay::QuarterHour));
        assert_eq!(delay(cmap(700, 2000, 0)), Some(SendDelay::Minute));
        assert_eq!(delay(cmap(2200, 2000, 0)), Some(SendDelay::AtOnce));
        assert_eq!(delay(cmap(200, 2000, 0)), Some(SendDelay::QuarterHour));
        assert_eq!(delay(cmap(300, 2000, 1)), Some(SendDelay::AtOnce));
    }

    #[test]
    fn only_heavy_traffic_is_sent_within_a_minute() {
        let host = |bytes: u64| json!({"traffic": [{"name": "eno1", "rx_bytes": bytes}]});
        let delay = |bytes| delay_of_value(Family::Host, &host(0), &host(bytes));
        assert_eq!(delay(1 << 20), Some(SendDelay::QuarterHour));
        assert_eq!(delay(1 << 30), Some(SendDelay::Minute));
    }

    #[test]
    fn dropped_frames_are_never_sent_at_once() {
        let host = |frames: u64| json!({"traffic": [{"rx_packets": frames, "rx_missed": frames}]});
        let delay = |frames| delay_of_value(Family::Host, &host(0), &host(frames));
        assert_eq!(delay(20), Some(SendDelay::QuarterHour));
        assert_eq!(delay(60_000), Some(SendDelay::Minute));
    }

    #[test]
    fn fluctuating_value_that_becomes_unknown_is_sent_at_once() {
        let (known, unknown) = (json!({"uptime_s": 5}), json!({"uptime_s": null}));
        let delay = |was, is| delay_of_value(Family::Host, was, is);
        assert_eq!(delay(&known, &unknown), Some(SendDelay::AtOnce));
        assert_eq!(delay(&unknown, &known), Some(SendDelay::AtOnce));
    }

    #[test]
    fn learnt_addresses_wait_only_if_no_vlan_changes_its_state() {
        let bridges = |rows: &[(u16, u32)]| {
            let row = |(vlan, count): &(u16, u32)| json!({"port": "bond0", "vlan": vlan, "addresses": count, "silence": "none"});
            let seen: Vec<Value> = rows.iter().map(row).collect();
            let json = json!([{"name": "vmbr0", "ports": [], "seen": seen}]).to_string();
            let at = jiff::Timestamp::UNIX_EPOCH;
            Family::Bridges.known(&json, at, Vec::new()).unwrap()
        };
        let delay = |rows: &[(u16, u32)]| send_delay(&bridges(&[(1, 20), (30, 2)]), &bridges(rows));
        assert_eq!(delay(&[(1, 20), (30, 2)]), None);
        assert_eq!(delay(&[(1, 3), (30, 1)]), Some(SendDelay::QuarterHour));
        assert_eq!(delay(&[(1, 20), (30, 3)]), Some(SendDelay::AtOnce));
        assert_eq!(delay(&[(1, 2), (30, 2)]), Some(SendDelay::AtOnce));
        assert_eq!(delay(&[(1, 20)]), Some(SendDelay::AtOnce));
        assert_eq!(delay(&[(1, 20), (31, 2)]), Some(SendDelay::AtOnce));
        assert_eq!(delay(&[(1, 20), (30, 2), (31, 1)]), Some(SendDelay::AtOnce));
    }

    #[test]
    fn only_fluctuating_fields_are_removed() {
        let bridges = json!([{"name": "vmbr0", "seen": 7}]);
        let state = json!([{"name": "vmbr0"}]);
        assert_eq!(without(Family::Bridges, &bridges), state);
        assert_eq!(without(Family::Bonds, &bridges), bridges);
        let cmap = json!({"stats.knet.node2.link0.latency_ave": 200, "stats.srp.mcast_retx": 3});
        assert_eq!(
            without(Family::Cmap, &cmap),
            json!({"stats.srp.mcast_retx": 3})
        );
    }
}
