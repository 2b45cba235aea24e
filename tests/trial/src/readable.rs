//! Checks that alerts and verdicts are short, and that they say the worst.

use std::collections::BTreeSet;

use serde_json::Value;
use site::Event;
use site::readable::{PrintedVerdict, repeats_a_clause};

use crate::action::Action;
use crate::plan::FailureKind;
use crate::record::{Answer, MessageKind, Need, Phase, Record};
use crate::replay::{Replay, SentMessage};
use crate::run::Score;

const MAX_LINES: usize = 5;
const MAX_WORDS: usize = 60;
pub(crate) const MAX_MEDIAN_WORDS: usize = 35;
pub(crate) const MAX_MEDIAN_ROWS: usize = 5;
/// What a phone shows of a notification.
const PREVIEW_CHARS: usize = 80;

/// Returns the length of each alert, with its link.
pub(crate) fn lengths(replay: &Replay) -> Vec<usize> {
    let all = replay.messages.iter().map(|(_, sent)| sent);
    let alerts = all.filter(|sent| sent.kind != MessageKind::Other);
    alerts.map(count_words).collect()
}

/// A replay has no address for its links.
fn count_words(sent: &SentMessage) -> usize {
    sent.text.split_whitespace().count() + 1
}

/// Returns what is wrong with the messages of a trial.
pub(crate) fn flaws(record: &Record, replay: &Replay) -> Vec<String> {
    let (name, mut flaws) = (&record.trial.id, Vec::new());
    for (_, sent) in &replay.messages {
        flaws.extend(flaw(sent).map(|flaw| format!("{name}: this {flaw}:\n{}", sent.text)));
    }

    let verdict = &record.verdict;
    flaws
        .extend(verdict_flaw(record).map(|flaw| format!("{name}: this {flaw}:\n{}", verdict.text)));

    let mut told = BTreeSet::new();
    for phase in &record.phases {
        // A guest that follows the first ones is an edit, so that each does not page again.
        for (_, sent) in replay
            .messages
            .iter()
            .filter(|(at, _)| *at <= phase.ended_unix_ms)
        {
            told.extend(sent.news.hurt.iter().filter_map(|it| id_of(&it.guest)));
        }
        for guest in known_to_be_cut_off(phase).difference(&told) {
            flaws.push(format!("{name}: no alert names or counts guest {guest}"));
        }
    }
    flaws
}

fn verdict_flaw(record: &Record) -> Option<&'static str> {
    let verdict = &record.verdict;
    let objections = verdict.reasons.iter().filter(|it| it.answer != Answer::Go);
    let printed = PrintedVerdict {
        text: &verdict.text,
        harms: objections
            .map(|it| (&*it.headline, it.answer == verdict.answer))
            .collect(),
        faults: &parts_in_question(record),
    };
    printed.flaw()
}

/// Names the parts that are faulty, that a reason suspects, or that the action changes.
fn parts_in_question(record: &Record) -> String {
    let (site, events) = (&record.trial.site, &record.trial.events);
    let mut parts = Vec::from_iter(events.iter().map(ToString::to_string));
    for event in events {
        if let Event::Switch(_, name) = event {
            let plugged = site.ports_of(name);
            for (port, card) in site.ports().filter(|(port, _)| plugged.contains(port)) {
                parts.push(port.card);
                parts.extend(card.bond.clone());
            }
        }
        if let Event::Mistake(_, name) = event
            && let Some(mistake) = site.mistakes.get(name)
        {
            parts.extend(mistake.interfaces.iter().cloned());
        }
    }

    let reasons = record.verdict.reasons.iter();
    let objections = reasons.filter(|it| it.answer != Answer::Go);
    parts.extend(objections.filter_map(|it| Some(it.subject.as_ref()?.label.clone())));
    if let Action::Apply(_, change) | Action::RebootInto(_, change) = &record.trial.action {
        let edits = site.changes.get(change).into_iter().flatten();
        parts.extend(edits.map(|(old, new)| format!("{old} {new}")));
    }
    parts.join(" ")
}

/// Returns the section of the scoreboard about the verdicts of the saved trials.
pub(crate) fn verdict_section(scores: &[&Score], refusal_rows: &[usize]) -> String {
    let harmless = Vec::from_iter(scores.iter().filter(|score| !score.is_harmful));
    let count = |answer, is_needless| {
        let fits = |it: &&&&Score| {
            it.answer == answer && it.has(FailureKind::NeedlessRefusal) == is_needless
        };
        harmless.iter().filter(fits).count()
    };
    let (go, needed, needless) = (
        count(Answer::Go, false),
        count(Answer::Warn, false),
        count(Answer::Warn, true),
    );
    let (all, refusals) = (harmless.len(), refusal_rows.len());
    let (median, most) = (
        refusal_rows.get(refusals / 2).unwrap_or(&0),
        refusal_rows.last().unwrap_or(&0),
    );

    format!(
        "## Verdicts\n\n\
         The actions that did no harm, in a replay of all saved trials. Most followed a fault. A WARN is needless \
         if the action had none of the [risks](reference/commands.md#verdicts) that it is for.\n\n\
         | answer | harmless actions |\n| --- | --: |\n\
         | **a plain GO** | {go} of {all} |\n\
         | WARN of a real risk | {needed} of {all} |\n\
         | needless WARN | {needless} of {all} |\n\
         | UNKNOWN or NO-GO | {} of {all} |\n\n\
         The {refusals} answers other than GO take {median} rows of a terminal in the median, and {most} at most.\n",
        all - go - needed - needless
    )
}

fn id_of(guest: &Value) -> Option<u64> {
    guest.get("id")?.as_u64()
}

fn flaw(sent: &SentMessage) -> Option<&'static str> {
    if sent.text.lines().count() > MAX_LINES {
        return Some("has too many lines");
    }
    if count_words(sent) > MAX_WORDS {
        return Some("has too many words");
    }
    if repeats_a_clause(&sent.text) {
        return Some("repeats a clause");
    }

    let signs: &[&str] = match (sent.news.loss.as_str(), sent.news.hurt.is_empty()) {
        ("reset", _) => &["reset"],
        ("quorum", _) => &["quorum"],
        ("node", _) => &[
            "down",
            "cut off",
            "no vote",
            "no node",
            "restarted",
            "reset",
        ],
        (_, false) => &["guests", "VM ", "CT "],
        (_, true) => return None,
    };
    let title = sent.text.lines().next().unwrap_or_default();
    let preview = String::from_iter(title.chars().take(PREVIEW_CHARS));
    let has_harm = signs.iter().any(|sign| preview.contains(sign));
    (!has_harm).then_some("does not begin with its worst harm")
}

/// Returns the guests that are really cut off at the end of a phase, and that a problem lists.
fn known_to_be_cut_off(phase: &Phase) -> BTreeSet<u64> {
    let open = phase.problems.iter().filter(|it| it.closed.is_none());
    let listed = open.flat_map(|it| &it.guests).filter_map(id_of);
    let is_cut_off = |id: &u64| {
        let mut guests = phase.truth.broken.iter().filter_map(Need::guest);
        guests.any(|guest| u64::try_from(guest) == Ok(*id))
    };
    listed.filter(is_cut_off).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn flaw_of(text: &str, loss: &str) -> Option<&'static str> {
        let sent = json!({
            "kind": "opened", "problem": 1, "severity": "critical", "summary": "", "text": text,
            "news": {"loss": loss, "hurt": [], "step": null},
        });
        flaw(&serde_json::from_value(sent).unwrap())
    }

    #[test]
    fn each_flaw_is_found() {
        let good = "CRITICAL pve: pve-03 has no quorum\nCause: switch sw-a is down.";
        assert_eq!(flaw_of(good, "quorum"), None);

        for (text, loss) in [
            (format!("{good}\n1\n2\n3\n4"), "quorum"),
            (format!("{good}{}", " word".repeat(50)), "quorum"),
            (format!("{good}\nAlso: switch sw-a is down."), "quorum"),
            (format!("{good} It will reset."), "reset"),
        ] {
            assert!(flaw_of(&text, loss).is_some(), "{text}");
        }
    }
}
