//! Selects the "standing" journal events: those that stay in effect until another event cancels
//! them, such as a watchdog alarm. The monitoring rules read them from the node's report. All
//! events are also sent to the collector individually.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::ending::unresolved_watchdog_alarm;
use super::{Journal, JournalEvent, Meaning, track_distress};
use crate::name::IfaceName;

/// The maximum number of events still in effect that are kept per node. The newest are kept.
const MAX_EVENTS: usize = 100;
/// A port has a loop if this many of its frames returned within `LOOP_SPAN_MS`. The kernel logs at
/// most ten such lines in five seconds, so this takes a third of that rate.
const LOOP_LINES: usize = 40;
/// A shorter span is a single burst, as after a failover.
const LOOP_SPAN_MS: RangeInclusive<i64> = 10_000..=60_000;
/// The maximum number of ports whose loops are kept. Those with the newest lines are kept.
const MAX_LOOPS: usize = 4;

/// Like [`track_distress`], but also keeps the watchdog's alarm and each card's last hang. Any user
/// can make the kernel or pmxcfs fill the journal, and that must end nothing.
pub fn track_standing(kept: &mut Vec<JournalEvent>, event: JournalEvent) {
    match event.meaning {
        Some(Meaning::WatchdogIsFed) => kept.retain(|line| !line.is_alarm()),
        Some(Meaning::WatchdogNear | Meaning::WatchdogRanOut) => {
            kept.retain(|line| !line.is_alarm());
            kept.push(event);
        }
        Some(Meaning::CardHung) => {
            kept.retain(|line| line.card != event.card);
            if kept.len() < MAX_EVENTS {
                kept.push(event);
            }
        }
        Some(Meaning::CardIsBack) => {
            let last = kept.iter().rfind(|line| line.card == event.card);
            if last.is_some_and(|line| line.meaning == Some(Meaning::CardHung)) {
                kept.push(event);
            }
        }
        _ => track_distress(kept, event),
    }
}

/// Whether a port's latest lines about returned frames are as many and as dense as in a loop.
fn shows_loop(lines: &[&JournalEvent]) -> bool {
    let first = lines.first().and_then(|line| line.time);
    let last = lines.last().and_then(|line| line.time);
    let (Some(first), Some(last)) = (first, last) else {
        return false;
    };

    let span_ms = last.as_millisecond() - first.as_millisecond();
    lines.len() == LOOP_LINES && LOOP_SPAN_MS.contains(&span_ms)
}

impl Journal {
    /// Drops all events except those that are still in effect; see [`Self::active_events`].
    pub fn only_standing(mut self) -> Self {
        self.events = self.active_events().into_iter().cloned().collect();
        self
    }

    /// Returns the bridge ports whose latest lines show a loop, each with these lines, oldest first.
    /// The loop may have ended since.
    pub fn loops(&self) -> Vec<(&IfaceName, Vec<&JournalEvent>)> {
        let mut by_port: BTreeMap<&IfaceName, Vec<&JournalEvent>> = BTreeMap::new();
        for event in &self.events {
            if let (Some(Meaning::OwnFrameReturned), Some(port)) = (&event.meaning, &event.card) {
                by_port.entry(port).or_default().push(event);
            }
        }

        let mut loops = Vec::new();
        for (port, mut lines) in by_port {
            lines.drain(..lines.len().saturating_sub(LOOP_LINES));
            if shows_loop(&lines) {
                loops.push((port, lines));
            }
        }

        loops.sort_by_key(|(_, lines)| std::cmp::Reverse(lines.last().and_then(|line| line.time)));
        loops.truncate(MAX_LOOPS);
        loops.sort_by_key(|(port, _)| *port);
        loops
    }

    /// Returns the unresolved watchdog alarm, and all hangs and recoveries of cards that hung,
    /// oldest first. The lines of [`Self::loops`] and [`Self::distress`] follow, so that they never
    /// displace an alarm.
    pub fn active_events(&self) -> Vec<&JournalEvent> {
        let alarm = unresolved_watchdog_alarm(&self.events);
        let hangs = self
            .events
            .iter()
            .filter(|event| event.means(&Meaning::CardHung));
        let hung_cards = BTreeSet::from_iter(hangs.filter_map(|event| event.card.as_ref()));

        let mut active_events: Vec<&JournalEvent> = Vec::new();
        for event in &self.events {
            let is_alarm = alarm.is_some_and(|alarm| std::ptr::eq(alarm, event));
            let card = event.of_hanging_card();
            if is_alarm || card.is_some_and(|card| hung_cards.contains(card)) {
                active_events.push(event);
            }
        }
        active_events.drain(..active_events.len().saturating_sub(MAX_EVENTS));

        active_events.extend(self.loops().into_iter().flat_map(|(_, lines)| lines));
        active_events.extend(self.distress());
        active_events.extend(self.exit_lines());
        active_events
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
        assert_eq!(journal.active_events(), expected);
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

    #[test]
    fn returned_frames_are_kept_only_at_a_sustained_rate() {
        let kept = |count: i64, every_ms: i64| {
            let line = |number| JournalEvent {
                time: jiff::Timestamp::from_millisecond(number * every_ms).ok(),
                meaning: Some(Meaning::OwnFrameReturned),
                card: IfaceName::new("bond0").ok(),
                ..JournalEvent::default()
            };
            let events = (0..count).map(line).collect();
            let journal = Journal {
                events,
                ..Journal::default()
            }
            .only_standing();
            assert_eq!(journal.clone().only_standing(), journal);
            journal.events.len()
        };
        assert_eq!(kept(400, 500), LOOP_LINES);
        assert_eq!(kept(30, 500), 0);
        assert_eq!(kept(400, 5_000), 0);
        assert_eq!(kept(400, 1), 0);
    }
}
