//! The parts of `quorate rollout run` that upgrade and reboot a node.

use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::name::list::{group_by_words, listed};
use facts::text::error_chain;
use proto::v1::{self, RolloutNodeState as State};

use super::{
    DECLINED, Runner, Stop, confirm_guests_staying_off, fill, parse_node_name, pending_nodes,
    print_lines, require_finished,
};
use crate::command::action::ActionArg;
use crate::command::maintenance::run::{NOT_BACK, NOT_KNOWN, POLL_INTERVAL, print_status};
use crate::command::rollout::own_host;
use crate::command::rollout::upgrade::{self, Lists, UpgradeError};
use crate::exit;
use crate::render::terminal;

const UNSAFE_UPGRADE: u8 = 74;
/// The time that the agents get to report new lists of updates. A package that apt keeps back is in the
/// list but not in the simulation, so the two need not come to agree.
const REPORTED_WITHIN: Duration = Duration::from_secs(20);

impl Runner<'_> {
    /// Refreshes the lists of packages and simulates the upgrade on all nodes that take part. Finished
    /// nodes count too, so that the others get what they got.
    pub(super) fn simulate(&self, rollout: &v1::Rollout) -> Result<(), Stop> {
        if !self.options.uses_apt() {
            return Ok(());
        }

        let (named, mut nodes) = (&self.options.nodes, Vec::new());
        for node in &rollout.nodes {
            if node.state() != State::Skipped && (named.is_empty() || named.contains(&node.name)) {
                nodes.push(parse_node_name(&node.name)?);
            }
        }
        nodes.sort();

        print_status("fetching the lists of packages, and simulating the upgrade");
        let simulations = upgrade::simulate(&self.login, &nodes, Lists::Refresh);
        self.simulations
            .replace(simulations.map_err(|lines| refuse(&lines))?);

        self.wait_for_lists()
    }

    /// Simulates the upgrade if unfinished work came first. The confirmed plan then showed no removals, so
    /// they get a question of their own.
    pub(super) fn simulate_if_put_off(&self, rollout: &v1::Rollout) -> Result<(), Stop> {
        if !self.simulations.borrow().is_empty() {
            return Ok(());
        }
        self.simulate(rollout)?;

        let removals = self.describe_removals();
        if !removals.is_empty() {
            print_lines(&removals);
            if !self.options.yes && !terminal::confirm("Go on?") {
                return Err(Stop::new(DECLINED, "it was not confirmed"));
            }
        }
        Ok(())
    }

    /// Waits until the collector, which makes the plan, knows which nodes have updates.
    fn wait_for_lists(&self) -> Result<(), Stop> {
        let begun = Instant::now();
        loop {
            let rollout = self.client.watch_rollout()?;
            let (mut is_current, mut overlooked) = (true, Vec::new());
            for (name, simulation) in self.simulations.borrow().iter() {
                let node = rollout.nodes.iter().find(|it| it.name == name.as_str());
                let is_listed = node.and_then(|node| node.updates).map(|count| count > 0);
                let has_updates = simulation.package_count() > 0;
                is_current &= is_listed == Some(has_updates);
                if has_updates && is_listed == Some(false) {
                    overlooked.push(name.clone());
                }
            }

            let is_late = begun.elapsed() > REPORTED_WITHIN;
            if is_current || (is_late && overlooked.is_empty()) {
                return Ok(());
            }
            if is_late {
                let names = listed(overlooked);
                let why = format!(
                    "Proxmox VE does not list the updates of {names}; run `pveupdate` there"
                );
                return Err(Stop::new(NOT_KNOWN, why));
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Whether the node may have to reboot, as far as that is known before its upgrade.
    pub(super) fn expects_reboot(&self, node: &v1::RolloutNode) -> bool {
        let simulations = self.simulations.borrow();
        let simulation = simulations
            .iter()
            .find(|(name, _)| name.as_str() == node.name);
        self.options.always_reboots()
            || node.needs_reboot
            || simulation.is_none_or(|(_, simulation)| simulation.brings_reboot())
    }

    /// Names the packages that the upgrade would remove. None of them is Proxmox's.
    pub(super) fn describe_removals(&self) -> Vec<String> {
        let mut removals = Vec::new();
        for (node, simulation) in self.simulations.borrow().iter() {
            if !simulation.removals.is_empty() {
                removals.push((node.to_string(), simulation.removals.join(", ")));
            }
        }
        let groups = group_by_words(&removals, |(node, packages)| (node, packages));
        let lines = groups.iter();
        lines
            .map(|group| format!("On {}, apt removes {}.", group.nodes, group.words))
            .collect()
    }

    pub(super) fn upgrade_and_reboot(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        if !self.options.no_upgrade {
            self.upgrade(number, node)?;
            // The facts now show whether the next boot brings anything new.
            self.wait_until_done(number, node, Duration::ZERO)?;
        }

        let rollout = self.client.watch_rollout()?;
        let planned = pending_nodes(&rollout).find(|it| it.name == node.as_str());
        match planned {
            Some(planned) if planned.needs_reboot => {
                self.ensure_pending(number, node)?;
                self.reboot(number, node, planned)
            }
            // An earlier run has rebooted it, or the upgrade has left work undone.
            Some(planned) if planned.state() == State::Waiting => self.leave_updates(node),
            _ => {
                print_status(&format!(
                    "{node} reports no new kernel or microcode, and is not rebooted"
                ));
                Ok(())
            }
        }
    }

    fn upgrade(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        print_status(&format!("upgrading {node}"));
        let job = self.job(number, node, ActionArg::Upgrade);
        self.once_allowed(number, node, &job, || {
            let Some(command) = &self.options.upgrade else {
                self.simulate_again(node)?;
                return require_finished(self.session.run(&job, || self.run_apt(node))?);
            };
            require_finished(self.session.run(&job, || self.run_own(command, node))?)
        })
    }

    /// Stops unless the upgrade is still the confirmed one. Hours can have passed, and Proxmox VE fetches
    /// new lists every night.
    fn simulate_again(&self, node: &NodeName) -> Result<(), Stop> {
        let now = upgrade::simulate(&self.login, std::slice::from_ref(node), Lists::Keep);
        let now = now.map_err(|lines| refuse(&lines))?;
        if let (Some(now), Some(confirmed)) = (now.get(node), self.simulations.borrow().get(node))
            && now.is_within(confirmed)
        {
            return Ok(());
        }

        let why =
            format!("{node} has other updates than the plan showed; run this again for a new one");
        Err(Stop::new(UNSAFE_UPGRADE, why))
    }

    fn run_own(&self, command: &str, node: &NodeName) -> u8 {
        self.session
            .run_command("sh", &["-c", &fill(command, node)])
    }

    /// Upgrades the node, and returns an exit code.
    fn run_apt(&self, node: &NodeName) -> u8 {
        match upgrade::install(&self.login, node, self.options.time_limit()) {
            Ok(kept) => {
                print_kept(node, &kept);
                0
            }
            Err(error) => {
                print_status(&format!("the upgrade of {node}: {}", error_chain(&error)));
                1
            }
        }
    }

    /// Waits for an upgrade that an earlier run has started. A node looks healthy while apt only
    /// downloads, so its maintenance would end too early. A failed upgrade is repeated later.
    pub(super) fn wait_for_earlier_upgrade(&self, node: &NodeName) -> Result<(), Stop> {
        if !self.options.uses_apt() {
            return Ok(());
        }

        match upgrade::wait(&self.login, node, self.options.time_limit()) {
            Ok(kept) => print_kept(node, &kept),
            Err(error @ UpgradeError::Unfinished) => {
                return Err(Stop::new(
                    NOT_BACK,
                    format!("the upgrade of {node}: {error}"),
                ));
            }
            Err(UpgradeError::Start(_) | UpgradeError::Failed(_)) => {}
        }
        Ok(())
    }

    fn reboot(&self, number: u64, node: &NodeName, planned: &v1::RolloutNode) -> Result<(), Stop> {
        let mut job = self.job(number, node, ActionArg::Reboot);
        // The guest with this command can have moved away since the plan.
        job.is_own_host = own_host::runs_on_node(&self.client, node.as_str())?;
        if job.is_own_host && job.verify.is_some() {
            let why =
                format!("--verify would go down with {node}; run this elsewhere, or without it");
            return Err(Stop::new(exit::USAGE, why));
        }
        if self.options.no_evacuate {
            confirm_guests_staying_off(planned)?;
        }

        print_status(&format!("rebooting {node}"));
        self.once_allowed(number, node, &job, || {
            self.confirm_remaining_guests(node)?;
            // That question can have been open for long.
            self.ensure_pending(number, node)?;
            require_finished(
                self.session
                    .run(&job, || self.run_reboot(node, job.is_own_host))?,
            )
        })?;
        self.leave_updates(node)
    }

    /// Asks the node to reboot, and returns an exit code.
    fn run_reboot(&self, node: &NodeName, is_own_host: bool) -> u8 {
        if is_own_host && !self.options.no_evacuate {
            print_status(&format!(
                "this goes down with {node}; run it again afterwards, to bring the guests back"
            ));
        }
        if let Some(command) = &self.options.reboot {
            return self.run_own(command, node);
        }

        let Err(error) = upgrade::reboot(&self.login, node) else {
            return 0;
        };
        print_status(&format!("{node}: {}", error_chain(&error)));
        1
    }

    /// Skips a node that is back, and was not meant to get its updates. It would never count as done.
    pub(super) fn leave_updates(&self, name: &NodeName) -> Result<(), Stop> {
        if !self.options.no_upgrade {
            return Ok(());
        }

        let rollout = self.client.watch_rollout()?;
        if pending_nodes(&rollout).any(|node| node.name == name.as_str() && node.updates() > 0) {
            let why = "it is back, and its updates still wait";
            self.change_rollout(v1::RolloutChange::Skip, vec![name.to_string()], why)?;
        }
        Ok(())
    }
}

fn print_kept(node: &NodeName, files: &[String]) {
    for file in files {
        print_status(&format!(
            "{node} keeps a file that you have edited; compare it with {file}"
        ));
    }
}

fn refuse(lines: &[String]) -> Stop {
    print_lines(lines);
    Stop::new(UNSAFE_UPGRADE, "the upgrade is not safe, and has not begun")
}
