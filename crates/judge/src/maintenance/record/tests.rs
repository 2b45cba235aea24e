use super::*;
use crate::check;
use crate::finding::Acceptance;
use crate::maintenance::testing::{granted, no_go};
use crate::testing::{ClusterFixture, name};

/// A marker in every name, reason and note in these tests, to detect where personal data ends up.
const PRIVATE: &str = "private";

fn steps() -> Vec<MaintenanceStep> {
    let private = |what: &str| format!("{PRIVATE}-{what}");
    vec![
        MaintenanceStep::Withdrawn {
            why: "pve-03 is down".to_owned(),
        },
        MaintenanceStep::Departed,
        MaintenanceStep::Back,
        MaintenanceStep::Settled,
        MaintenanceStep::Overdue,
        MaintenanceStep::NoteAdded {
            text: private("note"),
        },
        MaintenanceStep::Ended {
            by: Some(private("ender")),
            words: private("ender"),
        },
        MaintenanceStep::Broken {
            by: private("breaker"),
            reason: private("excuse"),
        },
    ]
}

/// Applies `steps` to a maintenance and returns the resulting findings and verdict texts, split into
/// (mentions of people, everything else).
fn people_and_rest(steps: &[&MaintenanceStep], is_forced: bool) -> (String, String) {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit_all(|_, report| report.guests = crate::testing::known(one_guest()));
    let mut first = granted(&fixture, 1, "pve-02");
    let MaintenanceStep::Granted(grant) = &mut first.step else {
        panic!("it is a grant");
    };
    grant.owner = format!("quorate://all/operator/{PRIVATE}-owner");
    grant.reason = format!("{PRIVATE}-reason");
    grant.overrode = no_go("NO-GO").filter(|_| is_forced);
    let mut maintenances = Maintenances::default();
    maintenances.apply(&first);
    for step in steps {
        let step = (*step).clone();
        maintenances.apply(&MaintenanceTransition { step, ..first });
    }
    fixture.maintenances = Some(maintenances);

    let scene = fixture.scene();
    let mut found = crate::rule::findings(&scene);
    let mut accepted = found.clone();
    for finding in &mut accepted {
        finding.acceptance = Some(Acceptance {
            by: format!("{PRIVATE}-acceptor"),
            reason: format!("{PRIVATE}-scratch"),
            until_unix_ms: i64::MAX,
        });
    }

    let request = |node| Request::of_nodes([name(node)], Action::Upgrade);
    let mut verdicts = [
        check::check(&scene, &accepted, &request("pve-01")),
        check::check_as_holder(&scene, &found, &request("pve-02")),
    ];
    let reasons = verdicts.iter_mut().flat_map(|verdict| &mut verdict.reasons);
    let people: Vec<_> = reasons
        .map(|reason| &mut reason.news.people)
        .chain(found.iter_mut().map(|finding| &mut finding.news.people))
        .flat_map(std::mem::take)
        .collect();
    (format!("{people:?}"), format!("{found:?} {verdicts:?}"))
}

fn one_guest() -> facts::proxmox::guests::Guests {
    let guest = facts::proxmox::guests::Guest {
        id: 100,
        kind: facts::proxmox::guests::GuestKind::Machine,
        running: Some(true),
        config: None,
    };
    facts::proxmox::guests::Guests {
        here: vec![guest],
        ..Default::default()
    }
}

#[test]
fn personal_data_appears_only_in_attribution_fields() {
    let steps = steps();
    let mut named = String::new();
    for is_forced in [false, true] {
        for first in &steps {
            for second in &steps {
                for third in &steps {
                    let (people, rest) = people_and_rest(&[first, second, third], is_forced);
                    assert!(!rest.contains(PRIVATE), "{rest}");
                    named.push_str(&people);
                }
            }
        }
    }
    for part in [
        "owner", "reason", "breaker", "excuse", "acceptor", "scratch",
    ] {
        assert!(named.contains(&format!("{PRIVATE}-{part}")), "{part}");
    }
}
