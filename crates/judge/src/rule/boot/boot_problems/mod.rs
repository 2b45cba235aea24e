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

use crate::delay::Delay;
use crate::finding::{Finding, Severity};
use crate::rule::boot::node_would_not_return::UPGRADE_MS;
use crate::text::Text;
use facts::interfaces::Configuration;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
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

    fn because(self, text: impl Into<String>, remedy: impl Into<String>) -> Problem {
        Problem {
            outlook: self,
            text: text.into(),
            remedy: remedy.into(),
        }
    }
}

/// Returns one finding for the node's problems with this outlook. `news` follows the node's name.
pub(crate) fn finding(node: &FreshNode<'_>, outlook: Outlook, news: &str) -> Option<Finding> {
    let boot = node.boot()?;
    let mut problems = Vec::new();
    if let Some(kernels) = &boot.kernels {
        problems.extend(loader::problems(node, kernels));
        problems.extend(kernel::problems(boot, kernels));
        problems.extend(cards::problems(node, kernels));
    }
    problems.extend(boot.units.iter().flat_map(|it| units::problems(node, it)));
    problems.extend(ceph::problems(node));
    problems.extend(boot.deviceless_mounts.iter().map(|mount| {
        let (place, device) = (&mount.mount_point, &mount.device);
        // The kernel's command line names the root device, but `/` can stay read-only.
        Outlook::fails_if(place != "/").because(
            format!("/etc/fstab needs /dev/{device} for {place}, and there is no such device"),
            "Correct or remove the line in /etc/fstab, or add `nofail`. `findmnt --verify` checks the file.",
        )
    }));
    problems.retain(|problem| problem.outlook == outlook);
    if problems.is_empty() {
        return None;
    }
    // An acceptance covers exactly these problems. The next kernel series must warn again.
    let bytes = problems.iter().flat_map(|problem| problem.text.bytes());
    let checksum = bytes.fold(0_u32, |sum, it| sum.wrapping_mul(31) ^ u32::from(it));
    let more = problems.len().saturating_sub(MAX_NAMED);
    problems.truncate(MAX_NAMED);
    let mut detail = Vec::from_iter(problems.iter().map(|it| it.text.clone()));
    detail.extend((more > 0).then(|| format!("and {more} more")));
    let mut remedy = Vec::from_iter(problems.iter().map(|it| it.remedy.clone()));
    remedy.dedup();
    let unsettled = node.packages().and_then(|it| it.unsettled.as_ref());
    let is_upgrading = unsettled.is_some_and(|it| !it.is_empty());
    let name = node.name();
    let text = Text::new(format!("{name} {news}"), detail.join("; "));
    let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .remedy_in_steps(remedy)
        .identified_by([checksum])
        .delay(if is_upgrading {
            Delay::timer(UPGRADE_MS)
        } else {
            Delay::SPREAD
        });
    let seen = |found: Finding, it: Problem| found.seen_in(name, Family::Boot, it.text);
    Some(problems.into_iter().fold(found, seen))
}

/// Returns the network configuration that the next boot applies.
fn next_network<'a>(node: &'a FreshNode<'_>) -> Option<&'a Configuration> {
    let files = node.interfaces()?;
    files.pending.as_ref().or(files.current.as_ref())
}
