//! A table of failures and their consequences. Failures with the same effect share a row.

use askama::Template;
use askama::filters::Safe;
use proto::v1::failure::Part;
use proto::v1::{Failure, Risk};

use crate::cabling::Cabling;
use crate::failure;
use crate::links::Links;
use crate::parts::{self, Html, Symbol};

pub(crate) struct RiskRow<'a> {
    pub(crate) symbol: Symbol,
    /// The components that fail in this row, such as `switch sw-a` or `pve-01..08`.
    pub(crate) what: String,
    /// The what-if URL of the row's first failure.
    pub(crate) address: String,
    pub(crate) rank: String,
    pub(crate) consequences: &'a [String],
}

#[derive(Template)]
#[template(path = "risks.html")]
struct RiskTable<'a> {
    rows: &'a [RiskRow<'a>],
    stays: bool,
}

/// Renders the rows. With `stays`, a click updates the page instead of leaving it.
pub(crate) fn table(rows: &[RiskRow<'_>], stays: bool) -> Html {
    Safe(RiskTable { rows, stays }.render().unwrap_or_default())
}

/// Returns the rows of the single failures that `is_shown` accepts, in the order of `risks`.
pub(crate) fn rows<'a>(
    risks: &'a [Risk],
    cabling: &Cabling,
    links: &Links,
    is_shown: impl Fn(&Failure) -> bool,
) -> Vec<RiskRow<'a>> {
    let effect = |risk: &Risk| (risk.rank, risk.worst, risk.effect_group);
    let mut groups: Vec<(&'a Risk, Vec<&Failure>)> = Vec::new();
    for risk in risks {
        let [failure] = risk.failures.as_slice() else {
            continue;
        };
        if !is_shown(failure) {
            continue;
        }
        match groups.iter_mut().find(|it| effect(it.0) == effect(risk)) {
            Some((_, failures)) => failures.push(failure),
            None => groups.push((risk, vec![failure])),
        }
    }
    let rows = groups.into_iter().map(|(risk, failures)| RiskRow {
        symbol: Symbol::of_rank(risk.worst()),
        what: what(&failures, cabling),
        address: links.what_if(&risk.failures),
        rank: risk.rank().label_with_worst(risk.worst()),
        consequences: &risk.consequences,
    });
    rows.collect()
}

/// Names the failures of a row. Nodes are abbreviated, also for interfaces of the same name.
fn what(failures: &[&Failure], cabling: &Cabling) -> String {
    let mut names = Vec::new();
    let mut by_interface: Vec<(Option<&str>, Vec<&str>)> = Vec::new();
    for failure in failures {
        let (interface, node) = match &failure.part {
            Some(Part::Node(node)) => (None, node.as_str()),
            Some(Part::Interface(it)) if !failure.is_mute => {
                (Some(it.name.as_str()), it.node.as_str())
            }
            _ => {
                names.push(failure::name(failure, cabling));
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
            all if all > 2 && all == cabling.nodes.len() => "any node".to_owned(),
            _ => parts::names(&nodes),
        };
        names.push(match interface {
            Some(interface) => format!("{interface} of {nodes}"),
            None => nodes,
        });
    }
    names.join(", ")
}
