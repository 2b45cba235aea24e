//! `cargo xtask trial --replay`: scores the saved trials again, and compares two builds on them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, ensure};
use quorate_tests::collector_binary;

use crate::record::{Answer, MessageKind, Record, Severity};
use crate::recordings::{self, SavedTrial, failures, recording_of};
use crate::replay::Replay;
use crate::run::{Entry, Outcome, Score};
use crate::score::{detections, located};
use crate::scoreboard;

/// A message that moves by less than this is the same.
const SAME_TIME_MS: u64 = 1_000;

/// Replays the trials with these `names`, or all. Fails unless each has exactly its known failures.
pub(crate) fn run(names: &[String], other_build: Option<&Path>) -> Result<()> {
    let mut trials = recordings::load_all()?;
    trials.retain(|saved| names.is_empty() || names.contains(&saved.record.trial.id));
    ensure!(
        trials.len() >= names.len().max(1),
        "a trial is not in tests/trial/recordings; record it with --save"
    );

    let (mut entries, mut failed, mut unanswered) = (Vec::new(), Vec::new(), 0);
    for SavedTrial {
        known,
        record: live,
    } in &trials
    {
        let (id, recording) = (&live.trial.id, recording_of(live));
        let replay = Replay::run(&collector_binary()?, &recording)?;
        let again = replay.record(live);
        unanswered += replay.unanswered;

        let (then, now) = (failures(live), failures(&again));
        if (live.verdict.answer, &then) != (again.verdict.answer, &now) {
            println!(
                "{id}: live {:?} {then:?}, now {:?} {now:?}",
                live.verdict.answer, again.verdict.answer
            );
        }
        if now != *known {
            failed.push(format!(
                "{id} has the failures {now:?}, and lists {known:?} as known"
            ));
        }
        if is_later_or_vaguer(live, &again) {
            failed.push(format!(
                "{id}: a fault is no longer located, or reported in time"
            ));
        }

        if let Some(other) = other_build {
            for difference in differences(&Replay::run(other, &recording)?, &replay) {
                let label = if difference.is_milder {
                    "MILDER"
                } else {
                    "changed"
                };
                println!("{label:<8}{id}: {}", difference.what);
            }
        }
        entries.push(Entry::new(
            &again.trial,
            false,
            Outcome::Finished(Score::new(&again)),
        ));
    }

    print!("{}", scoreboard::summary(&entries));
    println!(
        "replayed {} trials; {unanswered} questions had no recorded answer",
        trials.len()
    );
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

fn is_later_or_vaguer(live: &Record, again: &Record) -> bool {
    let mut times = detections(live).into_iter().zip(detections(again));
    let mut places = located(live).into_iter().zip(located(again));
    times.any(|(then, now)| then.is_in_time() && !now.is_in_time())
        || places.any(|(then, now)| then && !now)
}

struct Difference {
    is_milder: bool,
    what: String,
}

/// The worst that was ever said about a blamed element.
#[derive(Debug, Default, PartialEq)]
struct Blame {
    severity: Option<Severity>,
    guests: BTreeSet<String>,
}

/// Compares answers, blamed elements, severities, hurt guests and messages, but no wording.
fn differences(old: &Replay, new: &Replay) -> Vec<Difference> {
    let mut found = Vec::new();
    for ((_, old), (_, new)) in old.verdicts.iter().zip(&new.verdicts) {
        if old.answer != new.answer {
            found.push(Difference {
                is_milder: strictness(new.answer) < strictness(old.answer),
                what: format!("the answer {:?} is now {:?}", old.answer, new.answer),
            });
        }
    }

    let (old_blame, new_blame, none) = (blame(old), blame(new), Blame::default());
    for element in BTreeSet::from_iter(old_blame.keys().chain(new_blame.keys())) {
        let old = old_blame.get(element).unwrap_or(&none);
        let new = new_blame.get(element).unwrap_or(&none);
        if old != new {
            found.push(Difference {
                is_milder: new.severity < old.severity || !new.guests.is_superset(&old.guests),
                what: format!("{element} had {old:?}, and has {new:?}"),
            });
        }
    }

    let (old_alarms, new_alarms) = (alarms(old), alarms(new));
    let counts = |alarms: &[_], replay: &Replay| (alarms.len(), replay.messages.len());
    let (old_counts, new_counts) = (counts(&old_alarms, old), counts(&new_alarms, new));
    if old_counts != new_counts {
        found.push(Difference {
            is_milder: new_alarms.len() < old_alarms.len(),
            what: format!("(alarms, messages) were {old_counts:?}, and are {new_counts:?}"),
        });
    }
    for ((old_ms, old), (new_ms, new)) in old_alarms.into_iter().zip(new_alarms) {
        let has_moved = old_ms.abs_diff(new_ms) >= SAME_TIME_MS;
        if has_moved || old != new {
            found.push(Difference {
                is_milder: (has_moved && new_ms > old_ms) || new < old,
                what: format!(
                    "a {old:?} alarm is {new:?}, at {:+} s",
                    (new_ms - old_ms) / 1_000
                ),
            });
        }
    }
    found
}

fn strictness(answer: Answer) -> u8 {
    match answer {
        Answer::Go => 0,
        Answer::Warn => 1,
        Answer::Unknown => 2,
        Answer::NoGo => 3,
    }
}

fn blame(replay: &Replay) -> BTreeMap<&str, Blame> {
    let mut blamed = BTreeMap::<_, Blame>::new();
    for incident in replay.incidents.iter().flat_map(|(_, all)| all) {
        let blame = blamed.entry(incident.subject.label.as_str()).or_default();
        blame.severity = blame.severity.max(Some(incident.severity));
        let ids = incident.guests.iter().filter_map(|guest| guest.get("id"));
        blame.guests.extend(ids.map(ToString::to_string));
    }
    blamed
}

fn alarms(replay: &Replay) -> Vec<(i64, Severity)> {
    replay
        .messages
        .iter()
        .filter(|(_, message)| message.kind != MessageKind::Other)
        .map(|(at_unix_ms, message)| (*at_unix_ms, message.severity))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::crate_path;
    use crate::record::Incident;

    #[test]
    fn saved_trials_have_exactly_their_known_failures() {
        run(&[], None).unwrap();
    }

    fn edit_incidents(replay: &mut Replay, edit: fn(&mut Incident)) {
        replay
            .incidents
            .iter_mut()
            .flat_map(|(_, all)| all)
            .for_each(edit);
    }

    #[test]
    fn comparison_lists_what_became_milder() {
        let recording = crate_path("recordings/storage-cable.jsonl.xz");
        let old = Replay::run(&collector_binary().unwrap(), &recording).unwrap();
        let edits: [fn(&mut Replay); 6] = [
            |new| new.verdicts[0].1.answer = Answer::Go,
            |new| new.messages.clear(),
            |new| new.messages[0].0 += 5_000,
            |new| edit_incidents(new, |incident| incident.severity = Severity::Info),
            |new| edit_incidents(new, |incident| incident.guests.clear()),
            |new| edit_incidents(new, |incident| incident.subject.label.clear()),
        ];
        for (index, edit) in edits.iter().enumerate() {
            let mut new = old.clone();
            edit(&mut new);
            assert!(
                differences(&old, &new).iter().any(|found| found.is_milder),
                "{index}"
            );
        }

        let mut reworded = old.clone();
        reworded.verdicts[0].1.sentence.clear();
        reworded.messages[0].1.summary.clear();
        edit_incidents(&mut reworded, |incident| incident.headline.clear());
        assert!(differences(&old, &reworded).is_empty());
    }
}
