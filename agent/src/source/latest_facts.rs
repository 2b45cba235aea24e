//! The newest value of each kind of monitoring data (each "family"), waiting to be sent to the
//! collector. Older values are dropped, so memory does not grow while a collector is stalled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use facts::report::Family;
use proto::fact::ReadFact;
use tokio::sync::watch;

use crate::process::lock::locked;

/// A handle to the newest readings. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct LatestFacts {
    table: Arc<Mutex<FactTable>>,
    count: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct FactTable {
    count: u64,
    /// The newest reading of each kind, with the value of `count` at the time it was stored.
    facts: BTreeMap<Family, (u64, Arc<ReadFact>)>,
    dropped_announcements: u64,
}

impl LatestFacts {
    /// Stores a reading for sending to the collector, even if it is unchanged. Strips the data that
    /// is not meant to be sent.
    pub(crate) fn post(&self, mut read: ReadFact) {
        read.fact = Arc::new(Arc::unwrap_or_clone(read.fact).to_send());
        if *read.fact == read.fact.family().never_heard() {
            return;
        }

        let mut table = self.table();
        table.count += 1;
        let count = table.count;
        table
            .facts
            .insert(read.fact.family(), (count, Arc::new(read)));

        drop(table);
        self.count.send_replace(count);
    }

    /// Sets the number of kernel notifications lost since the process started.
    pub(crate) fn set_dropped_announcements(&self, count: u64) {
        self.table().dropped_announcements = count;
    }

    pub(crate) fn dropped_announcements(&self) -> u64 {
        self.table().dropped_announcements
    }

    /// Returns the readings stored since the update counter was `count`, and the counter's current
    /// value.
    pub(crate) fn since(&self, count: u64) -> (Vec<Arc<ReadFact>>, u64) {
        let table = self.table();
        let newer = table.facts.values().filter(|(at, _)| *at > count);
        (
            newer.map(|(_, fact)| Arc::clone(fact)).collect(),
            table.count,
        )
    }

    /// Returns the newest reading of the given kind, if there is one.
    pub(crate) fn newest(&self, family: Family) -> Option<Arc<ReadFact>> {
        let table = self.table();
        table.facts.get(&family).map(|(_, fact)| Arc::clone(fact))
    }

    /// Waits until there is a reading of this kind taken at `boottime_ms` or later. Returns
    /// immediately if there has never been one.
    pub(crate) async fn wait_for_reading_since(&self, family: Family, boottime_ms: u64) {
        let mut posts = self.listen();
        let is_old = |read: Arc<ReadFact>| read.read_at_boottime_ms < boottime_ms;
        while self.newest(family).is_some_and(is_old) && posts.changed().await.is_ok() {}
    }

    /// Returns a receiver that is notified whenever a reading is stored.
    pub(crate) fn listen(&self) -> watch::Receiver<u64> {
        self.count.subscribe()
    }

    fn table(&self) -> MutexGuard<'_, FactTable> {
        locked(&self.table)
    }
}

#[cfg(test)]
mod tests {
    use facts::journal::Journal;
    use facts::report::Fact;
    use facts::report::reading::Reading;
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn journal_reading_keeps_only_events_that_the_collectors_rules_need() {
        let event = |event: &str| {
            let json = format!(
                r#"{{"time": null, "identifier": "x", "message": "{event}", "meaning": "{event}"}}"#
            );
            serde_json::from_str(&json).unwrap()
        };
        let events = ["quorum_lost", "watchdog_ran_out"].map(event).into();
        let journal = Journal {
            events,
            ..Journal::default()
        };
        let known = Reading::Known {
            value: journal,
            at: Timestamp::UNIX_EPOCH,
            problems: Vec::new(),
        };
        let latest_facts = LatestFacts::default();
        latest_facts.post(ReadFact {
            fact: Arc::new(Fact::Journal(known)),
            read_at_boottime_ms: 0,
        });
        let newest = latest_facts.newest(Family::Journal).unwrap();
        let Fact::Journal(Reading::Known { value, .. }) = &*newest.fact else {
            panic!("{newest:?}");
        };
        let messages: Vec<&str> = value.events.iter().map(|it| it.message.as_str()).collect();
        assert_eq!(messages, ["watchdog_ran_out"]);
    }
}
