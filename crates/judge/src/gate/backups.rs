//! Before an upgrade, warns of guests for which no recent backup was seen. Backups made by
//! other tools are invisible, so this never proves that there is none.

use super::case::Case;
use super::verdict::Reason;
use crate::kind::ReasonKind;
use crate::request::Action;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

/// The maximum age of a backup that counts as recent. Long enough for a weekly job.
const RECENT_DAYS: i64 = 8;
const DAY_MS: i64 = 86_400_000;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    if case.request.action != Action::Upgrade {
        return;
    }

    for node in case.targets() {
        let Some(guests) = node.guests() else {
            continue;
        };
        let name = node.name();

        let mut without = Vec::new();
        for guest in &guests.here {
            let is_template = guest.config.as_ref().is_some_and(|config| config.template);
            if is_template || has_recent_backup(case, guest.id) {
                continue;
            }

            if case.accepted(&acceptance_key(guest.id)).is_some() {
                reasons.push(accepted_without_backup(name, guest.id));
            } else {
                without.push(guest.id.to_string());
            }
        }
        if !without.is_empty() {
            reasons.push(missing_backups_warning(case, node, &without));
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
            "no vzdump of {} was seen in the last {RECENT_DAYS} days",
            ids.join(", ")
        ),
    );

    Reason::warning(ReasonKind::NoBackupSeen, Element::Node(name.clone()), text)
        .seen(case.evidence(node, Family::Tasks, "list of tasks"))
        .remedy("Back up first: `vzdump ID --mode snapshot --storage STORAGE`. Quorate does not see backups made by other tools.")
}

/// Returns the key under which an operator accepts that this guest has no backup.
fn acceptance_key(id: u32) -> (ReasonKind, Element) {
    (ReasonKind::NoBackupSeen, Element::Guest(id))
}

/// Builds the reason for a guest whose missing backup was accepted. The `accepting` module later
/// adds who accepted it and why.
fn accepted_without_backup(node: &NodeName, id: u32) -> Reason {
    let (kind, subject) = acceptance_key(id);
    let text = Text::new(
        format!("no recent backup of {subject} on {node}"),
        format!("no vzdump was seen in the last {RECENT_DAYS} days"),
    );
    Reason::warning(kind, subject, text)
}

/// Whether any node has made a recent backup of the guest, and no guest with this id was destroyed
/// since.
fn has_recent_backup(case: &Case<'_>, id: u32) -> bool {
    let (mut newest, mut destroyed) = (None, None);
    for node in &case.fresh_nodes {
        let Some(backups) = node.tasks().and_then(|tasks| tasks.backups.as_ref()) else {
            continue;
        };

        destroyed = destroyed.max(backups.destroyed.get(&id));
        if let Some(started) = backups.newest_of_guest.get(&id)
            && (-DAY_MS..=RECENT_DAYS * DAY_MS).contains(&node.age_ms(*started))
        {
            newest = newest.max(Some(started));
        }
    }
    newest > destroyed
}
