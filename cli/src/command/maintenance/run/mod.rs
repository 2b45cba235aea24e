//! `quorate maintenance run`: reserves a node, runs a command, waits until
//! the node is back and healthy, and ends the maintenance.

mod interrupted;
mod job;

use std::process::ExitCode;
use std::time::Duration;

use facts::text::error_chain;
use proto::v1;
use serde::Serialize;

use super::parse_duration_s;
use crate::client::{ClientArgs, ClientError, ClusterArg, own_node};
use crate::command::action::ActionArg;
use crate::exit;
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal};
pub(crate) use interrupted::Leftovers;
pub(in crate::command) use job::{Job, Session, Tolerance};

/// The exit code if the safety check answered WARN, and `--allow-warn` was not given.
const WARNED: u8 = 66;
/// The exit code if the safety check answered NO-GO.
const REFUSED: u8 = 67;
/// The exit code if the safety check answered UNKNOWN.
pub(crate) const NOT_KNOWN: u8 = 68;
/// The exit code if somebody else holds the maintenance.
pub(crate) const HELD: u8 = 69;
/// The exit code if the command ran, but the node did not come back healthy.
pub(crate) const NOT_BACK: u8 = 70;
/// The exit code if the node is back and healthy, but the `--verify` command failed.
const NOT_VERIFIED: u8 = 71;
/// The exit code if an upgrade failed.
const UPGRADE_FAILED: u8 = 72;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Run a command as maintenance, and wait until the node is back
///
/// For rolling restarts: each node starts only when the last one is back. If this runs on the node itself, the
/// reboot stops it, and the maintenance ends by itself.
#[derive(Debug, Clone, clap::Args)]
#[command(group = exit::zero_means_go(), after_help = "\
Examples:
  quorate maintenance run pve-03 -- ssh pve-03 reboot
  for n in pve-0{1..8}; do
    quorate maintenance run $n -- ssh $n systemd-run --on-active=2 systemctl reboot || break
  done

It moves no guests; `quorate rollout run` does. If it fails after the command has begun, the maintenance stays
open and blocks others. Close it with `quorate maintenance end`.

Exit codes:
  that of the command, if it ran, the node is back and healthy and --verify succeeded
   3  there is no such node; also for --help
  64  wrong usage
  66  WARN, 67 NO-GO, 68 UNKNOWN: the command was not run
  69  somebody else is in maintenance: the command was not run
  70  the command was run, and the node is not back and healthy in time; or
      this was interrupted
  71  the node is back and healthy, and --verify failed
  72  the command of --action upgrade failed")]
#[command(mut_arg("json", |arg| arg.help("Print one JSON object at the end")))]
pub(crate) struct Args {
    /// The node
    #[arg(value_name = "NODE")]
    node: String,
    /// The reason, shown to your colleagues
    // The command is no default, because it can contain a password.
    #[arg(long, default_value = "quorate maintenance run")]
    reason: String,
    /// How long to wait for the node
    #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = parse_duration_s)]
    planned_s: u32,
    /// What the command does with the node
    #[arg(long, value_enum, default_value_t = ActionArg::Reboot)]
    action: ActionArg,
    /// Run despite NO-GO or UNKNOWN: type the node's name again
    #[arg(long = "override", value_name = "NODE")]
    overrides: Option<String>,
    /// Run the command also after WARN
    #[arg(long, conflicts_with = "overrides")]
    allow_warn: bool,
    /// A shell command that must succeed before the maintenance ends
    #[arg(long, value_name = "COMMAND")]
    verify: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    /// The command to run
    #[arg(value_name = "COMMAND", required = true, last = true)]
    command: Vec<String>,
}

/// The result of a guarded command: exit code, sentence and maintenance.
#[derive(Debug, Default, Serialize)]
pub(crate) struct GuardOutcome {
    /// The exit code of `quorate` itself.
    pub(crate) code: u8,
    /// A complete sentence for display.
    pub(crate) sentence: String,
    /// The number of the maintenance, if it was granted.
    maintenance: Option<u64>,
    /// Whether the maintenance is still held. `null` if unknown.
    is_maintenance_held: Option<bool>,
    /// The command's exit code, if it ran.
    pub(crate) command_code: Option<u8>,
    verify_code: Option<u8>,
    /// The answer to the request that began the maintenance.
    begin: Option<v1::MaintenanceResponse>,
    /// The changes of an evacuation that are not undone, as lines for display.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) leftovers: Vec<String>,
    /// Whether the maintenance has begun, and the work may.
    #[serde(skip)]
    pub(crate) is_reserved: bool,
    /// Whether the node is back and verified, and the maintenance has ended.
    #[serde(skip)]
    pub(crate) is_finished: bool,
}

impl GuardOutcome {
    pub(crate) fn new(code: u8, sentence: String) -> Self {
        Self {
            code,
            sentence,
            ..Self::default()
        }
    }

    /// Whether a verdict kept the command from running, so that it is safe to try again.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.code, WARNED | REFUSED | NOT_KNOWN)
            && self.command_code.is_none()
            && self.is_maintenance_held != Some(true)
    }
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let is_own_host = own_node::is_this_node(&args.node);
    if args.verify.is_some() && is_own_host {
        terminal::print_error(&format!(
            "--verify cannot run on {} itself, because that node goes down: run this elsewhere, or without --verify",
            args.node
        ));
        return ExitCode::from(exit::USAGE);
    }

    let job = Job {
        node: args.node.clone(),
        action: args.action,
        reason: args.reason.clone(),
        planned_s: args.planned_s,
        tolerance: match &args.overrides {
            Some(name) => Tolerance::Override(name.clone()),
            None if args.allow_warn => Tolerance::Warn,
            None => Tolerance::Go,
        },
        verify: args.verify.clone(),
        reboot_can_follow: false,
        is_own_host,
    };
    let mut words = args.command.iter().map(String::as_str);
    let (program, rest) = (words.next().unwrap_or_default(), Vec::from_iter(words));

    let session = Session::open(&args.client_args, &args.cluster.name, args.output.json);
    match session.and_then(|session| session.run(&job, || session.run_command(program, &rest))) {
        Ok(outcome) => print_outcome(args.output.json, &outcome),
        Err(error @ ClientError::NotFound { .. }) => answer::print(Err(error), args.output.json),
        Err(error) => {
            let sentence = format!(
                "the command was not run: {}; `quorate maintenance` shows if the maintenance began",
                error_chain(&error)
            );
            print_outcome(args.output.json, &GuardOutcome::new(NOT_KNOWN, sentence))
        }
    }
}

pub(crate) fn print_outcome(is_json: bool, outcome: &GuardOutcome) -> ExitCode {
    if is_json {
        return answer::print_with_code(outcome.code, &answer::to_line(outcome));
    }

    print_status(&outcome.sentence);
    for line in &outcome.leftovers {
        print_to_stderr(&format!("{}\n", terminal::escape(line)));
    }
    ExitCode::from(outcome.code)
}

pub(crate) fn print_status(what: &str) {
    print_to_stderr(&format!("quorate: {}\n", terminal::escape(what)));
}

/// Writes to standard error, because standard output belongs to the command.
pub(crate) fn print_to_stderr(text: &str) {
    let _ = std::io::Write::write_all(&mut anstream::stderr(), text.as_bytes());
}
