//! Judges a request on the node itself, for when no collector answers.
//!
//! The node knows its own state and membership. It does not know who holds the maintenance, which other
//! nodes are going down, or what they see. The answer is therefore never better than WARN.

use super::case::Case;
use super::verdict::{Proofs, Reason, Verdict};
use super::words::OnReadings;
use super::{
    Action, Request, backups, ceph, dependencies, guests, ha, members, next_boot, problems,
};
use super::{inputs, tasks, unknown_node_reasons, votes};
use crate::finding::Finding;
use crate::request::kind::ReasonKind;
use crate::scene::Scene;
use facts::name::NodeName;

/// Judges a request from this node's report alone. The cluster in `scene` is built from that report
/// ([`health::cluster::Cluster::of_one`]).
pub fn check_local(
    scene: &Scene<'_>,
    found: &[Finding],
    node: &NodeName,
    action: Action,
) -> Verdict {
    let request = Request::of_nodes([node.clone()], action);
    let case = Case::new(scene, found, &request, false);

    let mut reasons = unknown_node_reasons(&request, scene);
    let votes = votes::evaluate_local(&case, &mut reasons);
    let members = members::evaluate_local(&case, &mut reasons);
    let returns = next_boot::evaluate(&case, &mut reasons);
    let tasks = tasks::evaluate(&case, &mut reasons);
    let ha = ha::evaluate(&case, &mut reasons);
    let ceph = ceph::evaluate(&case, &mut reasons);
    dependencies::evaluate_local(&case, &mut reasons);
    let inputs = inputs::evaluate(&case, &mut reasons);
    guests::evaluate(&case, &mut reasons);
    backups::evaluate(&case, &mut reasons);
    problems::evaluate(&case, &case.request.nodes, &mut reasons);
    super::blocks::name_problems(&case, &mut reasons);

    let proofs = Proofs {
        votes,
        members,
        returns,
        tasks,
        ha,
        ceph,
        inputs,
    };
    let caveat = Reason::warning(ReasonKind::OwnWordAlone, node, OnReadings::OwnWord(node));
    Verdict::local(&case, &proofs, caveat, reasons)
}
