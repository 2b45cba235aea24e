//! Scores the step of each alert. A command or an edit is right if following it has repaired the fault
//! in a live trial. "Look at this" is right if it names the faulty part.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use site::{Event, NodeFault, Port, Site};

use crate::plan::crate_path;
use crate::record::{Followed, Record, Step};
use crate::replay::{Replay, SentMessage};
use crate::sandbox::{self, STAGGER, Task};
use crate::score::is_about;
use crate::{recordings, scoreboard};

const RESULTS: &str = "../../docs/measured/steps.json";

/// By the name of the trial.
pub(crate) type Results = BTreeMap<String, Followed>;

pub(crate) fn load() -> Result<Results> {
    serde_json::from_slice(&fs::read(crate_path(RESULTS))?).context("steps.json is invalid")
}

/// `cargo xtask trial --follow`: runs these saved trials again, follows their steps, and keeps the results.
pub(crate) fn follow(names: &[String], at_once: usize, output: &Path) -> Result<()> {
    let mut saved = recordings::load_all()?;
    saved.retain(|it| names.contains(&it.record.trial.id));
    ensure!(
        saved.len() == names.len(),
        "only saved trials can be followed"
    );

    let mut failed = Vec::new();
    for batch in saved.chunks(at_once) {
        let outcomes = thread::scope(|scope| {
            let mut running = Vec::new();
            for trial in batch.iter().map(|it| &it.record.trial) {
                println!("started {}: {trial}", trial.id);
                let run = move || sandbox::run(trial, &Task::Follow, &output.join(&trial.id));
                running.push((&trial.id, scope.spawn(run)));
                thread::sleep(STAGGER);
            }
            Vec::from_iter(running.into_iter().map(|(name, it)| (name, it.join())))
        });

        let mut results = load()?;
        for (name, outcome) in outcomes {
            match outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                Ok(followed) => {
                    println!("{name}: {followed:?}");
                    results.insert(name.clone(), followed);
                }
                Err(error) => failed.push(format!("{name}: {error:#}")),
            }
        }
        fs::write(
            crate_path(RESULTS),
            serde_json::to_string_pretty(&results)? + "\n",
        )?;
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

/// The step of the first alert about one fault.
pub(crate) struct FirstStep {
    trial: String,
    is_command: bool,
    is_right: bool,
}

/// Scores the first alert of each fault that got one.
pub(crate) fn score(record: &Record, replay: &Replay, results: &Results) -> Vec<FirstStep> {
    let (trial, mut scores) = (&record.trial, Vec::new());
    for (event, phase) in trial.events.iter().zip(&record.phases) {
        let mut news = replay.news_in(phase).into_iter();
        let Some(first) = news.find(|sent| sent.kind.is_alarm() && event.is_fault()) else {
            continue;
        };

        let mut problems = phase.problems.iter();
        let problem = problems.find(|problem| problem.has_number(first.problem));
        let is_blamed =
            problem.is_some_and(|it| is_about(&it.subject, event, &trial.site, &phase.truth));
        let step = first.news.step.as_ref();
        let is_command = matches!(
            step,
            Some(Step::Run { .. } | Step::Set { .. } | Step::Rename { .. })
        );
        let is_right = match is_command {
            true => results
                .get(&trial.id)
                .is_some_and(|tried| Some(&tried.step) == step && tried.is_repaired),
            false => step.is_some() && is_blamed && names_the_part(first, event, &trial.site),
        };
        scores.push(FirstStep {
            trial: trial.id.clone(),
            is_command,
            is_right,
        });
    }
    scores
}

/// Whether the alert has the name of what was broken. Its step can refer to the cause: "that cable".
fn names_the_part(sent: &SentMessage, event: &Event, site: &Site) -> bool {
    let has = |name: &str| sent.text.contains(name);
    let has_port = |port: &Port| {
        let bond = site.cards.get(&port.card).and_then(|it| it.bond.as_ref());
        let is_cable = site.peer_of(port).is_some() && has("cable");
        has(&port.node.to_string())
            && (has(&port.card) || bond.is_some_and(|it| has(it)) || is_cable)
    };
    let has_server = |name: &str| site.storages.get(name).is_some_and(|it| has(&it.server));

    match event {
        Event::Port(_, port) | Event::VlanOffTrunk(port, _) | Event::CablesSwapped(port, _) => {
            has_port(port)
        }
        Event::Switch(_, switch) => has(switch) || (!site.names_switches() && has("switch")),
        Event::SwitchLinkCut(one, other) => has(one) && has(other),
        Event::Server(_, name) | Event::StorageStops(name) => has_server(name),
        Event::Node(NodeFault::DuplicateAddress, node) => has(&site.fill(&site.address, *node)),
        Event::Mistake(node, name) => {
            let switch = site
                .mistakes
                .get(name)
                .and_then(|it| it.whole_switch.as_ref());
            has(switch.unwrap_or(&node.to_string()))
        }
        Event::Edit(edit, _) if edit.is_cluster_wide() => has("corosync.conf"),
        Event::Node(_, node) | Event::Edit(_, node) | Event::Units(_, node) => {
            has(&node.to_string())
        }
        Event::AllPoweredOff => has("power"),
        Event::CollectorCutOff => has("collector"),
        Event::QnetdStops => has("qnetd"),
        Event::RouterDies => site.gateway.as_deref().is_some_and(has),
        Event::FromStart(fault) => names_the_part(sent, fault, site),
        Event::Harmless(_) | Event::Repair => false,
    }
}

/// Returns a complaint for each command that a fault's alert prints, and that no trial has run or that
/// did harm.
pub(crate) fn broken_promises(record: &Record, replay: &Replay, results: &Results) -> Vec<String> {
    let (name, mut complaints) = (&record.trial.id, Vec::new());
    for sent in record.phases.iter().flat_map(|phase| replay.news_in(phase)) {
        let Some(step) = sent.news.step.as_ref().filter(|it| it.node().is_some()) else {
            continue;
        };
        let mut tried = results
            .values()
            .filter(|it| is_same(&it.step, step))
            .peekable();
        if tried.peek().is_none() {
            complaints.push(format!(
                "nobody has tried {step:?}: run `cargo xtask trial --follow --case {name}`"
            ));
        }
        if let Some(harmful) = tried.find(|it| !it.harmed.is_empty()) {
            complaints.push(format!("{name} prints a step that does harm: {harmful:?}"));
        }
    }
    complaints
}

/// Whether two steps differ at most in their nodes.
fn is_same(one: &Step, other: &Step) -> bool {
    let anywhere = |step: &Step| format!("{step:?}").replace(step.node().unwrap_or_default(), "");
    anywhere(one) == anywhere(other)
}

/// Returns the scoreboard's section on steps.
pub(crate) fn section(scores: &mut [FirstStep], results: &Results) -> String {
    scores.sort_by_key(|it| it.trial.clone());
    let row = |label: &str, is_counted: fn(&&FirstStep) -> bool| {
        let all = scores.iter().filter(is_counted);
        let right = all.clone().filter(|it| it.is_right).count();
        format!("| {label} | {right} of {} |\n", all.count())
    };

    let mut text = scoreboard::STEPS.to_owned();
    text += "\nThe step of the first alert about each fault, in a replay of all saved trials.\n\n";
    text += "| | right |\n| --- | --: |\n";
    text += &row("**all first steps**", |_| true);
    text += &row(
        "a command or an edit, which repaired the fault in a live trial",
        |it| it.is_command,
    );
    text += &row(
        "where to look, with the faulty part blamed and named",
        |it| !it.is_command,
    );

    let harmful = results.values().filter(|it| !it.harmed.is_empty()).count();
    text += &format!(
        "\n{} steps were followed live, and {harmful} did harm. These trials had a wrong first step:\n\n",
        results.len()
    );
    let wrong = scores.iter().filter(|it| !it.is_right);
    let mut trials = Vec::from_iter(wrong.map(|it| format!("`{}`", it.trial)));
    trials.dedup();
    text + &trials.join(", ") + "\n\n"
}
