//! The words for a storage that is down, and for replication.

use std::collections::BTreeSet;

use facts::name::list::listed;
use facts::shell;

use super::Words;
use crate::element::Element;
use crate::element::guest::Guest;
use crate::fault::{ReplicationFault, StorageFault};

pub(super) fn describe(at: &Element, fault: &StorageFault) -> Words {
    let id = match at {
        Element::Storage(id) => id.as_str(),
        _ => "",
    };
    let outages = &fault.outages;
    let nodes = listed(outages.iter().map(|outage| &outage.node));

    let mut words =
        Words::new(format!("{at} is down on {nodes}"), "").in_short(format!("{at} is down"));
    if !outages.iter().any(|outage| outage.was_active) {
        words = words.and("a guest that should run, or a job, needs it");
    }
    if let Some((hop, interface)) = outages.iter().find_map(|outage| outage.silent_hop.as_ref()) {
        words = words.and(&format!("{hop} does not answer on {interface}"));
    }

    let reading = match outages.iter().any(|outage| outage.is_unanswered) {
        true => format!("the server of storage {id} does not answer"),
        false => format!("{id} is inactive"),
    };
    words.seen(reading).fix(format!(
        "Run `{}` to see the error. If other nodes still reach the server of storage {id}, check the cable and the switch port. Otherwise check that server.",
        shell!("pvesm status --storage {}", id)
    ))
}

pub(super) fn describe_replication(node: &Element, fault: &ReplicationFault) -> Words {
    let Some((_, oldest)) = fault.jobs.iter().min_by_key(|(_, job)| job.state.last_sync) else {
        return Words::default();
    };

    let guests = BTreeSet::from_iter(fault.jobs.iter().map(|(guest, _)| guest));
    let guests = Guest::name_some(&guests);
    let targets = listed(fault.targets());
    let trouble = match fault.keeps_failing() {
        true => "keeps failing",
        false => "has stalled",
    };
    let risk = match oldest.state.last_sync {
        Some(at) => format!(
            "a crash of {node} would lose the changes since {}",
            super::clock(at.as_millisecond())
        ),
        None => format!("job {} has never made a replica", oldest.id),
    };

    let mut words = Words::new(
        format!("replication of {guests} to {targets} {trouble}"),
        risk,
    );
    if let Some(error) = &oldest.state.error {
        words = words.and(&format!("the job says \"{error}\""));
    }

    let jobs = listed(fault.jobs.iter().map(|(_, job)| &job.id));
    words.seen(format!("replication jobs {jobs}")).fix(format!(
        "`pvesr status` on {node} shows each job's error. After the repair, run `{}`.",
        shell!("pvesr schedule-now {}", oldest.id)
    ))
}
