//! The ranking of single failures. Those with the same effect share a row.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};

use facts::name::list::listed;
use judge::finding::merge;
use proto::v1::failure::Part;
use proto::v1::{Failure, Overview, Rank, Risk};

use crate::html::failure;
use crate::html::links::Links;
use crate::html::parts::Symbol;
use crate::text::count;

pub(crate) struct RiskRow {
    /// The kind of its first part, such as a switch.
    pub(crate) kind: Discriminant<Part>,
    /// The failures of this row, such as `switch sw-a hangs` or `pve-01..08 fails`.
    pub(crate) premise: String,
    /// The URL that simulates the row's first failure.
    pub(crate) address: String,
    pub(crate) symbol: Symbol,
    pub(crate) result: String,
    /// The main consequences.
    pub(crate) consequences: Vec<String>,
}

/// Builds one row for each group of failures with the same effect, in the order of `risks`.
pub(crate) fn risk_rows(risks: &[Risk], overview: &Overview, links: &Links) -> Vec<RiskRow> {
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
            Some(Part::Switch(id)) => failure::switch_part(&id, overview),
            Some(part) => part,
            None => continue,
        };
        let is_mute = risk.failures.iter().any(|failure| failure.is_mute);

        rows.push(RiskRow {
            kind: discriminant(&part),
            premise: describe_failures(&failures, overview),
            address: links.what_if(&[Failure {
                part: Some(part),
                is_mute,
            }]),
            symbol: Symbol::of_rank(risk.worst()),
            result: result_label(risk),
            consequences: main_consequences(risk),
        });
    }
    rows
}

/// Sums up a risk. For a lost network or storage, the number of guests says more than the rank.
fn result_label(risk: &Risk) -> String {
    if risk.worst() != Rank::NetworkLost || risk.guests == 0 {
        return risk.rank().label_with_worst(risk.worst());
    }

    let guests = count(risk.guests, "guest");
    match risk.rank() {
        Rank::NetworkLost => format!("hurts {guests}"),
        _ => format!("might hurt {guests}"),
    }
}

/// Returns the first consequence. If that is about fencing, the next one names the guests.
fn main_consequences(risk: &Risk) -> Vec<String> {
    let shown = if risk.worst() >= Rank::Fencing { 2 } else { 1 };
    risk.consequences.iter().take(shown).cloned().collect()
}

/// Says what fails in a row: `pve-01..08 fails` or `switch sw-a hangs`.
fn describe_failures(failures: &[&Failure], overview: &Overview) -> String {
    if !failures.iter().all(|failure| failure.is_mute) {
        return format!("{} fails", failure_names(failures, overview));
    }

    let parts = failures.iter().filter_map(|failure| failure.part.clone());
    let parts = Vec::from_iter(parts.map(Failure::from));
    format!("{} hangs", failure_names(&Vec::from_iter(&parts), overview))
}

/// Names the failures of a row. Nodes are abbreviated: `eno1 or eno2 of any node`.
fn failure_names(failures: &[&Failure], overview: &Overview) -> String {
    let mut names = Vec::new();
    let mut nodes = Vec::new();
    let mut interfaces: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for failure in failures {
        match &failure.part {
            Some(Part::Node(node)) => nodes.push(node.as_str()),
            Some(Part::Interface(port)) if !failure.is_mute => {
                interfaces.entry(&port.name).or_default().push(&port.node);
            }
            _ => names.push(failure::display_name(failure, overview)),
        }
    }
    if !nodes.is_empty() {
        names.push(node_names(nodes, overview));
    }

    let mut by_nodes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (interface, nodes) in interfaces {
        let nodes = node_names(nodes, overview);
        by_nodes.entry(nodes).or_default().push(interface);
    }
    for (nodes, interfaces) in by_nodes {
        names.push(format!("{} of {nodes}", interfaces.join(" or ")));
    }
    names.join(" or ")
}

fn node_names(mut nodes: Vec<&str>, overview: &Overview) -> String {
    if nodes.len() > 2 && nodes.len() == overview.nodes.len() {
        return "any node".to_owned();
    }

    nodes.sort_unstable();
    listed(&nodes)
}
