//! Tests that a refusal has one block for each cause, and that WARN needs a harm.

use super::*;
use crate::testing::ClusterFixture;

/// Checks the blocks of any verdict: no objection is hidden, no problem is told twice, and accepting
/// what a block offers ends that block.
#[track_caller]
pub(super) fn assert_sound(fixture: &ClusterFixture, verdict: &Verdict) {
    let mut block: Option<&Reason> = None;
    for reason in verdict.reasons.iter().filter(|it| it.answer > Answer::Go) {
        match reason.visibility {
            Visibility::Shown => block = Some(reason),
            _ => assert!(block.unwrap().answer >= reason.answer, "{verdict:#?}"),
        }
    }

    let numbers = Vec::from_iter(verdict.blocks().filter_map(|block| block.problem));
    assert_eq!(
        BTreeSet::from_iter(&numbers).len(),
        numbers.len(),
        "{verdict:#?}"
    );

    for offer in verdict.blocks().filter(|block| block.can_accept) {
        let mut found = fixture.problems();
        for own in found.iter_mut().filter(|it| it.problem == offer.problem) {
            own.acceptance = Some(fixture.acceptance());
        }
        let after = check(&fixture.scene(), &found, &verdict.request);
        assert!(
            after.blocks().count() < verdict.blocks().count(),
            "{after:#?}"
        );
    }
}
