//! Removes personal data from what a wall screen (a status display without login) shows.
//!
//! Generated sentences never contain people's names (see `judge::text`), so it is enough to clear
//! the fields that do.

use proto::v1::{ClusterStatus, Lease};
use views::take_down::{TakeDown, TakeDownAnswer};

/// Clears people's names and their stated reasons from the data of a wall screen.
pub(super) fn hide_people(
    leases: &mut [Lease],
    status: &mut ClusterStatus,
    take_downs: &mut [TakeDown],
) {
    for lease in leases {
        // Keep only what is in maintenance and its state, not who works on it or why.
        *lease = Lease {
            nodes: lease.nodes.clone(),
            switch: lease.switch.clone(),
            state: lease.state,
            ..Lease::default()
        };
    }
    for incident in &mut status.incidents {
        incident.people.clear();
        for finding in &mut incident.findings {
            finding.people.clear();
        }
        if let Some(mute) = &mut incident.mute {
            mute.by.clear();
            mute.reason.clear();
        }
    }
    for take_down in take_downs {
        if let TakeDownAnswer::Verdict(verdict) = &mut take_down.answer {
            for reason in &mut verdict.reasons {
                reason.people.clear();
                if let Some(merged) = &mut reason.merged {
                    merged.people.clear();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;
    use views::convert::IntoMessage;

    use facts::name::NodeName;
    use judge::gate::{Action, Answer, Basis, Request};
    use judge::lease::{Grant, LeaseStep, LeaseTransition, Leases, OverriddenVerdict};
    use judge::scene::Scene;
    use proto::v1;
    use views::cluster::{ClusterPage, Mode};
    use views::links::Links;
    use views::region::{Page, PageContext};
    use views::take_down::TakeDownTarget;

    use super::*;

    /// A unique word used for every name, reason and note in these tests, so that a leak is easy to
    /// find.
    const PRIVATE: &str = "zebulon";

    fn private() -> String {
        PRIVATE.to_owned()
    }

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    /// Builds a request to reboot pve-01 in a healthy cluster, after a forced maintenance of pve-02
    /// went through `steps`.
    fn basis(steps: &[LeaseStep]) -> Basis {
        let saved =
            include_str!("../../../crates/judge/testdata/verdicts/healthy-without-boot-facts.json");
        let mut saved: serde_json::Value = serde_json::from_str(saved).unwrap();
        let mut basis = Basis::from_json(saved["basis"].take()).unwrap();
        let granted = LeaseStep::Granted(Box::new(Grant {
            nodes: BTreeSet::from([node("pve-02")]),
            switch: None,
            action: Action::Reboot,
            owner: private(),
            reason: private(),
            planned_s: 600,
            overrode: Some(OverriddenVerdict {
                answer: Answer::NoGo,
                sentence: "NO-GO".to_owned(),
            }),
            known_objections: BTreeSet::new(),
            waits_for_end: false,
            request_id: String::new(),
            before: BTreeMap::new(),
        }));
        let mut leases = Leases::default();
        for step in [granted].iter().chain(steps) {
            leases.apply(&LeaseTransition {
                number: 1,
                at_unix_ms: basis.now.unix_ms,
                step: step.clone(),
            });
        }
        let scene = Scene::new(&basis.cluster, basis.now, &basis.thresholds, &basis.site);
        basis.found = Arc::new(judge::rule::findings(&scene.with_leases(Some(&leases))));
        basis.leases = Some(Arc::new(leases));
        basis.request = Request::of_nodes([node("pve-01")], Action::Reboot);
        basis
    }

    fn incident(found: &judge::finding::Finding) -> v1::Incident {
        v1::Incident {
            severity: v1::Severity::Warning.into(),
            is_found: true,
            headline: found.text.headline.clone(),
            detail: found.text.detail.clone(),
            people: views::convert::people(&found.text),
            remedy: found.remedy.clone(),
            mute: Some(v1::Mute {
                by: private(),
                reason: private(),
                ..v1::Mute::default()
            }),
            ..v1::Incident::default()
        }
    }

    /// Returns the wall screen's HTML, and the debug output of the data that it was rendered from.
    fn wall(basis: &Basis, hides: bool) -> (String, String) {
        let mut leases = [Lease {
            nodes: vec!["pve-02".to_owned()],
            state: v1::LeaseState::Granted.into(),
            owner: private(),
            reason: private(),
            sentence: private(),
            detail: private(),
            ..Lease::default()
        }];
        let scene = Scene::new(&basis.cluster, basis.now, &basis.thresholds, &basis.site);
        let mut status = ClusterStatus {
            overview: Some(views::convert::overview(&scene, &basis.found)),
            incidents: basis.found.iter().map(incident).collect(),
            ..ClusterStatus::default()
        };
        let mut take_downs = [TakeDown {
            target: TakeDownTarget::Node("pve-01".to_owned()),
            answer: TakeDownAnswer::Verdict(basis.judge().into_message()),
        }];
        if hides {
            hide_people(&mut leases, &mut status, &mut take_downs);
        }
        let page = ClusterPage {
            context: PageContext {
                links: &Links::default(),
                now: jiff::Timestamp::UNIX_EPOCH,
                can_act: false,
            },
            status: &status,
            collector_incidents: &[],
            take_downs: &take_downs,
            risks: None,
            measures: &views::link_measures::LinkMeasures::default(),
            leases: &leases,
            mode: Mode::Wall,
        };
        let html = page
            .regions()
            .into_iter()
            .map(|region| region.html)
            .collect();
        (html, format!("{leases:?} {status:?} {take_downs:?}"))
    }

    #[test]
    fn wall_screen_shows_no_personal_data() {
        let note = LeaseStep::NoteAdded { text: private() };
        let withdrawn = LeaseStep::Withdrawn {
            why: "pve-03 is down".to_owned(),
        };
        let broken = LeaseStep::Broken {
            by: private(),
            reason: private(),
        };
        for steps in [
            vec![],
            vec![LeaseStep::Overdue, note.clone()],
            vec![LeaseStep::Departed, note.clone()],
            vec![LeaseStep::Departed, LeaseStep::Back, LeaseStep::Settled],
            // A later note must not be shown in place of the reason why the maintenance was
            // withdrawn.
            vec![withdrawn, note],
            vec![broken],
        ] {
            let basis = basis(&steps);
            assert!(wall(&basis, false).0.contains(PRIVATE), "{steps:?}");
            let (html, messages) = wall(&basis, true);
            assert!(html.contains("maintenance of pve-02"), "{html}");
            assert!(!html.contains(PRIVATE), "{html}");
            assert!(!messages.contains(PRIVATE), "{messages}");
        }
    }
}
