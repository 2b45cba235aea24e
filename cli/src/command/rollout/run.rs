//! `quorate rollout run`: guards the operator's commands on one node after the other.
//!
//! It keeps no state of its own: the collector's rollout and maintenance say where to continue. Upgrade and
//! reboot are two maintenances. So the node must be healthy after its upgrade, and the second one gets
//! a full verdict on what the upgrade has installed. Only `--evacuate` stores something: what it has
//! to undo.

mod evacuate;
mod patience;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::name::list::listed;
use facts::shell;
use facts::text::error_chain;
use proto::v1::{self, GuestFate, RolloutNodeState as State};

use super::evacuation::Evacuation;
use super::{Args, own_host, plan};
use crate::client::{Client, ClientError};
use crate::command::action::ActionArg;
use crate::command::maintenance::parse_duration_s;
use crate::command::maintenance::run::{
    self, GuardOutcome, HELD, NOT_BACK, NOT_KNOWN, POLL_INTERVAL, Session, print_status,
    print_to_stderr,
};
use crate::render::terminal;
use crate::{exit, outcome};
use patience::Patience;

const PLACEHOLDER: &str = "{node}";
/// The exit code if only nodes are left that this command cannot update.
const BY_HAND: u8 = 1;
/// The exit code if the operator said no, or somebody closed the rollout.
const DECLINED: u8 = 2;
/// The time in which the rollout must count a node as done after its maintenance.
const GRACE: Duration = Duration::from_secs(60);

/// Upgrade and reboot one node after the other, with your own commands
///
/// It shows the plan and asks once. Each command runs here, in a shell, as with `quorate maintenance run`. Run it
/// again to continue after a stop or Ctrl-C. It needs an operator's file, or root on the collector.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate rollout run --upgrade 'ssh {node} apt-get -y dist-upgrade' \\
                      --reboot 'ssh {node} systemctl reboot'
  quorate rollout run pve-03 --evacuate --for 8h --reboot 'ssh {node} poweroff'

Exit codes:
   0  no node is left
   1  only nodes are left that host this command or the collector
   2  not confirmed, or the rollout was closed meanwhile
  64  wrong usage
  66  WARN, 67 NO-GO, 68 UNKNOWN, 69 another maintenance is open
  70  a node is not back, healthy and updated in time; or this was interrupted
  71  --verify failed, 72 --upgrade failed, 73 a step of --evacuate failed")]
pub(super) struct RunArgs {
    /// Only this node, for example for hardware work [default: all that need it]
    #[arg(value_name = "NODE")]
    node: Option<String>,
    /// The command that upgrades {node}; it can be repeated after a stop
    #[arg(long, value_name = "COMMAND", value_parser = parse_node_command)]
    upgrade: Option<String>,
    /// The command that reboots {node}; its exit code is ignored
    #[arg(long, value_name = "COMMAND", value_parser = parse_node_command)]
    reboot: String,
    /// Your test after each reboot; the next node waits until it succeeds
    #[arg(long, value_name = "COMMAND")]
    verify: Option<String>,
    /// Move each node's guests away and set Ceph's noout, as root over ssh; undo both afterwards
    #[arg(long)]
    evacuate: bool,
    /// Go on after WARN
    #[arg(long)]
    allow_warn: bool,
    /// How long to wait for WARN, NO-GO or UNKNOWN to pass, before each step
    #[arg(long = "wait", value_name = "TIME", default_value = "10m", value_parser = parse_duration_s)]
    wait_s: u32,
    /// How long to wait for a node after each command
    #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = parse_duration_s)]
    planned_s: u32,
    /// Do not ask at the start; it still asks before guests that would not start again, or that --evacuate cannot move
    #[arg(long)]
    yes: bool,
}

/// Accepts only a command that contains `{node}`, because `--reboot reboot` would reboot the
/// operator's own machine.
fn parse_node_command(text: &str) -> Result<String, String> {
    if text.contains(PLACEHOLDER) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "it runs on this machine, so it must name the node: `{}`",
        shell!("ssh {} ...", PLACEHOLDER)
    ))
}

/// The reason why the run ends before all nodes are done.
struct Stop(Box<GuardOutcome>);

impl Stop {
    fn new(code: u8, sentence: impl Into<String>) -> Self {
        Self(Box::new(GuardOutcome::new(code, sentence.into())))
    }
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Self {
        Self::new(NOT_KNOWN, error_chain(&error))
    }
}

pub(super) fn run(args: &Args, options: &RunArgs) -> ExitCode {
    let mut leftovers = Vec::new();
    let result = Runner::new(args, options).and_then(|runner| {
        let result = runner.run();
        leftovers = runner.session.leftovers.get();
        result
    });

    let outcome = match result {
        Ok(sentence) => GuardOutcome::new(0, sentence),
        Err(Stop(mut outcome)) => {
            outcome.sentence.insert_str(0, "the rollout stops: ");
            outcome.leftovers = leftovers;
            *outcome
        }
    };
    run::print_outcome(args.output.json, &outcome)
}

struct Runner<'a> {
    args: &'a Args,
    options: &'a RunArgs,
    client: Client,
    session: Session,
    /// Set with `--evacuate`.
    evacuation: Option<Evacuation>,
    /// The guests that a person has allowed to stay on an evacuated node.
    agreed_stops: RefCell<BTreeSet<String>>,
}

impl<'a> Runner<'a> {
    fn new(args: &'a Args, options: &'a RunArgs) -> Result<Self, Stop> {
        let client = Client::new(&args.client_args)?;
        if client.is_via_agent() {
            let why = "root on a node can reserve only that node; run this as root on the collector, or pass an \
                       operator's file with --identity";
            return Err(Stop::new(exit::USAGE, why));
        }

        let session = Session::open(
            &args.client_args,
            &args.cluster.name,
            args.output.json,
            false,
        )?;
        let timeout = Duration::from_secs(options.planned_s.into());
        let evacuation = options
            .evacuate
            .then(|| Evacuation::new(session.leftovers.clone(), timeout));
        Ok(Self {
            args,
            options,
            client,
            session,
            evacuation,
            agreed_stops: RefCell::default(),
        })
    }

    /// Updates one node after the other. Returns the closing sentence when no node is left.
    fn run(&self) -> Result<String, Stop> {
        let mut plan = self.fetch_rollout(false)?;
        if let Some(sentence) = self.recover_earlier_evacuation(&plan)? {
            return Ok(sentence);
        }

        // A node without updates has a plan only in an open rollout.
        let is_opened_early = self.options.node.is_some() && plan.state() != v1::RolloutState::Open;
        if is_opened_early {
            self.open_rollout(&plan, Vec::from_iter(self.options.node.clone()))?;
            plan = self.fetch_rollout(false)?;
        }
        if let Some(only) = &self.options.node
            && pending_nodes(&plan).any(|node| node.name != *only)
        {
            let why = "one with other nodes is open; finish it, or run `quorate rollout cancel`";
            return Err(Stop::new(HELD, why));
        }

        let confirmed = BTreeSet::from_iter(pending_nodes(&plan).map(|node| node.name.clone()));
        if confirmed.is_empty() {
            return Ok(plan.summary);
        }

        let order = self.confirm_plan(&plan);
        if order.is_err() && is_opened_early && self.fetch_rollout(true)?.number == plan.number {
            self.change_rollout(v1::RolloutChange::Cancel, Vec::new(), "not confirmed")?;
        }
        let number = self.open_rollout(&plan, order?)?;

        let mut left = confirmed.clone();
        loop {
            let rollout = self.fetch_rollout(true)?;
            if rollout.number != number {
                self.restore_if_finished(&rollout)?;
                return end_after_close(&rollout, &left);
            }
            left.retain(|name| is_pending(&rollout, name));

            // Finish what was begun before the next node starts.
            let maintenances = self
                .client
                .list_maintenances(&self.args.cluster.name)?
                .maintenances;
            if let Some(maintenance) = maintenances
                .iter()
                .find(|maintenance| maintenance.is_held())
            {
                left.retain(|name| !maintenance.nodes.contains(name));
                self.resume_maintenance(&plan, number, maintenance)?;
                continue;
            }
            if self.restore_if_finished(&rollout)? {
                continue;
            }

            let Some(node) = self.next_node(&rollout)? else {
                return self.report_manual_nodes();
            };
            if !confirmed.contains(&node.name) {
                let why = format!("{} was not confirmed; run this again", node.name);
                return Err(Stop::new(DECLINED, why));
            }

            // A node comes a second time, to get its guests back.
            if left.remove(&node.name) {
                print_progress(&rollout, &node.name);
            }
            self.update_node(number, node)?;
        }
    }

    fn fetch_rollout(&self, is_watch: bool) -> Result<v1::Rollout, ClientError> {
        let cluster = self.args.cluster.name.clone();
        self.client.get_rollout(&v1::GetRolloutRequest {
            cluster,
            is_watch,
            ..Default::default()
        })
    }

    /// Shows the plan and asks the operator. Returns the pending nodes, with the manual ones last.
    fn confirm_plan(&self, rollout: &v1::Rollout) -> Result<Vec<String>, Stop> {
        let (mut automatic, mut manual, mut advice) = (Vec::new(), Vec::new(), Vec::new());
        for node in pending_nodes(rollout) {
            match self.manual_steps(node)? {
                None => automatic.push(node),
                Some(steps) => {
                    manual.push(node);
                    advice.push(steps);
                }
            }
        }

        print_to_stderr(&plan::render(rollout, terminal::width()));
        print_lines(&[describe_run(self.options, &automatic), advice].concat());

        if !self.options.yes {
            if !terminal::confirm("Start?") {
                return Err(Stop::new(DECLINED, "it was not confirmed"));
            }
            for guest in automatic.iter().flat_map(|node| &node.guests) {
                if !guest.can_move {
                    self.agreed_stops.borrow_mut().insert(guest.id.clone());
                }
            }
        }
        self.allow_shown_restarts(&automatic)?;

        let nodes = automatic.iter().chain(&manual);
        Ok(nodes.map(|node| node.name.clone()).collect())
    }

    /// Opens a rollout of these nodes unless one is open, and returns its number.
    fn open_rollout(&self, rollout: &v1::Rollout, nodes: Vec<String>) -> Result<u64, Stop> {
        let is_open = rollout.state() == v1::RolloutState::Open;
        if is_open && self.fetch_rollout(true)?.number != rollout.number {
            return Err(Stop::new(DECLINED, "it was closed meanwhile"));
        }

        // An open rollout keeps its nodes. They must reboot too, or a stop after an upgrade without a
        // kernel would leave a node done.
        let nodes = if is_open { Vec::new() } else { nodes };
        self.change_rollout(v1::RolloutChange::Start, nodes, "updates")?;

        match self.fetch_rollout(true)?.number {
            0 => Err(Stop::new(DECLINED, "it was closed at once")),
            number => Ok(number),
        }
    }

    fn change_rollout(
        &self,
        change: v1::RolloutChange,
        nodes: Vec<String>,
        reason: &str,
    ) -> Result<(), Stop> {
        let response = self.client.change_rollout(&v1::ChangeRolloutRequest {
            cluster: self.args.cluster.name.clone(),
            change: change.into(),
            nodes,
            reason: reason.to_owned(),
            must_reboot: true,
        })?;
        let result = response.outcome.unwrap_or_default();
        if !result.is_done() {
            print_to_stderr(&outcome::render(&result, terminal::width()));
            return Err(Stop::new(HELD, "the collector refused"));
        }
        Ok(())
    }

    /// Returns what to do with a waiting node that would take this command or the collector down.
    fn manual_steps(&self, node: &v1::RolloutNode) -> Result<Option<String>, ClientError> {
        if node.state() != State::Waiting {
            return Ok(None);
        }

        let name = &node.name;
        if node.hosts_collector {
            return Ok(Some(format!(
                "{name} hosts the collector, and is left until last. Move the collector to an updated node and run \
                 this again, or use the commands that `quorate rollout` then shows."
            )));
        }
        if own_host::runs_on_node(&self.client, &self.args.cluster.name, name)? {
            return Ok(Some(format!(
                "{name} hosts this command, and is left until last. Run this again on another machine, or use \
                 the commands that `quorate rollout` then shows."
            )));
        }
        Ok(None)
    }

    /// Chooses a node with unfinished work, or else the first one that this command can update.
    fn next_node<'r>(
        &self,
        rollout: &'r v1::Rollout,
    ) -> Result<Option<&'r v1::RolloutNode>, ClientError> {
        let mut nodes = Vec::from_iter(pending_nodes(rollout));
        nodes.sort_by_key(|node| {
            (
                !self.is_evacuated(&node.name),
                node.state() == State::Waiting,
            )
        });

        for node in nodes {
            if self.manual_steps(node)?.is_none() {
                return Ok(Some(node));
            }
        }
        Ok(None)
    }

    /// Ends a run that has no node left which it can update.
    fn report_manual_nodes(&self) -> Result<String, Stop> {
        let rollout = self.fetch_rollout(false)?;
        let mut lines = Vec::new();
        for node in pending_nodes(&rollout) {
            lines.extend(self.manual_steps(node)?);
        }
        if pending_nodes(&rollout).next().is_none() {
            return Ok(rollout.summary);
        }

        print_to_stderr(&plan::render(&rollout, terminal::width()));
        print_lines(&lines);
        let names = listed(pending_nodes(&rollout).map(|node| &node.name));
        Err(Stop::new(BY_HAND, format!("{names} must be done by hand")))
    }

    /// Takes a node from its present state to done.
    fn update_node(&self, number: u64, node: &v1::RolloutNode) -> Result<(), Stop> {
        let name = parse_node_name(&node.name)?;
        let is_updated = node.state() == State::Waiting;
        match node.state() {
            State::Waiting => {
                match &self.evacuation {
                    Some(evacuation) => self.evacuate(evacuation, number, &name)?,
                    None => confirm_guests_staying_off(node)?,
                }
                self.upgrade_and_reboot(number, &name)?;
            }
            State::Recovering => {}
            State::Empty => self.bring_guests_back(&name)?,
            // Its maintenance has ended since the rollout was read.
            State::InMaintenance => {
                sleep(POLL_INTERVAL);
                return Ok(());
            }
            _ => {
                let why = format!("this version of quorate does not know the state of {name}");
                return Err(Stop::new(NOT_KNOWN, why));
            }
        }

        self.wait_until_done(number, &node.name, is_updated)
    }

    /// Runs the upgrade, if there is one, and then the reboot.
    fn upgrade_and_reboot(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        if self.options.upgrade.is_some() {
            print_status(&format!("upgrading {node}"));
            let step = self.guard_args(number, node, ActionArg::Upgrade);
            self.once_allowed(number, node, &step, || {
                require_finished(self.session.run(&step)?)
            })?;
        }

        print_status(&format!("rebooting {node}"));
        let step = self.guard_args(number, node, ActionArg::Reboot);
        self.once_allowed(number, node, &step, || {
            self.confirm_remaining_guests(node)?;
            // That question can have been open for long.
            self.ensure_pending(number, node)?;
            require_finished(self.session.run(&step)?)
        })?;
        self.leave_updates(node)
    }

    /// Closes the rollout of a single node that is back, and was not meant to get its updates. It would
    /// never count as done.
    fn leave_updates(&self, name: &NodeName) -> Result<(), Stop> {
        if self.options.node.is_none() || self.options.upgrade.is_some() {
            return Ok(());
        }

        let rollout = self.fetch_rollout(true)?;
        if pending_nodes(&rollout).any(|node| node.name == name.as_str() && node.updates() > 0) {
            let why = "it is back, and its updates still wait";
            self.change_rollout(v1::RolloutChange::Skip, vec![name.to_string()], why)?;
        }
        Ok(())
    }

    /// Calls `begin` when a verdict allows the step, or after `--wait`. It gets its own verdict.
    fn once_allowed<T>(
        &self,
        number: u64,
        node: &NodeName,
        step: &run::Args,
        begin: impl Fn() -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        let obstacle = || {
            let obstacle = self.session.obstacle(step);
            self.ensure_pending(number, node)?;
            Ok(obstacle)
        };
        Patience::new(self.options.wait_s).run(obstacle, begin)
    }

    /// Stops the run unless `node` is still pending in the rollout `number`. Another operator can
    /// cancel or skip at any time.
    fn ensure_pending(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        let rollout = self.fetch_rollout(true)?;
        if rollout.number == number && is_pending(&rollout, node.as_str()) {
            return Ok(());
        }

        let why = format!("{node} is no longer waiting in it; this run did not reboot it");
        Err(Stop::new(DECLINED, why))
    }

    /// Finishes a maintenance that an earlier run has left, and stops at any other.
    fn resume_maintenance(
        &self,
        plan: &v1::Rollout,
        number: u64,
        maintenance: &v1::Maintenance,
    ) -> Result<(), Stop> {
        let Some(name) = maintenance.nodes.first() else {
            return Err(self.stop_for_open_maintenance(maintenance));
        };
        // The name goes into `--verify`.
        if !plan.nodes.iter().any(|node| node.name == *name) {
            return Err(self.stop_for_open_maintenance(maintenance));
        }

        let node = parse_node_name(name)?;
        let evacuation = self.evacuation.as_ref();
        let is_orphaned = evacuation.is_some_and(|evacuation| evacuation.is_orphaned(&node));

        match Resumption::of(maintenance, &maintenance_reason(number), is_orphaned) {
            Resumption::Wait(action) => {
                let step = self.guard_args(number, &node, action);
                require_finished(self.session.resume(&step, maintenance))?;
                if matches!(action, ActionArg::Reboot) {
                    self.leave_updates(&node)?;
                }
                Ok(())
            }
            Resumption::Repeat => {
                let step = self.guard_args(number, &node, ActionArg::Reboot);
                if !self.session.abandon(&step) {
                    return Err(self.stop_for_open_maintenance(maintenance));
                }
                Ok(())
            }
            Resumption::Refuse => Err(self.stop_for_open_maintenance(maintenance)),
        }
    }

    /// Explains that the run stops because this maintenance is still held.
    fn stop_for_open_maintenance(&self, maintenance: &v1::Maintenance) -> Stop {
        let untested = match self.options.verify {
            Some(_) => ", and run --verify for that node by hand",
            None => "",
        };
        let why = format!(
            "a maintenance is still open: {}. `quorate maintenance list` shows its progress. If \
             nobody works on it, end it with `quorate maintenance end`, if need be with `--force`{untested}",
            maintenance.sentence
        );
        Stop::new(HELD, why)
    }

    /// Builds the `maintenance run` arguments for the upgrade or the reboot of `node` in the
    /// rollout `number`.
    fn guard_args(&self, number: u64, node: &NodeName, action: ActionArg) -> run::Args {
        let options = self.options;
        let fill = |command: &str| command.replace(PLACEHOLDER, node.as_str());
        let (command, verify) = match action {
            ActionArg::Upgrade => (options.upgrade.as_deref().unwrap_or_default(), None),
            _ => (options.reboot.as_str(), options.verify.as_deref()),
        };

        run::Args {
            node: node.to_string(),
            reason: maintenance_reason(number),
            planned_s: options.planned_s,
            action,
            overrides: None,
            stop_on_warn: !options.allow_warn,
            is_rollout: true,
            tries_networks: false,
            verify: verify.map(fill),
            cluster: self.args.cluster.clone(),
            client_args: self.args.client_args.clone(),
            output: self.args.output.clone(),
            command: vec!["sh".to_owned(), "-c".to_owned(), fill(command)],
        }
    }

    /// Waits until the rollout counts the node as done, and stops the run after a timeout. It is
    /// enough that the node waits for its guests or, unless `is_updated`, for its update.
    fn wait_until_done(&self, number: u64, name: &str, is_updated: bool) -> Result<(), Stop> {
        let (begun, mut printed) = (Instant::now(), String::new());
        loop {
            let rollout = self.fetch_rollout(true)?;
            let is_open = rollout.number == number;
            let Some(node) = pending_nodes(&rollout).find(|node| is_open && node.name == name)
            else {
                return Ok(());
            };

            let limit = match node.state() {
                State::Waiting if !is_updated => return Ok(()),
                State::Empty => return Ok(()),
                State::Waiting => GRACE,
                _ => Duration::from_secs(self.options.planned_s.into()),
            };
            let sentence = format!("{name} is not done: {}", node.detail);
            if begun.elapsed() > limit {
                let skip = format!(
                    "`{}` leaves it out",
                    shell!("quorate rollout skip {} --reason TEXT", name)
                );
                return Err(Stop::new(NOT_BACK, format!("{sentence}; {skip}")));
            }

            if sentence != printed {
                print_status(&format!("waiting: {sentence}"));
                printed = sentence;
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// The reason of a run's maintenances, by which a later run recognises them.
fn maintenance_reason(number: u64) -> String {
    format!("rollout {number}")
}

/// The reason of the maintenance under which a run empties a node.
fn evacuation_reason(own_reason: &str) -> String {
    format!("{own_reason}: evacuation")
}

/// What a run does with a maintenance that is already open.
#[derive(Debug)]
enum Resumption {
    /// The node has gone down, or an upgrade can have changed it: wait until it is healthy.
    Wait(ActionArg),
    /// The node has not gone down: end the maintenance, and begin again.
    Repeat,
    /// Somebody can still be working.
    Refuse,
}

impl Resumption {
    /// Decides what to do with an open maintenance. `is_orphaned` says that the run which worked on the
    /// node is known to have ended.
    fn of(maintenance: &v1::Maintenance, own_reason: &str, is_orphaned: bool) -> Self {
        use v1::MaintenanceState::{Back, Departed, Granted, Settled, Withdrawn};
        // Two runs can use the same identity. One that was interrupted or whose test failed has left
        // a note, and one that gave up has waited for longer than it planned. The detail of a withdrawn
        // maintenance is the collector's.
        let has_note = !maintenance.detail.is_empty() && maintenance.state() != Withdrawn;
        let is_left = maintenance.is_overdue || has_note || is_orphaned;
        let is_evacuation = maintenance.reason == evacuation_reason(own_reason);

        match (maintenance.action(), maintenance.state()) {
            (_, Granted | Withdrawn) if is_evacuation && is_left => Self::Repeat,
            _ if maintenance.reason != own_reason || !is_left => Self::Refuse,
            (v1::Action::Reboot, Departed | Back | Settled) => Self::Wait(ActionArg::Reboot),
            (v1::Action::Upgrade, Granted | Departed | Back | Settled) => {
                Self::Wait(ActionArg::Upgrade)
            }
            (_, Granted | Withdrawn) => Self::Repeat,
            _ => Self::Refuse,
        }
    }
}

fn pending_nodes(rollout: &v1::Rollout) -> impl Iterator<Item = &v1::RolloutNode> {
    let nodes = rollout.nodes.iter();
    nodes.filter(|node| !matches!(node.state(), State::UpToDate | State::Done | State::Skipped))
}

fn is_pending(rollout: &v1::Rollout, name: &str) -> bool {
    pending_nodes(rollout).any(|node| node.name == name)
}

fn print_progress(rollout: &v1::Rollout, next: &str) {
    let nodes = rollout.nodes.iter();
    let done = nodes.filter(|node| node.state() == State::Done).count();
    let all = done + pending_nodes(rollout).count();
    print_status(&format!("{done} of {all} done, now {next}"));
}

/// Validates a name that goes into a shell command.
fn parse_node_name(name: &str) -> Result<NodeName, Stop> {
    NodeName::new(name).map_err(|error| Stop::new(NOT_KNOWN, error.to_string()))
}

fn require_finished(outcome: GuardOutcome) -> Result<GuardOutcome, Stop> {
    if !outcome.is_finished {
        return Err(Stop(Box::new(outcome)));
    }
    Ok(outcome)
}

/// Ends a run whose rollout is no longer open. `left` are the nodes that it has not got to.
fn end_after_close(rollout: &v1::Rollout, left: &BTreeSet<String>) -> Result<String, Stop> {
    if left.is_empty() {
        return Ok(rollout.previous.clone());
    }
    let why = format!("it was closed before this run got to {}", listed(left));
    Err(Stop::new(DECLINED, why))
}

/// Describes what the run does to these nodes, with every guest that stops.
fn describe_run(options: &RunArgs, nodes: &[&v1::RolloutNode]) -> Vec<String> {
    if nodes.is_empty() {
        return Vec::new();
    }

    let names = listed(nodes.iter().map(|node| &node.name));
    let mut lines = vec![format!("For {names}, one at a time, this runs:")];
    let commands = options.upgrade.iter().chain([&options.reboot]);
    for command in commands.chain(&options.verify) {
        lines.push(format!("  {command}"));
    }

    let stops = if options.allow_warn {
        "It goes on after WARN, and stops if NO-GO or UNKNOWN lasts."
    } else {
        "It stops if WARN, NO-GO or UNKNOWN lasts."
    };
    lines.push(format!("{stops} Run it again to continue."));

    if options.evacuate {
        lines.extend(evacuate::describe(nodes));
        return lines;
    }

    for node in nodes {
        let restarting = guest_names(node, |fate| fate == GuestFate::Restarts);
        for (ids, what) in [
            (restarting, "stop and start again"),
            (
                guest_names(node, might_stay_off),
                "stop, and might stay off",
            ),
        ] {
            if !ids.is_empty() {
                lines.push(format!("Guests of {} that {what}: {ids}", node.name));
            }
        }
    }
    lines
}

/// Lists the node's guests whose fate during the reboot satisfies `has_fate`, separated by commas.
fn guest_names(node: &v1::RolloutNode, has_fate: impl Fn(GuestFate) -> bool) -> String {
    let guests = node.guests.iter().filter(|guest| has_fate(guest.fate()));
    Vec::from_iter(guests.map(|guest| guest.label.as_str())).join(", ")
}

fn might_stay_off(fate: GuestFate) -> bool {
    use GuestFate::{StaysOff, Unknown, Unspecified};
    matches!(fate, StaysOff | Unknown | Unspecified)
}

/// Asks the operator before rebooting a node with guests that might not start again.
fn confirm_guests_staying_off(node: &v1::RolloutNode) -> Result<(), Stop> {
    let (name, ids) = (&node.name, guest_names(node, might_stay_off));
    let problem = format!("{ids} on {name} might not start again");
    if ids.is_empty() || terminal::confirm(&format!("{problem}. Go on?")) {
        return Ok(());
    }
    let remedy = "move or stop such guests, or set `onboot`";
    Err(Stop::new(DECLINED, format!("{problem}; {remedy}")))
}

fn print_lines(lines: &[String]) {
    print_to_stderr(&format!(
        "\n{}",
        terminal::wrap_all(lines, 4, terminal::width())
    ));
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn node(name: &str, guests: &[(&str, GuestFate)]) -> v1::RolloutNode {
        let guest = |&(id, fate): &(&str, GuestFate)| v1::RolloutGuest {
            id: id.to_owned(),
            label: id.to_owned(),
            fate: fate.into(),
            ..v1::RolloutGuest::default()
        };
        v1::RolloutNode {
            name: name.to_owned(),
            guests: guests.iter().map(guest).collect(),
            ..v1::RolloutNode::default()
        }
    }

    #[test]
    fn confirmation_lists_every_guest_that_stops() {
        let options = RunArgs {
            node: None,
            upgrade: Some("ssh {node} upgrade".to_owned()),
            reboot: "ssh {node} reboot".to_owned(),
            verify: None,
            evacuate: false,
            allow_warn: false,
            wait_s: 60,
            planned_s: 60,
            yes: false,
        };
        let guests = [
            ("vm:100", GuestFate::Migrates),
            ("vm:101", GuestFate::Restarts),
            ("ct:102", GuestFate::StaysOff),
            ("ct:103", GuestFate::Unspecified),
        ];
        let nodes = [&node("pve-01", &guests), &node("pve-02", &[])];
        expect![[r#"
            For pve-01, pve-02, one at a time, this runs:
              ssh {node} upgrade
              ssh {node} reboot
            It stops if WARN, NO-GO or UNKNOWN lasts. Run it again to continue.
            Guests of pve-01 that stop and start again: vm:101
            Guests of pve-01 that stop, and might stay off: ct:102, ct:103"#]]
        .assert_eq(&describe_run(&options, &nodes).join("\n"));
    }

    #[test]
    fn command_without_the_node_is_refused() {
        assert!(parse_node_command("systemctl reboot").is_err());
        assert!(parse_node_command("ssh {node} reboot").is_ok());
    }

    #[test]
    fn maintenance_that_can_be_in_use_is_not_taken_over() {
        use v1::Action::{Reboot, Upgrade};
        use v1::MaintenanceState::{Back, Granted, Settled, Unspecified, Withdrawn};
        let of = |action: v1::Action, state: v1::MaintenanceState, note: &str, why: &str| {
            let maintenance = v1::Maintenance {
                action: action.into(),
                state: state.into(),
                detail: note.to_owned(),
                reason: why.to_owned(),
                ..v1::Maintenance::default()
            };
            format!(
                "{:?}",
                Resumption::of(&maintenance, &maintenance_reason(1), false)
            )
        };
        let own = &maintenance_reason(1);
        assert_eq!(of(Upgrade, Granted, "", own), "Refuse");
        assert_eq!(of(Upgrade, Back, "", own), "Refuse");
        assert_eq!(of(Reboot, Granted, "", own), "Refuse");
        assert_eq!(of(Reboot, Unspecified, "Ctrl-C", own), "Refuse");
        assert_eq!(of(Reboot, Granted, "Ctrl-C", "new disk"), "Refuse");
        assert_eq!(of(Reboot, Granted, "Ctrl-C", own), "Repeat");
        assert_eq!(of(Upgrade, Granted, "Ctrl-C", own), "Wait(Upgrade)");
        assert_eq!(of(Upgrade, Back, "Ctrl-C", own), "Wait(Upgrade)");
        assert_eq!(of(Reboot, Back, "Ctrl-C", own), "Wait(Reboot)");
        assert_eq!(of(Reboot, Back, "", own), "Refuse");
        assert_eq!(of(Reboot, Settled, "", own), "Refuse");
        assert_eq!(of(Upgrade, Withdrawn, "pve-03 is down", own), "Refuse");

        let evacuation = &evacuation_reason(own);
        assert_eq!(of(Upgrade, Granted, "", evacuation), "Refuse");
        assert_eq!(of(Upgrade, Granted, "Ctrl-C", evacuation), "Repeat");
        assert_eq!(of(Upgrade, Back, "Ctrl-C", evacuation), "Refuse");
    }

    #[test]
    fn only_own_maintenance_is_taken_over_after_a_kill() {
        for (why, expected) in [
            (evacuation_reason(&maintenance_reason(1)), "Repeat"),
            ("new disk".to_owned(), "Refuse"),
        ] {
            let maintenance = v1::Maintenance {
                state: v1::MaintenanceState::Granted.into(),
                reason: why,
                ..v1::Maintenance::default()
            };
            let resumption = Resumption::of(&maintenance, &maintenance_reason(1), true);
            assert_eq!(format!("{resumption:?}"), expected);
        }
    }
}
