//! Finds what stands between a node and its next boot: in its kernel, cards, boot loader and units.
//! One rule reports the problems of each [`Outlook`].

mod cards;
mod ceph;
mod kernel;
mod loader;
#[cfg(test)]
pub(crate) mod testing;
mod units;

pub(crate) use cards::is_configured;

use crate::finding::{Finding, Severity};
use crate::rule::boot::node_would_not_return::UPGRADE_MS;
use crate::text::Text;
use facts::interfaces::Configuration;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::delay::Delay;
use health::element::Element;

/// The number of problems that one finding spells out.
const MAX_NAMED: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outlook {
    Fails,
    MightFail,
    /// The next boot is not affected, as far as the node can tell.
    WeakPoint,
}

struct Problem {
    outlook: Outlook,
    text: String,
    remedy: String,
}

impl Outlook {
    fn fails_if(is_certain: bool) -> Self {
        match is_certain {
            true => Self::Fails,
            false => Self::MightFail,
        }
    }

    fn problem(self, text: impl Into<String>, remedy: impl Into<String>) -> Problem {
        Problem {
            outlook: self,
            text: text.into(),
            remedy: remedy.into(),
        }
    }
}

/// Returns one finding for the node's problems with this outlook. `news` follows the node's name.
pub(crate) fn boot_problems_finding(
    node: &FreshNode<'_>,
    outlook: Outlook,
    news: &str,
) -> Option<Finding> {
    let mut problems = all_boot_problems(node);
    problems.retain(|problem| problem.outlook == outlook);
    if problems.is_empty() {
        return None;
    }

    // An acceptance covers exactly these problems. The next kernel series must warn again.
    let checksum = checksum_of_problems(&problems);
    let more = problems.len().saturating_sub(MAX_NAMED);
    problems.truncate(MAX_NAMED);

    let name = node.name();
    let mut detail = Vec::from_iter(problems.iter().map(|problem| problem.text.clone()));
    if more > 0 {
        detail.push(format!("and {more} more"));
    }
    let text = Text::new(format!("{name} {news}"), detail.join("; "));

    let mut remedy = Vec::from_iter(problems.iter().map(|problem| problem.remedy.clone()));
    remedy.dedup();

    let delay = if is_upgrading(node) {
        Delay::timer(UPGRADE_MS)
    } else {
        Delay::SPREAD
    };
    let mut found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .remedy_in_steps(remedy)
        .identified_by([checksum])
        .delay(delay);
    for problem in problems {
        found = found.with_evidence(name, Family::Boot, problem.text);
    }
    Some(found)
}

fn all_boot_problems(node: &FreshNode<'_>) -> Vec<Problem> {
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
        problems.push(Outlook::fails_if(place != "/").problem(
            format!("/etc/fstab needs /dev/{device} for {place}, and there is no such device"),
            "Correct or remove the line in /etc/fstab, or add `nofail`. `findmnt --verify` checks the file.",
        ));
    }
    problems
}

fn checksum_of_problems(problems: &[Problem]) -> u32 {
    problems
        .iter()
        .flat_map(|problem| problem.text.bytes())
        .fold(0_u32, |sum, byte| sum.wrapping_mul(31) ^ u32::from(byte))
}

fn is_upgrading(node: &FreshNode<'_>) -> bool {
    node.packages()
        .and_then(|packages| packages.unsettled.as_ref())
        .is_some_and(|unsettled| !unsettled.is_empty())
}

/// Returns the network configuration that the next boot applies.
fn next_boot_network_config<'a>(node: &'a FreshNode<'_>) -> Option<&'a Configuration> {
    let files = node.interfaces()?;
    files.pending.as_ref().or(files.current.as_ref())
}
