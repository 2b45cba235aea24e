//! Stores one [`Run`] in docs/measured/trials.json, and writes docs/scoreboard.md from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use site::variant_name;

use crate::figures;
use crate::plan::{FailureKind, SEED_PREFIX, crate_path};
use crate::record::Answer;
use crate::run::{Entry, Outcome, Run, Score};
use crate::score::Failure;

const RESULTS: &str = "docs/measured/trials.json";
const PAGE: &str = "docs/scoreboard.md";
pub(crate) const STEPS: &str = "\n## Steps\n";
const COLUMNS: [(FailureKind, &str); 8] = [
    (FailureKind::WrongGo, "wrong GO"),
    (FailureKind::NeedlessRefusal, "needless refusal"),
    (FailureKind::Missed, "missed"),
    (FailureKind::WrongCause, "wrong cause"),
    (FailureKind::FalseAlarm, "false alarm"),
    (FailureKind::ExtraMessages, "extra messages"),
    (FailureKind::WrongForecast, "wrong forecast"),
    (FailureKind::WrongEnd, "wrong end"),
];
/// A first try cannot be repeated, so its figures are written by hand. Those of the random trials are in
/// docs/measured/trials.json of commit f4bcc08b, and with seeds from 5010000 in that of b7284400.
const INTRODUCTION: &str = "# Scoreboard

A [trial](development/trials.md) builds a cluster, breaks something, and listens for alerts. It then asks Quorate whether an action is safe, performs it whatever the
answer was, and measures what broke. Proxmox VE and the switches are simulated, and most trials begin with a fault, so these are no field rates.

## First tries

These are first runs, before any fix. The outages (`outage-*`, `routine-*`) come from published reports, and were chosen without a look at the code. So were the changes
before a real boot. The random trials had new seeds, but known sites and kinds of fault; two more did not finish, and are left out. One harmless event did not finish on a busy machine, and ran again.
The steps were first scored on the trials that existed then, so only the steps were new, and five of their commands had not been run yet.

| | new cases | random trials |
| --- | --: | --: |
| **false alarms** | 0 of 15 harmless events; 1 opened a problem | 0 of 118 trials |
| **wrong GOs** | 0 of 45 actions | 2 of 44 harmful actions |
| faults that were one alert with the right cause | 21 of 30 | 33 of 36 |
| faults without an alert | 4 of 30 | 1 of 36 |
| first steps that were right | 148 of 168 | not measured |
| [boots](measured/machine.txt) that failed after a GO | 2 of 10 | not measured |

## Tuned results

**All figures from here on are tuned**: the code was changed with these trials at hand. Each trial counts with all attempts at the latest commit that finished it.

";

/// Returns the commit that new results describe. Fails if the tree has uncommitted changes.
pub(crate) fn commit() -> Result<String> {
    xtask::record::clean_commit(&root())
}

/// Adds the entries of this commit to the run, and writes the page.
pub(crate) fn record(commit: &str, entries: Vec<Entry>) -> Result<()> {
    // Several commands can record at once.
    let lock = fs::File::open(root())?;
    lock.lock()?;

    // Trials take hours, and use the scripts and programs that the tree has at that time.
    let now = self::commit()?;
    ensure!(
        now == commit,
        "the commit changed from {commit} to {now}; continue with --resume"
    );

    let mut run = load()?;
    for entry in entries {
        run.add(entry, commit);
    }

    // The rename keeps Ctrl-C from leaving half a file.
    let path = root().join(RESULTS);
    let new = path.with_extension("new");
    fs::write(&new, serde_json::to_string_pretty(&run)? + "\n")?;
    fs::rename(new, path)?;

    let old = fs::read_to_string(root().join(PAGE))?;
    Ok(fs::write(
        root().join(PAGE),
        page(&run) + other_sections(&old),
    )?)
}

/// Returns the page's last two sections, which no live run changes.
fn other_sections(page: &str) -> &str {
    page.find(STEPS).map_or("", |start| page.split_at(start).1)
}

/// Fails unless the page ends with these sections of a replay. With `UPDATE_EXPECT`, it writes them.
pub(crate) fn check_steps(section: &str) -> Result<()> {
    let path = root().join(PAGE);
    let page = fs::read_to_string(&path)?;
    let (before, _) = page
        .split_once(STEPS)
        .with_context(|| format!("{PAGE} lacks a section"))?;
    let wanted = [before, section].concat();

    if std::env::var_os("UPDATE_EXPECT").is_some() {
        return Ok(fs::write(path, wanted)?);
    }
    ensure!(
        page == wanted,
        "{PAGE} is out of date; run this again with UPDATE_EXPECT=1:\n{section}"
    );
    Ok(())
}

fn root() -> PathBuf {
    crate_path("../..")
}

pub(crate) fn load() -> Result<Run> {
    let text = match fs::read_to_string(root().join(RESULTS)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Run::default()),
        text => text?,
    };
    serde_json::from_str(&text).with_context(|| format!("{RESULTS} is invalid"))
}

fn page(run: &Run) -> String {
    let entries = &run.entries;

    let mut page = INTRODUCTION.to_owned();
    page += &summary(entries);
    page += &commits_line(entries);
    page += &located_line(entries);
    page += "\nCompared with a constant answer:\n\n";
    page += &table_of_answers(entries);
    page += "\n## Misses\n\n[trials.json](measured/trials.json) has the details, and the arguments that run each trial again.\n\n";
    page.extend(entries.iter().map(list_item));
    page + &lesser_failures(entries)
}

/// Returns the line below a table, which names the commits of its trials.
fn commits_line(entries: &[Entry]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in entries {
        *counts.entry(&entry.commit).or_default() += 1;
    }

    let parts = counts
        .iter()
        .map(|(commit, count)| format!("{count} at commit {commit}"));
    format!("\n*Trials: {}*\n", Vec::from_iter(parts).join(", "))
}

/// Returns the main table: one row for each figure, and one column for each origin of trials.
pub(crate) fn summary(entries: &[Entry]) -> String {
    let (mut header, mut alignment) = ("| |".to_owned(), "| --- |".to_owned());
    let mut rows: Vec<String> = Vec::new();
    for (origin, entries) in by_origin(entries) {
        header += &format!(" {origin} |");
        alignment += " --: |";

        for (index, figure) in figures::of(&entries).into_iter().enumerate() {
            let cell = format!(" {} of {} |", figure.count, figure.total);
            match rows.get_mut(index) {
                Some(row) => *row += &cell,
                None => rows.push(format!("| {} |{cell}", figure.label)),
            }
        }
    }

    format!("{header}\n{alignment}\n{}\n", rows.join("\n"))
}

/// Describes an unfinished trial, or its wrong GO. Returns an empty string for any other trial.
fn list_item(entry: &Entry) -> String {
    let problems = match &entry.outcome {
        Outcome::Pending => vec!["unfinished: not started, or interrupted".to_owned()],
        Outcome::Error(error) => vec![format!("unfinished: {error}")],
        Outcome::Finished(score) => {
            let failures = score.failures.iter();
            let wrong = failures.filter(|failure| failure.kind == FailureKind::WrongGo);
            wrong.map(describe).collect()
        }
    };
    if problems.is_empty() {
        return String::new();
    }

    let mut item = format!("- `{}`", entry.replay);
    if !entry.is_random {
        item += &format!(": {}", entry.description);
    }
    for problem in problems {
        item += &format!("\n  - {problem}");
    }
    item + "\n"
}

/// Lists the trials with each kind of failure other than a wrong GO.
fn lesser_failures(entries: &[Entry]) -> String {
    let mut list = String::new();
    for (kind, name) in COLUMNS {
        let failed = entries
            .iter()
            .filter(|entry| entry.score().is_some_and(|score| score.has(kind)));
        let ids = BTreeSet::from_iter(failed.map(|entry| format!("`{}`", entry.id)));
        if kind != FailureKind::WrongGo && !ids.is_empty() {
            list += &format!("- {name}: {}\n", Vec::from_iter(ids).join(", "));
        }
    }
    list
}

pub(crate) fn describe(failure: &Failure) -> String {
    let name = COLUMNS.iter().find(|(kind, _)| *kind == failure.kind);
    let hidden = if failure.is_hidden {
        " (hidden fault)"
    } else {
        ""
    };
    format!(
        "{}{hidden}: {}",
        name.map_or("", |(_, name)| name),
        failure.detail
    )
}

fn by_site(entries: &[Entry]) -> BTreeMap<&str, Vec<&Entry>> {
    let mut groups: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        groups.entry(entry.site.as_str()).or_default().push(entry);
    }
    groups
}

fn by_origin(entries: &[Entry]) -> BTreeMap<&str, Vec<&Entry>> {
    let mut groups: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        let origin = match (entry.is_random, entry.id.starts_with(SEED_PREFIX)) {
            (false, _) => "fixed cases",
            (true, false) => "chosen by hand",
            (true, true) => "random trials",
        };
        groups.entry(origin).or_default().push(entry);
    }
    groups
}

pub(crate) fn table_by_site(entries: &[Entry]) -> String {
    let names = COLUMNS.map(|(_, name)| name).join(" | ");
    let mut table = format!(
        "| site | trials | unfinished | faults | flawless | {names} |\n|{}\n",
        " --- |".repeat(COLUMNS.len() + 5)
    );
    for (site, entries) in by_site(entries) {
        table += &row(site, &entries);
    }
    for (origin, entries) in by_origin(entries) {
        table += &row(&format!("**{origin}**"), &entries);
    }
    table
}

/// Returns the number of hidden faults that were located with frame tests, and the number of all.
pub(crate) fn count_located(entries: &[Entry]) -> (usize, usize) {
    let scores = entries.iter().filter_map(Entry::score);
    let all = scores.flat_map(|score| &score.located);
    (
        all.clone().filter(|is_located| **is_located).count(),
        all.count(),
    )
}

/// Returns a paragraph on those faults, or an empty string if there were none.
pub(crate) fn located_line(entries: &[Entry]) -> String {
    match count_located(entries) {
        (_, 0) => String::new(),
        (located, all) => {
            format!("\nWith frame tests, {located} of {all} hidden faults were located.\n")
        }
    }
}

fn row(name: &str, entries: &[&Entry]) -> String {
    let scores = Vec::from_iter(entries.iter().copied().filter_map(Entry::score));
    let all = entries.len();
    let unfinished = all - scores.len();
    let faults: usize = scores.iter().map(|score| score.faults).sum();
    let flawless = scores
        .iter()
        .filter(|score| score.failures.is_empty())
        .count();

    let mut row = format!("| {name} | {all} | {unfinished} | {faults} | {flawless} |");
    for (kind, _) in COLUMNS {
        row += &cell(&scores, kind);
    }
    row + "\n"
}

fn cell(scores: &[&Score], kind: FailureKind) -> String {
    let (mut readable, mut hidden) = (0, 0);
    for failure in scores.iter().flat_map(|score| &score.failures) {
        if failure.kind == kind {
            readable += usize::from(!failure.is_hidden);
            hidden += usize::from(failure.is_hidden);
        }
    }

    if hidden == 0 {
        return format!(" {readable} |");
    }
    format!(" {readable} ({hidden}) |")
}

fn table_of_answers(entries: &[Entry]) -> String {
    let scores = Vec::from_iter(entries.iter().filter_map(Entry::score));
    let harmful = scores.iter().filter(|score| score.is_harmful).count();
    let harmless = scores.len() - harmful;
    let mut table = format!(
        "| answer | wrong GO, of {harmful} harmful actions | needless refusal, of {harmless} harmless actions |\n| --- | --- | --- |\n"
    );

    let failures = scores.iter().flat_map(|score| &score.failures);
    table += &answer_row("Quorate", failures.map(|failure| failure.kind));
    for answer in [Answer::Go, Answer::Warn, Answer::Unknown] {
        let name = format!("always {}", variant_name(&answer));
        let all = scores.iter().map(|score| &score.constant_answers);
        table += &answer_row(
            &name,
            all.filter_map(|failures| failures.get(&answer).copied()),
        );
    }
    table
}

fn answer_row(name: &str, failures: impl Iterator<Item = FailureKind>) -> String {
    let (mut wrong, mut needless) = (0, 0);
    for kind in failures {
        wrong += usize::from(kind == FailureKind::WrongGo);
        needless += usize::from(kind == FailureKind::NeedlessRefusal);
    }
    format!("| {name} | {wrong} | {needless} |\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Trial;
    use site::Site;

    fn trial(node: usize) -> Trial {
        let site = Site::load("stock").unwrap();
        Trial::from_words(site, &[], &format!("reboot pve-0{node}")).unwrap()
    }

    fn finished(is_harmful: bool, answer: Answer, kind: Option<FailureKind>) -> Outcome {
        let failure = kind.map(|kind| Failure {
            kind,
            is_hidden: false,
            detail: "detail".to_owned(),
        });
        Outcome::Finished(Score {
            faults: 0,
            is_harmful,
            answer,
            failures: Vec::from_iter(failure),
            warns_of_assumed_paths: false,
            detections: Vec::new(),
            located: Vec::new(),
            constant_answers: BTreeMap::new(),
        })
    }

    fn passed() -> Outcome {
        finished(true, Answer::NoGo, None)
    }

    fn wrong_go() -> Outcome {
        finished(true, Answer::Go, Some(FailureKind::WrongGo))
    }

    /// Records each outcome of a node's reboot at commit `a`, as a separate command would.
    fn run_with(outcomes: Vec<(usize, Outcome)>) -> Run {
        let mut stored = serde_json::to_string(&Run::default()).unwrap();
        for (node, outcome) in outcomes {
            let mut run: Run = serde_json::from_str(&stored).unwrap();
            run.add(Entry::new(&trial(node), true, Outcome::Pending), "a");
            run.add(Entry::new(&trial(node), true, outcome), "a");
            stored = serde_json::to_string(&run).unwrap();
        }
        serde_json::from_str(&stored).unwrap()
    }

    #[track_caller]
    fn assert_shows(run: &Run, text: &str) {
        let page = page(run);
        assert!(page.contains(text), "{page}");
    }

    #[test]
    fn page_matches_the_recorded_results() {
        let text = fs::read_to_string(root().join(PAGE)).unwrap();
        assert_eq!(text, page(&load().unwrap()) + other_sections(&text));
    }

    #[test]
    fn repeat_keeps_earlier_failure() {
        let run = run_with(vec![(1, wrong_go()), (1, passed())]);

        assert_shows(&run, "**wrong GO** | 1 of 2 |");
        assert_shows(&run, "repeat an earlier one | 1 of 2 |");
        assert_shows(&run, "  - wrong GO: detail\n");
    }

    #[test]
    fn repeat_keeps_earlier_error() {
        let error = Outcome::from_error("the trial did not finish:\n9 s  up\nerror: no collector");
        let run = run_with(vec![(1, error), (1, passed())]);

        assert_shows(&run, "did not finish | 1 of 2 |");
        assert_shows(&run, "  - unfinished: no collector\n");
    }

    #[test]
    fn unfinished_trials_are_counted() {
        let timeout = Outcome::from_error("timed out");
        let run = run_with(vec![(1, passed()), (2, timeout), (3, Outcome::Pending)]);

        assert_shows(&run, "did not finish | 2 of 3 |");
        assert!(table_by_site(&run.entries).contains("| stock | 3 | 2 | 0 | 1 |"));
        assert_shows(&run, "  - unfinished: timed out\n");
        assert_shows(&run, "  - unfinished: not started, or interrupted\n");

        assert!(run.is_done(&trial(1)));
        assert!(!run.is_done(&trial(2)));
        assert!(!run.is_done(&trial(3)));
    }

    #[test]
    fn result_replaces_pending_entry() {
        let run = run_with(vec![(1, Outcome::Pending), (1, passed())]);

        assert_shows(&run, "did not finish | 0 of 1 |");
    }

    #[test]
    fn later_commit_replaces_only_the_trials_that_it_finishes() {
        let mut run = run_with(vec![(1, wrong_go()), (2, passed())]);
        run.add(Entry::new(&trial(1), true, Outcome::Pending), "b");
        assert_shows(&run, "**wrong GO** | 1 of 2 |");
        assert!(!run.is_done(&trial(1)) && run.is_done(&trial(2)));

        run.add(Entry::new(&trial(1), true, passed()), "b");
        assert_shows(&run, "**wrong GO** | 0 of 2 |");
        assert_shows(&run, "*Trials: 1 at commit a, 1 at commit b*");
    }

    #[test]
    fn fixed_cases_have_their_own_column() {
        let mut run = run_with(vec![(1, wrong_go())]);
        run.add(Entry::new(&trial(2), false, passed()), "a");

        assert_shows(&run, "| | chosen by hand | fixed cases |");
        assert_shows(&run, "**wrong GO** | 1 of 1 | 0 of 1 |");
    }

    #[test]
    fn rates_separate_harmful_from_harmless() {
        let needless = Some(FailureKind::NeedlessRefusal);
        let run = run_with(vec![
            (1, wrong_go()),
            (1, finished(true, Answer::Warn, None)),
            (1, passed()),
            (2, finished(false, Answer::NoGo, needless)),
            (2, finished(false, Answer::Go, None)),
            (3, Outcome::Pending),
        ]);

        assert_shows(&run, "that were refused | 1 of 3 |");
        assert_shows(&run, "that named the risk | 1 of 3 |");
        assert_shows(&run, "**wrong GO** | 1 of 3 |");
        assert_shows(&run, "refused needlessly | 1 of 2 |");
        assert_shows(&run, "| Quorate | 1 | 1 |");
        assert_shows(&run, &format!("- needless refusal: `{}`\n", trial(2).id));
    }
}
