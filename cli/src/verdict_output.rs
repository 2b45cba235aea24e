//! A verdict of the gate at the terminal: its exit code and its words.

use std::error::Error;

use facts::name_list::group_by_words;
use facts::text::error_chain;
use model::gate::{ReasonKind, Verdict};
use proto::v1;

use crate::terminal::{BAD, DOUBTFUL, GOOD, PLAIN};
use crate::{answer, exit, terminal};

/// Whatever is not one of the other three is UNKNOWN.
pub(crate) fn code(verdict: &v1::Verdict) -> u8 {
    match verdict.answer() {
        v1::Answer::Go => 0,
        v1::Answer::Warn => 1,
        v1::Answer::NoGo => 2,
        v1::Answer::Unknown | v1::Answer::Unspecified => exit::UNKNOWN,
    }
}

pub(crate) fn unknown(error: &dyn Error, is_json: bool) -> String {
    let why = terminal::foreign(&error_chain(error));
    let verdict = Verdict::unknown(ReasonKind::NothingKnown, why, String::new());
    if is_json {
        return answer::to_line(&verdict);
    }
    verdict.sentence + "\n"
}

/// A verdict to act on now: its notes are short.
pub(crate) fn render(verdict: &v1::Verdict, width: Option<usize>) -> String {
    lines(verdict, false, width)
}

/// A verdict of the past: its notes have their evidence and advice.
pub(crate) fn render_replayed(verdict: &v1::Verdict, width: Option<usize>) -> String {
    lines(verdict, true, width)
}

fn lines(verdict: &v1::Verdict, is_replayed: bool, width: Option<usize>) -> String {
    let style = match verdict.answer() {
        v1::Answer::Go => GOOD,
        v1::Answer::Warn => DOUBTFUL,
        v1::Answer::NoGo | v1::Answer::Unknown | v1::Answer::Unspecified => BAD,
    };
    let sentence = format!(
        "{}{}",
        terminal::symbol(style),
        terminal::foreign(&verdict.sentence)
    );
    let sentence = terminal::wrap(&sentence, 2, width);
    let mut text = format!("{style}{}{style:#}\n", sentence.trim_end());
    let may = matches!(verdict.answer(), v1::Answer::Go | v1::Answer::Warn);
    for (place, reason) in verdict.reasons.iter().enumerate() {
        // Another line has said it already; and beside a no, what would be well sounds like a yes.
        let line = reason.text().to_string();
        let says_it = |other: &v1::Reason| other.headline == reason.headline;
        let is_news = may
            && !verdict.sentence.contains(&line)
            && !verdict.reasons.iter().take(place).any(says_it);
        if reason.weight() != v1::Weight::Note || is_news {
            if place > 0 || !verdict.sentence.contains(&line) {
                text.push_str(&reason_line(reason, width));
            } else {
                text.push_str(&people(reason, width));
            }
            if is_replayed || reason.weight() != v1::Weight::Note {
                text.push_str(&evidence(reason, width));
            }
            // This advice is about setting up Quorate, not about the work at hand.
            if is_replayed || reason.kind != "collector-place-unknown" {
                text.push_str(&terminal::remedy(&reason.remedy, width));
                text.push_str(&terminal::undo(&reason.undo, width));
            }
        }
    }
    if verdict.answer() == v1::Answer::Warn && !is_replayed {
        let meaning =
            "  WARN means: wait if you can. If it is urgent, go ahead and accept the risk above.";
        text.push_str(&terminal::wrap(meaning, 4, width));
    }
    let valid = format!("this answer is valid for {} s", verdict.valid_ms / 1_000);
    let replay = format!(
        "to see it again: `quorate replay {}`",
        terminal::foreign(&verdict.id)
    );
    let last = [
        (may && !is_replayed && verdict.valid_ms > 0, valid),
        (!verdict.id.is_empty(), replay),
    ];
    let last = last
        .into_iter()
        .filter_map(|(is_told, words)| is_told.then_some(words));
    let last: Vec<String> = last.collect();
    if !last.is_empty() {
        text.push_str(&format!("  {}\n", last.join("; ")));
    }
    text
}

fn reason_line(reason: &v1::Reason, width: Option<usize>) -> String {
    let (word, style) = match reason.weight() {
        v1::Weight::Blocker => ("no-go", BAD),
        v1::Weight::Missing => ("unknown", BAD),
        v1::Weight::Warning => ("warning", DOUBTFUL),
        v1::Weight::Note if reason.kind == "votes" => ("quorum meanwhile", PLAIN),
        v1::Weight::Note => ("note", PLAIN),
        // One that a newer collector knows weighs at least as much as a warning.
        v1::Weight::Unspecified => ("reason", DOUBTFUL),
    };
    let sentence = format!(
        "  {word}: {}",
        terminal::foreign(&reason.text().attributed())
    );
    let wrapped = terminal::wrap(&sentence, 4, width);
    format!("{style}{}{style:#}\n", wrapped.trim_end())
}

/// The people of a reason that the first line has already given, a line each.
fn people(reason: &v1::Reason, width: Option<usize>) -> String {
    let people = reason.text().people.into_iter();
    people
        .map(|one| terminal::wrap(&terminal::foreign(&format!("    {one}")), 6, width))
        .collect()
}

fn evidence(reason: &v1::Reason, width: Option<usize>) -> String {
    let mut text = String::new();
    for seen in group_by_words(&reason.evidence, |seen| (&seen.node, &seen.words)) {
        let oldest_ms = seen.lines.iter().map(|line| line.age_ms).max();
        let age = terminal::age(oldest_ms.unwrap_or_default());
        let line = format!("    seen on {}: {} ({age} ago)", seen.nodes, seen.words);
        text.push_str(&terminal::wrap(&terminal::foreign(&line), 6, width));
    }
    text
}
