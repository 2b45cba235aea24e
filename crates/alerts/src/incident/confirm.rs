//! Holds back a finding that rests on a single reading of a slow source. Waiting does not confirm it,
//! because the same reading would only get older.

use facts::report::Family;
use health::delay::Delay;
use judge::finding::{Evidence, Finding};
use judge::scene::Scene;

/// A source that is read at least this often repeats its reading within the usual delays.
const FAST_S: u64 = 30;
/// A reading counts as another one after this time. Agents report ages in whole seconds.
const REPEATED_AFTER_MS: u64 = 2_000;
/// An agent repeats new trouble at once. If it has not by now, it did so before the finding appeared.
const LONGEST_WAIT_MS: u64 = 150_000;

/// Whether a finding that appeared `found_for_ms` ago needs no further reading.
pub(super) fn is_confirmed(finding: &Finding, found_for_ms: u64, scene: &Scene<'_>) -> bool {
    if finding.delay == Delay::AT_ONCE
        || finding.evidence.is_empty()
        || found_for_ms >= LONGEST_WAIT_MS
    {
        return true;
    }

    let mut evidence = finding.evidence.iter();
    evidence.any(|seen| !awaits_repetition(seen, found_for_ms, scene))
}

/// Whether the agent is going to repeat this reading, and has not since the finding appeared.
fn awaits_repetition(seen: &Evidence, found_for_ms: u64, scene: &Scene<'_>) -> bool {
    let Some(held) = scene
        .node(&seen.node)
        .and_then(|node| node.node.held(seen.family))
    else {
        return false;
    };

    let is_repeated = held.age_ms(scene.now) + REPEATED_AFTER_MS <= found_for_ms;
    is_slow_source(seen.family) && held.fact.faults() > 0 && !is_repeated
}

fn is_slow_source(family: Family) -> bool {
    family.read_every_s() > FAST_S
}

#[cfg(test)]
mod tests {
    use crate::incident::{IncidentWatch, Incidents};
    use judge::rule;
    use judge::testing::{ClusterFixture, name, value};

    /// Returns whether an unsynchronised clock has an incident after 100 s.
    fn opens(is_read_again: bool) -> bool {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            value(&mut report.time).synchronised = Some(false);
        });
        let node = name("pve-02");
        let first_reading = fixture.cluster.nodes[&node].seen.facts.clone();

        let (mut watch, mut incidents) = (IncidentWatch::default(), Incidents::default());
        for _ in 0..10 {
            let mut found = rule::findings(&fixture.scene());
            found.retain(|finding| finding.rule.name == "node-clock-unsynchronised");
            for step in watch.update(&incidents, &found, &fixture.scene()) {
                incidents.apply(&step);
            }

            fixture.advance_s(10);
            if !is_read_again {
                let mut seen = fixture.cluster.nodes[&node].seen.clone();
                seen.facts = first_reading.clone();
                fixture.base.cluster.apply(&node, seen, fixture.base.now);
            }
        }
        incidents.open().count() > 0
    }

    #[test]
    fn only_a_repeated_reading_opens_an_incident() {
        assert!(opens(true));
        assert!(!opens(false));
    }
}
