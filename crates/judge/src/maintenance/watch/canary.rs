//! Watches the nodes of a maintenance for damage by an update, and saves the comparison at the maintenance's end.

use std::collections::BTreeMap;

use crate::maintenance::record::{
    Maintenance, MaintenanceState, MaintenanceStep, Maintenances, Number,
};
use crate::maintenance::recovery::{differences, regression};
use crate::scene::{Scene, is_running};
use facts::name::NodeName;

/// The time for which a loss must last on a booted node. Links and storages need a moment.
const LASTS_MS: u64 = 30_000;
/// The time in which even a large server reboots.
const REBOOT_S: u32 = 1_200;
/// The time after an end by force in which a restarted collector still waits for the nodes.
const RESUMES_MS: i64 = 7 * 86_400_000;

#[derive(Debug, Clone, Default)]
pub(super) struct CanaryWatch {
    has_started: bool,
    /// The maintenances whose comparison is not saved yet. The node of an earlier one can still be down.
    maintenances: BTreeMap<Number, Timers>,
}

#[derive(Debug, Clone, Default)]
struct Timers {
    /// The time since which each node has been damaged, while it runs or while it is away.
    seen_since_ms: BTreeMap<(NodeName, bool), u64>,
    /// The time since which all nodes of the maintenance have been running.
    running_since_ms: Option<u64>,
}

impl CanaryWatch {
    /// Returns the steps that record new damage by updates, and the final comparison of maintenances
    /// that are over, each with its maintenance.
    pub(super) fn update(
        &mut self,
        maintenances: &Maintenances,
        scene: &Scene<'_>,
    ) -> Vec<(Number, MaintenanceStep)> {
        if !self.has_started {
            for maintenance in maintenances.over() {
                if awaits_comparison(maintenances, maintenance, scene) {
                    self.maintenances.entry(maintenance.number).or_default();
                }
            }
            self.has_started = true;
        }
        if let Some(maintenance) = maintenances.current() {
            self.maintenances.entry(maintenance.number).or_default();
        }

        let mut all = Vec::new();
        self.maintenances.retain(|number, timers| {
            let Some(maintenance) = maintenances.numbered(*number) else {
                return false;
            };

            let mut steps = timers.confirm_regressions(maintenances, maintenance, scene);
            let is_final = maintenance.state.is_over()
                && (is_superseded(maintenances, maintenance)
                    || timers.is_ready_to_compare(maintenance, scene));
            if is_final {
                let found = differences(scene, maintenance);
                if !found.is_empty() {
                    steps.push(MaintenanceStep::Compared(found));
                }
            }

            all.extend(steps.into_iter().map(|step| (*number, step)));
            !is_final
        });
        all
    }
}

impl Timers {
    /// Whether a maintenance that is over can be compared. After an end by force its nodes can still be
    /// down, and what they come back with matters most.
    fn is_ready_to_compare(&mut self, maintenance: &Maintenance, scene: &Scene<'_>) -> bool {
        let has_ended = maintenance.state == MaintenanceState::Ended;
        let nodes = &maintenance.grant.nodes;
        if !nodes.iter().all(|name| reports_running(scene, name)) {
            self.running_since_ms = None;
            return has_ended;
        }

        let now_ms = scene.now.mono_ms;
        let since = *self.running_since_ms.get_or_insert(now_ms);
        has_ended || now_ms.saturating_sub(since) >= LASTS_MS
    }

    /// Updates the timers of the damages on the reserved nodes. Returns a step for each node with a
    /// damage that has lasted.
    fn confirm_regressions(
        &mut self,
        maintenances: &Maintenances,
        maintenance: &Maintenance,
        scene: &Scene<'_>,
    ) -> Vec<MaintenanceStep> {
        let (now_ms, earlier) = (scene.now.mono_ms, std::mem::take(&mut self.seen_since_ms));

        let mut steps = Vec::new();
        for name in &maintenance.grant.nodes {
            let mut known = maintenances.regressions();
            let is_up = reports_running(scene, name);
            let is_booting = !is_up && scene.node(name).is_some();
            let known =
                known.find(|known| known.maintenance == maintenance.number && known.node == *name);
            if is_booting || known.is_some_and(|known| known.is_back || !is_up) {
                continue;
            }
            let Some(found) = regression(scene, maintenance, name) else {
                continue;
            };

            let key = (name.clone(), is_up);
            let since_ms = earlier.get(&key).copied().unwrap_or(now_ms);
            self.seen_since_ms.insert(key, since_ms);

            // A maintenance that has ended in the normal way is compared only this once.
            let lasts_ms = match (is_up, maintenance.state) {
                (true, MaintenanceState::Ended) => 0,
                (true, _) => LASTS_MS,
                (false, _) => longest_absence_ms(maintenance),
            };
            if now_ms.saturating_sub(since_ms) >= lasts_ms {
                steps.push(MaintenanceStep::Regressed(Box::new(found)));
            }
        }
        steps
    }
}

/// The absence that counts as a failed boot. A long maintenance can include work on the hardware.
fn longest_absence_ms(maintenance: &Maintenance) -> u64 {
    let planned_s = maintenance.grant.planned_s;
    u64::from(planned_s.min(REBOOT_S).max(planned_s / 3)) * 1_000
}

/// Whether the maintenance was ended by force, and its nodes may not have returned since.
fn awaits_comparison(
    maintenances: &Maintenances,
    maintenance: &Maintenance,
    scene: &Scene<'_>,
) -> bool {
    let is_recent = scene.now.unix_ms.saturating_sub(maintenance.since_unix_ms) < RESUMES_MS;
    let is_open =
        maintenance.state == MaintenanceState::Broken && maintenance.differences.is_empty();
    is_open && is_recent && !is_superseded(maintenances, maintenance)
}

/// Whether a later maintenance has found all the maintenance's nodes reporting. Changes since then belong to it.
fn is_superseded(maintenances: &Maintenances, maintenance: &Maintenance) -> bool {
    let nodes = &maintenance.grant.nodes;
    maintenances
        .over()
        .chain(maintenances.current())
        .filter(|later| later.number > maintenance.number)
        .any(|later| nodes.iter().all(|name| has_inventory(later, name)))
}

fn has_inventory(maintenance: &Maintenance, name: &NodeName) -> bool {
    let before = maintenance.grant.before.get(name);
    before.is_some_and(|before| before.inventory.is_some())
}

fn reports_running(scene: &Scene<'_>, name: &NodeName) -> bool {
    scene.node(name).is_some_and(|node| is_running(&node))
}
