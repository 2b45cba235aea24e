//! `cargo xtask gather`: splits checks that take hours into runs ("parts") of a few minutes each.
//!
//! Each part has its own seed and is recorded as one line in docs/measured. The next part continues
//! after it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::builder::PossibleValuesParser;

use crate::record;

/// Continue a long-running check, and append the results to docs/measured
#[derive(Debug, clap::Args)]
pub struct Gather {
    #[arg(value_parser = PossibleValuesParser::new(FIGURES.iter().map(|figure| figure.name)))]
    name: String,
    /// Time limit; a part is started only if it can finish in time
    #[arg(long, default_value_t = 20)]
    minutes: u64,
}

struct Figure {
    name: &'static str,
    /// The name of what the check counts, such as "failures".
    unit: &'static str,
    /// How many of those units one run covers. A run takes a few minutes.
    part: u64,
    /// The command, with placeholders `{many}` and `{seed}`. Output lines that begin with the count
    /// are the result.
    command: &'static str,
}

const FIGURES: [Figure; 11] = [
    Figure {
        name: "oracle",
        unit: "stories",
        part: 500,
        command: "cargo xtask oracle --cases {many} --seed {seed}",
    },
    Figure {
        name: "healthy",
        unit: "seconds",
        part: 900,
        command: "QUORATE_SECONDS={many} cargo test -p quorate-tests --test clusters healthy:: -- --ignored --nocapture",
    },
    Figure {
        name: "power",
        unit: "power cuts",
        part: 5,
        command: "cargo xtask lab power --cuts {many} --seed {seed}",
    },
    Figure {
        name: "fuzz",
        unit: "seconds for each parser",
        part: 15,
        command: "cargo xtask fuzz --seconds {many} --seed {seed}",
    },
    Figure {
        name: "kills",
        unit: "kills",
        part: 30,
        command: "QUORATE_KILLS={many} QUORATE_SEED={seed} cargo test -p quorate-tests --test clusters alerts::every -- --ignored --nocapture",
    },
    Figure {
        name: "maintenances",
        unit: "rounds",
        part: 10,
        command: "QUORATE_ASKERS=50 QUORATE_ROUNDS={many} QUORATE_SEED={seed} \
            cargo test -p quorate-tests --test clusters maintenances::maintenance_stays_exclusive -- --ignored --nocapture",
    },
    Figure {
        name: "failovers",
        unit: "rounds",
        part: 25,
        command: "QUORATE_ROUNDS={many} QUORATE_SEED={seed} cargo test -p quorate-tests --test clusters members::failover -- --ignored --nocapture",
    },
    Figure {
        name: "wire",
        unit: "kills of each",
        part: 20,
        command: "QUORATE_RESTARTS={many} QUORATE_SEED={seed} \
            cargo test -p quorate-tests --test clusters wire::every -- --ignored --nocapture",
    },
    Figure {
        name: "simulation",
        unit: "seeds",
        part: 300,
        command: "QUORATE_SEEDS={many} QUORATE_SEED={seed} \
            cargo test -p quorate-collector --lib simulation::events::invariants_hold_under_faults -- --nocapture",
    },
    Figure {
        name: "alerts",
        unit: "seeds",
        part: 1_000,
        command: "QUORATE_SEEDS={many} QUORATE_SEED={seed} \
            cargo test -p quorate-collector --lib simulation::alerts::alert_always_arrives_and_is_resolved -- --nocapture",
    },
    Figure {
        name: "journal",
        unit: "kills",
        part: 500,
        command: "QUORATE_KILLS={many} QUORATE_SEED={seed} cargo test -p quorate-agent follow::tests::as_root::kill::every -- --ignored --nocapture",
    },
];

pub(crate) fn run(args: &Gather) -> Result<()> {
    let Some(figure) = FIGURES.iter().find(|figure| figure.name == args.name) else {
        bail!("unknown check");
    };
    let path = PathBuf::from(format!("docs/measured/{}.txt", figure.name));
    let (begun, mut longest) = (Instant::now(), Duration::ZERO);
    while begun.elapsed() + longest < Duration::from_secs(args.minutes * 60) {
        let mut gathered = Gathered::read(&path)?;
        let (seed, part) = (gathered.next_seed(), Instant::now());
        let result = play(figure, seed)?;
        let line = format!(
            "seed {seed}: {} {}, {}: {}",
            figure.part,
            figure.unit,
            record::commit_and_date()?,
            result.as_deref().unwrap_or_else(|failure| failure)
        );
        println!("{line}");
        gathered.parts.push(line);
        gathered.write(&path, figure)?;
        if result.is_err() {
            bail!("seed {seed} failed; recorded in {}", path.display());
        }
        longest = longest.max(part.elapsed());
    }
    Ok(())
}

/// Runs the check once with `seed`, and returns its result or the reason for its failure.
fn play(figure: &Figure, seed: u64) -> Result<Result<String, String>> {
    let many = figure.part.to_string();
    let words = figure
        .command
        .replace("{many}", &many)
        .replace("{seed}", &seed.to_string());
    println!("$ {words}");
    let mut shell = Command::new("sh");
    let output = shell.args(["-c", &format!("{words} 2>&1")]).output()?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        println!("{stdout}");
        let last = stdout.lines().rfind(|line| !line.trim().is_empty());
        return Ok(Err(format!("FAILED: {}", last.unwrap_or("no output"))));
    }
    let begins = format!("{many} ");
    let results: Vec<&str> = stdout
        .lines()
        .filter(|line| line.starts_with(&begins))
        .collect();
    if results.is_empty() {
        bail!("the check passed, but no output line begins with {many}:\n{stdout}");
    }
    Ok(Ok(results.join("; ")))
}

/// The contents of a results file in docs/measured: one line for each completed run.
struct Gathered {
    parts: Vec<String>,
}

impl Gathered {
    fn read(path: &Path) -> Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let parts = text.lines().filter(|line| line.starts_with("seed "));
        Ok(Self {
            parts: parts.map(str::to_owned).collect(),
        })
    }

    fn write(&self, path: &Path, figure: &Figure) -> Result<()> {
        let parts = self.parts.join("\n");
        let text = format!(
            "$ cargo xtask gather {}\n{parts}\nall: {} {}\n",
            figure.name,
            self.all(),
            figure.unit
        );
        fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the seed and the number of units of each recorded run.
    fn numbers(&self) -> impl Iterator<Item = (u64, u64)> {
        self.parts.iter().filter_map(|part| {
            let (seed, rest) = part.strip_prefix("seed ")?.split_once(": ")?;
            let many = rest.split(' ').next()?;
            Some((seed.parse().ok()?, many.parse().ok()?))
        })
    }

    fn all(&self) -> u64 {
        self.numbers().map(|(_, many)| many).sum()
    }

    /// Returns the first seed for the next run. It skips one seed per unit of the last run, because
    /// some checks use a new seed for each unit.
    fn next_seed(&self) -> u64 {
        self.numbers().last().map_or(1, |(seed, many)| seed + many)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_seed_follows_the_seeds_of_the_last_run() {
        let gathered = Gathered {
            parts: vec![
                "seed 1: 300 seeds, 2026-11-22, commit 04614a8: 300 seeds: 4 events".to_owned(),
                "seed 301: 20 seeds, 2026-11-23, commit 04614a8: FAILED: no".to_owned(),
            ],
        };
        assert_eq!((gathered.next_seed(), gathered.all()), (321, 320));
        assert_eq!(Gathered { parts: Vec::new() }.next_seed(), 1);
    }
}
