//! The state that the collector holds for one node.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use alerts::problem::late::LateLine;
use facts::name::NodeName;
use facts::report::{Fact, Family};
use health::cluster::ConnectionState;
use health::cluster::{AgentRecord, HeldFact, RivalCollector};
use jiff::Timestamp;
use proto::fact::ReadFact;
use serde::{Deserialize, Serialize};

use proto::v1;

use super::clock::BootClock;
use super::decoder::{DecodedFact, FactsMessage, HeartbeatMessage};
use super::fact_limits::over_limit_message;
use super::hello::{Greeting, is_newer};
use super::late_events;
use super::view::NodeView;
use super::{
    CLONE_REPORTED_FOR_MS, CLONE_TIMES, CLONE_WITHIN_MS, HEARTBEAT_MS, MISSED_HEARTBEATS,
    NOT_RECEIVING_AFTER_MS, Now, SILENT_STREAM_ENDS_MS, StreamId,
};
use crate::store::ledger::decision::SpoolId;

/// The number of stream openings remembered for clone detection. A full list counts as a clone, so
/// a thief cannot hide by pushing the real agent out of it.
const MAX_OPENINGS: usize = 1_024;
/// A longer round trip was queued in one direction, so it only gives bounds for the skew.
const SLOW_ROUND_TRIP_MS: i64 = 200;
const SILENT_AFTER_MS: u64 = MISSED_HEARTBEATS * HEARTBEAT_MS as u64;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct OpenStream {
    pub(super) id: StreamId,
    pub(super) spool: SpoolId,
    pub(super) spool_first: u64,
    pub(super) answered_ms: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct NodeState {
    pub(super) is_revoked: bool,
    pub(super) stream: Option<OpenStream>,
    pub(super) heard_ms: Option<u64>,
    pub(super) is_silent: bool,
    version: String,
    /// The cluster's name as this node's agent reports it.
    cluster_name: String,
    boot: Option<(String, BootClock)>,
    /// Heartbeats advance the time of reading while a value is unchanged. A recording has the facts as
    /// the rules saw them.
    #[serde(skip)]
    facts: BTreeMap<Family, DecodedFact>,
    /// A cache of `facts` for views, with the boot time that their ages are based on. `None` after
    /// a change.
    #[serde(skip)]
    published: Option<(i64, Arc<BTreeMap<Family, HeldFact>>)>,
    not_understood: BTreeSet<Family>,
    unknown_families: u32,
    openings: VecDeque<(u64, Vec<u8>)>,
    /// The time at which the stream last switched between running agents.
    pub(super) cloned_ms: Option<u64>,
    #[serde(with = "super::recorded::authority")]
    pub(super) contests: Option<v1::Authority>,
    /// Whether this node names a rival collector that no other node confirms. This collector then
    /// stays in charge.
    pub(super) is_alone_in_contest: bool,
    skew_ms: Option<i64>,
    /// A rough clock skew estimated from full reports, which arrive before the first heartbeat.
    reported_skew_ms: Option<i64>,
    /// The clock skew measured at the last fast round trip since the node booted; 0 until then.
    exact_skew_ms: i64,
    is_unanswered: bool,
    #[serde(deserialize_with = "super::recorded::dropped")]
    dropped: Option<v1::Dropped>,
    /// Older recordings have the time of a report to an earlier run, which serves as well.
    #[serde(alias = "before")]
    pub(super) enrolled_since: Option<Timestamp>,
}

impl NodeState {
    /// Records a newly accepted stream, and drops the node's facts if it has rebooted.
    pub(super) fn opened(&mut self, id: StreamId, greeting: &Greeting, now: Now) {
        self.stream = Some(OpenStream {
            id,
            spool: greeting.spool,
            spool_first: greeting.spool_first,
            answered_ms: None,
        });
        self.version.clone_from(&greeting.version);
        self.cluster_name.clone_from(&greeting.cluster_name);
        self.is_unanswered = false;

        match &mut self.boot {
            Some((boot, clock)) if *boot == greeting.boot_id => {
                clock.record_arrival(now.mono_ms, greeting.boottime_ms);
            }
            _ => {
                // Facts from before a reboot no longer describe the node.
                self.facts.clear();
                self.published = None;
                self.not_understood.clear();
                self.exact_skew_ms = 0;
                let clock = BootClock::new(now.mono_ms, greeting.boottime_ms);
                self.boot = Some((greeting.boot_id.clone(), clock));
            }
        }
        if let Some((_, clock)) = &mut self.boot {
            clock.record_welcome_sent(now.mono_ms);
        }
        self.note_heard(now);
        self.detect_cloned_agent(greeting, now);
    }

    /// Records a new stream, and marks the node as cloned if its streams alternate between running
    /// agents.
    fn detect_cloned_agent(&mut self, greeting: &Greeting, now: Now) {
        let since = now.mono_ms.saturating_sub(CLONE_WITHIN_MS);
        self.openings
            .push_back((now.mono_ms, greeting.instance.clone()));
        while self.openings.len() > MAX_OPENINGS
            || self.openings.front().is_some_and(|(at, _)| *at < since)
        {
            self.openings.pop_front();
        }

        // A restarted agent never reuses an instance id, so an id returns only if two agents are
        // running.
        let mut instances = Vec::from_iter(self.openings.iter().map(|(_, instance)| instance));
        instances.dedup();
        let returns = instances.len() - BTreeSet::from_iter(&instances).len();
        if returns >= CLONE_TIMES || self.openings.len() == MAX_OPENINGS {
            self.cloned_ms = Some(now.mono_ms);
        }
    }

    pub(super) fn note_heard(&mut self, now: Now) {
        self.heard_ms = Some(now.mono_ms);
        self.is_silent = false;
    }

    pub(super) fn note_message(&mut self, now: Now, boottime_ms: u64) {
        self.note_heard(now);
        if let Some((_, clock)) = &mut self.boot {
            clock.record_arrival(now.mono_ms, boottime_ms);
        }
    }

    /// Returns the estimated memory use of the node's facts.
    pub(super) fn fact_bytes(&self) -> usize {
        self.facts.values().map(|held| held.bytes).sum()
    }

    /// Stores facts up to a total of `max_bytes` for the node. Returns how many were too large.
    pub(super) fn store_facts(
        &mut self,
        facts: FactsMessage,
        max_bytes: usize,
        now: Now,
        sent_boottime_ms: u64,
    ) -> u64 {
        self.published = None;
        let mut left_out = facts.too_large;
        if facts.is_whole {
            self.reported_skew_ms = skew_from_report(&facts, now, sent_boottime_ms);
            self.facts.clear();
            self.not_understood.clear();
            self.unknown_families = facts.unknown;
        } else {
            self.unknown_families = self.unknown_families.max(facts.unknown);
        }

        for mut decoded in facts.facts {
            let family = decoded.fact.fact.family();
            self.facts.remove(&family);
            let bytes = self.fact_bytes() + decoded.bytes;
            if bytes > max_bytes {
                left_out += 1;
                let why = over_limit_message("the facts of this node", bytes, max_bytes);
                decoded = DecodedFact::too_large(family, why, decoded.fact.read_at_boottime_ms);
            }

            if decoded.is_understood {
                self.not_understood.remove(&family);
            } else {
                self.not_understood.insert(family);
            }

            self.facts.insert(family, decoded);
        }
        left_out
    }

    /// Takes over the facts of a recording's start.
    pub(super) fn restore_facts(&mut self, facts: &BTreeMap<Family, HeldFact>) {
        let Some((_, clock)) = &self.boot else {
            return;
        };

        for (family, held) in facts {
            let since_boot_ms = held.read_at_ms.saturating_sub(clock.to_collector_ms(0));
            let fact = ReadFact {
                fact: Arc::clone(&held.fact),
                read_at_boottime_ms: since_boot_ms.try_into().unwrap_or_default(),
            };
            let stored = DecodedFact {
                fact,
                is_understood: !self.not_understood.contains(family),
                bytes: 0,
            };
            self.facts.insert(*family, stored);
        }
    }

    /// Returns a crash of the node from just before this collector started.
    pub(super) fn unseen_crash(&self, name: &NodeName, now: Now) -> Option<LateLine> {
        let fact = |family| Some(&*self.facts.get(&family)?.fact.fact);
        let (Fact::Power(power), Fact::Journal(journal)) =
            (fact(Family::Power)?, fact(Family::Journal)?)
        else {
            return None;
        };

        let booted_at = power.known()?.booted_at?;
        // A boot from before the node joined is not reported.
        if self.enrolled_since? > booted_at {
            return None;
        }
        late_events::unseen_crash(name, journal.known()?, booted_at, now)
    }

    /// Returns how far the node's clock is ahead of the collector's, if known.
    pub(super) fn skew_ms(&self) -> Option<i64> {
        self.skew_ms.or(self.reported_skew_ms)
    }

    /// Updates the facts' ages, the clock skew and the agent's status from a heartbeat.
    pub(super) fn apply_heartbeat(
        &mut self,
        heartbeat: &HeartbeatMessage,
        now: Now,
        sent_boottime_ms: u64,
    ) {
        if let Some((_, clock)) = &mut self.boot {
            clock.record_round_trip(heartbeat.round_trip_us);
            clock.notice_pause(now.mono_ms, sent_boottime_ms, heartbeat.unanswered_ms);
        }

        for (family, age_s) in &heartbeat.ages_s {
            if let Some(held) = self.facts.get_mut(family) {
                let read = sent_boottime_ms.saturating_sub(u64::from(*age_s) * 1000);
                held.fact.read_at_boottime_ms = held.fact.read_at_boottime_ms.max(read);
                self.published = None;
            }
        }

        self.update_skew(heartbeat, now, sent_boottime_ms);
        self.is_unanswered = u64::from(heartbeat.unanswered_ms) > NOT_RECEIVING_AFTER_MS;
        if heartbeat.dropped.is_some() {
            self.dropped = heartbeat.dropped;
        }
    }

    /// Estimates from a heartbeat how far the node's wall clock is ahead of the collector's.
    fn update_skew(&mut self, heartbeat: &HeartbeatMessage, now: Now, sent_boottime_ms: u64) {
        // Assume that the transit time is half the round trip, and do not count queueing delay as
        // clock skew.
        let waited = self
            .boot
            .as_ref()
            .map(|(_, clock)| clock.extra_delay_ms(now.mono_ms, sent_boottime_ms));
        let min_skew_ms =
            heartbeat.unix_ms.saturating_add(waited.unwrap_or_default()) - now.unix_ms;
        let round_trip_ms = i64::from(heartbeat.round_trip_us / 1000);

        if round_trip_ms > SLOW_ROUND_TRIP_MS {
            self.skew_ms = Some(
                self.exact_skew_ms
                    .clamp(min_skew_ms, min_skew_ms + round_trip_ms),
            );
        } else {
            let skew_ms = min_skew_ms + round_trip_ms / 2;
            self.skew_ms = Some(skew_ms);
            if heartbeat.round_trip_us > 0 {
                self.exact_skew_ms = skew_ms;
            }
        }
    }

    /// Returns when [`Self::tick`] is next due. Each message from the node postpones it.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        let limit_ms = if self.is_silent {
            SILENT_STREAM_ENDS_MS
        } else {
            SILENT_AFTER_MS
        };
        let silence_ms = match self.heard_ms {
            Some(heard_ms) if self.stream.is_some() => Some(heard_ms + limit_ms),
            _ => None,
        };
        let clone_ends_ms = self.cloned_ms.map(|at_ms| at_ms + CLONE_REPORTED_FOR_MS);

        [silence_ms, clone_ends_ms].into_iter().flatten().min()
    }

    /// Applies timeouts. Returns the node's stream if it is dead.
    pub(super) fn tick(&mut self, now: Now) -> Option<StreamId> {
        self.cloned_ms
            .take_if(|at| now.mono_ms >= *at + CLONE_REPORTED_FOR_MS);
        let silent_ms = now.mono_ms.saturating_sub(self.heard_ms?);
        self.is_silent = silent_ms >= SILENT_AFTER_MS;
        (silent_ms >= SILENT_STREAM_ENDS_MS).then_some(self.stream.as_ref()?.id)
    }

    fn connection_state(&self) -> ConnectionState {
        match (&self.stream, self.heard_ms) {
            _ if self.is_revoked => ConnectionState::Revoked,
            (_, None) => ConnectionState::NeverHeard,
            (Some(_), Some(_)) if !self.is_silent => ConnectionState::Connected,
            (_, Some(_)) => ConnectionState::Silent,
        }
    }

    /// Returns the facts with their read times on the collector's clock. The result is cached until
    /// they change.
    fn shared_facts(&mut self, booted_at_ms: i64) -> Arc<BTreeMap<Family, HeldFact>> {
        if let Some((at_ms, facts)) = &self.published
            && *at_ms == booted_at_ms
        {
            return Arc::clone(facts);
        }

        let facts = self.facts.iter().map(|(family, stored)| {
            let held = HeldFact {
                fact: Arc::clone(&stored.fact.fact),
                read_at_ms: booted_at_ms + stored.fact.read_at_boottime_ms.cast_signed(),
            };
            (*family, held)
        });
        let facts = Arc::new(BTreeMap::from_iter(facts));
        self.published = Some((booted_at_ms, Arc::clone(&facts)));
        facts
    }

    pub(super) fn view(&mut self, events_kept: u64) -> NodeView {
        let booted_at_ms = self
            .boot
            .as_ref()
            .map_or(i64::MIN, |(_, clock)| clock.to_collector_ms(0));
        NodeView {
            connection: self.connection_state(),
            heard_at_ms: self.heard_ms,
            agent_version: self.version.clone(),
            skew_ms: self.skew_ms,
            boot_id: self
                .boot
                .as_ref()
                .map_or_else(String::new, |(id, _)| id.clone()),
            booted_at_ms,
            facts: self.shared_facts(booted_at_ms),
            events_kept,
            dropped: self.dropped,
        }
    }

    /// Returns what the rules need to know about the agent. `cluster_name` and `version` are the
    /// collector's.
    pub(super) fn agent_record(&self, cluster_name: &str, version: &str) -> AgentRecord {
        let connection = self.connection_state();
        let is_connected = connection == ConnectionState::Connected;
        let has_other_name = !cluster_name.is_empty()
            && !self.cluster_name.is_empty()
            && cluster_name != self.cluster_name;
        let is_newer = self.version != version && is_newer(&self.version, version);

        AgentRecord {
            lost_events: self.dropped.map_or(0, |dropped| dropped.events),
            is_unanswered: self.is_unanswered && is_connected,
            other_cluster_name: has_other_name.then(|| self.cluster_name.clone()),
            rival: self.contests.as_ref().map(|rival| RivalCollector {
                id: rival.collector.clone(),
                epoch: rival.epoch,
                is_ignored: self.is_alone_in_contest,
            }),
            newer_version: is_newer.then(|| self.version.clone()),
            unreadable: self.not_understood.clone(),
            unknown_families: self.unknown_families,
        }
    }
}

/// Estimates the node's clock skew from its newest reading, which has both a wall-clock time and an
/// uptime.
fn skew_from_report(facts: &FactsMessage, now: Now, sent_boottime_ms: u64) -> Option<i64> {
    let last = facts.facts.iter().filter_map(|decoded| {
        let at = decoded.fact.fact.read_state().at?;
        Some((decoded.fact.read_at_boottime_ms, at.as_millisecond()))
    });
    let (read_ms, unix_ms) = last.max()?;
    let age_ms = sent_boottime_ms.saturating_sub(read_ms).cast_signed();
    Some(unix_ms.saturating_add(age_ms).saturating_sub(now.unix_ms))
}
