//! Finds the problems of a node's next boot: in its files, kernel, cards, boot loader and units, and
//! in its rehearsal.

mod cards;
mod ceph;
mod changes;
mod files;
mod kernel;
mod loader;
mod rehearsal;
mod units;

use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::fault::{BootFault, BootForecast, BootProblem, Fault, Kind};
use crate::world::World;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    faults.extend(rehearsal::blocked_connections(world));
    for node in &world.nodes {
        let in_files = files::fault(world, node);
        let mut is_certain = in_files.is_some();
        faults.extend(in_files);
        faults.extend(files::unwritable_disk(node));
        faults.extend(rehearsal::lost_mounts(world, node));

        let rejected = rehearsal::rejected_configurations(node);
        let all = [all_boot_problems(node), rejected.clone()].concat();

        // A boot that is known to fail has to be repaired first, and the change is usually its cause.
        is_certain |= all
            .iter()
            .any(|problem| problem.forecast == BootForecast::Fails);
        if !is_certain {
            faults.extend(changes::fault(world, node));
        }

        for forecast in [
            BootForecast::Fails,
            BootForecast::MightFail,
            BootForecast::WeakPoint,
        ] {
            let mut problems = all.clone();
            problems.retain(|problem| problem.forecast == forecast);
            if problems.is_empty() {
                continue;
            }

            let kind = Kind::Boot(BootFault::Setup {
                forecast,
                problems,
                is_upgrading: files::package_problem(node).is_some(),
            });
            let mut fault = Fault::on_node(node.name(), kind, Family::Boot);
            if rejected.iter().any(|problem| problem.forecast == forecast) {
                fault
                    .witnesses
                    .insert(0, (node.name().clone(), Family::Rehearsal));
            }
            faults.push(fault);
        }
    }
}

fn all_boot_problems(node: &FreshNode<'_>) -> Vec<BootProblem> {
    let Some(boot) = node.boot() else {
        return Vec::new();
    };

    let mut problems = Vec::new();
    if let Some(kernels) = &boot.kernels {
        problems.extend(loader::loader_problems(node, kernels));
        problems.extend(kernel::kernel_problems(boot, kernels));
        problems.extend(cards::card_problems(node, kernels));
    }
    if let Some(units) = &boot.units {
        problems.extend(units::unit_problems(node, units));
    }
    problems.extend(ceph::ceph_problems(node));

    for mount in &boot.deviceless_mounts {
        let (place, device) = (&mount.mount_point, &mount.device);
        // The kernel's command line names the root device, but `/` can stay read-only.
        problems.push(BootForecast::fails_if(place != "/").problem(&["fstab", place], 
            format!("/etc/fstab needs /dev/{device} for {place}, and there is no such device"),
            "Correct or remove the line in /etc/fstab, or add `nofail`. `findmnt --verify` checks the file.",
        ));
    }
    problems
}
