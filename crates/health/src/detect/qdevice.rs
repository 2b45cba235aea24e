//! Finds a configured QDevice that casts no vote for some nodes.

use facts::corosync::Corosync;
use facts::report::{Facts as _, Family};

use crate::cluster::witness;
use crate::element::Element;
use crate::fault::{Fault, Kind, QdeviceFault};
use crate::world::World;
use crate::world::membership::regrouping_ms;

enum QdeviceFailure {
    NotRunning,
    NoVote,
}

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let conf = world.nodelist();
    let device = conf.and_then(|conf| conf.quorum.device.as_ref());

    let (mut stopped, mut unheard) = (Vec::new(), Vec::new());
    let (mut votes_for_others, mut deserves_vote) = (false, false);
    for node in &world.nodes {
        // systemd stops corosync-qdevice when a shutdown begins, and corosync only after the guests.
        let Some(corosync) = node.corosync().filter(|_| !node.is_shutting_down()) else {
            continue;
        };
        match lack_of_vote(corosync, device.is_some()) {
            Some(QdeviceFailure::NotRunning) => stopped.push(node.name().clone()),
            Some(QdeviceFailure::NoVote) => unheard.push(node.name().clone()),
            None => votes_for_others = true,
        }

        // A qnetd that works votes for half of the nodes or more, and refuses fewer on purpose.
        if let (Some(members), Some(conf)) = (witness::member_ids(node), conf) {
            deserves_vote |= members.len() * 2 >= conf.nodes.len();
        }
    }
    if stopped.is_empty() && unheard.is_empty() {
        return;
    }

    let witnesses = [stopped.as_slice(), &unheard].concat();
    let kind = Kind::Qdevice(QdeviceFault {
        stopped,
        unheard,
        votes_for_others,
        is_server_down: deserves_vote && !votes_for_others,
        server: device.and_then(|device| device.host.clone()),
        regrouping_ms: regrouping_ms(&world.nodes),
    });
    faults.push(Fault::new(Element::Qdevice, kind).seen_by(&witnesses, Family::Corosync));
}

/// Returns why the node lacks the vote. Corosync's flags are `A` alive, `V` voting, `NA` not alive,
/// `NV` not voting, `NR` not registered.
fn lack_of_vote(corosync: &Corosync, is_configured: bool) -> Option<QdeviceFailure> {
    let device = corosync.qdevice.as_ref();

    // Corosync lists a removed device, with no votes to cast, until it restarts.
    let has_nothing_to_cast = device.is_some_and(|device| device.votes_if_cast == Some(0));
    if has_nothing_to_cast && !is_configured {
        return None;
    }

    let text = qdevice_flags(corosync);
    let flags = Vec::from_iter(text.split(',').map(str::trim));
    if flags.contains(&"NA") || (is_configured && flags.contains(&"NR")) {
        return Some(QdeviceFailure::NotRunning);
    }

    let withholds = !has_nothing_to_cast && device.is_some_and(|device| device.votes == Some(0));
    (withholds || flags.contains(&"NV")).then_some(QdeviceFailure::NoVote)
}

/// Returns corosync's flags for the QDevice on this node, such as `A,V,NMW`.
fn qdevice_flags(corosync: &Corosync) -> &str {
    if let Some(flags) = corosync
        .qdevice
        .as_ref()
        .and_then(|device| device.flags.as_ref())
    {
        return flags;
    }
    for member in corosync.members.iter().flatten() {
        if let (Some(true), Some(flags)) = (member.local, &member.qdevice_flags) {
            return flags;
        }
    }

    // Corosync shows no flags at all until the daemon has registered on some node.
    if corosync.qdevice.is_none() && corosync.flags.is_some() {
        "NR"
    } else {
        "none"
    }
}
