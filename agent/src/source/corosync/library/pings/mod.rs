//! Derives the recent latency and packet loss of each link from knet's ping counters.
//!
//! The counters themselves describe the last hour, or the time since corosync started. Only the
//! agent sees every reading of them, so it sends the results in their place.

mod latency;
mod loss;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use facts::corosync::cmap::{CmapValue, RECENT_LATENCY, RECENT_LOSS};

use super::keys::PeerLink;
use latency::Latency;
use loss::Loss;

type Keys = BTreeMap<String, CmapValue>;

/// The fields of a link that are read only for this module, and are not sent.
const CONSUMED: [&str; 5] = [
    "latency_ave",
    "latency_samples",
    "tx_ping_retries",
    "tx_ping_packets",
    "rx_pong_packets",
];
/// The number of intervals with a lost ping that make a loss sustained. A short outage touches at
/// most two intervals, and a failover with its way back rarely more than three.
const SUSTAINED_INTERVALS: usize = 4;

/// One reading of a link's counters.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    average_us: u64,
    /// The number of pongs in the average. It stops at `knet_ping_precision`.
    averaged: u64,
    pings: u64,
    pongs: u64,
    is_connected: bool,
    downs: u64,
    /// How often the peer has joined the membership. `None` while it is not a member.
    joins: Option<u64>,
}

impl Sample {
    /// Removes the link's ping counters from `keys`, and returns them if all are there.
    fn take_from_keys(keys: &mut Keys, link: PeerLink, at: Instant) -> Option<Self> {
        let [average_us, averaged, retries, attempts, pongs] =
            CONSUMED.map(|field| keys.remove(&link_stats_key(link, field))?.as_count());
        let count = |field: &str| keys.get(&link_stats_key(link, field))?.as_count();

        Some(Self {
            at,
            average_us: average_us?,
            averaged: averaged?,
            // Knet counts every attempt to send (`_handle_check_each` in
            // libknet/threads_heartbeat.c, kronosnet 1.36). An ICMP error from a stopped peer fails
            // the next one on the shared socket, even if that is for a healthy peer.
            pings: attempts?.saturating_sub(retries.unwrap_or(0)),
            pongs: pongs?,
            is_connected: count("connected")? != 0,
            downs: count("down_count")?,
            joins: join_count(keys, link),
        })
    }

    /// Returns whether the statistics were cleared since `before`.
    fn is_reset_since(&self, before: &Self) -> bool {
        self.pings < before.pings || self.pongs < before.pongs || self.averaged < before.averaged
    }
}

/// Returns how often the link's peer has joined the membership, or `None` if it is not a member.
fn join_count(keys: &Keys, (peer, _): PeerLink) -> Option<u64> {
    let status = keys.get(&format!("runtime.members.{peer}.status"));
    if !matches!(status, Some(CmapValue::Str(status)) if **status == "joined") {
        return None;
    }
    let count = keys.get(&format!("runtime.members.{peer}.join_count"))?;
    count.as_count()
}

fn link_stats_key((peer, link): PeerLink, field: &str) -> String {
    format!("stats.knet.node{peer}.link{link}.{field}")
}

/// The recent pings of all links, for one run of corosync.
#[derive(Debug, Default)]
pub(super) struct Pings {
    links: BTreeMap<PeerLink, (Latency, Loss)>,
}

impl Pings {
    /// Replaces the freshly read ping counters in `keys` with the values derived from them.
    pub(super) fn update(&mut self, keys: &mut Keys, links: &[PeerLink], now: Instant) {
        self.links.retain(|link, _| links.contains(link));
        for &link in links {
            let Some(sample) = Sample::take_from_keys(keys, link, now) else {
                self.links.remove(&link);
                continue;
            };

            let (latency, loss) = self
                .links
                .entry(link)
                .or_insert_with(|| (Latency::new(sample), Loss::new(sample)));
            latency.update(sample);
            loss.update(sample);
            if let Some(us) = latency.recent_us() {
                keys.insert(link_stats_key(link, RECENT_LATENCY), CmapValue::U64(us));
            }
        }

        let numbers: BTreeSet<u8> = self.links.keys().map(|(_, number)| *number).collect();
        for number in numbers {
            self.insert_losses(keys, number);
        }
    }

    /// Adds to `keys` each peer's packet loss on link `number`, if that loss is sustained. One peer
    /// gets too few pings for a quick answer, so all peers on a network count together.
    fn insert_losses(&self, keys: &mut Keys, number: u8) {
        let mut losses = Vec::new();
        let mut lossy_times: BTreeSet<Instant> = BTreeSet::new();
        for (&link, (_, loss)) in &self.links {
            if link.1 == number {
                losses.push((link, loss));
                lossy_times.extend(loss.lossy_times());
            }
        }
        if lossy_times.len() < SUSTAINED_INTERVALS {
            return;
        }
        let Some(&since) = lossy_times.first() else {
            return;
        };

        for (link, loss) in losses {
            if let Some(permille) = loss.permille_since(since) {
                keys.insert(link_stats_key(link, RECENT_LOSS), CmapValue::U64(permille));
            }
        }
    }

    /// Returns whether any link has recently lost a ping, other than in an outage.
    pub(super) fn has_losses(&self) -> bool {
        self.links
            .values()
            .any(|(_, loss)| loss.lossy_times().next().is_some())
    }
}
