//! Finds what works now and could not be set up again, from the nodes' rehearsals.

use std::collections::BTreeSet;

use facts::proxmox::guests::Guest as GuestFacts;
use facts::report::{Facts as _, Family};
use facts::system::rehearsal::{BlockedConnection, Service, Tester};

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::fault::{BlockedServer, BootFault, BootForecast, BootProblem, Fault, Kind};
use crate::topology::autostart::starts_by_itself;
use crate::world::World;

pub(super) fn rejected_configurations(node: &FreshNode<'_>) -> Vec<BootProblem> {
    let mut problems = Vec::new();
    for rejection in node.rehearsal().iter().flat_map(|tried| &tried.rejections) {
        let (forecast, name, test) = match rejection.by {
            Tester::Sshd => (BootForecast::Fails, "sshd", "sshd -t"),
            Tester::Ceph => (BootForecast::Fails, "Ceph", "ceph-conf -L"),
            // A node need not have any volume group.
            Tester::Lvm => (BootForecast::MightFail, "LVM", "lvmconfig"),
        };
        problems.push(forecast.problem(
            &["rejected", name],
            format!("{name} rejects its configuration: {}", rejection.error),
            format!("Correct that file, until `{test}` accepts it."),
        ));
    }
    problems
}

/// Returns the fault of the mounts that the next boot loses, and that guests need.
pub(super) fn lost_mounts(world: &World<'_>, node: &FreshNode<'_>) -> Option<Fault> {
    let (mut mount_points, mut stranded) = (BTreeSet::new(), BTreeSet::new());
    for lost in &node.rehearsal()?.lost_mounts {
        let mut storages = node.known_storages().iter();
        let storage = storages.find(|storage| storage.path.as_ref() == Some(&lost.path));
        let id = storage.map(|storage| storage.id.as_str());

        let mut is_used = id
            .and_then(|id| world.graph.storage(node.name(), id))
            .is_some_and(|need| need.is_in_use());
        for guest in node.known_guests() {
            if guest.running == Some(true) && needs_for_start(guest, id, &lost.path) {
                is_used = true;
                stranded
                    .extend(starts_by_itself(node, guest).then(|| Guest::new(node.name(), guest)));
            }
        }
        if is_used {
            mount_points.insert(lost.mount_point.clone());
        }
    }
    if mount_points.is_empty() {
        return None;
    }

    let kind = Kind::Boot(BootFault::Mounts {
        mount_points,
        stranded,
    });
    Some(
        Fault::on_node(node.name(), kind, Family::Rehearsal).seen_by([node.name()], Family::Guests),
    )
}

/// Whether the guest's next start opens a volume of this storage, or this path.
fn needs_for_start(guest: &GuestFacts, storage: Option<&str>, path: &str) -> bool {
    let mut files = guest
        .config
        .iter()
        .flat_map(|config| &config.next_start().files);
    files.any(|file| {
        let is_there =
            file.name == path || file.volume().is_some_and(|(id, _)| Some(id) == storage);
        is_there && file.is_attached() && !file.is_optional
    })
}

/// Returns one fault for all connections that cannot be opened again. A firewall is usually the cluster's.
pub(super) fn blocked_connections(world: &World<'_>) -> Option<Fault> {
    let mut all = Vec::new();
    for node in &world.nodes {
        for blocked in node.rehearsal().iter().flat_map(|tried| &tried.blocked) {
            all.extend(blocked_server(world, node, blocked));
        }
    }

    let clients = BTreeSet::from_iter(
        all.iter()
            .map(|blocked_server| blocked_server.client.clone()),
    );
    let fault = Fault::new(Element::Cluster, Kind::Boot(BootFault::Connections(all)));
    (!clients.is_empty()).then(|| fault.seen_by(&clients, Family::Rehearsal))
}

/// Returns `None` if nothing needs the server.
fn blocked_server(
    world: &World<'_>,
    node: &FreshNode<'_>,
    blocked: &BlockedConnection,
) -> Option<BlockedServer> {
    let address = blocked.server.ip();
    let purpose = match &blocked.service {
        Service::Ceph => Purpose::CephPublic,
        Service::Qdevice => Purpose::Qdevice,
        // The agent names only the first storage of a server.
        Service::Storage(id) => {
            let mut needs = world.graph.needs_of(node.name()).iter();
            let need = needs.find(|need| {
                let is_same =
                    need.leads_to(address) || need.purpose == Purpose::Storage(id.clone());
                is_same && need.purpose.is_storage() && need.is_in_use()
            });
            need?.purpose.clone()
        }
    };

    let host = world.nodes.iter().find(|other| {
        let mut links = other.known_links().iter();
        links.any(|link| link.has_address(address))
    });
    Some(BlockedServer {
        client: node.name().clone(),
        purpose,
        server: blocked.server,
        host: host.map(|host| host.name().clone()),
    })
}
