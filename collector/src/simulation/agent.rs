//! A simulated agent: it reads its node in the simulated site, and speaks through the real session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use facts::corosync::conf::{CorosyncConf, CorosyncConfFiles};
use facts::report::reading::Reading;
use facts::report::recheck::Recheck;
use facts::report::{Fact, Family};
use proto::fact::ReadFact;
use proto::v1;
use quorate_agent::spool::{Record, RecordKind, SpoolItem};
use quorate_agent::uplink::{ClockReading, Effect, Session};
use site::{Node, Simulator};

use super::collector::{Collector, Connection};
use super::wire::Wire;
use super::{CLUSTER_ID, CLUSTER_NAME, START_UNIX_MS, VERSION};

/// The kernel and systemd announce changes of these. The agent finds all others by polling.
const ANNOUNCED: [Family; 8] = [
    Family::Links,
    Family::Bonds,
    Family::Bridges,
    Family::Routes,
    Family::Interfaces,
    Family::Lldp,
    Family::Journal,
    Family::Power,
];
const POLL_MS: u64 = 1_000;
/// The time between the polls of two nodes.
const POLL_OFFSET_MS: u64 = 200;
const DIAL_AGAIN_MS: u64 = 100;
/// The time for which a connection stays open at the collector after its node has vanished.
const HALF_OPEN_MS: u64 = 60_000;
/// The number of records read from the spool at once.
const READ_AT_ONCE: usize = 40;
/// The number of acknowledged records that stay in the spool, because they share a segment with later
/// ones.
const RETAINED_AFTER_ACK: u64 = 5;

pub(super) struct Agent {
    pub(super) node: Node,
    /// The latest readings, each with the simulation's time.
    pub(super) facts: BTreeMap<Family, (Arc<ReadFact>, u64)>,
    /// The facts that are sent in place of the node's own.
    forged: BTreeMap<Family, Arc<Fact>>,
    read_at_ms: BTreeMap<Family, u64>,
    rechecks: BTreeMap<Family, Recheck>,
    site_revision: u64,
    /// The spool's events, numbered from 1.
    pub(super) events: Vec<String>,
    /// Whether the changes of its facts go into the spool.
    pub(super) spools_changes: bool,
    acknowledged: u64,
    instance: u64,
    stream: Option<(Session, Wire)>,
    /// The collector's ends of lost connections, each until the collector notices the loss.
    half_open: Vec<(u64, Connection)>,
    pub(super) streams: u64,
    pub(super) dials_at_ms: u64,
    /// The limits of the random pause before a new connection, and of a message's delay.
    pub(super) max_pause_ms: u64,
    pub(super) max_delay_ms: u64,
    pub(super) clock_error_ms: i64,
    /// Another collector that the agent says it has obeyed.
    pub(super) rival: Option<v1::Authority>,
}

impl Agent {
    pub(super) fn new(node: Node) -> Self {
        Self {
            node,
            facts: BTreeMap::new(),
            forged: BTreeMap::new(),
            read_at_ms: Family::ALL.iter().map(|family| (*family, 0)).collect(),
            rechecks: BTreeMap::new(),
            site_revision: 0,
            events: Vec::new(),
            spools_changes: false,
            acknowledged: 0,
            instance: 0,
            stream: None,
            half_open: Vec::new(),
            streams: 0,
            dials_at_ms: 0,
            max_pause_ms: 0,
            max_delay_ms: 0,
            clock_error_ms: 0,
            rival: None,
        }
    }

    /// Sends this fact from now on, whatever the node has.
    pub(super) fn forge(&mut self, fact: Fact) {
        self.read_at_ms.insert(fact.family(), 0);
        self.forged.insert(fact.family(), Arc::new(fact));
    }

    pub(super) fn stop_forging(&mut self, family: Family) {
        self.read_at_ms.insert(family, 0);
        self.forged.remove(&family);
    }

    /// Sends this corosync.conf from now on, with a higher version than the real one.
    pub(super) fn forge_nodelist(&mut self, mut conf: CorosyncConf) {
        conf.totem.config_version = Some(99);
        let files = CorosyncConfFiles {
            cluster: Some(conf.clone()),
            local: Some(conf),
            start: None,
            draft: None,
        };
        self.forge(Fact::CorosyncConf(Reading::Known {
            value: Box::new(files),
            at: jiff::Timestamp::UNIX_EPOCH,
            problems: Vec::new(),
        }));
    }

    /// Keeps sending what the node has now.
    pub(super) fn repeat_report(&mut self, site: &Simulator) {
        for family in Family::ALL {
            self.forge(site.read(self.node, *family).unwrap());
        }
    }

    pub(super) fn add_events(&mut self, count: u64) {
        for _ in 0..count {
            let text = format!("{} event {}", self.node, self.events.len() + 1);
            self.events.push(text);
        }
        self.announce_events();
    }

    fn announce_events(&mut self) {
        let next = self.next_number();
        if let Some((session, _)) = &mut self.stream {
            session.spool_grew(next);
        }
    }

    /// Breaks the connection. Messages in flight are lost, and each end notices at its own time.
    pub(super) fn break_connection(&mut self, agent_knows_ms: u64, collector_knows_ms: u64) {
        if let Some((_, wire)) = &mut self.stream
            && let Some(connection) = wire.cut()
        {
            wire.ends_at_ms = agent_knows_ms;
            self.half_open.push((collector_knows_ms, connection));
        }
    }

    /// Starts a new process, which reads all facts again and keeps the spool.
    pub(super) fn restart(&mut self, now_ms: u64, collector_knows_ms: u64) {
        self.hang_up(now_ms, collector_knows_ms);
        self.instance += 1;
        self.facts.clear();
        self.rechecks.clear();
        for at_ms in self.read_at_ms.values_mut() {
            *at_ms = 0;
        }
    }

    fn hang_up(&mut self, now_ms: u64, collector_knows_ms: u64) {
        self.break_connection(now_ms, collector_knows_ms);
        self.stream = None;
        let pause_ms = fastrand::u64(0..=self.max_pause_ms);
        self.dials_at_ms = self.dials_at_ms.max(now_ms + pause_ms);
    }

    /// Does all that is due. Returns when there will be more to do, unless the site changes before.
    pub(super) fn step(&mut self, site: &Simulator, collector: &Collector) -> u64 {
        let now_ms = site.now_ms();
        let is_reachable = site.has_power(self.node) && site.reaches_collector(self.node);
        let collector_knows_ms = now_ms + if is_reachable { 0 } else { HALF_OPEN_MS };

        let mut next_ms = u64::MAX;
        if site.runs_agent(self.node) {
            next_ms = self.read(site);
            let now = self.clock(site);
            if self.has_lost_stream(now, now_ms) {
                self.hang_up(now_ms, collector_knows_ms);
            }
            if is_reachable {
                next_ms = next_ms.min(self.talk(site, collector));
            }
        } else if !self.facts.is_empty() {
            self.restart(now_ms, collector_knows_ms);
        }

        self.half_open.retain(|(until_ms, _)| *until_ms > now_ms);
        next_ms
    }

    fn clock(&self, site: &Simulator) -> ClockReading {
        ClockReading {
            monotonic: Duration::from_millis(site.now_ms()),
            boottime_ms: site.uptime_ms(self.node),
            unix_ms: START_UNIX_MS + site.now_ms().cast_signed() + self.clock_error_ms,
        }
    }

    /// Reads the sources that are due. Returns when the next one is.
    fn read(&mut self, site: &Simulator) -> u64 {
        let now_ms = site.now_ms();
        if std::mem::replace(&mut self.site_revision, site.revision()) != site.revision() {
            let offset_ms = self.node.0 as u64 * POLL_OFFSET_MS;
            let poll_ms = (now_ms + offset_ms).next_multiple_of(POLL_MS) - offset_ms;
            for (family, at_ms) in &mut self.read_at_ms {
                let notices_ms = if ANNOUNCED.contains(family) {
                    0
                } else {
                    poll_ms
                };
                *at_ms = notices_ms.min(*at_ms);
            }
        }

        let (mut next_ms, unix_ms) = (u64::MAX, self.clock(site).unix_ms);
        for (family, at_ms) in &mut self.read_at_ms {
            if *at_ms <= now_ms {
                let fact = match self.forged.get(family) {
                    Some(forged) => Arc::clone(forged),
                    None => Arc::new(site.read(self.node, *family).unwrap()),
                };
                let pause = self
                    .rechecks
                    .entry(*family)
                    .or_default()
                    .pause(&fact, now_ms);
                let pause_s = pause.map_or(u64::MAX, |pause| pause.as_secs());
                // On the full second, so that idle nodes share their wake-ups.
                *at_ms = now_ms - now_ms % 1_000 + family.read_every_s().min(pause_s) * 1_000;
                let read = Arc::new(ReadFact {
                    fact,
                    read_at_boottime_ms: site.uptime_ms(self.node),
                });
                if let Some((session, _)) = &mut self.stream {
                    session.update_fact(Arc::clone(&read));
                }
                let before = self.facts.insert(*family, (Arc::clone(&read), now_ms));
                if let Some((before, _)) = before.filter(|_| self.spools_changes) {
                    let events = change_events(&before.fact, &read.fact, unix_ms);
                    self.events.extend(events);
                }
            }
            next_ms = next_ms.min(*at_ms);
        }

        if self.spools_changes {
            self.announce_events();
        }
        next_ms
    }

    fn has_lost_stream(&self, now: ClockReading, now_ms: u64) -> bool {
        let Some((session, wire)) = &self.stream else {
            return false;
        };
        wire.ends_at_ms <= now_ms || session.silent_for(now).is_some()
    }

    /// Exchanges messages with the collector. Returns when to do so again.
    fn talk(&mut self, site: &Simulator, collector: &Collector) -> u64 {
        let (now, now_ms) = (self.clock(site), site.now_ms());
        if self.stream.is_none() && self.dials_at_ms <= now_ms {
            self.dial(site, collector);
        }
        let Some((mut session, mut wire)) = self.stream.take() else {
            return self.dials_at_ms.max(now_ms + DIAL_AGAIN_MS);
        };

        while let Some(message) = wire.receive(now_ms) {
            let effect = session.take(message, now);
            self.check(effect.unwrap_or_else(|error| panic!("{}: {error}", self.node)));
        }
        while wire.has_room() {
            if let Some(from) = session.wants_events(now) {
                session.add_items(self.records(from));
            }
            let Some(message) = session.next(now) else {
                break;
            };
            wire.send(message, now_ms);
        }

        // The collector answers at once.
        let mut next_ms = if wire.deliver(now_ms) {
            now_ms + 1
        } else {
            let wakes_ms = u64::try_from(session.wakes_at().as_millis()).unwrap();
            let wakes_ms = wakes_ms.min(wire.next_arrival_ms());
            // What is overdue waits for room on the wire.
            if wakes_ms > now_ms {
                wakes_ms
            } else {
                now_ms + DIAL_AGAIN_MS
            }
        };
        next_ms = next_ms.min(wire.ends_at_ms);
        self.stream = Some((session, wire));
        next_ms
    }

    fn dial(&mut self, site: &Simulator, collector: &Collector) {
        let Some(connection) = collector.connect(self.node) else {
            return;
        };
        let hello = v1::Hello {
            cluster: Some(v1::Cluster {
                id: CLUSTER_ID.to_owned(),
                name: CLUSTER_NAME.to_owned(),
            }),
            node: self.node.to_string(),
            agent: Some(v1::Software {
                version: VERSION.to_owned(),
            }),
            boot_id: site.boot_id(self.node),
            spool_id: vec![u8::try_from(self.node.0).unwrap(); 16],
            spool_first: self.first_number(),
            spool_next: self.next_number(),
            authority: self.rival.clone(),
            instance: self.instance.to_le_bytes().to_vec(),
        };

        let mut session = Session::new(hello, self.clock(site));
        for (fact, _) in self.facts.values() {
            session.update_fact(Arc::clone(fact));
        }
        self.stream = Some((session, Wire::new(connection, self.max_delay_ms)));
        self.streams += 1;
    }

    /// Checks that the collector never acknowledges too much, and never forgets what it has.
    fn check(&mut self, effect: Option<Effect>) {
        match effect {
            Some(Effect::Kept { up_to }) => {
                assert!(up_to < self.next_number());
                self.acknowledged = self.acknowledged.max(up_to);
            }
            Some(Effect::Welcomed(welcome)) => {
                let (node, acknowledged) = (self.node, self.acknowledged);
                let kept = welcome.events_kept_up_to;
                assert!(
                    kept >= acknowledged,
                    "{node}: {acknowledged} were acknowledged, and {kept} are kept"
                );
            }
            _ => {}
        }
    }

    fn next_number(&self) -> u64 {
        self.events.len() as u64 + 1
    }

    fn first_number(&self) -> u64 {
        1 + self.acknowledged.saturating_sub(RETAINED_AFTER_ACK)
    }

    fn records(&self, from: u64) -> Vec<SpoolItem> {
        let first = self.first_number();
        let mut items = Vec::new();
        if from < first {
            items.push(SpoolItem::Missing {
                from,
                to: first - 1,
                count: first - from,
            });
        }
        for number in (from.max(first)..self.next_number()).take(READ_AT_ONCE) {
            items.push(SpoolItem::Record(Record {
                number,
                kind: RecordKind::Change,
                cursor: None,
                json: self.events[number as usize - 1].clone(),
            }));
        }
        items
    }
}

/// Returns the events that an agent stores for the changes of a fact.
fn change_events(before: &Fact, after: &Fact, unix_ms: i64) -> Vec<String> {
    let at = jiff::Timestamp::from_millisecond(unix_ms).unwrap();
    let mut events = Vec::new();
    for change in facts::change::changes(before, after) {
        let mut event = serde_json::to_value(change).unwrap();
        event["at"] = at.to_string().into();
        events.push(event.to_string());
    }
    events
}
