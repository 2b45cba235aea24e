//! `quorate maintenance run`: reserves a node, runs a command, waits until
//! the node is back and healthy, and ends the maintenance.

mod interrupted;
mod session;

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitCode, ExitStatus};
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::shell;
use facts::text::{error_chain, is_unprintable};
use judge::check::ReasonKind;
use proto::v1;
use serde::Serialize;
use views::convert::VerdictExt;

use super::parse_duration_s;
use crate::client::{Client, ClientArgs, ClientError, ClusterArg, own_node};
use crate::command::action::ActionArg;
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal, verdict};
use crate::{exit, outcome};
use interrupted::GuardProgress;
pub(crate) use interrupted::Leftovers;
pub(in crate::command) use session::Session;

/// The exit code if the safety check answered WARN, and `--stop-on-warn` was given.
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
/// The exit code if a rollout's upgrade failed.
const UPGRADE_FAILED: u8 = 72;
/// The shell's exit codes for a command that cannot be run or is killed by a signal.
const CANNOT_RUN: u8 = 126;
const SIGNAL_EXIT_BASE: i32 = 128;
/// How often to try to end the maintenance of a node that was healthy a moment ago.
const END_ATTEMPTS: usize = 3;
const MAX_REASON_CHARS: usize = 200;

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
    quorate maintenance run $n --verify \"ssh $n qm list\" \\
      -- ssh $n systemd-run --on-active=2 systemctl reboot || break
  done

(ssh itself exits with 255 when the node goes down under it.)

It waits for the node even if the command fails. If the node is not back in time, --verify fails or it is
interrupted, the maintenance stays open and blocks others. Close it with `quorate maintenance end`.

Exit codes:
  that of the command, if it ran, the node is back and healthy and --verify succeeded
   3  there is no such node; also for --help
  64  wrong usage
  66  WARN with --stop-on-warn: the command was not run
  67  NO-GO, 68 UNKNOWN: the command was not run
  69  somebody else is in maintenance: the command was not run
  70  the command was run, and the node is not back and healthy in time; or
      this was interrupted
  71  the node is back and healthy, and --verify failed")]
#[command(mut_arg("json", |arg| arg.help("Print one JSON object at the end")))]
pub(crate) struct Args {
    /// The node
    #[arg(value_name = "NODE")]
    pub(crate) node: String,
    /// The reason, shown to your colleagues
    // The command is no default, because it can contain a password.
    #[arg(long, default_value = "quorate maintenance run")]
    pub(crate) reason: String,
    /// How long to wait for the node
    #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = parse_duration_s)]
    pub(crate) planned_s: u32,
    /// What the command does with the node
    #[arg(long, value_enum, default_value_t = ActionArg::Reboot)]
    pub(crate) action: ActionArg,
    /// Run despite NO-GO or UNKNOWN: type the node's name again
    #[arg(long = "override", value_name = "NODE")]
    pub(crate) overrides: Option<String>,
    /// Do not run the command after WARN
    #[arg(long, conflicts_with = "overrides")]
    pub(crate) stop_on_warn: bool,
    /// Whether this is a step of `quorate rollout run`.
    #[arg(skip)]
    pub(crate) is_rollout: bool,
    /// Whether a VM tries the unproven networks first, so that their warning stops nothing.
    #[arg(skip)]
    pub(crate) tries_networks: bool,
    /// A shell command that must succeed before the maintenance ends
    #[arg(long, value_name = "COMMAND")]
    pub(crate) verify: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArg,
    #[command(flatten)]
    pub(crate) client_args: ClientArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    /// The command to run
    #[arg(value_name = "COMMAND", required = true, last = true)]
    pub(crate) command: Vec<String>,
}

impl Args {
    fn stops_on_warning(&self, verdict: &v1::Verdict) -> bool {
        let mut warnings = verdict
            .reasons
            .iter()
            .filter(|it| it.answer() == v1::Answer::Warn);
        self.stop_on_warn
            && verdict.answer() == v1::Answer::Warn
            && !(self.tries_networks
                && warnings.all(|it| it.kind == ReasonKind::PathUnproven.name()))
    }

    fn is_rollout_reboot(&self) -> bool {
        self.is_rollout && matches!(self.action, ActionArg::Reboot)
    }

    /// Whether the collector ends the maintenance when the node is back. On the node itself, the
    /// reboot kills `guard`. An interrupted rollout must not leave a healthy node reserved.
    fn maintenance_ends_automatically(&self) -> bool {
        own_node::is_this_node(&self.node) || (self.is_rollout_reboot() && self.verify.is_none())
    }
}

/// The result of a guarded command: exit code, sentence and maintenance.
#[derive(Debug, Default, Serialize)]
pub(crate) struct GuardOutcome {
    /// The exit code of `guard` itself.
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
    if args.verify.is_some() && own_node::is_this_node(&args.node) {
        terminal::print_error(&format!(
            "--verify cannot run on {} itself, because that node goes down: run this elsewhere, or without --verify",
            args.node
        ));
        return ExitCode::from(exit::USAGE);
    }

    let session = Session::open(
        &args.client_args,
        &args.cluster.name,
        args.output.json,
        own_node::is_this_node(&args.node),
    );
    match session.and_then(|session| session.run(args)) {
        Ok(outcome) => print_outcome(args.output.json, &outcome),
        Err(error @ ClientError::NotFound { .. }) => answer::print(Err(error), args.output.json),
        Err(error) => {
            let sentence = format!(
                "the command was not run: {}; `quorate maintenance list` shows if the maintenance began",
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

struct Guard<'a> {
    args: &'a Args,
    client: &'a Client,
    progress: &'a GuardProgress,
}

impl Guard<'_> {
    /// Takes the maintenance. If it is not granted, returns `None` and writes the reason to
    /// `outcome`.
    fn acquire_maintenance(
        &self,
        outcome: &mut GuardOutcome,
    ) -> Result<Option<v1::Maintenance>, ClientError> {
        let answer = self.client.begin_maintenance(self.begin_request())?;
        outcome.begin = Some(answer.clone());

        let is_reserved = answer.is_done();
        let verdict = answer.verdict.unwrap_or_default();
        if !self.args.output.json {
            print_to_stderr(&verdict::render(&verdict, false, terminal::width()));
        }

        let Some(maintenance) = answer.maintenance.filter(|_| is_reserved) else {
            outcome.code = refusal_exit_code(&verdict).unwrap_or(NOT_KNOWN);
            outcome.is_maintenance_held = (outcome.code != NOT_KNOWN).then_some(false);
            outcome.sentence = format!("the command was not run: {}", verdict.sentence);
            return Ok(None);
        };

        self.progress.set_activity("it had not run its command yet");
        self.record_maintenance(&maintenance, outcome);
        Ok(self.recheck_safety(outcome).then_some(maintenance))
    }

    fn begin_request(&self) -> v1::BeginRequest {
        let args = self.args;
        let printable = args.reason.chars().filter(|ch| !is_unprintable(*ch));

        v1::BeginRequest {
            check: Some(self.check_request()),
            reason: printable.take(MAX_REASON_CHARS).collect(),
            planned_s: args.planned_s,
            r#override: args.overrides.clone().unwrap_or_default(),
            waits_for_end: !args.maintenance_ends_automatically(),
            ..v1::BeginRequest::default()
        }
    }

    fn record_maintenance(&self, maintenance: &v1::Maintenance, outcome: &mut GuardOutcome) {
        self.progress.set_maintenance(maintenance, &self.args.node);
        outcome.maintenance = Some(maintenance.number);
        outcome.is_maintenance_held = Some(true);
    }

    /// Repeats the safety check right before the command runs, and returns whether to run it.
    /// `--override` skips this check.
    fn recheck_safety(&self, outcome: &mut GuardOutcome) -> bool {
        if self.args.overrides.is_some() {
            return true;
        }

        let Some((code, sentence)) = self.objection() else {
            return true;
        };

        outcome.code = code;
        self.end_maintenance(true, outcome);

        let stays = match outcome.is_maintenance_held {
            Some(false) => "",
            _ => "; the maintenance stays open: `quorate maintenance end --not-rebooted`",
        };
        outcome.sentence = format!("the command was not run: {sentence}{stays}");
        false
    }

    /// Asks for a verdict. Returns the exit code and the sentence, unless it allows the command.
    fn objection(&self) -> Option<(u8, String)> {
        match self.client.check(&self.check_request()) {
            Ok(verdict) if self.args.stops_on_warning(&verdict) => Some((WARNED, verdict.sentence)),
            Ok(verdict) => Some((refusal_exit_code(&verdict)?, verdict.sentence)),
            Err(error) => Some((NOT_KNOWN, error_chain(&error))),
        }
    }

    fn check_request(&self) -> v1::CheckRequest {
        v1::CheckRequest {
            cluster: self.args.cluster.name.clone(),
            nodes: vec![self.args.node.clone()],
            action: self.args.action.to_proto(),
            ..v1::CheckRequest::default()
        }
    }

    /// Runs the operator's command, and records its exit code in `outcome`. Returns whether to wait for
    /// the node.
    fn run_command(&self, outcome: &mut GuardOutcome) -> bool {
        let mut words = self.args.command.iter();
        let program = words.next().map_or("", String::as_str);
        let code = match self.progress.run(Command::new(program).args(words)) {
            Ok(status) => shell_exit_code(status),
            Err(error) => {
                print_status(&format!("{program} cannot be run: {error}"));
                CANNOT_RUN
            }
        };

        outcome.command_code = Some(code);
        outcome.code = code;
        if code == 0 {
            return true;
        }

        // After a lost ssh session, dpkg goes on. The maintenance keeps others away from the node.
        if self.args.is_rollout && !self.args.is_rollout_reboot() {
            self.leave_open(&format!("the upgrade exited with {code}"));
            outcome.code = UPGRADE_FAILED;
            outcome.sentence = format!(
                "the upgrade of {} exited with {code}; it was not rebooted, and stays in \
                 maintenance. Look at dpkg there, then run this again",
                self.args.node
            );
            return false;
        }

        print_status(&format!(
            "the command exited with {code}; still waiting for {}, because it could be going down. \
             If nothing was done: `{}`",
            self.args.node,
            shell!("quorate maintenance end {} --not-rebooted", self.args.node)
        ));
        true
    }

    /// Waits for the node, runs `--verify`, and ends the maintenance.
    fn verify_and_end_maintenance(&self, held: &v1::Maintenance, outcome: &mut GuardOutcome) {
        self.progress.set_activity("it waited for the node");
        if !(self.wait_for_node(held, outcome) && self.run_verify_command(outcome)) {
            return;
        }

        // A reading can lapse just before the end, for example if Ceph is slow to answer.
        for attempt in 0..END_ATTEMPTS {
            if outcome.is_maintenance_held != Some(true) {
                break;
            }
            if attempt > 0 && !self.wait_for_node(held, outcome) {
                return;
            }
            self.end_maintenance(false, outcome);
        }
        self.record_node_back(outcome);
    }

    /// Waits until the node is back and healthy, and returns whether it is. Prints the unmet health
    /// conditions whenever they change.
    fn wait_for_node(&self, held: &v1::Maintenance, outcome: &mut GuardOutcome) -> bool {
        let begun = Instant::now();
        let mut printed = BTreeSet::new();
        loop {
            match self.client.list_maintenances(&self.args.cluster.name) {
                Ok(list) => {
                    let mut maintenances = list.maintenances.into_iter();
                    let maintenance =
                        maintenances.find(|maintenance| maintenance.number == held.number);
                    if let Some(is_back) =
                        self.check_node_is_back(maintenance, begun, &mut printed, outcome)
                    {
                        return is_back;
                    }
                }
                Err(error) => {
                    let why = format!("no answer, retrying: {}", error_chain(&error));
                    if printed != BTreeSet::from([why.clone()]) {
                        print_status(&why);
                        printed = BTreeSet::from([why]);
                    }
                }
            }

            if begun.elapsed() > Duration::from_secs(self.args.planned_s.into()) {
                if self.args.is_rollout {
                    for condition in &printed {
                        print_status(&format!("still missing: {condition}"));
                    }
                }
                let mut why = vec!["it is not back and healthy in time".to_owned()];
                why.extend(printed.pop_first());
                self.record_node_not_back(outcome, &why.join(": "));
                return false;
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Returns whether the node is back, or `None` to keep waiting.
    fn check_node_is_back(
        &self,
        maintenance: Option<v1::Maintenance>,
        begun: Instant,
        printed: &mut BTreeSet<String>,
        outcome: &mut GuardOutcome,
    ) -> Option<bool> {
        if self.args.is_rollout_reboot()
            && let Some(maintenance) = &maintenance
            && maintenance.state() == v1::MaintenanceState::Ended
        {
            for difference in &maintenance.differences {
                print_status(&format!("{}: {}", difference.node, difference.sentence));
            }
            outcome.is_maintenance_held = Some(false);
            return Some(true);
        }

        let Some(maintenance) = maintenance.filter(v1::Maintenance::is_held) else {
            outcome.is_maintenance_held = Some(false);
            self.record_node_not_back(outcome, "the maintenance has already ended");
            return Some(false);
        };

        self.print_unmet_conditions(&maintenance, printed);
        self.has_settled(&maintenance, begun).then_some(true)
    }

    /// Prints what the maintenance waits for, except what is already in `printed`. A rollout gets one line.
    fn print_unmet_conditions(
        &self,
        maintenance: &v1::Maintenance,
        printed: &mut BTreeSet<String>,
    ) {
        let mut unmet = BTreeSet::new();
        for condition in &maintenance.waiting_for {
            unmet.insert(condition.sentence.clone());
        }
        if !unmet.is_empty() {
            // A loss, such as a renamed card, is often the cause.
            for difference in &maintenance.differences {
                if difference.is_loss {
                    unmet.insert(difference.sentence.clone());
                }
            }
        }
        if unmet == *printed {
            return;
        }

        if !self.args.is_rollout {
            for condition in unmet.difference(printed) {
                print_status(&format!("waiting: {condition}"));
            }
        } else if let Some(first) = unmet.first()
            && printed.first() != Some(first)
        {
            print_status(&match unmet.len() - 1 {
                0 => format!("waiting: {first}"),
                more => format!("waiting: {first} (and {more} more)"),
            });
        }
        if unmet.is_empty() {
            let settles_s = maintenance.settles_ms / 1_000;
            print_status(&format!(
                "{} is back; it must stay healthy for {settles_s} s",
                self.args.node
            ));
        }
        *printed = unmet;
    }

    /// Whether the node has been healthy for long enough. The wait started at `begun`.
    fn has_settled(&self, maintenance: &v1::Maintenance, begun: Instant) -> bool {
        if !maintenance.waiting_for.is_empty() {
            return false;
        }
        if self.args.is_rollout_reboot() {
            // A maintenance that ends by itself is never seen in this state, so `guard` does not race with it.
            return maintenance.state() == v1::MaintenanceState::Settled;
        }

        let required = Duration::from_millis(maintenance.settles_ms);
        let healthy_for = Duration::from_millis(maintenance.healthy_for_ms.unwrap_or_default());
        healthy_for >= required && begun.elapsed() >= required
    }

    fn record_node_not_back(&self, outcome: &mut GuardOutcome, why: &str) {
        let node = &self.args.node;
        outcome.code = NOT_BACK;
        outcome.sentence = format!("{node}: {why}");
        if outcome.is_maintenance_held == Some(true) {
            outcome.sentence.push_str(&format!(
                "; the maintenance stays open and blocks other maintenance. `quorate maintenance list` shows why {node} is not ready"
            ));
        }
    }

    /// Runs `--verify`, if given, and returns whether it passed.
    fn run_verify_command(&self, outcome: &mut GuardOutcome) -> bool {
        let Some(verify) = &self.args.verify else {
            return true;
        };

        self.progress.set_activity("--verify ran");
        let status = self.progress.run(Command::new("sh").args(["-c", verify]));
        let code = status.map_or(CANNOT_RUN, shell_exit_code);
        outcome.verify_code = Some(code);
        if code == 0 {
            return true;
        }

        if self.args.is_rollout {
            self.leave_open(&format!("--verify exited with {code}"));
        }

        let node = &self.args.node;
        let remedy = if self.args.is_rollout {
            "Run this again to repeat the test".to_owned()
        } else {
            format!("`{}` ends it", shell!("quorate maintenance end {}", node))
        };
        outcome.code = NOT_VERIFIED;
        outcome.sentence = format!(
            "{node} is back and healthy, and `{verify}` exited with {code}; the maintenance stays open. {remedy}"
        );
        false
    }

    /// Notes why a rollout stops with its maintenance open. The note sends a warning, and lets the next
    /// run take over. Without it, that run stops and says what to do.
    fn leave_open(&self, text: &str) {
        let (cluster, node) = (&self.args.cluster.name, &self.args.node);
        let _ = self.client.add_note(cluster, node, text);
    }

    /// Writes to `outcome` that the node is healthy again, and whether its maintenance has ended.
    fn record_node_back(&self, outcome: &mut GuardOutcome) {
        let node = &self.args.node;
        outcome.is_finished = outcome.is_maintenance_held == Some(false);

        if outcome.is_maintenance_held == Some(true) {
            outcome.code = NOT_BACK;
            outcome.sentence = format!(
                "{node} is back and healthy, but the maintenance is still open: run `{}`",
                shell!("quorate maintenance end {}", node)
            );
        } else {
            outcome.sentence = format!("{node} is back and healthy, and the maintenance has ended");
        }
    }

    /// Asks the collector to end the maintenance, prints its answer, and records in `outcome`
    /// whether the maintenance is still held.
    fn end_maintenance(&self, not_rebooted: bool, outcome: &mut GuardOutcome) {
        let answer = self.client.end_maintenance(&v1::EndRequest {
            cluster: self.args.cluster.name.clone(),
            node: self.args.node.clone(),
            not_rebooted,
            ..v1::EndRequest::default()
        });

        match answer {
            Ok(answer) => {
                outcome.is_maintenance_held = Some(!answer.is_done());
                print_to_stderr(&outcome::HasOutcome::details(&answer, terminal::width()));
                if let Some(refusal) = answer.outcome.filter(|result| !result.is_done()) {
                    print_to_stderr(&outcome::render(&refusal, terminal::width()));
                }
            }
            Err(error) => print_status(&error_chain(&error)),
        }
    }
}

/// Returns the exit code for a verdict that does not allow the command.
fn refusal_exit_code(verdict: &v1::Verdict) -> Option<u8> {
    let is_held = verdict.has_reason(ReasonKind::MaintenanceHeld)
        || verdict.has_reason(ReasonKind::MaintenanceWithdrawn);
    match verdict.answer() {
        v1::Answer::Go | v1::Answer::Warn => None,
        v1::Answer::NoGo if is_held => Some(HELD),
        v1::Answer::NoGo => Some(REFUSED),
        v1::Answer::Unknown | v1::Answer::Unspecified => Some(NOT_KNOWN),
    }
}

/// Returns the exit code that a shell would report.
fn shell_exit_code(status: ExitStatus) -> u8 {
    let signal = status.signal().unwrap_or_default();
    let code = status
        .code()
        .unwrap_or(signal.saturating_add(SIGNAL_EXIT_BASE));
    u8::try_from(code).unwrap_or(CANNOT_RUN)
}
