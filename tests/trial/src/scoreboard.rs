//! Writes docs/scoreboard.md from the results in docs/measured/trials.jsonl.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::event::variant_name;
use crate::plan::{FailureKind, SEED_PREFIX};
use crate::record::{Answer, Record, Verdict};
use crate::score::{Failure, located, score, score_verdict};
use crate::site::crate_path;

const RESULTS: &str = "../../docs/measured/trials.jsonl";
const PAGE: &str = "../../docs/scoreboard.md";
const COLUMNS: [(FailureKind, &str); 7] = [
    (FailureKind::WrongGo, "wrong GO"),
    (FailureKind::NeedlessRefusal, "needless refusal"),
    (FailureKind::Missed, "missed"),
    (FailureKind::WrongCause, "wrong cause"),
    (FailureKind::FalseAlarm, "false alarm"),
    (FailureKind::ExtraMessages, "extra messages"),
    (FailureKind::WrongForecast, "wrong forecast"),
];
const INTRODUCTION: &str = "# Scoreboard

`cargo xtask trial --record` writes this page. [Trials](trials.md) defines the scores. The fixed cases are chosen to be hard, so these are no
field rates.

**Real:** the kernel's bonds, VLANs, bridges and routes; ifupdown2, corosync, qnetd, lldpd, FRR, Open vSwitch and Ceph; agents and collector.
**Simulated:** /etc/pve, HA and systemd. Switches are Linux bridges, cards are veth pairs, guests are network namespaces, and a storage server
only answers pings. There is no journal and no watchdog.
";

/// The result of one trial.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    id: String,
    site: String,
    description: String,
    replay: String,
    is_random: bool,
    /// The commit and date of the run.
    version: String,
    faults: usize,
    pub(crate) failures: Vec<Failure>,
    /// With frame tests, whether each hidden fault was located.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) located: Vec<bool>,
    /// How a gate that always gives the same answer would have failed.
    constant_gates: BTreeMap<Answer, FailureKind>,
}

impl Entry {
    pub(crate) fn new(record: &Record, is_random: bool) -> Self {
        let constant = |answer| {
            let verdict = Verdict {
                answer,
                sentence: String::new(),
                reasons: Vec::new(),
            };
            Some((answer, score_verdict(record, &verdict)?.kind))
        };
        let trial = &record.trial;
        Self {
            id: trial.id.clone(),
            site: trial.site.name.clone(),
            description: trial.to_string(),
            replay: trial.replay.clone(),
            is_random,
            version: record.version.clone(),
            faults: trial.events.iter().filter(|event| event.is_fault()).count(),
            failures: score(record),
            located: located(record),
            constant_gates: [Answer::Go, Answer::Warn, Answer::Unknown]
                .into_iter()
                .filter_map(constant)
                .collect(),
        }
    }
}

/// Adds a result, or replaces the earlier one of the same trial, and writes the page.
pub(crate) fn record(entry: &Entry) -> Result<()> {
    let mut entries = load()?;
    entries.retain(|other| other.id != entry.id);
    entries.push(entry.clone());
    entries.sort_by_cached_key(|entry| (entry.site.clone(), entry.id.clone()));
    let mut lines = String::new();
    for entry in &entries {
        lines += &(serde_json::to_string(entry)? + "\n");
    }
    fs::write(crate_path(RESULTS), lines)?;
    Ok(fs::write(crate_path(PAGE), page(&entries))?)
}

fn load() -> Result<Vec<Entry>> {
    let text = match fs::read_to_string(crate_path(RESULTS)) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text?,
    };
    Ok(text
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?)
}

fn page(entries: &[Entry]) -> String {
    let mut page = INTRODUCTION.to_owned();
    page += "\nMeasured on:\n\n";
    for (version, entries) in grouped(entries, |entry| &entry.version) {
        page += &format!("- {version}: {} trials\n", entries.len());
    }
    page += "\n## By site\n\nThe numbers are failures. Those in brackets come on top, from faults that are hidden in a switch.\n\n";
    page += &table_by_site(entries);
    page += &located_line(entries);
    page += "\n## Compared with a constant answer\n\n";
    page += &table_of_gates(entries);
    page += "\n## Failures\n\nTo run a trial again, pass its arguments to `cargo xtask trial`.\n";
    for (site, entries) in grouped(entries, |entry| &entry.site) {
        let failed = Vec::from_iter(entries.iter().filter(|entry| !entry.failures.is_empty()));
        if !failed.is_empty() {
            page += &format!("\n### {site}\n\n");
        }
        for entry in failed {
            let (replay, description) = (&entry.replay, &entry.description);
            page += &if entry.is_random {
                format!("- `{replay}`\n")
            } else {
                format!("- `{replay}`: {description}\n")
            };
            page.extend(
                entry
                    .failures
                    .iter()
                    .map(|failure| format!("  - {}\n", describe(failure))),
            );
        }
    }
    page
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

fn grouped<'a>(
    entries: &'a [Entry],
    key: impl Fn(&'a Entry) -> &'a String,
) -> BTreeMap<&'a String, Vec<&'a Entry>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for entry in entries {
        groups.entry(key(entry)).or_default().push(entry);
    }
    groups
}

pub(crate) fn table_by_site(entries: &[Entry]) -> String {
    let names = COLUMNS.map(|(_, name)| name).join(" | ");
    let mut table = format!(
        "| site | trials | faults | flawless | {names} |\n|{}\n",
        " --- |".repeat(COLUMNS.len() + 4)
    );
    for (site, entries) in grouped(entries, |entry| &entry.site) {
        table += &row(site, &entries);
    }
    let origin = |entry: &Entry| match (entry.is_random, entry.id.starts_with(SEED_PREFIX)) {
        (false, _) => "**fixed cases**",
        (true, false) => "**chosen by hand**",
        (true, true) => "**random trials**",
    };
    for name in BTreeSet::from_iter(entries.iter().map(origin)) {
        let entries = Vec::from_iter(entries.iter().filter(|entry| origin(entry) == name));
        table += &row(name, &entries);
    }
    table
}

/// Returns the number of hidden faults that were located with frame tests, and the number of all.
pub(crate) fn count_located(entries: &[Entry]) -> (usize, usize) {
    let all = entries.iter().flat_map(|entry| &entry.located);
    (all.clone().filter(|it| **it).count(), all.count())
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
    let count = |kind, is_hidden| {
        let failures = entries.iter().flat_map(|entry| &entry.failures);
        failures
            .filter(|failure| (failure.kind, failure.is_hidden) == (kind, is_hidden))
            .count()
    };
    let cells = COLUMNS.map(|(kind, _)| match (count(kind, false), count(kind, true)) {
        (readable, 0) => readable.to_string(),
        (readable, hidden) => format!("{readable} ({hidden})"),
    });
    let faults: usize = entries.iter().map(|entry| entry.faults).sum();
    let flawless = entries
        .iter()
        .filter(|entry| entry.failures.is_empty())
        .count();
    format!(
        "| {name} | {} | {faults} | {flawless} | {} |\n",
        entries.len(),
        cells.join(" | ")
    )
}

fn table_of_gates(entries: &[Entry]) -> String {
    let line = |name: &str, kinds: Vec<FailureKind>| {
        let count = |wanted| kinds.iter().filter(|kind| **kind == wanted).count();
        format!(
            "| {name} | {} | {} |\n",
            count(FailureKind::WrongGo),
            count(FailureKind::NeedlessRefusal)
        )
    };
    let mut table = format!(
        "| gate, in {} trials | wrong GO | needless refusal |\n| --- | --- | --- |\n",
        entries.len()
    );
    let failures = entries.iter().flat_map(|entry| &entry.failures);
    table += &line("Quorate", failures.map(|failure| failure.kind).collect());
    for answer in [Answer::Go, Answer::Warn, Answer::Unknown] {
        let kinds = entries
            .iter()
            .filter_map(|entry| entry.constant_gates.get(&answer));
        table += &line(
            &format!("always {}", variant_name(&answer)),
            kinds.copied().collect(),
        );
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_matches_the_recorded_results() {
        assert_eq!(
            fs::read_to_string(crate_path(PAGE)).unwrap(),
            page(&load().unwrap())
        );
    }
}
