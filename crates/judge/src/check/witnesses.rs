//! Combines the results of a check that ran on the report of each witness. The worst result counts,
//! so one node can cause a refusal but cannot lift one.

use std::collections::BTreeMap;

use super::verdict::Reason;
use crate::request::answer::Answer;
use facts::name::NodeName;
use health::cluster::witness::Dispute;

/// Returns the reasons of all witnesses, each once. A refusal that only one of several witnesses
/// supports names that node.
pub(super) fn merge_witness_reasons<'a>(
    results: impl IntoIterator<Item = (&'a NodeName, Vec<Reason>)>,
) -> Vec<Reason> {
    let mut witnesses = Vec::new();
    let mut positions = BTreeMap::new();
    let mut merged: Vec<(Reason, Vec<&NodeName>)> = Vec::new();
    for (witness, reasons) in results {
        witnesses.push(witness);
        for reason in reasons {
            let key = (reason.key(), reason.answer, reason.news.title());
            let position = *positions.entry(key).or_insert(merged.len());
            match merged.get_mut(position) {
                Some((_, supporters)) if supporters.contains(&witness) => {}
                Some((_, supporters)) => supporters.push(witness),
                None => merged.push((reason, vec![witness])),
            }
        }
    }

    let mut reasons = Vec::new();
    for (mut reason, supporters) in merged {
        if reason.answer >= Answer::Unknown && supporters.len() == 1 && witnesses.len() > 1 {
            let mut others = witnesses.clone();
            others.retain(|node| !supporters.contains(node));
            let sides = vec![others, supporters];
            reason = with_dispute(reason, &Dispute { sides });
        }
        reasons.push(reason);
    }
    reasons
}

/// Adds to a refusal which nodes contradict each other.
pub(super) fn with_dispute(mut reason: Reason, dispute: &Dispute<'_>) -> Reason {
    reason.news.caution = super::words::contradicted(dispute.dissenter());
    reason
}
