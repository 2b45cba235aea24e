//! Turns the names on the command line into the targets of a check or a simulation.

use judge::scene::thing::Kind;
use proto::v1::failure::Part;
use proto::v1::{self, ThingKind};

use crate::client::{Client, ClientError};

/// Resolves each name to a part of the cluster that can fail, such as a node or a switch.
pub(super) fn resolve_parts(
    client: &Client,
    names: &[String],
    kinds: &[ThingKind],
) -> Result<Vec<Part>, ClientError> {
    let mut parts = Vec::new();
    for (target, typed) in client.resolve_all(names, kinds)?.iter().zip(names) {
        parts.push(to_part(target, typed).ok_or_else(|| unsupported_target_error(&target.label))?);
    }
    Ok(parts)
}

/// Returns a request that names all these nodes, switches and corosync links.
pub(super) fn check_request(
    client: &Client,
    names: &[String],
    kinds: &[ThingKind],
) -> Result<v1::CheckRequest, ClientError> {
    let mut request = v1::CheckRequest {
        cluster: client.cluster.clone(),
        ..v1::CheckRequest::default()
    };
    for part in resolve_parts(client, names, kinds)? {
        match part {
            Part::Node(node) => request.nodes.push(node),
            Part::Switch(switch) => request.switches.push(switch),
            Part::Network(link) => request.networks.push(link),
            _ => return Err(unsupported_target_error(&names.join(", "))),
        }
    }
    Ok(request)
}

/// Converts a resolved name to a part that can fail. Returns `None` for a guest or a problem.
fn to_part(target: &v1::Thing, typed: &str) -> Option<Part> {
    let id = target.id.clone();
    Some(match target.kind() {
        ThingKind::Node => Part::Node(id),
        // The answer and `--override` use the name as it was typed.
        ThingKind::Switch if Kind::Switch.strip(typed) == target.name => {
            Part::Switch(target.name.clone())
        }
        ThingKind::Switch => Part::Switch(id),
        ThingKind::Storage => Part::Storage(id),
        ThingKind::Vlan => Part::Vlan(id.parse().ok()?),
        ThingKind::Link => Part::Network(id.parse().ok()?),
        ThingKind::Qdevice => Part::Qdevice(v1::Absent {}),
        ThingKind::Port => Part::Interface(v1::NodeInterface::parse(&id)?),
        ThingKind::SwitchLink => Part::SwitchLink(v1::SwitchLink::parse(&id)?),
        ThingKind::Guest | ThingKind::Problem | ThingKind::Unspecified => return None,
    })
}

fn unsupported_target_error(label: &str) -> ClientError {
    let message = format!("this command does not take {label}");
    ClientError::NotFound { message }
}
