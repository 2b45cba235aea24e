//! The words for a node's next boot.

use super::Words;
use crate::element::Element;
use crate::fault::{BootFault, BootProblem, Outlook};

/// The number of problems that are spelt out.
const MAX_NAMED: usize = 4;

pub(super) fn describe(node: &Element, kind: &BootFault) -> Words {
    match kind {
        BootFault::Files { reasons, .. } => {
            let mut words = Words::new(
                format!("{node} would not come back from a reboot as it is"),
                "",
            );
            for (family, reason) in reasons {
                words = words.and(reason);
                if let Some(name) = node.node() {
                    words = words.seen_on(name, *family, reason);
                }
            }
            words
                .fix(format!(
                    "Fix this before you reboot {node}: `ifquery -a -c` and `ifreload -a -s` check the network \
                     configuration, `dpkg --configure -a` finishes an upgrade, `df -h` shows full disks."
                ))
                .undo("`rm /etc/network/interfaces.new` discards pending network changes; keep a copy of /etc/network/interfaces.")
        }
        BootFault::Setup {
            outlook, problems, ..
        } => describe_setup(node, *outlook, problems),
    }
}

fn describe_setup(node: &Element, outlook: Outlook, problems: &[BootProblem]) -> Words {
    let news = match outlook {
        Outlook::Fails => "would fail at its next boot",
        Outlook::MightFail => "might fail at its next boot",
        Outlook::WeakPoint => "has a weak point in its boot setup",
    };

    let mut words = Words::new(format!("{node} {news}"), "");
    for problem in problems.iter().take(MAX_NAMED) {
        words = words
            .and(&problem.text)
            .seen(&problem.text)
            .fix(&problem.remedy);
    }
    words.fix.dedup();

    match problems.len().saturating_sub(MAX_NAMED) {
        0 => words,
        more => words.and(&format!("and {more} more")),
    }
}
