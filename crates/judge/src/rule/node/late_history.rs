//! The rule for events that happened while the collector was not receiving reports.
//!
//! Reports describe only the present, so this rule finds nothing itself. `alerts::incident::late`
//! builds its findings from journal lines that arrive late.

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule_spec::*;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "late-history",
    page: include_str!("../../../../../docs/rules/late-history.md"),
    input: RuleInput::LateEvents,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "all late events have arrived",
});

pub(crate) fn evaluate(_: &Scene<'_>) -> Vec<Finding> {
    Vec::new()
}
