//! `cargo xtask oracle`: compares the quorum model with corosync's own votequorum.
//!
//! Generates random clusters and scenarios, runs each in corosync-vqsim and in the model, and
//! compares every node after every action. A disagreement is minimized and written as a scenario
//! file.

mod draw;
mod explain;
mod play;
mod table;
mod vqsim;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use draw::DrawnCase;
use play::PlayOutcome;
use xtask::command::oracle::Oracle;
use xtask::shell;

pub(crate) fn run(args: &Oracle) -> Result<()> {
    shell::need(&[
        ("corosync-vqsim", "corosync-vqsim"),
        ("unshare", "util-linux"),
    ])?;
    ensure!(
        shell::is_root(),
        "corosync-vqsim needs a mount namespace of its own: run this as root"
    );
    let begun = Instant::now();
    if let Some(number) = args.only {
        return play_one(args, number);
    }
    let waiting: Mutex<VecDeque<u64>> = Mutex::new((0..args.cases).collect());
    let results = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..args.jobs.max(1) {
            scope.spawn(|| {
                while let Some(number) = waiting.lock().ok().and_then(|mut queue| queue.pop_front())
                {
                    let outcome = play::play(&DrawnCase::draw(args.seed, number));
                    if let Ok(mut results) = results.lock() {
                        results.push((number, outcome));
                        show_progress(results.len(), args.cases);
                    }
                }
            });
        }
    });
    let results = results.into_inner().context("a worker panicked")?;
    report(args, results, begun)
}

#[derive(Default)]
struct OracleTally {
    agreed: usize,
    refused: usize,
    acts: usize,
    answers: usize,
    other_order: usize,
}

fn report(
    args: &Oracle,
    mut results: Vec<(u64, Result<PlayOutcome>)>,
    begun: Instant,
) -> Result<()> {
    results.sort_by_key(|(number, _)| *number);
    let mut tally = OracleTally::default();
    let mut failed = Vec::new();
    let mut skipped_cases = 0;
    for (number, outcome) in results {
        match outcome {
            Err(error) => {
                println!("case {number} could not be played: {error:#}");
                skipped_cases += 1;
            }
            Ok(PlayOutcome::Agreed {
                acts,
                answers,
                other_order,
            }) => {
                tally.agreed += 1;
                tally.acts += acts;
                tally.answers += answers;
                tally.other_order += usize::from(other_order);
            }
            Ok(PlayOutcome::RefusedByBoth) => {
                tally.agreed += 1;
                tally.refused += 1;
            }
            Ok(PlayOutcome::Disagreed(disagreement)) => failed.push((number, disagreement)),
        }
    }
    println!(
        "{} of {} agree (seed {}): {} acts, {} answers of nodes compared, \
         {} configurations refused by both, {} stories in another than the likeliest order of messages, {:.0} s",
        tally.agreed,
        args.cases,
        args.seed,
        tally.acts,
        tally.answers,
        tally.refused,
        tally.other_order,
        begun.elapsed().as_secs_f64()
    );
    for (number, disagreement) in &failed {
        println!("case {number}: {disagreement}");
        let smallest = play::shrink(disagreement);
        let path = PathBuf::from(format!(
            "target/oracle/seed-{}-case-{number}.txt",
            args.seed
        ));
        std::fs::create_dir_all("target/oracle")?;
        std::fs::write(&path, smallest.as_scenario())?;
        println!("  the smallest story that shows it: {}", path.display());
    }
    ensure!(
        failed.is_empty() && skipped_cases == 0,
        "{} of {} disagree, {skipped_cases} could not be played",
        failed.len(),
        args.cases
    );
    Ok(())
}

fn play_one(args: &Oracle, number: u64) -> Result<()> {
    let case = DrawnCase::draw(args.seed, number);
    println!("{}", case.as_scenario());
    println!("{}", play::play(&case)?);
    Ok(())
}

fn show_progress(done: usize, of: u64) {
    use std::io::IsTerminal as _;
    if std::io::stderr().is_terminal() {
        eprint!("\r{done} of {of}");
        if done as u64 == of {
            eprintln!();
        }
    }
}
