//! Runs the requested trials side by side, and reports their results.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use site::{Event, Site, variant_name};
use xtask::command::trial::{self, CaseSet};
use xtask::shell;

use crate::action::Action;
use crate::plan::{Case, FailureKind, Trial};
use crate::record::{Need, Record, Truth};
use crate::run::{Entry, Outcome, Run, Score};
use crate::sandbox::STAGGER;
use crate::score::{Detection, broken_by_action};
use crate::{ceph_cost, compare, network_tests, recordings, rollout, sandbox, scoreboard, steps};

const OUTPUT: &str = "target/trial";
/// The sites of `--hidden-faults`: active-backup bonds, LACP, and single cards.
const HIDDEN_FAULT_SITES: [&str; 3] = ["active-backup", "mlag", "separate"];
const MIN_LOCATED_PERCENT: usize = 95;

struct Job {
    trial: Trial,
    /// The known failures of a fixed case. Other trials only report their failures.
    known: Option<BTreeSet<FailureKind>>,
}

impl Job {
    fn output(&self) -> PathBuf {
        Path::new(OUTPUT).join(&self.trial.id)
    }

    fn entry(&self, outcome: Outcome) -> Entry {
        Entry::new(&self.trial, self.known.is_none(), outcome)
    }

    fn print_title(&self) {
        let trial = &self.trial;
        println!("\n== {} on {}: {trial}", trial.id, trial.site.name);
    }

    /// Returns the record that the same trial left in [`OUTPUT`], with whatever code.
    fn earlier_record(&self) -> Option<Record> {
        let record: Record = sandbox::read_record(&self.output()).ok()?;
        let json = |trial: &Trial| serde_json::to_value(trial).ok();
        (json(&record.trial) == json(&self.trial)).then_some(record)
    }
}

pub(crate) fn run(args: &trial::Trial) -> Result<()> {
    if args.list {
        return list(args.site.as_deref());
    }
    if args.replay {
        return compare::run(&args.named_cases, args.against.as_deref());
    }
    if args.follow {
        let at_once = args.jobs.map_or_else(thread::available_parallelism, Ok)?;
        return steps::follow(&args.named_cases, at_once.get(), Path::new(OUTPUT));
    }
    if args.measure_ceph {
        return ceph_cost::run(&Path::new(OUTPUT).join("ceph-cost"));
    }
    if args.measure_tests {
        return network_tests::run(&Path::new(OUTPUT).join("network-tests"));
    }
    if let Some(troubles) = &args.rollout {
        return rollout::run(troubles, &Path::new(OUTPUT).join("rollout"));
    }

    let recorded = args.record.then(scoreboard::load).transpose()?;
    let mut report = Report {
        args,
        commit: args.record.then(scoreboard::commit).transpose()?,
        entries: Vec::new(),
        failed: Vec::new(),
    };
    let mut waiting = Vec::new();
    for mut job in jobs(args)? {
        if let Some(seed) = args.habits {
            job.trial.draw_habits(seed);
        }
        if args.frame_tests || args.hidden_faults {
            job.trial.enable_frame_tests();
        }
        let is_done = args.resume && report.resume(&job, recorded.as_ref())?;
        if !is_done {
            waiting.push(job);
        }
    }

    if !waiting.is_empty() {
        ensure!(
            shell::is_root(),
            "a trial creates namespaces and mounts: run it as root"
        );
        shell::need(&[("ip", "iproute2"), ("nsenter", "util-linux")])?;

        // Record all trials first, so that they count as unfinished however this command ends.
        let pending = waiting.iter().map(|job| job.entry(Outcome::Pending));
        report.record(pending.collect())?;
        run_all(&waiting, &mut report)?;
    }

    println!("\n{}", scoreboard::table_by_site(&report.entries));
    print!("{}", scoreboard::summary(&report.entries));
    print!("{}", scoreboard::located_line(&report.entries));
    ensure!(
        report.failed.is_empty(),
        "failed: {}",
        report.failed.join(", ")
    );
    if args.hidden_faults {
        judge_hidden_faults(&report.entries)?;
    }
    Ok(())
}

fn judge_hidden_faults(entries: &[Entry]) -> Result<()> {
    let (located, all) = scoreboard::count_located(entries);
    ensure!(
        all > 0 && 100 * located >= MIN_LOCATED_PERCENT * all,
        "fewer than {MIN_LOCATED_PERCENT} % of the faults were located"
    );
    let mut scores = entries.iter().filter_map(Entry::score);
    ensure!(
        !scores.any(|score| score.has(FailureKind::WrongGo)),
        "a switch got a wrong GO"
    );
    Ok(())
}

fn list(site: Option<&str>) -> Result<()> {
    let Some(site) = site.map(Site::load).transpose()? else {
        for site in Site::load_all()? {
            println!(
                "{:<22}{} nodes. {}",
                site.name, site.nodes, site.description
            );
        }
        return Ok(());
    };
    for event in Event::all(&site) {
        let note = match (event.is_fault(), event.is_hidden(&site)) {
            (false, _) => " (harmless)",
            (true, true) => " (hidden)",
            (true, false) => "",
        };
        println!("--event '{event}'{note}");
    }
    for action in Action::all(&site) {
        println!("--action '{action}'");
    }
    Ok(())
}

fn jobs(args: &trial::Trial) -> Result<Vec<Job>> {
    let unjudged = |trial| Job { trial, known: None };
    if let (Some(site), Some(action)) = (&args.site, &args.action) {
        return Ok(vec![unjudged(Trial::from_words(
            Site::load(site)?,
            &args.events,
            action,
        )?)]);
    }
    if args.hidden_faults {
        let chosen = args.site.as_deref().map(|name| vec![name]);
        let mut trials = Vec::new();
        for name in chosen.unwrap_or_else(|| HIDDEN_FAULT_SITES.to_vec()) {
            trials.extend(Trial::of_hidden_faults(&Site::load(name)?)?);
        }
        return Ok(trials.into_iter().map(unjudged).collect());
    }
    if args.cases.is_none() && args.named_cases.is_empty() {
        let sites = match &args.site {
            Some(name) => vec![Site::load(name)?],
            None => Site::load_all()?,
        };
        let first = args.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
        let seeds = first..first.saturating_add(args.count);
        return seeds
            .map(|seed| Trial::draw(seed, &sites, args.network_faults).map(unjudged))
            .collect();
    }
    let cases = Case::load_all()?;
    let is_selected = |case: &Case| {
        let in_set = args
            .cases
            .is_some_and(|set| set == CaseSet::All || case.smoke);
        in_set && args.site.as_ref().is_none_or(|site| *site == case.site)
    };
    let selected = cases
        .iter()
        .filter(|(_, case)| is_selected(case))
        .map(|(name, _)| name);
    let job = |name: &String| {
        let case = cases
            .get(name)
            .with_context(|| format!("tests/trial/cases.toml has no case {name}"))?;
        Ok(Job {
            trial: case.trial(name)?,
            known: Some(case.known.clone()),
        })
    };
    let jobs = selected
        .chain(&args.named_cases)
        .map(job)
        .collect::<Result<Vec<_>>>()?;
    ensure!(!jobs.is_empty(), "no fixed case matches");
    Ok(jobs)
}

fn run_all(jobs: &[Job], report: &mut Report<'_>) -> Result<()> {
    for job in jobs {
        sandbox::root(&job.trial.site)?;
    }
    let args = report.args;
    let at_once = args
        .jobs
        .map_or_else(thread::available_parallelism, Ok)?
        .get()
        .min(jobs.len());
    println!(
        "trials to run: {}, {at_once} at once, about five minutes each",
        jobs.len()
    );
    let deadline = args
        .minutes
        .map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    let has_time = || deadline.is_none_or(|deadline| Instant::now() < deadline);
    let version = match &report.commit {
        Some(commit) => format!("commit {commit}"),
        None => xtask::record::commit_and_date().unwrap_or_else(|_| "an unknown commit".to_owned()),
    };
    let task = sandbox::Task::Conduct { version };
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for delay in (0..).map(|index| STAGGER * index).take(at_once) {
            let (sender, next, task) = (sender.clone(), &next, &task);
            scope.spawn(move || {
                thread::sleep(delay);
                while has_time()
                    && let Some(job) = jobs.get(next.fetch_add(1, Ordering::Relaxed))
                {
                    println!("started {}: {}", job.trial.id, job.trial);
                    let result = sandbox::run(&job.trial, task, &job.output());
                    if sender.send((job, result)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        results
            .into_iter()
            .try_for_each(|(job, result)| report.add(job, result))
    })?;
    if let Some(left @ 1..) = jobs.len().checked_sub(next.into_inner()) {
        println!("\n{left} trials were not started in time; continue with --resume");
    }
    Ok(())
}

struct Report<'a> {
    args: &'a trial::Trial,
    /// With `--record`, the commit that the results describe.
    commit: Option<String>,
    entries: Vec<Entry>,
    /// The trials that did not finish, and the fixed cases with a failure that is not known.
    failed: Vec<String>,
}

impl Report<'_> {
    /// Reports the earlier results of a trial. Returns whether it is done.
    ///
    /// A `recorded` run never uses the records in [`OUTPUT`], which any code can have written.
    fn resume(&mut self, job: &Job, recorded: Option<&Run>) -> Result<bool> {
        if let Some(run) = recorded {
            for entry in run.attempts(&job.trial) {
                let will_stay =
                    run.is_done(&job.trial) || self.commit.as_ref() == Some(&entry.commit);
                if will_stay && !entry.is_pending() {
                    job.print_title();
                    self.judge(job, entry.clone());
                }
            }
            return Ok(run.is_done(&job.trial));
        }

        let Some(record) = job.earlier_record() else {
            return Ok(false);
        };
        self.add(job, Ok(record))?;
        Ok(true)
    }

    fn add(&mut self, job: &Job, result: Result<Record>) -> Result<()> {
        job.print_title();
        let outcome = match &result {
            Ok(record) => {
                print_story(record);
                Outcome::Finished(Score::new(record))
            }
            Err(error) => {
                println!("{error:#}");
                Outcome::from_error(&format!("{error:#}"))
            }
        };

        let entry = job.entry(outcome);
        self.judge(job, entry.clone());
        self.record(vec![entry])?;

        if self.args.save
            && let Ok(record) = result
        {
            let (path, known) = recordings::save(&record, &job.output())?;
            let known = Vec::from_iter(known.iter().map(variant_name));
            println!(
                "saved as {}, with the known failures {known:?}",
                path.display()
            );
        }
        Ok(())
    }

    /// Prints the failures of an attempt, and notes whether it fails the command.
    fn judge(&mut self, job: &Job, entry: Entry) {
        let is_accepted = match entry.score() {
            Some(score) => judge_score(job, score),
            None => {
                println!("ERROR: unfinished\nlogs: {}", job.output().display());
                false
            }
        };

        if !is_accepted {
            self.failed.push(entry.id.clone());
        }
        self.entries.push(entry);
    }

    /// With `--record`, adds the entries to the scoreboard.
    fn record(&self, entries: Vec<Entry>) -> Result<()> {
        match &self.commit {
            Some(commit) => scoreboard::record(commit, entries),
            None => Ok(()),
        }
    }
}

/// Prints the failures of a trial. Returns false if a fixed case has one that is not known.
fn judge_score(job: &Job, score: &Score) -> bool {
    let known = job.known.clone().unwrap_or_default();
    for failure in &score.failures {
        let is_known = known.contains(&failure.kind);
        let label = if is_known { "known" } else { "FAILURE" };
        println!("{label} {}", scoreboard::describe(failure));
    }
    for detection in &score.detections {
        print_timing(detection);
    }
    if score.warns_of_assumed_paths {
        println!("the WARN is only about assumed paths");
    }
    if score.located.contains(&false) {
        println!("a hidden fault was not located");
    }

    let kinds = BTreeSet::from_iter(score.failures.iter().map(|failure| failure.kind));
    for kind in known.difference(&kinds) {
        println!(
            "the known failure {} did not occur; if it is fixed, remove it from cases.toml",
            variant_name(kind)
        );
    }
    if !kinds.is_empty() {
        println!(
            "replay: cargo xtask trial {}\nlogs: {}",
            job.trial.replay,
            job.output().display()
        );
    }
    job.known.is_none() || kinds.is_subset(&known)
}

fn print_timing(detection: &Detection) {
    let fault = &detection.fault;
    let message = match detection.first_message_s {
        Some(after_s) => format!("first message after {after_s} s"),
        None => "no message".to_owned(),
    };
    let Some(limit_s) = detection.limit_s else {
        println!("{fault} cut off no guest: {message}");
        return;
    };

    let label = if detection.is_in_time() {
        "in time"
    } else {
        "LATE"
    };
    println!("{label}: {fault} cut off a guest or its storage: {message}, limit {limit_s} s");
}

fn print_story(record: &Record) {
    let listed = |needs: Vec<String>| {
        if needs.is_empty() {
            "nothing".to_owned()
        } else {
            needs.join(", ")
        }
    };
    println!(
        "{}; the site was up after {} s",
        record.version, record.setup_s
    );
    let mut previous = &record.healthy;
    for (event, phase) in record.trial.events.iter().zip(&record.phases) {
        let broken = phase
            .truth
            .harmed_since(&previous.truth)
            .map(|need| describe(need, &phase.truth));
        println!("{event} broke {}", listed(broken.collect()));
        for message in &phase.messages {
            println!("  after {:>3} s: {}", message.after_s, message.summary);
        }
        previous = phase;
    }
    println!("{}", record.verdict.sentence);
    let broken = broken_by_action(record)
        .into_iter()
        .map(|need| describe(need, &record.during));
    println!("{} broke {}", record.trial.action, listed(broken.collect()));
}

fn describe(need: &Need, truth: &Truth) -> String {
    if truth.lossy.contains(need) {
        return format!("{need} (loss)");
    }
    need.to_string()
}
