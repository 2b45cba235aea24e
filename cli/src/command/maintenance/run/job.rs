//! One piece of work under a maintenance: reserve the node, do the work, wait until the node is
//! healthy, and end the maintenance. `quorate maintenance run` does one job, and a rollout a series.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::shell;
use facts::text::{error_chain, is_unprintable};
use judge::check::ReasonKind;
use proto::v1::{self, MaintenanceState};
use views::convert::VerdictExt;

use super::interrupted::{self, GuardProgress, Leftovers};
use super::{
    GuardOutcome, HELD, NOT_BACK, NOT_KNOWN, NOT_VERIFIED, POLL_INTERVAL, REFUSED, UPGRADE_FAILED,
    WARNED, print_status, print_to_stderr,
};
use crate::client::{ChecksClient, Client, ClientArgs, ClientError};
use crate::command::action::ActionArg;
use crate::outcome;
use crate::render::{terminal, verdict};

/// The shell's exit codes for a command that cannot be run or is killed by a signal.
const CANNOT_RUN: u8 = 126;
const SIGNAL_EXIT_BASE: i32 = 128;
/// A reading can lapse just before the end, for example if Ceph is slow to answer (test
/// `guard_waits_again_if_the_node_is_unhealthy_at_the_end`).
const END_ATTEMPTS: usize = 3;
const MAX_REASON_CHARS: usize = 200;

#[derive(Debug, Clone)]
pub(in crate::command) struct Job {
    pub(in crate::command) node: String,
    pub(in crate::command) action: ActionArg,
    pub(in crate::command) reason: String,
    pub(in crate::command) planned_s: u32,
    pub(in crate::command) tolerance: Tolerance,
    /// A shell command that must succeed before the maintenance ends.
    pub(in crate::command) verify: Option<String>,
    /// Whether this is the upgrade of a rollout, which leaves `verify` to its reboot if one is due.
    pub(in crate::command) reboot_can_follow: bool,
    /// Whether this process goes down with the node.
    pub(in crate::command) is_own_host: bool,
}

/// The worst verdict after which a job still runs.
#[derive(Debug, Clone)]
pub(in crate::command) enum Tolerance {
    Go,
    /// A WARN that is only about unproven networks, because one VM tries those first.
    UnprovenNetworks,
    Warn,
    /// Any, if this is the node's name, as the operator has typed it again.
    Override(String),
}

impl Job {
    /// Returns the exit code for a verdict that does not allow the job.
    fn refusal(&self, verdict: &v1::Verdict) -> Option<u8> {
        let is_held = verdict.has_reason(ReasonKind::MaintenanceHeld)
            || verdict.has_reason(ReasonKind::MaintenanceWithdrawn);
        let mut reasons = verdict.reasons.iter();
        let is_only_unproven = reasons.all(|reason| {
            reason.answer() != v1::Answer::Warn || reason.kind == ReasonKind::PathUnproven.name()
        });

        match (verdict.answer(), &self.tolerance) {
            (v1::Answer::Go, _) => None,
            (v1::Answer::Warn, Tolerance::Warn | Tolerance::Override(_)) => None,
            (v1::Answer::Warn, Tolerance::UnprovenNetworks) if is_only_unproven => None,
            (v1::Answer::Warn, _) => Some(WARNED),
            (v1::Answer::NoGo, _) if is_held => Some(HELD),
            (v1::Answer::NoGo, _) => Some(REFUSED),
            (v1::Answer::Unknown | v1::Answer::Unspecified, _) => Some(NOT_KNOWN),
        }
    }
}

/// Does jobs, one after the other. A process needs only one, because it handles the signals.
pub(in crate::command) struct Session {
    client: Client,
    is_json: bool,
    progress: GuardProgress,
    pub(in crate::command) leftovers: Leftovers,
}

impl Session {
    pub(in crate::command) fn open(
        client_args: &ClientArgs,
        cluster: &str,
        is_json: bool,
    ) -> Result<Self, ClientError> {
        let leftovers = Leftovers::default();
        let progress = interrupted::spawn_signal_watcher(
            Client::for_cluster(client_args, cluster)?,
            is_json,
            leftovers.clone(),
        );
        Ok(Self {
            client: Client::for_cluster(client_args, cluster)?,
            is_json,
            progress,
            leftovers,
        })
    }

    /// Records what the process is doing, for the message after an interruption.
    pub(in crate::command) fn set_activity(&self, activity: &'static str) {
        self.progress.set_activity(activity);
    }

    /// Returns the sentence of a verdict that would refuse the job now. Another maintenance is no
    /// such obstacle, because it is not worth a wait.
    pub(in crate::command) fn obstacle(&self, job: &Job) -> Option<String> {
        let (code, sentence) = self.objection(job)?;
        (code != HELD).then_some(sentence)
    }

    /// Does the whole job. `work` returns an exit code.
    pub(in crate::command) fn run(
        &self,
        job: &Job,
        work: impl FnOnce() -> u8,
    ) -> Result<GuardOutcome, ClientError> {
        let mut outcome = self.reserve(job)?;
        if !outcome.is_reserved {
            return Ok(outcome);
        }

        self.progress.begin_work();
        let code = work();
        (outcome.code, outcome.command_code) = (code, Some(code));
        let node = &job.node;
        match (code, job.action) {
            (0, _) => self.finish(job, MaintenanceState::Granted, &mut outcome),
            // After a lost ssh session, dpkg goes on. The maintenance keeps others away from the node.
            (_, ActionArg::Upgrade) => {
                self.leave_open(job, &format!("the upgrade exited with {code}"));
                outcome.code = UPGRADE_FAILED;
                outcome.sentence = format!(
                    "the upgrade of {node} exited with {code}, and its maintenance stays open. \
                     Look at dpkg there"
                );
            }
            // ssh exits with 255 when the node goes down under it.
            (_, ActionArg::Reboot | ActionArg::Shutdown | ActionArg::Network) => {
                print_status(&format!(
                    "the command exited with {code}; still waiting for {node}, because it could be \
                     going down. If nothing was done: `{}`",
                    shell!("quorate maintenance end {} --not-rebooted", node)
                ));
                self.finish(job, MaintenanceState::Granted, &mut outcome);
            }
        }
        self.progress.clear();
        Ok(outcome)
    }

    /// Continues with a job whose work an earlier process has done.
    pub(in crate::command) fn resume(&self, job: &Job, held: &v1::Maintenance) -> GuardOutcome {
        let mut outcome = GuardOutcome::default();
        self.hold(job, held, &mut outcome);
        self.finish(job, held.state(), &mut outcome);
        self.progress.clear();
        outcome
    }

    /// Begins the job's maintenance. Unless the outcome is reserved, it has the reason why not.
    pub(in crate::command) fn reserve(&self, job: &Job) -> Result<GuardOutcome, ClientError> {
        let answer = self.client.begin_maintenance(self.begin_request(job))?;
        let mut outcome = GuardOutcome {
            begin: Some(answer.clone()),
            ..GuardOutcome::default()
        };

        let is_granted = answer.is_done();
        let verdict = answer.verdict.unwrap_or_default();
        match verdict.answer() {
            _ if self.is_json => {}
            // A rollout has three verdicts for each node, and nobody can act on the promises now.
            v1::Answer::Go => print_status(&verdict.sentence),
            _ => print_to_stderr(&verdict::render(&verdict, false, terminal::width())),
        }
        let Some(maintenance) = answer.maintenance.filter(|_| is_granted) else {
            outcome.code = job.refusal(&verdict).unwrap_or(NOT_KNOWN);
            outcome.is_maintenance_held = (outcome.code != NOT_KNOWN).then_some(false);
            outcome.sentence = format!("the command was not run: {}", verdict.sentence);
            return Ok(outcome);
        };

        self.progress.set_activity("it had not run its command yet");
        self.hold(job, &maintenance, &mut outcome);

        // The collector also grants after WARN, and a repeated request gets an earlier verdict.
        let objection = match job.tolerance {
            Tolerance::Override(_) => None,
            Tolerance::Go | Tolerance::UnprovenNetworks | Tolerance::Warn => self.objection(job),
        };
        let Some((code, sentence)) = objection else {
            outcome.is_reserved = true;
            return Ok(outcome);
        };

        let has_ended = self.abandon(job);
        outcome.code = code;
        outcome.is_maintenance_held = Some(!has_ended);
        outcome.sentence = format!("the command was not run: {sentence}");
        if !has_ended {
            outcome.sentence +=
                "; the maintenance stays open: `quorate maintenance end --not-rebooted`";
        }
        Ok(outcome)
    }

    /// Ends a maintenance whose node has not gone down, and returns whether that worked.
    pub(in crate::command) fn abandon(&self, job: &Job) -> bool {
        let has_ended = self.end(job, true);
        self.progress.clear();
        has_ended
    }

    /// Runs an operator's command, so that an interruption stops it. Returns its exit code as a shell
    /// would.
    pub(in crate::command) fn run_command(&self, program: &str, args: &[&str]) -> u8 {
        let status = match self.progress.run(Command::new(program).args(args)) {
            Ok(status) => status,
            Err(error) => {
                print_status(&format!("{program} cannot be run: {error}"));
                return CANNOT_RUN;
            }
        };

        let killed = SIGNAL_EXIT_BASE.saturating_add(status.signal().unwrap_or_default());
        u8::try_from(status.code().unwrap_or(killed)).unwrap_or(CANNOT_RUN)
    }

    fn begin_request(&self, job: &Job) -> v1::BeginRequest {
        // The collector ends a maintenance when its node is back from a reboot. So an interruption
        // leaves no healthy node reserved.
        let is_reboot = matches!(job.action, ActionArg::Reboot | ActionArg::Shutdown);
        let ends_by_itself = job.is_own_host || (is_reboot && job.verify.is_none());

        let printable = job.reason.chars().filter(|ch| !is_unprintable(*ch));
        let mut request = v1::BeginRequest {
            check: Some(self.check_request(job)),
            reason: printable.take(MAX_REASON_CHARS).collect(),
            planned_s: job.planned_s,
            waits_for_end: !ends_by_itself,
            ..v1::BeginRequest::default()
        };
        if let Tolerance::Override(name) = &job.tolerance {
            request.r#override.clone_from(name);
        }
        request
    }

    fn check_request(&self, job: &Job) -> v1::CheckRequest {
        v1::CheckRequest {
            cluster: self.client.cluster.clone(),
            nodes: vec![job.node.clone()],
            action: job.action.to_proto(),
            ..v1::CheckRequest::default()
        }
    }

    /// Asks for a verdict. Returns the exit code and the sentence, unless it allows the job.
    fn objection(&self, job: &Job) -> Option<(u8, String)> {
        match self.client.check(&self.check_request(job)) {
            Ok(verdict) => Some((job.refusal(&verdict)?, verdict.sentence)),
            Err(error) => Some((NOT_KNOWN, error_chain(&error))),
        }
    }

    fn hold(&self, job: &Job, maintenance: &v1::Maintenance, outcome: &mut GuardOutcome) {
        self.progress.set_maintenance(maintenance.number, job);
        outcome.maintenance = Some(maintenance.number);
        outcome.is_maintenance_held = Some(true);
    }

    /// Waits for the node, runs `--verify`, and ends the maintenance, which is in `state` now.
    fn finish(&self, job: &Job, state: MaintenanceState, outcome: &mut GuardOutcome) {
        self.progress.set_activity("it waited for the node");
        if !(self.wait_for_node(job, state, outcome) && self.verify(job, outcome)) {
            return;
        }

        for attempt in 0..END_ATTEMPTS {
            if attempt > 0 && !self.wait_for_node(job, MaintenanceState::Back, outcome) {
                return;
            }
            if outcome.is_maintenance_held == Some(false) || self.end(job, false) {
                (outcome.is_maintenance_held, outcome.is_finished) = (Some(false), true);
                outcome.sentence =
                    format!("{} is healthy, and its maintenance has ended", job.node);
                return;
            }
        }

        outcome.code = NOT_BACK;
        outcome.sentence = format!(
            "{} is healthy, but its maintenance is still open: run `{}`",
            job.node,
            shell!("quorate maintenance end {}", job.node)
        );
    }

    /// Waits until the node has been healthy for long enough, and returns whether it has. Says what it
    /// waits for whenever that changes.
    fn wait_for_node(
        &self,
        job: &Job,
        mut last_state: MaintenanceState,
        outcome: &mut GuardOutcome,
    ) -> bool {
        let (node, begun) = (&job.node, Instant::now());
        let (mut missing, mut printed) = (Vec::new(), String::new());
        while begun.elapsed() <= Duration::from_secs(job.planned_s.into()) {
            match self.fetch_maintenance(outcome.maintenance) {
                Err(error) => missing = vec![format!("no answer: {}", error_chain(&error))],
                Ok(Some(held)) if held.is_held() => {
                    // A node that was healthy all along still needs that time after the work.
                    let required = Duration::from_millis(held.settles_ms);
                    let healthy = Duration::from_millis(held.healthy_for_ms.unwrap_or_default());
                    if held.waiting_for.is_empty() && healthy.min(begun.elapsed()) >= required {
                        return true;
                    }
                    (last_state, missing) = (held.state(), missing_conditions(&held));
                }
                Ok(over) => return accept_end(job, last_state, over, outcome),
            }

            let line = match missing.first() {
                Some(first) => format!("waiting: {first}"),
                None => format!("waiting: {node} must stay healthy for a moment"),
            };
            if line != printed {
                print_status(&line);
                printed = line;
            }
            sleep(POLL_INTERVAL);
        }

        for condition in &missing {
            print_status(&format!("still missing: {condition}"));
        }
        outcome.code = NOT_BACK;
        outcome.sentence = format!(
            "{node} is not back and healthy in time. Its maintenance stays open, and blocks others"
        );
        false
    }

    fn fetch_maintenance(
        &self,
        number: Option<u64>,
    ) -> Result<Option<v1::Maintenance>, ClientError> {
        let all = self.client.list_maintenances()?.maintenances;
        Ok(all.into_iter().find(|it| Some(it.number) == number))
    }

    /// Runs `--verify`, if given, and returns whether it passed.
    fn verify(&self, job: &Job, outcome: &mut GuardOutcome) -> bool {
        let Some(verify) = &job.verify else {
            return true;
        };
        if job.reboot_can_follow && self.is_reboot_due(job) {
            return true;
        }

        self.progress.set_activity("--verify ran");
        let code = self.run_command("sh", &["-c", verify]);
        outcome.verify_code = Some(code);
        if code == 0 {
            return true;
        }

        self.leave_open(job, &format!("--verify exited with {code}"));
        outcome.code = NOT_VERIFIED;
        outcome.sentence = format!(
            "{} is healthy, but `{verify}` exited with {code}; its maintenance stays open",
            job.node
        );
        false
    }

    fn is_reboot_due(&self, job: &Job) -> bool {
        let rollout = self.client.watch_rollout();
        let mut nodes = rollout.iter().flat_map(|rollout| &rollout.nodes);
        nodes.any(|node| node.name == job.node && node.needs_reboot)
    }

    /// Notes why the maintenance stays open. In a rollout, the note sends a warning and lets the next run
    /// take over. If the note is lost, that run stops and says what to do.
    fn leave_open(&self, job: &Job, text: &str) {
        let _ = self.client.add_note(&job.node, text);
    }

    /// Asks the collector to end the maintenance, prints its answer, and returns whether it has.
    fn end(&self, job: &Job, not_rebooted: bool) -> bool {
        let request = v1::EndRequest {
            cluster: self.client.cluster.clone(),
            node: job.node.clone(),
            not_rebooted,
            ..v1::EndRequest::default()
        };
        let answer = match self.client.call(ChecksClient::end, &request) {
            Ok(answer) => answer,
            Err(error) => {
                print_status(&error_chain(&error));
                return false;
            }
        };

        print_to_stderr(&outcome::render_ending(&answer));
        if let Some(refusal) = answer.outcome.as_ref().filter(|it| !it.is_done()) {
            print_to_stderr(&outcome::render(refusal, terminal::width()));
        }
        answer.is_done()
    }
}

/// Returns whether a maintenance that is `over` has ended because its node is back. One that a person
/// has ended before the node went down proves nothing: the reboot can still follow.
fn accept_end(
    job: &Job,
    last_state: MaintenanceState,
    over: Option<v1::Maintenance>,
    outcome: &mut GuardOutcome,
) -> bool {
    use MaintenanceState::{Back, Departed, Ended, Settled};
    outcome.is_maintenance_held = Some(false);
    if let Some(over) = over
        && over.state() == Ended
        && matches!(last_state, Departed | Back | Settled)
    {
        print_to_stderr(&outcome::render_differences(&over, terminal::width()));
        return true;
    }

    outcome.code = NOT_BACK;
    outcome.sentence = format!("somebody has ended the maintenance of {}", job.node);
    false
}

/// Returns what the maintenance waits for.
fn missing_conditions(maintenance: &v1::Maintenance) -> Vec<String> {
    let mut missing = Vec::from_iter(maintenance.waiting_for.iter().map(|it| it.sentence.clone()));
    if !missing.is_empty() {
        // A loss, such as a renamed card, is often the cause.
        let losses = maintenance.differences.iter().filter(|it| it.is_loss);
        missing.extend(losses.map(|loss| loss.sentence.clone()));
    }
    missing
}
