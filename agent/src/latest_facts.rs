//! The newest reading of each family, shared by all streams. Older readings are dropped, so this
//! does not grow while a collector is stalled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use facts::report::Family;
use proto::fact::ReadFact;
use tokio::sync::watch;

/// A handle to the newest readings. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct LatestFacts {
    posted: Arc<Mutex<FactTable>>,
    count: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct FactTable {
    count: u64,
    /// Each reading with the value of `count` when it was posted.
    facts: BTreeMap<Family, (u64, Arc<ReadFact>)>,
    dropped_announcements: u64,
}

impl Default for LatestFacts {
    fn default() -> Self {
        Self {
            posted: Arc::default(),
            count: watch::Sender::new(0),
        }
    }
}

impl LatestFacts {
    /// Publishes a reading, changed or not. This is where readings leave the node.
    pub(crate) fn post(&self, mut read: ReadFact) {
        read.fact = Arc::new(Arc::unwrap_or_clone(read.fact).to_send());
        if *read.fact == read.fact.family().never_heard() {
            return;
        }
        let mut posted = self.posted();
        posted.count += 1;
        let count = posted.count;
        posted
            .facts
            .insert(read.fact.family(), (count, Arc::new(read)));
        drop(posted);
        self.count.send_replace(count);
    }

    /// Sets the number of announcements lost since the process started.
    pub(crate) fn announcements_dropped(&self, count: u64) {
        self.posted().dropped_announcements = count;
    }

    pub(crate) fn dropped_announcements(&self) -> u64 {
        self.posted().dropped_announcements
    }

    /// Returns the readings posted after `count`, and the current count.
    pub(crate) fn since(&self, count: u64) -> (Vec<Arc<ReadFact>>, u64) {
        let posted = self.posted();
        let newer = posted.facts.values().filter(|(at, _)| *at > count);
        (
            newer.map(|(_, fact)| Arc::clone(fact)).collect(),
            posted.count,
        )
    }

    /// The newest reading of a family, if there was one.
    pub(crate) fn newest(&self, family: Family) -> Option<Arc<ReadFact>> {
        let posted = self.posted();
        posted.facts.get(&family).map(|(_, fact)| Arc::clone(fact))
    }

    /// Waits until the family has a reading from `boottime_ms` or later. Returns at once if it has
    /// no reading at all.
    pub(crate) async fn has_since(&self, family: Family, boottime_ms: u64) {
        let mut posts = self.listen();
        let is_old = |read: Arc<ReadFact>| read.read_at_boottime_ms < boottime_ms;
        while self.newest(family).is_some_and(is_old) && posts.changed().await.is_ok() {}
    }

    /// Returns a receiver that is notified of every post.
    pub(crate) fn listen(&self) -> watch::Receiver<u64> {
        self.count.subscribe()
    }

    fn posted(&self) -> MutexGuard<'_, FactTable> {
        self.posted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use facts::journal::Journal;
    use facts::reading::Reading;
    use facts::report::Fact;
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn only_journal_events_for_rules_are_sent() {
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
