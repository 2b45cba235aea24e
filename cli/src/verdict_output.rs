//! The text and the exit code of a verdict.

use facts::name_list::group_by_words;
use model::gate::ReasonKind;
use proto::v1;

use crate::terminal::{BAD, DOUBTFUL, GOOD, PLAIN};
use crate::{exit, terminal};

/// Returns the exit code for a verdict. An unrecognised answer counts as UNKNOWN.
pub(crate) fn code(verdict: &v1::Verdict) -> u8 {
    match verdict.answer() {
        v1::Answer::Go => 0,
        v1::Answer::Warn => 1,
        v1::Answer::NoGo => 2,
        v1::Answer::Unknown | v1::Answer::Unspecified => exit::UNKNOWN,
    }
}

/// Formats a current verdict, with short notes.
pub(crate) fn render(verdict: &v1::Verdict, width: Option<usize>) -> String {
    lines(verdict, false, width)
}

/// Formats a past verdict, with evidence and advice on its notes too.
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
        // Show informational notes only for GO and WARN. Next to NO-GO or UNKNOWN, a reassuring
        // note could be misread as permission.
        if reason.weight() != v1::Weight::Note || (may && !is_repeated(verdict, reason)) {
            if place > 0 || !is_decisive(verdict.answer(), reason.weight()) {
                text.push_str(&reason_line(reason, width));
            } else {
                text.push_str(&people(reason, width));
            }
            if is_replayed || reason.weight() != v1::Weight::Note {
                text.push_str(&evidence(reason, width));
            }
            // Skip the advice about where the collector runs, except in a replay: it concerns
            // Quorate's setup, not the planned work.
            if is_replayed || !reason.is(ReasonKind::CollectorPlaceUnknown) {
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
        terminal::foreign(verdict.id())
    );
    let last = [
        (may && !is_replayed && verdict.valid_ms > 0, valid),
        (verdict.id.is_some(), replay),
    ];
    let last = last
        .into_iter()
        .filter_map(|(applies, words)| applies.then_some(words));
    let last: Vec<String> = last.collect();
    if !last.is_empty() {
        text.push_str(&format!("  {}\n", last.join("; ")));
    }
    text
}

/// Whether a reason of this weight is severe enough to cause this answer. The verdict's first line
/// summarises the first such reason.
fn is_decisive(answer: v1::Answer, weight: v1::Weight) -> bool {
    matches!(
        (answer, weight),
        (v1::Answer::Warn, v1::Weight::Warning)
            | (v1::Answer::Unknown, v1::Weight::Missing)
            | (v1::Answer::NoGo, v1::Weight::Blocker)
    )
}

/// Whether another line of the verdict already says what this note says.
fn is_repeated(verdict: &v1::Verdict, note: &v1::Reason) -> bool {
    let mut reasons = verdict.reasons.iter();
    let no_margin = reasons.find(|reason| reason.is(ReasonKind::NoMargin));
    if note.is(ReasonKind::Votes) {
        let is_in_warning = no_margin.is_some_and(|it| it.weight() == v1::Weight::Warning);
        return verdict.answer() == v1::Answer::Go || is_in_warning;
    }
    note.is(ReasonKind::OneMore) && no_margin.is_some()
}

fn reason_line(reason: &v1::Reason, width: Option<usize>) -> String {
    let (word, style) = match reason.weight() {
        v1::Weight::Blocker => ("no-go", BAD),
        v1::Weight::Missing => ("unknown", BAD),
        v1::Weight::Warning => ("warning", DOUBTFUL),
        v1::Weight::Note if reason.is(ReasonKind::Votes) => ("quorum meanwhile", PLAIN),
        v1::Weight::Note => ("note", PLAIN),
        // An unknown weight from a newer collector counts as a warning.
        v1::Weight::Unspecified => ("reason", DOUBTFUL),
    };
    let sentence = format!(
        "  {word}: {}",
        terminal::foreign(&reason.text().attributed())
    );
    let wrapped = terminal::wrap(&sentence, 4, width);
    format!("{style}{}{style:#}\n", wrapped.trim_end())
}

/// Formats the people that a reason mentions, one per line. Used for the reason that the verdict's
/// first line already states.
fn people(reason: &v1::Reason, width: Option<usize>) -> String {
    let people = reason.text().people.into_iter();
    people
        .map(|one| terminal::wrap(&terminal::foreign(&format!("    {one}")), 6, width))
        .collect()
}

fn evidence(reason: &v1::Reason, width: Option<usize>) -> String {
    let mut text = String::new();
    for seen in group_by_words(&reason.evidence, |seen| (&seen.node, &seen.text)) {
        let oldest_ms = seen.lines.iter().filter_map(|line| line.age_ms).max();
        let age = terminal::age(oldest_ms.unwrap_or_default());
        let line = format!("    seen on {}: {} ({age} ago)", seen.nodes, seen.words);
        text.push_str(&terminal::wrap(&terminal::foreign(&line), 6, width));
    }
    text
}
