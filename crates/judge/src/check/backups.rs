//! Before an upgrade, warns of guests for which no recent backup was seen. Backups made by
//! other tools are invisible, so this never proves that there is none.

use super::case::Case;
use super::verdict::Reason;
use super::words::OnGuests;
use crate::request::Action;
use crate::request::kind::ReasonKind;
use crate::rule::guests_without_backup;
use crate::rule::names::NO_BACKUP_SEEN;
use facts::report::Facts as _;
use health::element::Element;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    if case.request.action != Action::Upgrade {
        return;
    }

    let all = guests_without_backup(case.scene);
    let own = case.targets().flat_map(|node| node.known_guests());
    let ids = Vec::from_iter(own.map(|guest| guest.id).filter(|id| all.contains_key(id)));
    if ids.is_empty() {
        return;
    }

    // One problem stands for the guests of all nodes, and so does its acceptance.
    let words = OnGuests::NoBackup(&ids, all.len() - ids.len());
    let warning = Reason::warning(ReasonKind::NoBackupSeen, case.subject(), words);
    reasons.push(case.unless_accepted(warning, case.finding(NO_BACKUP_SEEN, &Element::Cluster)));
}
