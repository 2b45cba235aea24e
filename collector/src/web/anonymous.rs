//! A wall names no people and none of their reasons, which stand in what the rules and the gate say of a maintenance.

use model::lease::owner_and_reason;
use page::now::{TakeDown, TakeDownAnswer};
use proto::v1::{ClusterStatus, Lease};

/// Takes them out of all that a wall shows.
pub(super) fn hide_people(
    leases: &[Lease],
    status: &mut ClusterStatus,
    take_downs: &mut [TakeDown],
) {
    let incidents = status.incidents.iter_mut();
    for incident in incidents {
        hide(leases, [&mut incident.sentence, &mut incident.remedy]);
    }
    for take_down in take_downs {
        let TakeDownAnswer::Verdict(verdict) = &mut take_down.answer else {
            continue;
        };
        hide(leases, [&mut verdict.sentence]);
        for reason in &mut verdict.reasons {
            hide(leases, [&mut reason.sentence, &mut reason.remedy]);
        }
    }
}

fn hide<'a>(leases: &[Lease], texts: impl IntoIterator<Item = &'a mut String>) {
    for text in texts {
        for lease in leases {
            replace(
                text,
                &owner_and_reason(&lease.owner, &lease.reason),
                "an admin",
            );
            // Until then they are its owner's, and no rule says them, or the reason why it was withdrawn.
            if lease.state == "broken" {
                replace(text, &lease.words, "ended by force");
            }
        }
    }
}

fn replace(text: &mut String, what: &str, with: &str) {
    if !what.is_empty() && text.contains(what) {
        *text = text.replace(what, with);
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{Incident, Reason, Verdict};

    use super::*;

    #[test]
    fn a_maintenance_is_told_without_its_people() {
        let owner = "quorate://all/operator/anna";
        let details = format!("reserved by {}", owner_and_reason(owner, "back for ben"));
        let sentence = format!("pve-02: {details}");
        let leases = [Lease {
            owner: owner.to_owned(),
            reason: "back for ben".to_owned(),
            state: "broken".to_owned(),
            sentence: sentence.clone(),
            words: "ended by force by operator/ben: anna went home".to_owned(),
            ..Lease::default()
        }];
        let mut status = ClusterStatus {
            incidents: vec![Incident {
                sentence: format!(
                    "the maintenance of pve-02 was ended by force by operator/ben: anna went home; {details}"
                ),
                remedy: details.clone(),
                ..Incident::default()
            }],
            ..ClusterStatus::default()
        };
        let reason = sentence;
        let verdict = Verdict {
            sentence: format!("NO-GO - do not reboot pve-01: {reason}"),
            reasons: vec![Reason {
                sentence: reason,
                ..Reason::default()
            }],
            ..Verdict::default()
        };
        let mut take_downs = [TakeDown {
            target: page::now::TakeDownTarget::Node("pve-01".to_owned()),
            answer: TakeDownAnswer::Verdict(verdict),
        }];
        hide_people(&leases, &mut status, &mut take_downs);
        expect_test::expect!["the maintenance of pve-02 was ended by force; reserved by an admin"]
            .assert_eq(&status.incidents[0].sentence);
        let shown = format!("{status:?} {take_downs:?}");
        assert!(!shown.contains("anna") && !shown.contains("ben"), "{shown}");
    }
}
