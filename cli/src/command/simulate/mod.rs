//! `quorate simulate`: simulates corosync step by step, from a `corosync.conf` alone.

mod json;
mod steps;
mod table;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use facts::parse::corosync_conf;
use facts::text::{BadLine, Unreadable};
use health::unknown_name::UnknownName;
use quorum::config::{BadQuorumConfig, QuorumConfig};
use quorum::event::ImpossibleEvent;
use quorum::forecast::{Forecast, Outlook};
use quorum::story::BadEvent;

use crate::exit;
use crate::terminal::{print, print_error};
use steps::StepArgs;

/// Simulate failures from a corosync.conf, without a collector
///
/// All nodes of the configuration run at the start and see each other; a qdevice, if there is one, votes as its
/// algorithm says. Steps are taken in the order given, and each is settled before the next: the window of
/// last_man_standing has passed, unless --fast is given.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Nodes are given by id or by name, with commas between them.

  quorate simulate --config corosync.conf --down 1 --down 2,3 --up 1
  quorate simulate --config corosync.conf --split 1,2,3,4/5,6,7,8 --join
  quorate simulate --config corosync.conf --qdevice off --down pve-03 --json

Exit codes:
   0  answered
   3  no answer: no such file, not a corosync.conf, a configuration that
      corosync refuses, an unknown node
  64  wrong usage")]
pub(crate) struct Args {
    /// The corosync.conf to simulate
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    steps: StepArgs,
    /// The steps follow each other faster than the window of last_man_standing
    #[arg(long)]
    fast: bool,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
}

/// An error that prevents the simulation from running.
#[derive(Debug, thiserror::Error)]
enum SimulationError {
    #[error("{} cannot be read: {}", path.display(), hint(source))]
    Read { path: PathBuf, source: io::Error },
    #[error("{} is not a valid corosync.conf: {source}", path.display())]
    NotAConf { path: PathBuf, source: Unreadable },
    #[error("corosync would refuse {}: {}", path.display(), list_bad_lines(bad_lines))]
    BadLines {
        path: PathBuf,
        bad_lines: Vec<BadLine>,
    },
    #[error(
        "{} {}: {source}",
        if source.is_corosyncs() { "corosync would refuse" } else { "cannot predict what corosync would do with" },
        path.display()
    )]
    Refused {
        path: PathBuf,
        source: BadQuorumConfig,
    },
    #[error("--{step}: {name}")]
    NoSuchName { step: String, name: UnknownName },
    #[error("--{step}: {source}")]
    Impossible {
        step: String,
        source: ImpossibleEvent,
    },
    #[error(transparent)]
    Usage(#[from] BadStep),
}

/// A step that cannot be parsed, which is a usage error.
#[derive(Debug, thiserror::Error)]
#[error("--{step}: {source}")]
struct BadStep {
    step: String,
    source: BadEvent,
}

fn hint(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::IsADirectory => {
            "it is a directory; name the file in it, as in DIR/corosync.conf".into()
        }
        ErrorKind::NotFound => "there is no such file".into(),
        ErrorKind::PermissionDenied => format!("{error}; on a node, run this as root"),
        _ => error.to_string(),
    }
}

fn list_bad_lines(bad_lines: &[BadLine]) -> String {
    bad_lines
        .iter()
        .map(BadLine::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

/// The result of a simulation: the cluster's configuration, and its state after each step.
struct Simulation {
    cluster_name: Option<String>,
    config: QuorumConfig,
    stages: Vec<SimulationStage>,
}

/// The state at the start or after a step.
struct SimulationStage {
    /// The step as typed, such as `down 1,2`. `None` for the initial state.
    step: Option<String>,
    partitions: Vec<Outlook>,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let answer = play(args).map(|simulation| {
        if args.json {
            json::render_simulation(&simulation)
        } else {
            table::render_simulation(&simulation)
        }
    });
    match answer {
        Ok(text) => match print(&text) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                // A closed pipe needs no error message.
                if error.kind() != ErrorKind::BrokenPipe {
                    print_error(&format!("cannot write the output: {error}"));
                }
                ExitCode::from(exit::UNKNOWN)
            }
        },
        Err(error) => {
            print_error(&error.to_string());
            if args.json {
                let _ = print(&proto::json::error_line(&error.to_string()));
            }
            let usage = matches!(error, SimulationError::Usage(_));
            ExitCode::from(if usage { exit::USAGE } else { exit::UNKNOWN })
        }
    }
}

fn play(args: &Args) -> Result<Simulation, SimulationError> {
    args.steps.check()?;
    let (cluster_name, config) = read(&args.config)?;
    let events = args.steps.events(&config)?;
    let mut forecast = Forecast::healthy(config.clone());
    let mut stages = vec![SimulationStage {
        step: None,
        partitions: forecast.partitions(),
    }];
    for (step, event) in events {
        let impossible = |source| SimulationError::Impossible {
            step: step.clone(),
            source,
        };
        forecast = forecast.step(&event).map_err(impossible)?;
        if !args.fast {
            forecast = forecast.let_window_pass().map_err(impossible)?;
        }
        stages.push(SimulationStage {
            step: Some(step),
            partitions: forecast.partitions(),
        });
    }
    Ok(Simulation {
        cluster_name,
        config,
        stages,
    })
}

fn read(path: &Path) -> Result<(Option<String>, QuorumConfig), SimulationError> {
    let path = || path.to_owned();
    let bytes = std::fs::read(path()).map_err(|source| SimulationError::Read {
        path: path(),
        source,
    })?;
    let text = String::from_utf8_lossy(&bytes);
    let parsed = corosync_conf::parse(&text).map_err(|source| SimulationError::NotAConf {
        path: path(),
        source,
    })?;
    if !parsed.bad_lines.is_empty() {
        return Err(SimulationError::BadLines {
            path: path(),
            bad_lines: parsed.bad_lines,
        });
    }
    let config = QuorumConfig::new(&parsed.value).map_err(|source| SimulationError::Refused {
        path: path(),
        source,
    })?;
    Ok((parsed.value.totem.cluster_name, config))
}
