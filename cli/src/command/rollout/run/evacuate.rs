//! The parts of `quorate rollout run` that move the guests away and back.
//!
//! The evacuation is a maintenance of its own. So nothing moves without a verdict, and the upgrade and
//! the reboot get new verdicts on the empty node.

use facts::name::NodeName;
use facts::text::error_chain;
use proto::v1::{self, RolloutNodeState as State};

use super::{
    DECLINED, Runner, Stop, evacuation_reason, is_pending, maintenance_reason, parse_node_name,
    pending_nodes, print_lines,
};
use crate::client::{ChecksClient, ClientError};
use crate::command::action::ActionArg;
use crate::command::maintenance::run::{HELD, NOT_BACK, NOT_KNOWN, Tolerance, print_status};
use crate::command::rollout::evacuation::{Evacuation, EvacuationError, GuestId, Observer, Step};
use crate::exit;
use crate::render::terminal;

const EVACUATION_FAILED: u8 = 73;

impl From<EvacuationError> for Stop {
    fn from(error: EvacuationError) -> Self {
        Self::new(EVACUATION_FAILED, error_chain(&error))
    }
}

impl Observer for Runner<'_> {
    fn is_answered(&self, guest: GuestId, node: &NodeName) -> bool {
        let arrival = self.fetch_arrival(node.as_str(), &[guest]);
        arrival.is_ok_and(|arrival| !arrival.answered_guests.is_empty())
    }
}

impl Runner<'_> {
    fn fetch_arrival(&self, node: &str, guests: &[GuestId]) -> Result<v1::Arrival, ClientError> {
        let request = v1::GetRolloutRequest {
            cluster: self.client.cluster.clone(),
            is_watch: true,
            arrival_node: node.to_owned(),
            arriving_guests: guests.iter().map(ToString::to_string).collect(),
        };
        let rollout = self.client.call(ChecksClient::get_rollout, &request)?;
        Ok(rollout.arrival.unwrap_or_default())
    }

    /// Loads the evacuation that an earlier run has left, and offers to undo it unless its rollout
    /// goes on. Returns the closing sentence if no work remains.
    pub(super) fn recover_earlier_evacuation(
        &self,
        plan: &v1::Rollout,
        names: &[NodeName],
    ) -> Result<Option<String>, Stop> {
        if self.options.no_evacuate {
            return Ok(None);
        }

        if let Err(error) = self.evacuation.load_record(names) {
            let why = format!(
                "{}. `ssh root@NODE` must work from here, without a question",
                error_chain(&error)
            );
            return Err(Stop::new(EVACUATION_FAILED, why));
        }

        let Some(node) = self.evacuation.evacuated_node() else {
            return Ok(None);
        };
        print_status(&format!("an earlier run has not restored {node}"));
        let has_work = pending_nodes(plan).next().is_some();
        let is_open = plan.state() == v1::RolloutState::Open;
        let is_skipped = node_has_state(plan, node.as_str(), State::Skipped);
        if has_work && is_open && self.evacuation.belongs_to_rollout(plan.number) && !is_skipped {
            return Ok(None);
        }

        // The record can be weeks old, so `--yes` is not enough.
        print_lines(&self.session.leftovers.get());
        let question = format!(
            "Is {node} healthy, and is all of that to be undone now? Containers restart when they move."
        );
        if !terminal::confirm(&question) {
            return Err(Stop::new(DECLINED, "it was not confirmed"));
        }
        self.undo_evacuation(plan, node.as_str())?;

        if has_work && is_open {
            return Ok(None);
        }
        if has_work {
            let why =
                format!("{node} is restored, and no rollout is open; run this again for a new one");
            return Err(Stop::new(DECLINED, why));
        }
        Ok(Some(format!("{node} is restored; {}", plan.summary)))
    }

    /// Allows the restarts that the plan has shown for these nodes.
    pub(super) fn allow_shown_restarts(&self, nodes: &[&v1::RolloutNode]) -> Result<(), Stop> {
        for node in nodes {
            let name = parse_node_name(&node.name)?;
            for guest in moving_guests(node) {
                self.evacuation.allow_restart(&name, guest);
            }
        }
        Ok(())
    }

    pub(super) fn is_evacuated(&self, name: &str) -> bool {
        let node = self.evacuation.evacuated_node();
        node.is_some_and(|node| node.as_str() == name)
    }

    /// Reserves the node, moves its guests away, and ends that maintenance again.
    pub(super) fn evacuate(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        self.evacuation.wait_for_earlier_moves(node)?;

        print_status(&format!("evacuating {node}"));
        let action = match self.options.no_upgrade {
            true => ActionArg::Reboot,
            false => ActionArg::Upgrade,
        };
        let mut job = self.job(number, node, action);
        job.reason = evacuation_reason(&job.reason);
        let guests = self.fetch_rollout_node(node)?.guests;
        if !self.options.allow_warn && guests.iter().any(|guest| !guest.tries.is_empty()) {
            job.tolerance = Tolerance::UnprovenNetworks;
        }
        self.once_allowed(number, node, &job, || {
            let outcome = self.session.reserve(&job)?;
            match outcome.is_reserved {
                true => Ok(()),
                false => Err(Stop(Box::new(outcome))),
            }
        })?;

        self.session.set_activity("it moved the guests away");
        let result = self.empty_node(number, node);
        let has_ended = self.session.abandon(&job);
        result?;

        if !has_ended {
            let why = format!("the maintenance of {node} did not end; see `quorate maintenance`");
            return Err(Stop::new(HELD, why));
        }
        Ok(())
    }

    /// Performs the steps of the evacuation. Before each, it checks that the node is still pending
    /// and reserved.
    fn empty_node(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        let planned = self.fetch_rollout_node(node)?;
        let steps = evacuation_steps(&planned, &self.evacuation.nodes())?;
        if self.expects_reboot(&planned) {
            self.confirm_guest_stops(node, planned.guests.iter().filter(|guest| !guest.can_move))?;
        }
        for guest in moving_guests(&planned) {
            confirm_restart(&self.evacuation, node, guest)?;
        }

        let first_back = planned.guests.iter().filter(|guest| guest.returns_first);
        let first_back = Vec::from_iter(first_back.filter_map(|guest| GuestId::parse(&guest.id)));
        self.change_rollout(
            v1::RolloutChange::Evacuate,
            vec![node.to_string()],
            "evacuation",
        )?;
        self.evacuation.begin(node, number, &first_back)?;
        for step in &steps {
            loop {
                self.ensure_pending(number, node)?;
                self.ensure_reserved(number, node)?;
                match self.evacuation.perform(node, step, self) {
                    // HA can have a container that the collector did not list.
                    Err(EvacuationError::UnconfirmedRestart { guest }) => {
                        confirm_restart(&self.evacuation, node, guest)?;
                    }
                    result => break result?,
                }
            }
        }
        Ok(())
    }

    fn fetch_rollout_node(&self, name: &NodeName) -> Result<v1::RolloutNode, Stop> {
        let mut nodes = self.client.watch_rollout()?.nodes.into_iter();
        let node = nodes.find(|node| node.name == name.as_str());
        node.ok_or_else(|| Stop::new(NOT_KNOWN, format!("{name} has left the cluster")))
    }

    /// Stops the run if the evacuation's maintenance is gone. The collector withdraws it if another node
    /// goes down.
    fn ensure_reserved(&self, number: u64, node: &NodeName) -> Result<(), Stop> {
        let own_reason = evacuation_reason(&maintenance_reason(number));
        for maintenance in self.client.list_maintenances()?.maintenances {
            if maintenance.reason == own_reason
                && maintenance.state() == v1::MaintenanceState::Granted
            {
                return Ok(());
            }
        }

        let why = format!("{node} is no longer reserved; see `quorate maintenance`");
        Err(Stop::new(HELD, why))
    }

    /// Asks before the reboot stops a guest that has started or arrived since the evacuation.
    pub(super) fn confirm_remaining_guests(&self, node: &NodeName) -> Result<(), Stop> {
        if self.options.no_evacuate {
            return Ok(());
        }

        let list = self.evacuation.guests(node)?;
        let mut guests = self.fetch_rollout_node(node)?.guests;
        guests.retain(|guest| {
            GuestId::parse(&guest.id).is_none_or(|id| list.node_of(id) == Some(node))
        });
        self.confirm_guest_stops(node, guests.iter())
    }

    /// Asks about the guests whose stop no person has agreed to yet.
    fn confirm_guest_stops<'g>(
        &self,
        node: &NodeName,
        guests: impl Iterator<Item = &'g v1::RolloutGuest>,
    ) -> Result<(), Stop> {
        let mut agreed = self.agreed_stops.borrow_mut();
        let guests = Vec::from_iter(guests.filter(|guest| !agreed.contains(&guest.id)));
        if guests.is_empty() {
            return Ok(());
        }

        print_lines(&Vec::from_iter(
            guests.iter().copied().map(describe_staying_guest),
        ));
        let names = facts::name::enumerated(guests.iter().map(|guest| &guest.label));
        let problem = format!("{names} would go down with {node}");
        if !terminal::confirm(&format!("{problem}. Go on?")) {
            let why = format!("{problem}; move or stop such guests");
            return Err(Stop::new(DECLINED, why));
        }

        agreed.extend(guests.iter().map(|guest| guest.id.clone()));
        Ok(())
    }

    /// Restores a node that is updated and healthy, and tells the rollout, which then counts it as done.
    pub(super) fn bring_guests_back(&self, node: &NodeName) -> Result<(), Stop> {
        if self.options.no_evacuate {
            let why =
                format!("the guests of {node} are still away; run this without --no-evacuate");
            return Err(Stop::new(exit::USAGE, why));
        }

        // There is no record if an earlier run has ended between these two steps.
        if self.is_evacuated(node.as_str()) {
            self.undo_evacuation(&self.client.watch_rollout()?, node.as_str())?;
        }

        // Somebody can have cancelled the rollout while the guests moved.
        let rollout = self.client.watch_rollout()?;
        if rollout.state() == v1::RolloutState::Open {
            self.change_rollout(
                v1::RolloutChange::Restore,
                vec![node.to_string()],
                "evacuation",
            )?;
        }
        Ok(())
    }

    /// Restores the evacuated node, unless the rollout still has work on it. Returns whether it did.
    pub(super) fn restore_if_finished(&self, rollout: &v1::Rollout) -> Result<bool, Stop> {
        let Some(name) = self.evacuation.evacuated_node() else {
            return Ok(false);
        };
        let is_open = rollout.state() == v1::RolloutState::Open;
        if is_open && is_pending(rollout, name.as_str()) {
            return Ok(false);
        }

        self.undo_evacuation(rollout, name.as_str())?;
        Ok(true)
    }

    /// Undoes the evacuation, unless a maintenance is still open or the node's last one was ended
    /// by force.
    fn undo_evacuation(&self, rollout: &v1::Rollout, name: &str) -> Result<(), Stop> {
        let maintenances = self.client.list_maintenances()?.maintenances;
        if let Some(maintenance) = maintenances.iter().find(|it| it.is_held()) {
            let why = format!("a maintenance is still open: {}", maintenance.sentence);
            return Err(Stop::new(HELD, why));
        }

        // A maintenance ends in the normal way only when its node is healthy.
        let is_healthy = node_has_state(rollout, name, State::Empty)
            || node_has_state(rollout, name, State::Done);
        let last = maintenances
            .iter()
            .find(|maintenance| maintenance.nodes.iter().any(|node| node == name));
        if !is_healthy
            && last.is_some_and(|maintenance| maintenance.state() == v1::MaintenanceState::Broken)
        {
            let why = format!(
                "{name} might not be healthy, because its maintenance was ended by force; restore it by hand"
            );
            return Err(Stop::new(NOT_BACK, why));
        }

        let obstacle = self
            .fetch_arrival(name, &self.evacuation.moved_guests())?
            .obstacle;
        if !obstacle.is_empty() && !self.options.allow_warn {
            let why =
                format!("no guest returns, because {obstacle}; repair that, or pass --allow-warn");
            return Err(Stop::new(EVACUATION_FAILED, why));
        }

        self.session.set_activity("it moved the guests back");
        self.evacuation.restore(self)?;
        self.session.set_activity("");
        print_status(&format!("{name} is restored"));
        Ok(())
    }
}

/// Asks before a restart that the plan did not show, also with `--yes`.
fn confirm_restart(evacuation: &Evacuation, node: &NodeName, guest: GuestId) -> Result<(), Stop> {
    if evacuation.may_move(node, guest) {
        return Ok(());
    }

    let problem = EvacuationError::UnconfirmedRestart { guest };
    if !terminal::confirm(&format!("{problem}. Move it off {node}, and back later?")) {
        let why = format!("{problem}; run this again for a new plan");
        return Err(Stop::new(DECLINED, why));
    }
    evacuation.allow_restart(node, guest);
    Ok(())
}

fn moving_guests(node: &v1::RolloutNode) -> impl Iterator<Item = GuestId> {
    let guests = node.guests.iter().filter(|guest| guest.can_move);
    guests.filter_map(|guest| GuestId::parse(&guest.id))
}

fn node_has_state(rollout: &v1::Rollout, name: &str, state: State) -> bool {
    let mut nodes = rollout.nodes.iter();
    nodes.any(|node| node.name == name && node.state() == state)
}

/// Returns the steps that empty a node. Only validated guest ids and the `confirmed` nodes go into
/// them.
fn evacuation_steps(node: &v1::RolloutNode, confirmed: &[NodeName]) -> Result<Vec<Step>, Stop> {
    let mut steps = Vec::new();
    for guest in &node.guests {
        for to in &guest.tries {
            let to = confirmed.iter().find(|name| name.as_str() == to).cloned();
            let Some((id, to)) = GuestId::parse(&guest.id).zip(to) else {
                let why = format!("the plan for {} has changed; run this again", guest.label);
                return Err(Stop::new(DECLINED, why));
            };
            steps.push(Step::Try { guest: id, to });
        }
    }

    steps.push(Step::HaMaintenance);
    for guest in &node.guests {
        // HA's maintenance mode would move it anyway, or try forever.
        if guest.has_ha && !guest.can_move {
            let why = format!(
                "{}; repair that, or move or stop it",
                describe_move_obstacle(guest)
            );
            return Err(Stop::new(EVACUATION_FAILED, why));
        }
        if guest.has_ha || !guest.can_move {
            continue;
        }

        let Some(id) = GuestId::parse(&guest.id) else {
            let why = format!("this version of quorate cannot move {}", guest.id);
            return Err(Stop::new(NOT_KNOWN, why));
        };
        let mut destinations = guest
            .fits_on
            .iter()
            .filter_map(|to| NodeName::new(to.as_str()).ok());
        let Some(to) = destinations.find(|to| confirmed.contains(to)) else {
            let why = format!("{id} fits on no node of the confirmed plan; run this again");
            return Err(Stop::new(DECLINED, why));
        };
        steps.push(Step::Migrate { guest: id, to });
    }

    if node.has_osds {
        steps.push(Step::Noout);
    }
    Ok(steps)
}

/// Describes the evacuation of these nodes, with every guest that stops.
pub(super) fn describe(nodes: &[&v1::RolloutNode], reboots: &[&str]) -> Vec<String> {
    let mut lines = Vec::new();
    for node in nodes {
        let name = &node.name;
        for guest in node.guests.iter().filter(|guest| !guest.tries.is_empty()) {
            let (label, nodes) = (&guest.label, guest.tries.join(", then "));
            lines.push(format!(
                "  {name}: {label} goes first, to try the network of {nodes}"
            ));
        }
        for guest in &node.guests {
            let is_untouched =
                !guest.can_move && !guest.has_ha && !reboots.contains(&name.as_str());
            lines.push(match is_untouched {
                true => format!("  {name}: {} stays, and keeps running", guest.label),
                false => format!("  {name}: {}", describe_guest_move(guest)),
            });
        }
        if node.has_osds {
            lines.push(format!("  {name}: Ceph's noout is set meanwhile"));
        }
    }
    if !lines.is_empty() {
        lines.insert(
            0,
            "The guests; their destinations are chosen again at each node:".to_owned(),
        );
    }
    lines
}

fn describe_guest_move(guest: &v1::RolloutGuest) -> String {
    let name = &guest.label;
    let to = match (guest.tries.last(), guest.fits_on.first()) {
        (Some(node), _) => node.as_str(),
        (None, Some(node)) if !guest.has_ha => node.as_str(),
        _ => "a node that HA chooses",
    };

    match (guest.can_move, GuestId::parse(&guest.id)) {
        (true, Some(GuestId::Vm(_))) if guest.returns_first => {
            format!("{name} migrates to {to}, and tests the network on its return")
        }
        (true, Some(GuestId::Vm(_))) => format!("{name} migrates to {to}, and back"),
        (true, _) => format!("{name} RESTARTS on {to}, and again on its return"),
        (false, _) if guest.has_ha => {
            format!("{}; the run stops there", describe_move_obstacle(guest))
        }
        (false, _) => describe_staying_guest(guest),
    }
}

fn describe_staying_guest(guest: &v1::RolloutGuest) -> String {
    format!("{} STAYS: it {}", guest.label, guest.sentence)
}

fn describe_move_obstacle(guest: &v1::RolloutGuest) -> String {
    let why = match guest.move_obstacle.as_str() {
        "" => "see `ha-manager status`",
        obstacle => obstacle,
    };
    format!("HA cannot safely move {}: {why}", guest.label)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn guest(id: &str, has_ha: bool, can_move: bool) -> v1::RolloutGuest {
        v1::RolloutGuest {
            id: id.to_owned(),
            label: id.to_owned(),
            fits_on: vec!["b".to_owned(), "c".to_owned()],
            sentence: "stops and starts again at boot".to_owned(),
            has_ha,
            can_move,
            ..v1::RolloutGuest::default()
        }
    }

    fn node(guests: Vec<v1::RolloutGuest>) -> v1::RolloutNode {
        v1::RolloutNode {
            name: "a".to_owned(),
            guests,
            has_osds: true,
            ..v1::RolloutNode::default()
        }
    }

    fn steps(node: &v1::RolloutNode) -> Result<Vec<Step>, Stop> {
        let confirmed = ["a", "b", "c"].map(|name| NodeName::new(name).unwrap());
        evacuation_steps(node, &confirmed)
    }

    #[test]
    fn destination_is_a_confirmed_node() {
        let mut node = node(vec![guest("vm:201", false, true)]);
        let expected = steps(&node).ok();

        node.guests[0].fits_on.insert(0, "outside".to_owned());
        assert_eq!(steps(&node).ok(), expected);
        node.guests[0].fits_on.truncate(1);
        assert!(steps(&node).is_err());
    }

    #[test]
    fn plan_names_every_guest_that_stops() {
        let node = node(vec![
            guest("vm:101", true, true),
            guest("ct:102", true, true),
            guest("vm:103", true, false),
            guest("vm:201", false, true),
            guest("ct:202", false, true),
            guest("vm:203", false, false),
        ]);
        let lines = describe(&[&node], &["a"]);
        let lines = Vec::from_iter(lines.iter().skip(1).map(|line| line.trim()));
        expect![[r#"
            a: vm:101 migrates to a node that HA chooses, and back
            a: ct:102 RESTARTS on a node that HA chooses, and again on its return
            a: HA cannot safely move vm:103: see `ha-manager status`; the run stops there
            a: vm:201 migrates to b, and back
            a: ct:202 RESTARTS on b, and again on its return
            a: vm:203 STAYS: it stops and starts again at boot
            a: Ceph's noout is set meanwhile"#]]
        .assert_eq(&lines.join("\n"));
    }

    #[test]
    fn only_movable_guests_without_ha_get_a_step() {
        let node = node(vec![
            guest("vm:101", true, true),
            guest("vm:201", false, true),
            guest("vm:203", false, false),
        ]);
        let migration = Step::Migrate {
            guest: GuestId::Vm(201),
            to: NodeName::new("b").unwrap(),
        };
        let expected = vec![Step::HaMaintenance, migration, Step::Noout];
        assert_eq!(steps(&node).ok(), Some(expected));
    }

    #[test]
    fn unmovable_ha_guest_prevents_all_steps() {
        assert!(steps(&node(vec![guest("vm:101", true, false)])).is_err());
    }

    #[test]
    fn collector_cannot_put_text_into_a_step() {
        let mut bad_node = guest("vm:201", false, true);
        bad_node.fits_on = vec!["b; reboot".to_owned()];

        for guest in [guest("vm:201 --force", false, true), bad_node] {
            assert!(steps(&node(vec![guest])).is_err());
        }
    }
}
