//! A wall names no people and none of their reasons, which stand in what the rules and the gate say of a maintenance.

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
            // `maintenance of pve-02: reboot, begun by anna at 14:02 UTC (kernel update), planned until 15:02 UTC`
            // Some rules leave out its beginning.
            let personal = lease
                .sentence
                .find(", begun")
                .and_then(|at| lease.sentence.get(at..));
            replace(text, personal.unwrap_or(&lease.sentence), "");
            replace(text, &lease.owner, "whoever began it");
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
        let details = "reboot, begun by anna at 2026-11-21 14:02 UTC (back for ben), planned until 2026-11-21 15:02 UTC";
        let sentence = format!("maintenance of pve-02: {details}");
        let leases = [Lease {
            owner: "operator/anna".to_owned(),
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
                remedy: "Ask operator/anna whether it is meant.".to_owned(),
                ..Incident::default()
            }],
            ..ClusterStatus::default()
        };
        let reason = format!("other work is under way: {sentence}");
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
        assert_eq!(
            status.incidents[0].sentence,
            "the maintenance of pve-02 was ended by force; reboot"
        );
        let shown = format!("{status:?} {take_downs:?}");
        assert!(!shown.contains("anna") && !shown.contains("ben"), "{shown}");
    }
}
