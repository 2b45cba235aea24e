//! The findings for a node that has just failed to answer a question of a check.

use facts::name::NodeName;
use facts::report::Family;
use facts::report::read_error::ReadError;
use health::element::Element;
use health::fault::{Fault, Kind, Stall, WatchdogFault};
use health::state::{Stake, State};
use health::words;

use super::PMXCFS_SILENT;
use crate::finding::text::Text;
use crate::finding::{Finding, Severity};
use crate::rule::with_rule_defaults;

/// Builds the finding for a caller whose probe of pmxcfs just failed. The node may not have
/// reported the hang yet.
pub fn pmxcfs_hangs_on(node: &NodeName, error: &ReadError) -> Finding {
    let kind = Kind::Watchdog(WatchdogFault {
        stall: Stall::Pmxcfs {
            error: error.clone(),
            hangs: true,
            lacks_address: false,
        },
        reset: None,
        exit_reason: None,
        has_just_returned: false,
    });
    let fault = Fault::new(Element::Node(node.clone()), kind);
    let words = words::describe(&fault);

    let text = Text::from_clauses(words.headline, words.details);
    let mut found = Finding::new(Severity::Critical, fault.at, text).with_evidence(
        node,
        Family::Members,
        words.evidence.concat(),
    );
    found.remedy = words.fix;
    of_probe(node, found)
}

/// Builds the finding for a caller that just probed the node and got no answer at all.
pub fn no_answer_from(node: &NodeName, why: &str) -> Finding {
    let text = Text::new(
        format!("{node} does not answer at this moment"),
        "it may just have gone down",
    );
    let found = Finding::new(Severity::Critical, Element::Node(node.clone()), text)
        .with_evidence(node, Family::Members, why)
        .remedy(format!(
            "Check if {node} is up; `quorate status` shows it within seconds."
        ));
    of_probe(node, found)
}

/// Builds the finding for a caller that just asked the node to read its guests, and waited in vain.
pub fn late_guests_on(node: &NodeName) -> Finding {
    let text = Text::new(
        format!("{node} could not check guests and storages in time"),
        "/etc/pve or a storage is slow, so a new change or a missing disk could go unnoticed",
    );
    let found = Finding::new(Severity::Warning, Element::Node(node.clone()), text)
        .with_evidence(node, Family::Guests, "read before the question")
        .remedy("Ask again in a few seconds.");
    of_probe(node, found)
}

fn of_probe(node: &NodeName, mut found: Finding) -> Finding {
    let state = match found.severity {
        Severity::Critical => State::Broken,
        _ => State::Degraded,
    };
    found.stakes.insert(Stake::Services(node.clone()), state);
    with_rule_defaults(PMXCFS_SILENT, found)
}
