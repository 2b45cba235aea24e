//! `quorate rollout run`: empties, upgrades, reboots and restores one node after the other.
//!
//! A run can be interrupted anywhere, so it keeps no state of its own: the collector's rollout and
//! maintenance say where to continue, and the evacuation stores what it has to undo. Upgrade and reboot
//! are two maintenances. So the node must be healthy after its upgrade, and the reboot gets a full
//! verdict on what the upgrade has installed.

mod evacuate;
mod retry;
mod update;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::name::list::listed;
use facts::shell;
use facts::text::error_chain;
use judge::check::ReasonKind;
use proto::v1::{self, GuestFate, RolloutNodeState as State};
use views::convert::ReasonExt as _;

use super::evacuation::Evacuation;
use super::login::Ssh;
use super::upgrade::Simulation;
use super::{Args, own_host, plan};
use crate::client::{ChecksClient, Client, ClientError};
use crate::command::action::ActionArg;
use crate::command::maintenance::parse_duration_s;
use crate::command::maintenance::run::{
    self, GuardOutcome, HELD, Job, NOT_BACK, NOT_KNOWN, POLL_INTERVAL, Session, Tolerance,
    print_status, print_to_stderr,
};
use crate::render::terminal;
use crate::{exit, outcome, ssh};
use retry::Retry;

const PLACEHOLDER: &str = "{node}";
/// The exit code if only the collector's node is left.
const COLLECTOR_LEFT: u8 = 1;
/// The exit code if the operator said no, or somebody closed the rollout.
const DECLINED: u8 = 2;
/// The time in which the rollout must count a node as done after its maintenance.
const GRACE: Duration = Duration::from_secs(60);

/// Move the guests away, upgrade, reboot if needed, and go on with the next node
///
/// It simulates the upgrade on all nodes, shows the plan and asks. Run it again to continue after a stop or
/// Ctrl-C. Run it as root on the collector, or with an operator's file. It logs in to the nodes as root.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate rollout run
  quorate rollout run --upgrade 'ansible-playbook upgrade.yml -l {node}'
  quorate rollout run pve-03 --no-upgrade --for 8h --reboot 'ssh {node} poweroff'

Exit codes:
   0  no node is left
   1  only the collector's node is left
   2  not confirmed, or the rollout was closed meanwhile
  64  wrong usage
  66  WARN, 67 NO-GO, 68 UNKNOWN, 69 another maintenance is open
  70  a node is not back, healthy and updated in time; or this was interrupted
  71  --verify failed, 72 the upgrade failed, 73 a guest's move failed
  74  the simulated upgrade is not safe")]
pub(super) struct RunArgs {
    /// Only these nodes [default: all that need it]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Upgrade {node} with your own command, and simulate nothing; it can be repeated after a stop
    #[arg(long, value_name = "COMMAND", value_parser = parse_node_command)]
    upgrade: Option<String>,
    /// Only reboot the named nodes, for example for hardware work
    #[arg(long, conflicts_with = "upgrade", requires = "nodes")]
    no_upgrade: bool,
    /// Reboot every {node} with your own command, also without a new kernel
    #[arg(long, value_name = "COMMAND", value_parser = parse_node_command)]
    reboot: Option<String>,
    /// Your test of each finished node; the next one waits until it succeeds
    #[arg(long, value_name = "COMMAND")]
    verify: Option<String>,
    /// Leave the guests where they are, and do not set Ceph's noout
    #[arg(long)]
    no_evacuate: bool,
    /// Go on after WARN
    #[arg(long)]
    allow_warn: bool,
    /// How long to wait for WARN, NO-GO or UNKNOWN to pass, before each step
    #[arg(long = "wait", value_name = "TIME", default_value = "10m", value_parser = parse_duration_s)]
    wait_s: u32,
    /// How long to wait for a node after each command
    #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = parse_duration_s)]
    planned_s: u32,
    /// Do not ask at the start; it still asks before it stops a guest that cannot move
    #[arg(long)]
    yes: bool,
}

impl RunArgs {
    fn uses_apt(&self) -> bool {
        self.upgrade.is_none() && !self.no_upgrade
    }

    fn always_reboots(&self) -> bool {
        self.reboot.is_some() || self.no_upgrade
    }

    /// The time that a node gets for one step, from `--for`.
    fn time_limit(&self) -> Duration {
        Duration::from_secs(self.planned_s.into())
    }

    fn logs_in(&self) -> bool {
        self.uses_apt() || self.reboot.is_none() || !self.no_evacuate
    }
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
    options: &'a RunArgs,
    client: Client,
    session: Session,
    login: Ssh,
    /// With `--no-evacuate` it loads no record, so it has nothing to restore.
    evacuation: Evacuation,
    /// Empty until this run has simulated the upgrade.
    simulations: RefCell<BTreeMap<NodeName, Simulation>>,
    /// The node that runs this command, itself or in a guest, when the plan is confirmed.
    own_host: RefCell<Option<String>>,
    /// The guests that a person has allowed to stay on an evacuated node.
    agreed_stops: RefCell<BTreeSet<String>>,
}

impl<'a> Runner<'a> {
    fn new(args: &Args, options: &'a RunArgs) -> Result<Self, Stop> {
        let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
        if client.is_via_agent() {
            let why = "root on a node can reserve only that node. Run this as root on the collector. Or run \
                       `quorate-collector add operator NAME --out FILE` there, and pass that file with --identity";
            return Err(Stop::new(exit::USAGE, why));
        }

        let session = Session::open(&args.client_args, &args.cluster.name, args.output.json)?;
        let evacuation = Evacuation::new(session.leftovers.clone(), options.time_limit());
        Ok(Self {
            options,
            client,
            session,
            login: Ssh::default(),
            evacuation,
            simulations: RefCell::default(),
            own_host: RefCell::default(),
            agreed_stops: RefCell::default(),
        })
    }

    /// Returns the closing sentence when no node is left.
    fn run(&self) -> Result<String, Stop> {
        let before = self.client.watch_rollout()?;
        let mut names = Vec::new();
        for node in &before.nodes {
            names.push(parse_node_name(&node.name)?);
        }
        let mut named = self.options.nodes.iter();
        if let Some(name) = named.find(|name| !names.iter().any(|it| it.as_str() == *name)) {
            let all = listed(BTreeSet::from_iter(&names));
            let why = format!("the cluster has no node {name}; its nodes are {all}");
            return Err(Stop::new(exit::USAGE, why));
        }
        if self.options.logs_in() && !self.options.yes {
            confirm_logins(&names)?;
        }
        if let Some(sentence) = self.recover_earlier_evacuation(&before, &names)? {
            return Ok(sentence);
        }

        // A node that an earlier run has left can be down, or its dpkg busy. That is finished first.
        if pending_nodes(&before).all(|node| node.state() == State::Waiting) {
            self.simulate(&before)?;
        }

        let is_opened_early = self.open_for_named_nodes()?;
        let plan = self.client.plan_rollout()?;
        let named = &self.options.nodes;
        if plan.state() == v1::RolloutState::Open
            && !named.is_empty()
            && !self.has_named_nodes(&plan)
        {
            let why = "one with other nodes is open; finish it, or run `quorate rollout cancel`";
            return Err(Stop::new(HELD, why));
        }
        if !named.is_empty() && plan.state() != v1::RolloutState::Open {
            let names = listed(named);
            return Ok(format!(
                "no update waits on {names}; --no-upgrade only reboots"
            ));
        }

        let confirmed = Vec::from_iter(pending_nodes(&plan).map(|node| node.name.clone()));
        if confirmed.is_empty() {
            return Ok(plan.summary);
        }
        let answer = self.confirm_plan(&plan);
        if answer.is_err() && is_opened_early && self.client.watch_rollout()?.number == plan.number
        {
            self.change_rollout(v1::RolloutChange::Cancel, Vec::new(), "not confirmed")?;
        }
        answer?;

        let number = self.open_rollout(&plan, confirmed.clone())?;
        self.update_nodes(&plan, number, &confirmed)
    }

    /// Whether the open rollout has no other nodes left than the named ones, and lacks none that has work.
    fn has_named_nodes(&self, rollout: &v1::Rollout) -> bool {
        let named = &self.options.nodes;
        let is_lacking = |node: &v1::RolloutNode| {
            let has_work = self.options.always_reboots() || node.updates() > 0 || node.needs_reboot;
            named.contains(&node.name) && node.state() == State::UpToDate && has_work
        };
        pending_nodes(rollout).all(|node| named.contains(&node.name))
            && !rollout.nodes.iter().any(is_lacking)
    }

    /// Opens a rollout of the nodes that the operator has named, because only an open one has a plan for
    /// just those. Returns whether it did.
    fn open_for_named_nodes(&self) -> Result<bool, Stop> {
        let plan = self.client.watch_rollout()?;
        let mut nodes = self.options.nodes.clone();
        nodes.retain(|name| self.options.always_reboots() || is_pending(&plan, name));
        if nodes.is_empty() || plan.state() == v1::RolloutState::Open {
            return Ok(false);
        }
        self.open_rollout(&plan, nodes)?;
        Ok(true)
    }

    /// Takes one node after the other, until the rollout `number` is closed.
    fn update_nodes(
        &self,
        plan: &v1::Rollout,
        number: u64,
        confirmed: &[String],
    ) -> Result<String, Stop> {
        let mut left = BTreeSet::from_iter(confirmed.iter().cloned());
        loop {
            let rollout = self.client.watch_rollout()?;
            let next = self.next_node(&rollout);
            let Some(node) = next.filter(|_| rollout.number == number) else {
                self.restore_if_finished(&rollout)?;
                return end_after_close(&rollout, &left);
            };
            left.retain(|name| is_pending(&rollout, name));

            // Finish what was begun before the next node starts.
            let maintenances = self.client.list_maintenances()?.maintenances;
            if let Some(maintenance) = maintenances.iter().find(|it| it.is_held()) {
                left.retain(|name| !maintenance.nodes.contains(name));
                self.resume_maintenance(plan, number, maintenance)?;
                continue;
            }
            if self.restore_if_finished(&rollout)? {
                continue;
            }

            if !confirmed.contains(&node.name) {
                let why = format!("{} was not confirmed; run this again", node.name);
                return Err(Stop::new(DECLINED, why));
            }
            // A node comes a second time, to get its guests back.
            if left.remove(&node.name) {
                print_progress(&rollout, &node.name);
            }
            self.update_node(&rollout, node)?;
        }
    }

    /// Shows the plan and asks the operator.
    fn confirm_plan(&self, rollout: &v1::Rollout) -> Result<(), Stop> {
        let nodes = Vec::from_iter(pending_nodes(rollout));
        for node in &nodes {
            if own_host::runs_on_node(&self.client, &node.name)? {
                self.own_host.replace(Some(node.name.clone()));
            }
        }

        let reboots = nodes.iter().filter(|node| self.expects_reboot(node));
        let reboots = Vec::from_iter(reboots.map(|node| node.name.as_str()));
        let mut lines = describe_run(self.options, &nodes, &reboots);
        lines.extend(self.describe_removals());
        if let Some(name) = &*self.own_host.borrow() {
            lines.push(format!("{name} hosts this command, and comes last."));
        }

        // A GO says what happens to guests that nobody moves, which would contradict the plan.
        let mut shown = rollout.clone();
        shown.verdict.take_if(|it| it.answer() == v1::Answer::Go);
        print_to_stderr(&plan::render(&shown, terminal::width()));
        print_lines(&lines);

        if !self.options.yes {
            if !terminal::confirm("Start?") {
                return Err(Stop::new(DECLINED, "it was not confirmed"));
            }
            for node in nodes.iter().filter(|node| self.expects_reboot(node)) {
                let staying = node.guests.iter().filter(|guest| !guest.can_move);
                let mut agreed = self.agreed_stops.borrow_mut();
                agreed.extend(staying.map(|guest| guest.id.clone()));
            }
        }
        self.allow_shown_restarts(&nodes)
    }

    /// Opens a rollout of these nodes unless one is open, and returns its number.
    fn open_rollout(&self, rollout: &v1::Rollout, nodes: Vec<String>) -> Result<u64, Stop> {
        let is_open = rollout.state() == v1::RolloutState::Open;
        if is_open && self.client.watch_rollout()?.number != rollout.number {
            return Err(Stop::new(DECLINED, "it was closed meanwhile"));
        }

        // An open rollout keeps its nodes, and only learns that they must reboot.
        if !is_open {
            self.change_rollout(v1::RolloutChange::Start, nodes, "updates")?;
        } else if self.options.always_reboots() {
            self.change_rollout(v1::RolloutChange::Start, Vec::new(), "updates")?;
        }

        match self.client.watch_rollout()?.number {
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
        let request = v1::ChangeRolloutRequest {
            cluster: self.client.cluster.clone(),
            change: change.into(),
            nodes,
            reason: reason.to_owned(),
            must_reboot: self.options.always_reboots(),
        };
        let response = self.client.call(ChecksClient::change_rollout, &request)?;
        let result = response.outcome.unwrap_or_default();
        if !result.is_done() {
            print_to_stderr(&outcome::render(&result, terminal::width()));
            return Err(Stop::new(HELD, "the collector refused"));
        }
        Ok(())
    }

    /// Chooses a node with unfinished work, or else the next one. A node that would take this command or
    /// the collector down comes last.
    fn next_node<'r>(&self, rollout: &'r v1::Rollout) -> Option<&'r v1::RolloutNode> {
        let own_host = self.own_host.borrow();
        pending_nodes(rollout).min_by_key(|node| {
            (
                !self.is_evacuated(&node.name),
                node.state() == State::Waiting,
                node.hosts_collector,
                own_host.as_ref() == Some(&node.name),
            )
        })
    }

    /// Takes a node from its present state to the next.
    fn update_node(&self, rollout: &v1::Rollout, node: &v1::RolloutNode) -> Result<(), Stop> {
        let (number, name) = (rollout.number, parse_node_name(&node.name)?);
        match node.state() {
            State::Waiting => {
                stop_at_collector(node)?;
                self.simulate_if_put_off(rollout)?;
                if !self.options.no_evacuate {
                    self.evacuate(number, &name)?;
                }
                self.upgrade_and_reboot(number, &name)?;
                return self.wait_until_done(number, &name, GRACE);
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
        self.wait_until_done(number, &name, Duration::ZERO)
    }

    /// Calls `begin` when a verdict allows the job, or after `--wait`. It gets its own verdict.
    fn once_allowed<T>(
        &self,
        number: u64,
        node: &NodeName,
        job: &Job,
        begin: impl Fn() -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        let obstacle = || {
            let obstacle = self.session.obstacle(job);
            self.ensure_pending(number, node)?;
            Ok(obstacle)
        };
        Retry::new(self.options.wait_s).run(obstacle, begin)
    }

    /// Stops the run unless `node` is still pending in the rollout `number`. Another operator can
    /// cancel or skip at any time.
    fn ensure_pending(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        let rollout = self.client.watch_rollout()?;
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
        // The name goes into `--verify`.
        let is_planned = |name: &&String| plan.nodes.iter().any(|node| node.name == **name);
        let Some(name) = maintenance.nodes.first().filter(is_planned) else {
            return Err(self.stop_for_open_maintenance(maintenance));
        };

        let node = parse_node_name(name)?;
        let is_orphaned = self.evacuation.is_orphaned(&node);

        match Resumption::of(maintenance, &maintenance_reason(number), is_orphaned) {
            Resumption::Wait(action) => {
                if matches!(action, ActionArg::Upgrade) {
                    self.wait_for_earlier_upgrade(&node)?;
                }
                let job = self.job(number, &node, action);
                require_finished(self.session.resume(&job, maintenance))?;
                if matches!(action, ActionArg::Reboot) {
                    self.leave_updates(&node)?;
                }
                Ok(())
            }
            Resumption::Repeat => {
                let job = self.job(number, &node, ActionArg::Reboot);
                if !self.session.abandon(&job) {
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
            "a maintenance is still open: {}. `quorate maintenance` shows its progress. If \
             nobody works on it, end it with `quorate maintenance end`, if need be with `--force`{untested}",
            maintenance.sentence
        );
        Stop::new(HELD, why)
    }

    /// Describes the upgrade or the reboot of `node` in the rollout `number`.
    fn job(&self, number: u64, node: &NodeName, action: ActionArg) -> Job {
        let options = self.options;
        Job {
            node: node.to_string(),
            action,
            reason: maintenance_reason(number),
            planned_s: options.planned_s,
            tolerance: match options.allow_warn {
                true => Tolerance::Warn,
                false => Tolerance::Go,
            },
            verify: options.verify.as_ref().map(|command| fill(command, node)),
            reboot_can_follow: matches!(action, ActionArg::Upgrade),
            is_own_host: false,
        }
    }

    /// Waits until the node is done or waits for its guests, and stops the run after a timeout. A node that
    /// waits for its update ends the wait if `grace` is zero, and otherwise has that long.
    fn wait_until_done(&self, number: u64, name: &NodeName, grace: Duration) -> Result<(), Stop> {
        let name = name.as_str();
        let (begun, mut printed) = (Instant::now(), String::new());
        loop {
            let rollout = self.client.watch_rollout()?;
            let is_open = rollout.number == number;
            let Some(node) = pending_nodes(&rollout).find(|node| is_open && node.name == name)
            else {
                return Ok(());
            };

            let limit = match node.state() {
                State::Waiting if grace.is_zero() => return Ok(()),
                State::Empty => return Ok(()),
                State::Waiting => grace,
                _ => self.options.time_limit(),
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

fn fill(command: &str, node: &NodeName) -> String {
    command.replace(PLACEHOLDER, node.as_str())
}

/// Stops at a node whose verdict refuses because it hosts the collector, or might. No wait would change
/// that.
fn stop_at_collector(node: &v1::RolloutNode) -> Result<(), Stop> {
    let mut obstacles = node.obstacles.iter();
    let Some(reason) = obstacles.find(|reason| reason.is(ReasonKind::CollectorHere)) else {
        return Ok(());
    };

    let name = &node.name;
    if reason.answer() == v1::Answer::Unknown {
        let step = reason.step_line();
        let why = format!("{name} might host the collector. {step} After that, run this again");
        return Err(Stop::new(COLLECTOR_LEFT, why));
    }

    let mut why = format!("{name} hosts the collector. Move that to an updated node");
    if let Some(problem) = reason.problem {
        let accept = shell!("quorate mute {} --accept --for 1d", problem);
        why += &format!(", or do without alerts during the reboot: `{accept}`");
    }
    Err(Stop::new(COLLECTOR_LEFT, why + ". Then run this again"))
}

/// Asks before the first login to hosts that only the collector has named. That login comes before
/// the plan is shown.
fn confirm_logins(names: &[NodeName]) -> Result<(), Stop> {
    let members = ssh::cluster_nodes().unwrap_or_default();
    let is_own_cluster = names
        .iter()
        .all(|name| members.iter().any(|member| member.name == *name));

    let names = listed(BTreeSet::from_iter(names));
    if is_own_cluster || terminal::confirm(&format!("Log in as root to {names}, to make the plan?"))
    {
        return Ok(());
    }
    Err(Stop::new(DECLINED, "it was not confirmed"))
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

fn require_finished(mut outcome: GuardOutcome) -> Result<(), Stop> {
    if outcome.is_finished {
        return Ok(());
    }
    if !outcome.is_refusal() {
        outcome.sentence += ". After the repair, run this again";
    }
    Err(Stop(Box::new(outcome)))
}

/// Ends a run whose rollout is no longer open. `left` are the nodes that it has not got to.
fn end_after_close(rollout: &v1::Rollout, left: &BTreeSet<String>) -> Result<String, Stop> {
    if left.is_empty() {
        return Ok(rollout.previous.clone());
    }
    let why = format!("it was closed before this run got to {}", listed(left));
    Err(Stop::new(DECLINED, why))
}

/// Describes what the run does to these nodes, with every guest that stops. `reboots` are the nodes that
/// are expected to reboot.
fn describe_run(options: &RunArgs, nodes: &[&v1::RolloutNode], reboots: &[&str]) -> Vec<String> {
    let mut steps = Vec::new();
    if !options.no_evacuate {
        steps.push("moves the guests away".to_owned());
    }
    match &options.upgrade {
        Some(command) => steps.push(format!("runs {command}")),
        None if options.no_upgrade => {}
        None => {
            steps.push("runs apt-get dist-upgrade, and keeps files that you have edited".to_owned())
        }
    }
    steps.push(match (&options.reboot, reboots) {
        (Some(command), _) => format!("runs {command}"),
        (None, _) if options.no_upgrade => "reboots".to_owned(),
        (None, []) => "reboots for a new kernel or microcode: none is expected".to_owned(),
        (None, _) => format!("reboots for a new kernel or microcode: {}", listed(reboots)),
    });
    steps.extend(
        options
            .verify
            .iter()
            .map(|command| format!("runs {command}")),
    );
    if !options.no_evacuate {
        steps.push("moves the guests back, once the node is healthy".to_owned());
    }

    let names = listed(nodes.iter().map(|node| &node.name));
    let mut lines = vec![format!("It takes {names}, one at a time, and")];
    for (number, step) in (1..).zip(steps) {
        lines.push(format!("  {number}. {step}"));
    }
    let stops = match options.allow_warn {
        true => "It goes on after WARN, and stops if NO-GO or UNKNOWN lasts.",
        false => "It stops if WARN, NO-GO or UNKNOWN lasts.",
    };
    lines.push(format!("{stops} Run it again to continue."));

    if !options.no_evacuate {
        lines.extend(evacuate::describe(nodes, reboots));
        return lines;
    }

    for node in nodes
        .iter()
        .filter(|node| reboots.contains(&node.name.as_str()))
    {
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
            nodes: Vec::new(),
            upgrade: Some("ssh {node} upgrade".to_owned()),
            no_upgrade: false,
            reboot: Some("ssh {node} reboot".to_owned()),
            verify: None,
            no_evacuate: true,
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
            It takes pve-01, pve-02, one at a time, and
              1. runs ssh {node} upgrade
              2. runs ssh {node} reboot
            It stops if WARN, NO-GO or UNKNOWN lasts. Run it again to continue.
            Guests of pve-01 that stop and start again: vm:101
            Guests of pve-01 that stop, and might stay off: ct:102, ct:103"#]]
        .assert_eq(&describe_run(&options, &nodes, &["pve-01", "pve-02"]).join("\n"));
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

    #[test]
    fn stop_at_the_collector_says_how_sure_its_place_is() {
        let sentence = |answer: v1::Answer| {
            let mut node = node("pve-01", &[]);
            node.obstacles.push(v1::Reason {
                kind: ReasonKind::CollectorHere.name().to_owned(),
                answer: answer.into(),
                step: "Say where it runs.".to_owned(),
                ..v1::Reason::default()
            });
            stop_at_collector(&node).unwrap_err().0.sentence
        };

        assert!(sentence(v1::Answer::NoGo).starts_with("pve-01 hosts the collector. Move"));
        assert!(sentence(v1::Answer::Unknown).starts_with("pve-01 might host the collector. Say"));
    }
}
