//! The objections about networks and storage.

use std::collections::BTreeSet;

use facts::name::list::listed;
use facts::name::{IfaceName, NodeName, enumerated};
use facts::report::Facts as _;
use facts::shell;
use health::cluster::FreshNode;
use health::element::purpose::{self, Purpose};
use health::state::proof::{Proof, is_testable};
use health::topology::{Host, Takeover, TakeoverKind};
use health::whatif::{LossGroup, Outcome, UnplacedServers, WhatIf};
use health::words::{Loss, Step, Words, filter_step};
use health::world::World;
use health::world::filter::Filtering;

use crate::forecast::placement::Unproven;
use crate::request::Request;

const FRAME_TESTS: &str =
    "Run `quorate-agent frame-tests enable` on each node, then `quorate network test`.";

pub(in crate::check) enum OnNetwork<'a> {
    Lost(&'a Request, &'a WhatIf, &'a LossGroup<'a>, &'a Outcome),
    /// The servers of this group might be plugged only into a requested switch.
    ServerUnplaced(
        &'a Request,
        &'a WhatIf,
        &'a LossGroup<'a>,
        &'a UnplacedServers,
    ),
    NeedsUnknown(&'a [&'a NodeName]),
    LossyTakeover(&'a NodeName, &'a IfaceName),
    UntestedTakeovers(&'a IfaceName, &'a [Takeover<'a>]),
    /// The guests of the first node cannot leave, because the others lack this network.
    NoMigration(&'a NodeName, &'a Purpose, &'a [&'a NodeName]),
    /// The path with the worst evidence, and all paths.
    Unproven(&'a World<'a>, &'a Unproven, &'a [&'a Unproven]),
}

impl From<OnNetwork<'_>> for Words {
    fn from(objection: OnNetwork<'_>) -> Self {
        match objection {
            OnNetwork::Lost(request, what_if, group, outcome) => {
                let words = cause_of_loss(request, group, outcome);
                let harm = what_if.describe_loss(group, &outcome.needs);
                words.harm(rank(group), harm)
            }
            OnNetwork::ServerUnplaced(request, what_if, group, unplaced) => {
                let (servers, names) = (enumerated(&group.first.servers), request.names());
                let purpose = &group.first.purpose;
                Self::new(format!(
                    "{purpose} ({servers}) might be plugged only into {names}"
                ))
                .harm(rank(group), what_if.describe_loss(group, &unplaced.losses))
                .look(unplaced.remedy())
            }
            OnNetwork::NeedsUnknown(nodes) => {
                let nodes = listed(nodes);
                Self::new(format!(
                    "the guests, storages or routes of {nodes} are not all known"
                ))
                .read(nodes, "quorate-agent snapshot")
            }
            OnNetwork::LossyTakeover(node, port) => Self::new(format!(
                "its traffic would move to {port}, which loses packets"
            ))
            .harm(Loss::Service, format!("{node} would lose packets"))
            .look(format!(
                "Check the cable and the switch port of {node} {port}."
            )),
            OnNetwork::UntestedTakeovers(port, takeovers) => describe_untested(port, takeovers),
            OnNetwork::NoMigration(from, purpose, nodes) => {
                let nodes = listed(nodes);
                Self::new(format!("{purpose} is down on {nodes}"))
                    .harm(
                        Loss::Guests,
                        format!("HA could not move the guests off {from}"),
                    )
                    .look(format!("Repair that network on {nodes} first."))
            }
            OnNetwork::Unproven(world, worst, all) => describe_unproven(world, worst, all),
        }
    }
}

fn rank(group: &LossGroup<'_>) -> Loss {
    match group.guests.is_empty() {
        true => Loss::Service,
        false => Loss::Guests,
    }
}

fn cause_of_loss(request: &Request, group: &LossGroup<'_>, outcome: &Outcome) -> Words {
    let (loss, names) = (group.first, request.names());
    let what = match loss.has_job {
        true => format!("{}, to which a job is writing,", loss.purpose),
        false => loss.purpose.to_string(),
    };

    match &loss.host {
        Some(Host {
            node,
            guest: Some((id, _)),
        }) => Words::new(format!("{what} is served by guest {id} on {node}"))
            .look(format!("Migrate guest {id} to another node first.")),
        Some(Host { node, guest: None }) => Words::new(format!("{what} is served by {node}"))
            .look("Stop or move what depends on it first."),
        None if !loss.is_certain => {
            let step = outcome.unknown.first().cloned();
            Words::new(format!("{what} has a path that is not fully known"))
                .look(step.unwrap_or("Follow it with `quorate network`.".to_owned()))
        }
        None if !loss.servers.is_empty() => {
            let servers = enumerated(&loss.servers);
            Words::new(format!("{servers} is plugged only into {names}"))
                .look("Connect it to a second switch first, and say so in collector.toml.")
        }
        None if request.elements.is_empty() => Words::new(format!("{what} passes through {names}"))
            .look(format!(
                "Repair the direct link of {} first.",
                listed(&group.nodes)
            )),
        None => Words::new(format!("{what} has no path without {names}"))
            .look("Add a second path first, such as a bond with a port on another switch."),
    }
}

fn describe_untested(port: &IfaceName, takeovers: &[Takeover<'_>]) -> Words {
    let nodes = listed(BTreeSet::from_iter(takeovers.iter().map(|it| it.node)));
    let purposes = BTreeSet::from_iter(takeovers.iter().map(|it| &it.need.purpose));
    let lost = facts::name::first_few(purpose::names(purposes), 1);

    let cause = match takeovers.first().map(|it| it.kind) {
        Some(TakeoverKind::Hashed(bond)) => {
            format!("{bond} would use only {port}, which no test has tried alone")
        }
        _ => format!("the traffic would fail over to {port}, which has never carried it"),
    };
    let words = Words::new(cause).look(FRAME_TESTS);
    words.harm(Loss::Service, format!("{nodes} might lose {lost}"))
}

fn describe_unproven(world: &World<'_>, worst: &Unproven, all: &[&Unproven]) -> Words {
    let Unproven {
        guest,
        node,
        purpose,
        proof,
        ..
    } = worst;
    let harm = match purpose {
        Purpose::Migration if guest.node == *node => format!("{guest} might fail to leave {node}"),
        Purpose::Migration => format!("{guest} might fail to migrate to {node}"),
        Purpose::Storage(_) => format!("{guest} might lose its disks on {node}"),
        _ => format!("{guest} might have no network on {node}"),
    };

    let alike = all
        .iter()
        .filter(|it| (&it.purpose, it.proof) == (purpose, *proof));
    let nodes = listed(BTreeSet::from_iter(alike.map(|path| &path.node)));
    let words = Words::new(format!("{purpose} is unproven on {nodes}: {proof}"));
    let words = words.harm(Loss::Guests, harm);
    match world.node(node) {
        Some(node) => words.step(step_to_prove(world, node, worst)),
        None => words,
    }
}

/// Returns the step after which the path is either proven or known to be broken.
fn step_to_prove(world: &World<'_>, node: &FreshNode<'_>, path: &Unproven) -> Step {
    let (name, purpose) = (node.name(), &path.purpose);
    if let Filtering::Drops(filter) = world.filtering(node, purpose) {
        return filter_step(filter.tool, name.as_str());
    }

    let frames = node.tests().and_then(|tests| tests.frames.as_ref());
    let mut tested = frames.into_iter().flat_map(|frames| &frames.ports);
    Step::Look(match (path.proof, path.stack.ports.as_slice()) {
        // An internet outage looks like a filter on the switch port, and is far more common.
        (Proof::GuestsUnanswered, _) => format!(
            "Check the internet and the gateway, then the switch port and filter of {name}."
        ),
        (Proof::FailedMove, _) => {
            format!(
                "Check the switch port and the packet filter of {name}, and the guests' gateway."
            )
        }
        (Proof::SizeUntested(_), _) => "Allow UDP port 9 to the storage server, or 7460 to 7468 \
            between the nodes. Then run `quorate network test`."
            .to_owned(),
        (Proof::NoGuestAnswered | Proof::Strangers | Proof::GuestsFellSilent, _) => {
            format!("Move a spare guest to {name} first, and let it ping its gateway.")
        }
        (Proof::Unanswered, _) => format!("Check why {name} reaches no other node there."),
        _ if path.stack.is_evpn => {
            "Add a vnet without a gateway to the zone, then run `quorate network test`.".to_owned()
        }
        _ if !is_testable(&path.stack) => {
            format!("Let a guest there on {name} ping one on another node.")
        }
        // Frame tests skip a node's only port, unless root names it.
        (_, [port]) if !tested.any(|known| known.name == port.name && known.is_named) => format!(
            "If the switch allows one more MAC address, run `{}` on each node, then `quorate network test`.",
            shell!("quorate-agent frame-tests enable --port {}", port.name)
        ),
        _ if frames.is_none() => FRAME_TESTS.to_owned(),
        _ => "Run `quorate network test`.".to_owned(),
    })
}
