//! The ranking of single failures. Those with the same effect share a row.

use std::mem::{Discriminant, discriminant};

use judge::merge;
use proto::v1::failure::Part;
use proto::v1::{Failure, Overview, Risk};

use crate::links::Links;
use crate::{failure, parts};

pub(crate) struct RiskRow {
    /// The kind of its first part, such as a switch.
    pub(crate) kind: Discriminant<Part>,
    /// The components that fail in this row, such as `switch sw-a` or `pve-01..08`.
    pub(crate) what: String,
    /// The URL that simulates the row's first failure.
    pub(crate) address: String,
    pub(crate) rank: String,
    /// The main consequence.
    pub(crate) consequence: String,
}

/// Returns the rows in the order of `risks`.
pub(crate) fn rows(risks: &[Risk], overview: &Overview, links: &Links) -> Vec<RiskRow> {
    let groups = merge::group(risks, |first, other| {
        (first.rank, first.worst, first.effect_group)
            == (other.rank, other.worst, other.effect_group)
    });

    let mut rows = Vec::new();
    for group in groups {
        let Some(risk) = group.first() else {
            continue;
        };

        let failures = Vec::from_iter(group.iter().flat_map(|risk| &risk.failures));
        let part = match failures.first().and_then(|failure| failure.part.clone()) {
            Some(Part::Switch(id)) => failure::switch(&id, overview),
            Some(part) => part,
            None => continue,
        };
        let is_mute = risk.failures.iter().any(|failure| failure.is_mute);

        rows.push(RiskRow {
            kind: discriminant(&part),
            what: what(&failures, overview),
            address: links.what_if(&[Failure {
                part: Some(part),
                is_mute,
            }]),
            rank: risk.rank().label_with_worst(risk.worst()),
            consequence: risk.consequences.first().cloned().unwrap_or_default(),
        });
    }
    rows
}

/// Names the failures of a row. Nodes are abbreviated, also for interfaces of the same name.
fn what(failures: &[&Failure], overview: &Overview) -> String {
    let mut names = Vec::new();
    let mut by_interface: Vec<(Option<&str>, Vec<&str>)> = Vec::new();
    for failure in failures {
        let (interface, node) = match &failure.part {
            Some(Part::Node(node)) => (None, node.as_str()),
            Some(Part::Interface(it)) if !failure.is_mute => {
                (Some(it.name.as_str()), it.node.as_str())
            }
            _ => {
                names.push(failure::name(failure, overview));
                continue;
            }
        };
        match by_interface.iter_mut().find(|it| it.0 == interface) {
            Some((_, nodes)) => nodes.push(node),
            None => by_interface.push((interface, vec![node])),
        }
    }
    for (interface, mut nodes) in by_interface {
        nodes.sort_unstable();
        let nodes = match nodes.len() {
            all if all > 2 && all == overview.nodes.len() => "any node".to_owned(),
            _ => parts::names(&nodes),
        };
        names.push(match interface {
            Some(interface) => format!("{interface} of {nodes}"),
            None => nodes,
        });
    }
    names.join(" or ")
}
