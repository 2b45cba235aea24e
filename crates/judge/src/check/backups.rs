//! Before an upgrade, warns of guests for which no recent backup was seen. Backups made by
//! other tools are invisible, so this never proves that there is none.

use super::case::Case;
use super::verdict::Reason;
use crate::finding::text::Text;
use crate::request::Action;
use crate::request::kind::ReasonKind;
use crate::rule::names::NO_BACKUP_SEEN;
use crate::rule::{BACKUP_DAYS, guests_without_backup};
use facts::report::Facts as _;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    if case.request.action != Action::Upgrade {
        return;
    }

    let all = guests_without_backup(case.scene);
    for node in case.targets() {
        let own = node
            .known_guests()
            .filter(|guest| all.contains_key(&guest.id));
        let ids = Vec::from_iter(own.map(|guest| guest.id.to_string()));
        if !ids.is_empty() {
            let mut warning = missing_backups_warning(case, node, &ids);
            // One problem stands for the guests of all nodes, and so does its acceptance.
            if all.len() > ids.len() {
                warning.text = warning.text.and(&format!(
                    "nor of {} more on other nodes",
                    all.len() - ids.len()
                ));
            }

            reasons.push(
                case.unless_accepted(warning, case.finding(NO_BACKUP_SEEN, &Element::Cluster)),
            );
        }
    }
}

fn missing_backups_warning(case: &Case<'_>, node: &FreshNode<'_>, ids: &[String]) -> Reason {
    let name = node.name();
    let guests = if ids.len() == 1 {
        "one guest"
    } else {
        "guests"
    };
    let text = Text::new(
        format!("no recent backup of {guests} on {name}"),
        format!(
            "no vzdump of {} was seen in the last {BACKUP_DAYS} days",
            ids.join(", ")
        ),
    );

    Reason::warning(ReasonKind::NoBackupSeen, Element::Node(name.clone()), text)
        .seen(case.evidence(node, Family::Tasks, "list of tasks"))
        .remedy("Back up first: `vzdump ID --mode snapshot --storage STORAGE`. Quorate does not see backups made by other tools.")
}
