//! The effects of one more failure, worst first. Failures with the same effect share a row.

use proto::v1::failure::Part;
use proto::v1::{Failure, Risk};

use super::NowPage;
use crate::failure;
use crate::parts::{self, Symbol};

const MAX_ROWS: usize = 4;

pub(super) struct NextRow {
    pub(super) symbol: Symbol,
    /// The components that fail in this row, such as `sw-a` or `pve-01..08`.
    pub(super) what: String,
    /// The what-if URL of the row's first failure.
    pub(super) address: String,
    pub(super) rank: String,
    /// The effect of the failure, such as `quorum is kept: 7 of 8 votes, 5 needed`.
    pub(super) words: String,
}

/// Single failures that have the same effect.
struct Alike<'a> {
    risk: &'a Risk,
    failures: Vec<Failure>,
}

impl NowPage<'_> {
    pub(super) fn next_rows(&self) -> Vec<NextRow> {
        let mut groups: Vec<Alike<'_>> = Vec::new();
        let risks = self.risks.iter().flat_map(|risks| &risks.risks);
        for risk in risks {
            let [failure] = risk.failures.as_slice() else {
                continue;
            };
            if !is_shown(failure) {
                continue;
            }
            if matches!(&failure.part, Some(Part::Switch(id)) if self.is_switch_down(id)) {
                continue;
            }
            // Skip a component that is already listed with a worse kind of failure.
            if groups.iter().any(|group| has(group, failure)) {
                continue;
            }
            let same = |group: &&mut Alike<'_>| {
                let ranks = (group.risk.rank, group.risk.worst);
                ranks == (risk.rank, risk.worst) && group.risk.effect_group == risk.effect_group
            };
            match groups.iter_mut().find(same) {
                Some(group) => group.failures.push(failure.clone()),
                None => groups.push(Alike {
                    risk,
                    failures: vec![failure.clone()],
                }),
            }
        }
        groups
            .iter()
            .take(MAX_ROWS)
            .map(|it| self.row(it))
            .collect()
    }

    fn what(&self, failures: &[Failure]) -> String {
        let mut nodes = Vec::new();
        let mut names = Vec::new();
        for failure in failures {
            match &failure.part {
                Some(Part::Node(name)) => nodes.push(name.as_str()),
                Some(Part::Switch(id)) => names.push(id.clone()),
                _ => names.push(failure::name(failure)),
            }
        }
        nodes.sort_unstable();
        match nodes.len() {
            0 => {}
            all if all > 2 && all == self.status.nodes.len() => names.push("any node".to_owned()),
            _ => names.push(parts::names(&nodes)),
        }
        names.join(", ")
    }

    fn row(&self, group: &Alike<'_>) -> NextRow {
        let (rank, worst) = (group.risk.rank(), group.risk.worst());
        let first = group.failures.iter().take(1).cloned();
        NextRow {
            symbol: Symbol::of_rank(worst),
            what: self.what(&group.failures),
            address: self.context.links.what_if(&Vec::from_iter(first)),
            rank: rank.label_with_worst(worst),
            words: group.risk.consequence.clone(),
        }
    }
}

/// Whether the failure is shown on the start page. Failures of single interfaces, networks and
/// VLANs are listed only on the risks page.
fn is_shown(failure: &Failure) -> bool {
    match failure.part {
        Some(Part::Interface(_) | Part::Network(_) | Part::Vlan(_)) => false,
        Some(
            Part::Node(_)
            | Part::Switch(_)
            | Part::LacpSystem(_)
            | Part::SwitchLink(_)
            | Part::UnknownSwitches(_)
            | Part::Qdevice(_),
        )
        | None => true,
    }
}

fn has(group: &Alike<'_>, failure: &Failure) -> bool {
    group
        .failures
        .iter()
        .any(|other| other.part == failure.part)
}
