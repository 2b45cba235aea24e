//! Tracks a collector's incidents across polls and restarts. Checks that none is lost, duplicated
//! or renumbered once it was shown.

use std::collections::{BTreeMap, BTreeSet};

use alerts::incident::{MAX_CLOSED, MAX_LINES};
use anyhow::{Result, ensure};
use proto::v1::Incident;

/// A problem that recurs within this time after its incident closed reopens that incident.
const RETURN_MS: i64 = 600_000;

type Key = (String, String);

/// All incidents seen so far.
#[derive(Debug, Default)]
pub struct History {
    by_number: BTreeMap<u64, Incident>,
    /// The findings that have shared an incident with others. They can move to another number.
    grouped: BTreeSet<Key>,
}

impl History {
    /// Checks and records one poll of the open and closed incidents.
    pub fn observe(&mut self, incidents: &[Incident]) -> Result<()> {
        let mut open = BTreeSet::new();
        let mut shown = BTreeSet::new();
        for incident in incidents.iter().filter(|incident| is_group(incident)) {
            self.grouped.extend(keys(incident));
        }

        for incident in incidents {
            ensure!(shown.insert(incident.number), "twice: {incident:?}");
            let is_open = incident.closed_unix_ms.is_none();
            ensure!(
                !is_open || open.insert(key(incident)),
                "two are open: {incident:?}"
            );
            if let Some(before) = self.by_number.get(&incident.number) {
                grew(before, incident)?;
            } else {
                self.is_new(incident)?;
            }
        }

        let closed = incidents
            .iter()
            .filter(|incident| incident.closed_unix_ms.is_some());
        let over: usize = closed.map(|incident| keys(incident).len().max(1)).sum();
        let mut known = self.by_number.iter();
        let lost = known.find(|(number, _)| {
            !incidents
                .iter()
                .any(|incident| incident.has_number(**number))
        });
        ensure!(lost.is_none() || over >= MAX_CLOSED, "lost: {lost:?}");

        let all = incidents.iter();
        self.by_number
            .extend(all.map(|incident| (incident.number, incident.clone())));
        Ok(())
    }

    /// Returns the number of incidents ever seen.
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_number.len()
    }

    /// Returns how often an incident reopened.
    #[must_use]
    pub fn returns(&self) -> u64 {
        let all = self.by_number.values();
        all.map(|incident| u64::from(incident.recurrences)).sum()
    }

    /// Checks that no equal incident existed before, unless it closed long ago.
    fn is_new(&self, incident: &Incident) -> Result<()> {
        let mut alike = self
            .by_number
            .values()
            .filter(|other| key(other) == key(incident));
        let is_late = |other: &Incident| {
            let over = other.closed_unix_ms;
            over.is_some_and(|over| incident.opened_unix_ms - over >= RETURN_MS)
        };
        let other = alike.find(|other| other.number < incident.number && !is_late(other));
        ensure!(
            other.is_none() || self.grouped.contains(&key(incident)),
            "{other:?} is there under another number: {incident:?}"
        );
        Ok(())
    }
}

/// Checks that an incident still has everything that was shown before.
fn grew(before: &Incident, now: &Incident) -> Result<()> {
    // Any of several findings can come to stand for the incident.
    if is_group(before) || is_group(now) {
        let mut earlier = keys(before).into_iter();
        let is_same = earlier.any(|key| keys(now).contains(&key));
        ensure!(
            is_same,
            "its number is given to another: {before:?} {now:?}"
        );
        return Ok(());
    }

    ensure!(
        key(before) == key(now) && before.opened_unix_ms == now.opened_unix_ms,
        "its number is given to another: {before:?} {now:?}"
    );
    let is_forgotten =
        now.history.len() < before.history.len() || now.recurrences < before.recurrences;
    ensure!(!is_forgotten, "of {before:?} only this is left: {now:?}");
    let is_full = now.history.len() >= MAX_LINES;
    ensure!(
        is_full || now.history.starts_with(&before.history),
        "{before:?} had other lines than {now:?}"
    );
    let is_over_still = before.closed_unix_ms == now.closed_unix_ms;
    ensure!(
        before.closed_unix_ms.is_none() || is_over_still || now.recurrences > before.recurrences,
        "{before:?} was over, and did not come back: {now:?}"
    );
    Ok(())
}

fn key(incident: &Incident) -> Key {
    (incident.rule.clone(), incident.subject_label().to_owned())
}

/// Returns the rule and subject of each finding, open or over.
fn keys(incident: &Incident) -> Vec<Key> {
    let mut keys = Vec::new();
    for finding in &incident.findings {
        for subject in &finding.subjects {
            keys.push((finding.rule.clone(), subject.label.clone()));
        }
    }
    keys
}

fn is_group(incident: &Incident) -> bool {
    keys(incident).len() > 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::v1::IncidentUpdate;

    fn incident(number: u64, subject: &str, closed: Option<i64>) -> Incident {
        let line = |sentence: &str| IncidentUpdate {
            at_unix_ms: 1,
            sentence: sentence.to_owned(),
        };
        let mut lines = vec![line("it is wrong")];
        lines.extend(closed.map(|_| line("over")));
        Incident {
            number,
            rule: "rule".to_owned(),
            subject: Some(proto::v1::Subject {
                label: subject.to_owned(),
                kind: None,
            }),
            opened_unix_ms: number.cast_signed() * 1_000,
            closed_unix_ms: closed,
            history: lines,
            ..Incident::default()
        }
    }

    fn after(incidents: &[Incident]) -> History {
        let mut history = History::default();
        history.observe(incidents).unwrap();
        history
    }

    #[test]
    fn consistent_updates_are_accepted() {
        let mut history = after(&[incident(1, "a", None)]);
        history
            .observe(&[incident(1, "a", None), incident(2, "b", None)])
            .unwrap();
        history
            .observe(&[incident(1, "a", Some(9)), incident(2, "b", None)])
            .unwrap();
        let mut again = incident(1, "a", Some(9));
        again.closed_unix_ms = None;
        again.recurrences = 1;
        history.observe(&[again, incident(2, "b", None)]).unwrap();
        assert_eq!((history.count(), history.returns()), (2, 1));
    }

    #[test]
    fn lost_duplicated_and_renumbered_incidents_are_detected() {
        let open = || after(&[incident(1, "a", None)]);
        assert!(open().observe(&[]).is_err(), "lost");
        assert!(
            open().observe(&[incident(1, "b", None)]).is_err(),
            "given twice"
        );
        let two = [incident(1, "a", None), incident(2, "a", None)];
        assert!(open().observe(&two).is_err(), "two are open");
        let mut over = after(&[incident(1, "a", Some(1_500))]);
        let renamed = [incident(1, "a", Some(1_500)), incident(2, "a", None)];
        assert!(over.observe(&renamed).is_err(), "under another number");
        let mut over = after(&[incident(1, "a", Some(1_500))]);
        assert!(
            over.observe(&[incident(1, "a", None)]).is_err(),
            "its end is forgotten"
        );
    }
}
