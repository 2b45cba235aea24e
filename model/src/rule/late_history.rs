//! What happened while nobody heard of it. Facts tell of now, and never find it: it is built of journal lines as they
//! arrive, by [`crate::incident::late`].

use super::Scene;
use crate::finding::Finding;
use crate::rule_spec::*;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "late-history",
    page: include_str!("../../../docs/rules/late-history.md"),
    input: RuleInput::LateEvents,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "all late events have arrived",
});

pub(super) fn evaluate(_: &Scene<'_>) -> Vec<Finding> {
    Vec::new()
}
