//! Asks a person for the settings of a receiver.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::{Context as _, bail, ensure};

use crate::command::exit::note;
use crate::notify::drafts;
use crate::notify::setup::draft::Draft;
use crate::notify::setup::questions::{Key, Question, ValueKind};

const KINDS_PER_LINE: usize = 8;

/// The keys to ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Round {
    /// Only those that are missing or wrong.
    Missing,
    /// Also the optional ones.
    First,
    /// Also those that have a value.
    Correction,
}

pub(super) fn format_kind_list() -> String {
    let kinds = Vec::from_iter(drafts().iter().map(|draft| draft.kind));
    let mut text = String::new();
    for line in kinds.chunks(KINDS_PER_LINE) {
        text += &format!("\n  {}", line.join("  "));
    }
    text
}

/// Returns an empty receiver draft for the named service. Ignores case and punctuation, so that
/// `Rocket.Chat` matches.
pub(super) fn find_kind(typed: &str) -> anyhow::Result<Draft> {
    let mut wanted = typed.to_ascii_lowercase();
    wanted.retain(char::is_alphanumeric);

    match drafts().into_iter().find(|draft| draft.kind == wanted) {
        Some(draft) => Ok(draft),
        None => bail!(
            "that service is not built in. These are:{}\nOther services work through mail, a webhook with a template, or a command.",
            format_kind_list()
        ),
    }
}

pub(super) fn ask_for_kind() -> anyhow::Result<Draft> {
    note(format!("Where should alerts go?{}", format_kind_list()));
    loop {
        match find_kind(&read_line("Service")?) {
            Ok(draft) => return Ok(draft),
            Err(error) => note(error),
        }
    }
}

/// Asks until the receiver is complete.
pub(super) fn ask_until_complete(draft: &mut Draft, mut round: Round) -> anyhow::Result<()> {
    loop {
        if round == Round::Correction {
            note("Enter keeps the value in brackets, and - removes it.");
        }
        for key in draft.keys.clone() {
            if should_ask_for(draft, key, round) {
                ask_for_value(draft, key)?;
            }
        }

        let Some(conflict) = draft.conflicts().into_iter().next() else {
            return Ok(());
        };
        note(conflict);
        round = Round::Correction;
    }
}

fn should_ask_for(draft: &Draft, key: Key, round: Round) -> bool {
    let is_needed = draft
        .conflicts()
        .iter()
        .any(|conflict| conflict.key == key.name);
    let is_optional = matches!(key.question, Question::Optional(_));
    let is_answered = key.name != "name" && draft.shown(key).is_some();

    match round {
        Round::Missing => is_needed,
        Round::First => is_needed || is_optional,
        Round::Correction => is_needed || is_optional || is_answered,
    }
}

/// Prompts for one setting until the answer is valid. An empty answer keeps the value, and `-`
/// removes it.
fn ask_for_value(draft: &mut Draft, key: Key) -> anyhow::Result<()> {
    let mut question = match key.question {
        Question::IfNeeded(text) | Question::Optional(text) => text.to_owned(),
        Question::Never => key.name.to_owned(),
    };
    if let Some(value) = draft.shown(key) {
        question += &format!(" [{value}]");
    }

    loop {
        match read_value(key, &question)?.trim() {
            "" => return Ok(()),
            "-" => {
                draft.unset(key);
                return Ok(());
            }
            typed => match draft.set(key, typed) {
                Ok(()) => return Ok(()),
                Err(error) => note(error),
            },
        }
    }
}

pub(super) fn ask_whether_to_retry() -> anyhow::Result<bool> {
    let answer = read_line("Correct the answers and try again? [Y/n]")?;
    Ok(!answer.trim().starts_with(['n', 'N']))
}

pub(super) fn read_value(key: Key, question: &str) -> anyhow::Result<String> {
    if key.kind == ValueKind::Secret && io::stdin().is_terminal() {
        let secret = rpassword::prompt_password(format!("{question} (hidden): "));
        return secret.context("cannot read the answer; nothing was changed");
    }
    read_line(question)
}

fn read_line(question: &str) -> anyhow::Result<String> {
    if io::stdin().is_terminal() {
        write!(io::stderr(), "{question}: ")?;
    }

    let mut line = String::new();
    let length = io::stdin()
        .read_line(&mut line)
        .context("cannot read the answer")?;
    ensure!(
        length > 0,
        "the input ended before {question:?}; nothing was changed"
    );
    Ok(line)
}
