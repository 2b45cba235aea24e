//! The findings for a node that has just failed to answer a question of a check.

use facts::name::NodeName;
use facts::report::Family;
use facts::report::read_error::ReadError;
use health::element::Element;
use health::fault::{Stall, WatchdogFault};
use health::state::{Stake, State};
use health::words;

use super::names::PMXCFS_SILENT;
use crate::finding::{Finding, Severity};

/// Builds the finding for a caller whose probe of pmxcfs just failed. The node may not have
/// reported the hang yet.
pub fn pmxcfs_hangs_on(node: &NodeName, error: &ReadError) -> Finding {
    let fault = WatchdogFault {
        stall: Stall::Pmxcfs {
            error: error.clone(),
            hangs: true,
            lacks_address: false,
        },
        reset: None,
        exit_reason: None,
        has_just_returned: false,
    };
    let subject = Element::Node(node.clone());
    let words = words::describe_stall(&subject, &fault);

    let found = Finding::new(Severity::Critical, subject, words.news).with_evidence(
        node,
        Family::Members,
        words.evidence.concat(),
    );
    of_probe(node, found)
}

/// Builds the finding for a caller that just probed the node and got no answer at all.
pub fn no_answer_from(node: &NodeName, why: &str) -> Finding {
    let cause = format!("{node} does not answer at this moment");
    let found = Finding::new(Severity::Critical, Element::Node(node.clone()), cause)
        .with_evidence(node, Family::Members, why)
        .look(format!(
            "Check if {node} is up; `quorate status` shows it within seconds."
        ));
    of_probe(node, found)
}

/// Builds the finding for a caller that just asked the node to read its guests, and waited in vain.
pub fn late_guests_on(node: &NodeName) -> Finding {
    let cause = format!("{node} could not check its guests and disks in time");
    let found = Finding::new(Severity::Warning, Element::Node(node.clone()), cause)
        .with_evidence(node, Family::Guests, "read before the question")
        .look("Ask again in a few seconds: /etc/pve or a disk is slow.");
    of_probe(node, found)
}

fn of_probe(node: &NodeName, mut found: Finding) -> Finding {
    let state = match found.severity {
        Severity::Critical => State::Broken,
        _ => State::Degraded,
    };
    found.stakes.insert(Stake::Services(node.clone()), state);
    found.named(PMXCFS_SILENT)
}
