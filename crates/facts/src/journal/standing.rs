//! Selects the "standing" journal events: those that stay in effect until another event cancels
//! them, such as a watchdog alarm. The monitoring rules read them from the node's report. All
//! events are also sent to the collector individually.

use std::collections::BTreeSet;

use super::{Journal, JournalEvent, Meaning};
use crate::name::IfaceName;

/// The maximum number of events still in effect that are kept per node. The newest are kept.
const MAX_EVENTS: usize = 100;

impl Journal {
    pub fn only_standing(mut self) -> Self {
        self.events = self.standing().into_iter().cloned().collect();
        self
    }

    /// Returns the unresolved watchdog alarm, and all hangs and recoveries of cards that hung,
    /// oldest first.
    pub fn standing(&self) -> Vec<&JournalEvent> {
        let mut of_watchdog = self
            .events
            .iter()
            .filter(|event| event.is_alarm() || event.meaning == Some(Meaning::WatchdogIsFed));
        let alarm = of_watchdog.next_back().filter(|last| last.is_alarm());
        let hung = self
            .events
            .iter()
            .filter(|event| event.meaning == Some(Meaning::CardHung));
        let hung: BTreeSet<&IfaceName> = hung.filter_map(|event| event.card.as_ref()).collect();
        let stands = |event: &&JournalEvent| {
            alarm.is_some_and(|alarm| std::ptr::eq(alarm, *event))
                || event
                    .of_hanging_card()
                    .is_some_and(|card| hung.contains(card))
        };
        let mut standing: Vec<&JournalEvent> = self.events.iter().filter(stands).collect();
        standing.drain(..standing.len().saturating_sub(MAX_EVENTS));
        standing
    }
}

impl JournalEvent {
    /// Whether the event says that the watchdog is resetting the node, or is about to.
    pub fn is_alarm(&self) -> bool {
        let meaning = self.meaning.as_ref();
        matches!(
            meaning,
            Some(Meaning::WatchdogNear | Meaning::WatchdogRanOut)
        )
    }

    /// Returns the network card if this event says that it hung or recovered.
    pub fn of_hanging_card(&self) -> Option<&IfaceName> {
        let is_it = matches!(self.meaning, Some(Meaning::CardHung | Meaning::CardIsBack));
        self.card.as_ref().filter(|_| is_it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal(events: &[&str]) -> Journal {
        let event = |event: &&str| {
            let json = format!(r#"{{"time": null, "identifier": "x", "message": "x", {event}}}"#);
            serde_json::from_str(&json).unwrap()
        };
        Journal {
            events: events.iter().map(event).collect(),
            ..Journal::default()
        }
    }

    #[track_caller]
    fn check(events: &[&str], stand: &[usize]) {
        let journal = journal(events);
        let expected: Vec<&JournalEvent> = stand.iter().map(|at| &journal.events[*at]).collect();
        assert_eq!(journal.standing(), expected);
    }

    #[test]
    fn watchdog_alarm_is_kept_until_the_next_watchdog_event() {
        let (late, ok) = (
            r#""meaning": "watchdog_near""#,
            r#""meaning": "watchdog_is_fed""#,
        );
        let other = r#""meaning": "quorum_lost""#;
        check(&[ok, late, other], &[1]);
        check(&[late, ok, other], &[]);
        check(&[late, late], &[1]);
    }

    #[test]
    fn card_events_are_kept_only_for_cards_that_hung() {
        let hang = r#""meaning": "card_hung", "card": "eno1""#;
        let up = r#""meaning": "card_is_back", "card": "eno1""#;
        let other = r#""meaning": "card_is_back", "card": "eno2""#;
        check(&[up, hang, other, up], &[0, 1, 3]);
        check(&[up, other], &[]);
    }
}
