//! `quorate-collector replay`: prints what this version makes of a recording.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use facts::text::{counted, error_chain, escape_unprintable};
use jiff::Timestamp;
use nix::time::{ClockId, clock_gettime};
use proto::v1;
use serde::Serialize;

use super::OutputArg;
use crate::command::exit::{note, print};
use crate::replay::{Outcome, replay};

/// Judges a file of `quorate export` again, and prints its messages, verdicts and problems
///
/// It needs no configuration, and sends nothing.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The recording, compressed with gzip or not
    file: PathBuf,
    #[command(flatten)]
    output: OutputArg,
}

#[derive(Serialize)]
struct JsonLine {
    at_unix_ms: i64,
    #[serde(flatten)]
    outcome: Outcome,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let path = args.file.display();
    let file = File::open(&args.file).with_context(|| format!("cannot open {path}"))?;
    stop_beyond_limits(file.metadata()?.len());

    let mut problems = Vec::new();
    let mut printed = Ok(());
    let replayed = replay(&mut BufReader::new(file), &mut |now, outcome| {
        if printed.is_err() {
            return;
        }
        printed = if args.output.json {
            let line = JsonLine {
                at_unix_ms: now.unix_ms,
                outcome,
            };
            print(proto::json::to_line(&line).trim_end())
        } else {
            print_outcome(now.unix_ms, outcome, &mut problems)
        };
    });

    // An error can quote the file, which comes from a stranger.
    replayed.map_err(|error| {
        anyhow!(
            "cannot replay {path}: {}",
            escape_unprintable(&error_chain(&error))
        )
    })?;
    printed
}

/// Ends the process if it needs far more than a real recording of this size. A few kilobytes can unpack to
/// gigabytes of facts or to years of timers, in more ways than limits on the content could list.
fn stop_beyond_limits(file_bytes: u64) {
    let units = file_bytes / 10_000;
    let (max_mb, max_s) = (300 + units, 10 + units);
    std::thread::spawn(move || {
        loop {
            let used = clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).map(Duration::from);
            if used.is_ok_and(|used| used.as_secs() >= max_s) || used_mib() >= Some(max_mb) {
                note(format!(
                    "error: the replay needs over {max_mb} MB or {max_s} s, which is unusual for its size. If you trust the file, unpack it: a larger file gets more"
                ));
                std::process::exit(1);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    });
}

/// Returns the memory that this process has allocated and uses.
fn used_mib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let (_, rest) = status.split_once("RssAnon:")?;
    let kib: u64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kib >> 10)
}

/// Prints an outcome. The `problems` are only listed at the end.
fn print_outcome(
    unix_ms: i64,
    outcome: Outcome,
    problems: &mut Vec<v1::Problem>,
) -> anyhow::Result<()> {
    let mut details = Vec::new();
    let headline = match outcome {
        Outcome::Problems(all) => {
            *problems = all;
            return Ok(());
        }
        Outcome::Start { version } => format!("recorded from here, by version {version}"),
        Outcome::Message { message, .. } => {
            details.extend(message.lines().into_iter().map(|line| line.words));
            format!(
                "#{} {}: {}",
                message.problem,
                message.kind.name(),
                message.title()
            )
        }
        Outcome::Verdict { text, .. } => {
            details.extend(text.lines().map(str::to_owned));
            "verdict".to_owned()
        }
        Outcome::Forecast(Some(forecast)) => format!("what-if: {}", forecast.sentence),
        Outcome::Forecast(None) => "what-if: declined".to_owned(),
        Outcome::End { unanswered, .. } => {
            for problem in &*problems {
                let state = problem.closed_unix_ms.map_or("open", |_| "closed");
                details.push(format!(
                    "#{} {state}, {}: {}",
                    problem.number, problem.rule, problem.headline
                ));
            }
            format!(
                "end: {}; {} without a recorded answer",
                counted(problems.len(), "problem"),
                counted(unanswered, "question")
            )
        }
    };

    let time = Timestamp::from_millisecond(unix_ms)?.strftime("%F %T UTC");
    print(format!("{time}  {}", escape_unprintable(&headline)))?;
    for detail in details {
        print(format!("    {}", escape_unprintable(&detail)))?;
    }
    Ok(())
}
