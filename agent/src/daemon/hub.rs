//! Holds this node's current report. Receives new readings from the data sources, updates the
//! report and returns what changed.

use std::collections::BTreeMap;

use facts::change::{self, Change};
use facts::report::reading::Reading;
use facts::report::{Fact, Family, NodeReport};
use facts::system::power::PowerState;
use jiff::Timestamp;

use crate::source::system::power::is_shutting_down;

/// Capacity of the queue of incoming readings. Senders wait when it is full, so nothing is lost.
pub(crate) const MAX_WAITING: usize = 64;

/// A new reading of one kind of data, such as bonds or corosync.
#[derive(Debug)]
pub(crate) struct HubEvent {
    pub(crate) fact: Box<Fact>,
    /// `CLOCK_BOOTTIME` at the start of the reading. The data may be that old.
    pub(crate) began_boottime_ms: u64,
    pub(crate) at: Timestamp,
}

#[derive(Debug)]
pub(crate) struct Hub {
    report: NodeReport,
    seen_families: Vec<Family>,
    /// For each kind of data that is currently unreadable, its last successfully read value.
    known_before: BTreeMap<Family, Fact>,
}

impl Hub {
    pub(crate) fn new() -> Self {
        Self {
            report: NodeReport::never_heard(),
            seen_families: Vec::new(),
            known_before: BTreeMap::new(),
        }
    }

    pub(crate) fn report(&self) -> &NodeReport {
        &self.report
    }

    /// Puts a fact into the report, and returns how it differs from the previous one.
    pub(crate) fn replace_fact(&mut self, mut fact: Fact) -> Vec<Change> {
        // A shutdown goes on when systemd becomes too busy to answer.
        if let Fact::Power(Reading::Known { value, .. }) = &mut fact
            && value.systemd.is_none()
            && is_shutting_down(&self.report.power)
        {
            value.state = PowerState::ShuttingDown;
        }

        let family = fact.family();
        if !self.seen_families.contains(&family) {
            self.seen_families.push(family);
        }

        let before = self.report.replace(family.never_heard());
        let mut changes = change::changes(&before, &fact);
        changes.extend(self.changes_while_unreadable(before, &fact));
        self.report.replace(fact);
        changes
    }

    /// When a kind of data becomes readable again, returns how it differs from its last readable
    /// value.
    fn changes_while_unreadable(&mut self, before: Fact, now: &Fact) -> Vec<Change> {
        let family = now.family();
        match (before.read_state().known, now.read_state().known) {
            (true, false) => {
                self.known_before.insert(family, before);
            }
            (false, true) => {
                if let Some(known) = self.known_before.remove(&family) {
                    return change::changes(&known, now);
                }
            }
            _ => {}
        }
        Vec::new()
    }

    /// Returns the kinds of data that have not been read yet.
    pub(crate) fn unread_families(&self) -> impl Iterator<Item = Family> {
        Family::ALL
            .iter()
            .copied()
            .filter(|family| !self.seen_families.contains(family))
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::corosync::Corosync;
    use facts::report::reading::Reading;

    use super::*;

    fn sentences_for(hub: &mut Hub, fact: Fact) -> Vec<String> {
        let changes = hub.replace_fact(fact).into_iter();
        changes.map(|change| change.sentence).collect()
    }

    fn corosync(quorate: bool) -> Fact {
        Fact::Corosync(Reading::Known {
            value: Corosync {
                quorate: Some(quorate),
                ..Corosync::default()
            },
            at: Timestamp::now(),
            problems: Vec::new(),
        })
    }

    #[test]
    fn changes_made_while_a_source_was_unreadable_are_reported_afterwards() {
        let mut hub = Hub::new();
        assert!(sentences_for(&mut hub, corosync(true)).is_empty());
        let failed = Family::Corosync.failed(facts::report::read_error::ReadError::other("gone"));
        assert_eq!(
            sentences_for(&mut hub, failed),
            ["corosync cannot be read: gone"]
        );
        let back = sentences_for(&mut hub, corosync(false));
        expect!["corosync can be read again"].assert_eq(&back[0]);
        assert!(back[1].starts_with("quorum: lost"), "{back:?}");
        assert!(sentences_for(&mut hub, corosync(false)).is_empty());
    }

    #[test]
    fn shutdown_lasts_until_systemd_denies_it() {
        use facts::system::power::{Power, SystemdState};

        let mut hub = Hub::new();
        for (state, has_answer, expected) in [
            (PowerState::Unknown, false, false),
            (PowerState::ShuttingDown, true, true),
            (PowerState::Unknown, false, true),
            (PowerState::Running, true, false),
        ] {
            hub.replace_fact(Fact::Power(Reading::Known {
                value: Power {
                    state,
                    systemd: has_answer.then(SystemdState::default),
                    ..Power::default()
                },
                at: Timestamp::UNIX_EPOCH,
                problems: Vec::new(),
            }));
            assert_eq!(is_shutting_down(&hub.report().power), expected, "{state}");
        }
    }
}
