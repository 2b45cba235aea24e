//! A seeded simulation of broken streams, collector crashes and a stalled transport.
//!
//! At the end, the collector must have the agent's facts, and every event exactly once and in
//! order.

use std::collections::BTreeMap;

use facts::report::Family;
use proto::fact::family;

use super::*;

const STEPS: u32 = 400;

/// A small random number generator (xorshift64*).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % bound
    }

    fn one_in(&mut self, bound: u64) -> bool {
        self.below(bound) == 0
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Stands {
    Known(Value),
    Failed(ReadError),
    Absent,
}

/// A model collector. It applies each message, and acknowledges only events that are on its disk.
#[derive(Default)]
struct Collector {
    disk: Vec<u64>,
    /// Events received but not yet on disk.
    fresh: Vec<u64>,
    is_open: bool,
    has_report: bool,
    facts: BTreeMap<Family, Stands>,
}

impl Collector {
    fn up_to(&self) -> u64 {
        self.disk.last().copied().unwrap_or_default()
    }

    fn whole(&mut self, fact: v1::Fact) {
        let stands = match fact.state.unwrap() {
            v1::fact::State::Known(known) => {
                Stands::Known(serde_json::from_str(&known.json).unwrap())
            }
            v1::fact::State::Failed(error) => Stands::Failed(error.into()),
            v1::fact::State::Absent(_) => Stands::Absent,
        };
        self.facts.insert(family(fact.family).unwrap(), stands);
    }

    fn take(&mut self, message: v1::AgentMessage) -> Option<FromCollector> {
        match message.message.unwrap() {
            Message::Hello(_) => {
                // A new stream may follow a collector crash, so forget everything that is not on
                // disk.
                self.fresh.clear();
                self.facts.clear();
                (self.has_report, self.is_open) = (false, true);
                return welcome(self.up_to()).message;
            }
            Message::Report(report) => {
                self.facts.clear();
                self.has_report = true;
                report.facts.into_iter().for_each(|fact| self.whole(fact));
            }
            Message::Delta(delta) => {
                assert!(self.has_report);
                delta.facts.into_iter().for_each(|fact| self.whole(fact));
            }
            Message::Events(events) => {
                assert_eq!(events.spool_id, SPOOL);
                let numbers = events.events.iter().map(|event| event.number);
                self.fresh.extend(numbers);
            }
            Message::Heartbeat(_) | Message::ProbeAnswer(_) | Message::Packed(_) => {}
        }
        None
    }

    fn sync(&mut self) -> Option<FromCollector> {
        self.disk.append(&mut self.fresh);
        kept(self.up_to()).message.filter(|_| self.is_open)
    }
}

struct SimulatedUplink {
    random: Random,
    seconds: f64,
    next: u64,
    facts: BTreeMap<Family, Arc<ReadFact>>,
    session: Session,
    to_collector: VecDeque<v1::AgentMessage>,
    to_agent: VecDeque<FromCollector>,
    collector: Collector,
}

impl SimulatedUplink {
    fn reopen(&mut self) {
        self.to_collector.clear();
        self.to_agent.clear();
        self.collector.is_open = false;
        self.session = Session::new(hello(self.next), at(self.seconds));
        for fact in self.facts.values() {
            self.session.update_fact(Arc::clone(fact));
        }
    }

    fn change(&mut self) {
        let number = self.random.below(4) as u32;
        let of = [Family::Lldp, Family::Members, Family::Host][self.random.below(3) as usize];
        let fact = match (self.random.below(8), of) {
            (0, of) => of.absent(),
            (1, of) => of.failed(ReadError::other("no ".repeat(number as usize))),
            (_, Family::Lldp) => neighbours(number),
            (_, Family::Host) => free_memory(number),
            _ => Fact::Members(known(Members {
                version: Some(u64::from(number)),
                ..Members::default()
            })),
        };
        let read = read(fact, at(self.seconds));
        self.facts.insert(of, Arc::clone(&read));
        self.session.update_fact(read);
    }

    fn step(&mut self) {
        match self.random.below(12) {
            0 | 1 => self.change(),
            2 => {
                self.next += self.random.below(600);
                self.session.spool_grew(self.next);
            }
            3 => self.seconds += self.random.below(1000) as f64 / 100.0,
            4 | 5 => self.send(),
            6 | 7 => self.deliver(),
            8 => self.read_spool(),
            9 => {
                let kept = self.collector.sync();
                self.to_agent.extend(kept);
            }
            10 => self.receive(),
            _ if self.random.one_in(8) => self.reopen(),
            _ => {}
        }
    }

    fn read_spool(&mut self) {
        if let Some(from) = self.session.wants_events(at(self.seconds)) {
            if self.random.one_in(5) {
                self.session.spool_read_failed(at(self.seconds));
            } else {
                let items = (from..self.next.min(from + 256)).map(record);
                self.session.add_items(items.collect());
            }
        }
    }

    fn send(&mut self) {
        if self.to_collector.len() < 2
            && let Some(message) = self.session.next(at(self.seconds))
        {
            self.to_collector.push_back(message);
        }
    }

    fn deliver(&mut self) {
        if let Some(message) = self.to_collector.pop_front() {
            let answer = self.collector.take(message);
            self.to_agent.extend(answer);
        }
    }

    fn receive(&mut self) {
        if let Some(word) = self.to_agent.pop_front()
            && let Err(nonsense) = self.session.take(from_collector(word), at(self.seconds))
        {
            panic!("{nonsense}");
        }
    }

    /// Runs without faults, long enough for the slowest measurement to be sent.
    fn settle(&mut self) {
        self.reopen();
        for _ in 0..2000 {
            self.seconds += 1.0;
            for _ in 0..8 {
                self.send();
                self.deliver();
                self.receive();
            }
            let kept = self.collector.sync();
            self.to_agent.extend(kept);
            while !self.to_agent.is_empty() {
                self.receive();
            }
            self.read_spool();
        }
    }

    fn expected(&self) -> BTreeMap<Family, Stands> {
        let stands = |read: &ReadFact| match read.fact.to_json() {
            Reading::Known { value, .. } => Stands::Known(value),
            Reading::Failed(error) => Stands::Failed(error),
            Reading::Absent | Reading::NeverHeard => Stands::Absent,
        };
        let facts = self.facts.iter();
        facts
            .map(|(family, read)| (*family, stands(read)))
            .collect()
    }
}

fn run(seed: u64) {
    let mut uplink = SimulatedUplink {
        random: Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
        seconds: 0.0,
        next: 1,
        facts: BTreeMap::new(),
        session: Session::new(hello(1), at(0.0)),
        to_collector: VecDeque::new(),
        to_agent: VecDeque::new(),
        collector: Collector::default(),
    };
    for _ in 0..STEPS {
        uplink.step();
    }
    uplink.settle();
    assert_eq!(uplink.collector.facts, uplink.expected(), "seed {seed}");
    let all: Vec<u64> = (1..uplink.next).collect();
    assert!(uplink.collector.disk == all, "seed {seed}: events");
}

#[test]
fn no_data_is_lost_or_duplicated_when_streams_break() {
    let seeds = std::env::var_os("QUORATE_LONG").map_or(30, |_| 300);
    for seed in 0..seeds {
        run(seed);
    }
}
