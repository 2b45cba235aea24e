//! The layout of a verdict, shared by the terminal, the web page and `replay`.

use facts::shell;
use facts::text::{counted, escape_unprintable};
use proto::v1::{Answer, Promise, Reason, Verdict, Visibility};

use crate::block::{self, HasBlock, Row};
use crate::convert::{HasText, ReasonExt};
use crate::text::{evidence_lines, wrap};

/// A short answer takes half of a standard terminal at most.
const MAX_ROWS: usize = 12;
pub const COLUMNS: usize = 80;

/// Returns the words after the answer: `do not reboot pve-03: VM 101 would lose storage`.
pub fn title(verdict: &Verdict) -> String {
    match blocks(verdict).next() {
        Some(first) => format!("{}: {}", verdict.headline, first.headline),
        None => verdict.headline.clone(),
    }
}

/// Returns the parts of the answer, the most important first. Each is shown whole or not at all.
pub fn parts(verdict: &Verdict) -> Vec<Vec<Row>> {
    let mut parts = Vec::new();
    for (index, reason) in blocks(verdict).enumerate() {
        // Two causes can have the same harm or the same step. It is said once.
        let earlier = || blocks(verdict).take(index);
        let mut unsaid = reason.clone();
        for said in earlier().filter(|it| it.step == reason.step) {
            if said.caution == reason.caution {
                unsaid.caution.clear();
            }
            // Without a step, there is something above only if the caution is the same.
            if !reason.step.is_empty() || unsaid.caution != reason.caution {
                "As above.".clone_into(&mut unsaid.step);
            }
        }
        let mut rows = unsaid.rows();
        match rows.first_mut() {
            Some(why) if earlier().any(|it| it.headline == reason.headline) => why.label = "also",
            _ if index > 0 => rows.insert(0, Row::new("also", [reason.headline.clone()])),
            _ => {}
        }
        // With a second block, the answer would stay what it is.
        if let (true, Some(number), 1) =
            (reason.can_accept, reason.problem, blocks(verdict).count())
        {
            let accept = shell!("quorate mute {} --accept --for 30d", number);
            rows.push(Row::new("or", [format!("Live with it: `{accept}`")]));
        }
        parts.push(rows);
    }
    if verdict.answer() == Answer::Go {
        parts.push(promises(verdict));
    }

    for note in notes(verdict, Visibility::Shown) {
        parts.push(vec![Row::new("note", [note_line(note)])]);
    }
    if verdict.answer() == Answer::Go {
        parts.extend(not_checked(verdict).map(|row| vec![row]));
    }
    parts
}

/// Returns the effects that the blocks cover, the evidence, the checks that passed, and the notes.
pub fn background(verdict: &Verdict) -> Vec<Row> {
    let reasons = verdict.reasons.iter();
    let objections = reasons.filter(|it| it.answer() != Answer::Go);
    let mut effects = Vec::new();
    for reason in objections.filter(|it| it.visibility() == Visibility::Covered) {
        if !effects.contains(&reason.headline) {
            effects.push(reason.headline.clone());
        }
    }

    let mut rows = vec![Row::new("and", effects)];
    if verdict.answer() != Answer::Go {
        rows.extend(promises(verdict).into_iter().chain(not_checked(verdict)));
    }
    for note in notes(verdict, Visibility::Detail) {
        rows.push(Row::new("note", [note_line(note), note.step_line()]));
    }

    let evidence = Vec::from_iter(verdict.reasons.iter().flat_map(|it| it.evidence.clone()));
    rows.push(Row::new("seen", evidence_lines(&evidence)));
    rows.retain(|row| !row.lines.is_empty());
    rows
}

/// Lays it out for a terminal.
pub fn to_text(verdict: &Verdict, is_verbose: bool, width: Option<usize>) -> String {
    let first = escape_unprintable(&format!("{} - {}", verdict.answer().word(), title(verdict)));
    let parts = parts(verdict);

    // The last row is kept for what is left out. That is milder than all above it.
    let mut used = wrap(&first, 2, Some(COLUMNS)).lines().count();
    let fitting = parts.iter().take_while(|rows| {
        used += block::to_text(rows, 2, Some(COLUMNS)).lines().count();
        is_verbose || used < MAX_ROWS
    });
    let shown = fitting.count().max(1).min(parts.len());
    let (mut rows, mut last) = (
        Vec::from_iter(parts.iter().take(shown).flatten().cloned()),
        Vec::new(),
    );

    match (
        blocks(verdict).count().saturating_sub(shown),
        parts.len() - shown,
    ) {
        (_, 0) => {}
        (0, notes) => last.push(format!("{}: -v", counted(notes, "more note"))),
        (reasons, _) => last.push(format!("{}: -v", counted(reasons, "more reason"))),
    }
    if verdict.answer() == Answer::Go && verdict.valid_ms > 0 {
        last.push(format!(
            "this answer is valid for {} s",
            verdict.valid_ms / 1_000
        ));
    }
    if is_verbose {
        rows.extend(background(verdict));
        last.extend(
            verdict
                .id
                .iter()
                .map(|id| format!("to report it: `{}`", shell!("quorate export {}", id))),
        );
    }

    let mut text = wrap(&first, 2, width) + &block::to_text(&rows, 2, width);
    if !last.is_empty() {
        text += &wrap(&format!("  {}", last.join("; ")), 4, width);
    }
    text
}

/// Returns one reason for each independent cause. One with an unknown visibility counts.
pub fn blocks(verdict: &Verdict) -> impl Iterator<Item = &Reason> {
    let all = verdict.reasons.iter();
    all.filter(|it| it.answer() != Answer::Go && it.visibility() != Visibility::Covered)
}

fn notes(verdict: &Verdict, visibility: Visibility) -> impl Iterator<Item = &Reason> {
    let all = verdict.reasons.iter();
    all.filter(move |it| it.answer() == Answer::Go && it.visibility() == visibility)
}

fn note_line(note: &Reason) -> String {
    match note.problem {
        Some(number) => format!("{} (#{number})", note.one_line()),
        None => note.one_line(),
    }
}

fn not_checked(verdict: &Verdict) -> impl Iterator<Item = Row> {
    let gaps = verdict.not_checked.iter();
    gaps.map(|gap| Row::new("note", [format!("not checked: {gap}")]))
}

/// Returns the promises that no reason speaks against.
fn promises(verdict: &Verdict) -> Vec<Row> {
    let mut rows = Vec::new();
    for promise in &verdict.promises {
        let name = match promise.promise() {
            Promise::Quorum => "quorum",
            Promise::Network => "network",
            Promise::Guests => "guests",
            Promise::Return => "return",
            Promise::Unspecified => "other",
        };
        let mut lines = promise.lines.clone();
        match (promise.answer, lines.first_mut()) {
            (None, Some(why)) => *why = format!("not checked: {why}"),
            (None, None) => lines.push("not checked".to_owned()),
            (Some(_), _) => {}
        }
        rows.push(Row::new(name, lines));
    }
    rows
}
