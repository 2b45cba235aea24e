//! Selects the few journal events that show whether corosync, pmxcfs and the HA manager are unwell.

use std::borrow::Borrow;

use super::{Journal, JournalEvent, Meaning};

/// The number of minutes for which the first line of a recurring complaint is kept.
pub const DISTRESS_MINUTES: usize = 3;

/// Adds the next event of a journal to `kept`, or removes the events that it ends.
///
/// `kept` holds the first line of each lasting failure, the end of the last membership change, and
/// [`DISTRESS_MINUTES`] lines of each recurring complaint. So it stays small and rarely changes, even
/// in a flood.
pub fn track_distress<T: Borrow<JournalEvent>>(kept: &mut Vec<T>, event: T) {
    let Some(meaning) = event.borrow().meaning.clone() else {
        return;
    };
    match meaning {
        Meaning::Started => kept.clear(),
        Meaning::MembershipComplete => {
            kept.retain(|line| !is_membership_change(line.borrow()));
            kept.push(event);
        }
        Meaning::PmxcfsRestarts => {
            kept.retain(|line| {
                !has_meaning(line, &Meaning::PmxcfsFailed)
                    && !has_meaning(line, &Meaning::PmxcfsWriteLost)
            });
        }
        Meaning::PmxcfsFailed | Meaning::MembershipForming
            if !kept.iter().any(|line| has_meaning(line, &meaning)) =>
        {
            kept.push(event);
        }
        Meaning::PmxcfsRetries
            if kept
                .iter()
                .any(|line| is_recent_membership_change(line.borrow(), event.borrow())) => {}
        Meaning::DaemonCrashed if !event.borrow().is_about_quorum_daemon() => {}
        Meaning::PmxcfsRetries
        | Meaning::PmxcfsWriteLost
        | Meaning::LoopbackFailed
        | Meaning::CorosyncPaused
        | Meaning::HaLoopSlow
        | Meaning::DaemonCrashed => {
            add_recurring(kept, event, &meaning);
        }
        _ => {}
    }
}

/// Adds the first line of a complaint in each minute, and drops the oldest if there are too many.
fn add_recurring<T: Borrow<JournalEvent>>(kept: &mut Vec<T>, event: T, meaning: &Meaning) {
    let minute = unix_minute(event.borrow());
    if kept
        .iter()
        .any(|line| has_meaning(line, meaning) && unix_minute(line.borrow()) == minute)
    {
        return;
    }

    let count = kept
        .iter()
        .filter(|line| has_meaning(*line, meaning))
        .count();
    if count >= DISTRESS_MINUTES
        && let Some(oldest) = kept.iter().position(|line| has_meaning(line, meaning))
    {
        kept.remove(oldest);
    }
    kept.push(event);
}

fn has_meaning<T: Borrow<JournalEvent>>(line: &T, meaning: &Meaning) -> bool {
    line.borrow().meaning.as_ref() == Some(meaning)
}

fn unix_minute(line: &JournalEvent) -> Option<i64> {
    line.time.map(|time| time.as_second() / 60)
}

fn is_membership_change(line: &JournalEvent) -> bool {
    matches!(
        line.meaning,
        Some(Meaning::MembershipForming | Meaning::MembershipComplete)
    )
}

/// Whether `line` began or ended a membership change so shortly before `event` that it explains a
/// retry. pmxcfs logs one after its wait, so the last can follow the end. If the change takes longer,
/// the retries in between count.
fn is_recent_membership_change(line: &JournalEvent, event: &JournalEvent) -> bool {
    /// With a QDevice, a clean leave takes about 2 s.
    const ORDINARY_MS: u64 = 5_000;
    let times = line.time.zip(event.time);
    is_membership_change(line)
        && times.is_some_and(|(began, at)| {
            at.as_millisecond().abs_diff(began.as_millisecond()) < ORDINARY_MS
        })
}

impl Journal {
    /// Returns the events that show trouble in corosync, pmxcfs or the HA manager, oldest first.
    /// See [`track_distress`].
    pub fn distress(&self) -> Vec<&JournalEvent> {
        let mut kept = Vec::new();
        for event in &self.events {
            track_distress(&mut kept, event);
        }
        kept
    }

    /// Returns the line with which a lasting failure began, unless it has ended.
    pub fn failure(&self, meaning: &Meaning) -> Option<&JournalEvent> {
        let mut lines = self.distress().into_iter();
        lines.find(|line| line.meaning.as_ref() == Some(meaning))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Meaning::*;

    /// Returns the seconds of the lines that are sent to the collector.
    fn sent(lines: impl IntoIterator<Item = (i64, Meaning)>) -> Vec<i64> {
        let event = |(second, meaning)| JournalEvent {
            time: jiff::Timestamp::from_second(second).ok(),
            meaning: Some(meaning),
            ..JournalEvent::default()
        };
        let journal = Journal {
            events: lines.into_iter().map(event).collect(),
            ..Journal::default()
        }
        .only_standing();
        assert_eq!(journal.clone().only_standing(), journal);
        Vec::from_iter(journal.events.iter().map(|it| it.time.unwrap().as_second()))
    }

    #[test]
    fn failure_is_kept_from_its_first_line_to_its_end() {
        let then =
            |failure: Meaning, last| sent([(1, failure.clone()), (99, failure), (100, last)]);
        assert_eq!(then(PmxcfsFailed, MembershipComplete), [1, 100]);
        assert!(then(PmxcfsFailed, PmxcfsRestarts).is_empty());
        assert!(then(PmxcfsFailed, Started).is_empty());

        assert_eq!(then(MembershipForming, PmxcfsRestarts), [1]);
        assert_eq!(then(MembershipForming, MembershipComplete), [100]);
        assert!(then(MembershipForming, Started).is_empty());
    }

    /// A node that joins seven others takes a second, and pmxcfs logs its retry 40 ms later.
    #[test]
    fn retry_right_after_a_membership_change_belongs_to_it() {
        let retry_at = |second| {
            sent([
                (1, MembershipComplete),
                (20, MembershipForming),
                (21, MembershipComplete),
                (second, PmxcfsRetries),
            ])
        };
        assert_eq!(retry_at(21), [21]);
        assert_eq!(retry_at(27), [21, 27]);
    }

    #[test]
    fn flood_is_reduced_to_a_line_of_each_recent_minute() {
        let flood = (10..300).map(|second| (second, LoopbackFailed));
        let lines = [(1, HaLoopSlow)].into_iter().chain(flood);
        assert_eq!(sent(lines), [1, 120, 180, 240]);
    }
}
