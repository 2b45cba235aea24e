//! Words for a change of a port's VLANs. Two long lists would hide the one id that differs.

use std::collections::BTreeSet;

use facts::name::list::listed;
use health::trend::Setting;
use proto::v1::SettingChange;

/// Names the VLANs that were removed and added: `VLAN 102 was removed`. `None` for another setting,
/// and if the ids do not tell the whole change.
pub(crate) fn describe(change: &SettingChange) -> Option<String> {
    if change.setting != Setting::Vlans.to_string() {
        return None;
    }

    let (before, untagged_before) = parse_vlan_list(&change.before)?;
    let (after, untagged_after) = parse_vlan_list(&change.after)?;
    if untagged_before != untagged_after {
        return None;
    }

    let removed = describe_vlans(&(&before - &after), "removed");
    let added = describe_vlans(&(&after - &before), "added");
    match (removed, added) {
        (Some(removed), Some(added)) => Some(format!("{removed}, and {added}")),
        (removed, added) => removed.or(added),
    }
}

/// Splits a list such as `1 untagged, 101-103` into its tagged ids and its untagged entries.
fn parse_vlan_list(list: &str) -> Option<(BTreeSet<u16>, Vec<&str>)> {
    let mut tagged = BTreeSet::new();
    let mut untagged = Vec::new();
    for entry in list.split(", ") {
        if entry.ends_with(" untagged") {
            untagged.push(entry);
            continue;
        }

        let (first, last) = entry.split_once('-').unwrap_or((entry, entry));
        tagged.extend(first.parse::<u16>().ok()?..=last.parse().ok()?);
    }
    Some((tagged, untagged))
}

/// Formats `VLAN 102 was removed`, or returns `None` if there are no ids.
fn describe_vlans(ids: &BTreeSet<u16>, verb: &str) -> Option<String> {
    match ids.len() {
        0 => None,
        1 => Some(format!("VLAN {} was {verb}", listed(ids))),
        _ => Some(format!("VLANs {} were {verb}", listed(ids))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(setting: Setting, before: &str, after: &str) -> Option<String> {
        describe(&SettingChange {
            setting: setting.to_string(),
            before: before.to_owned(),
            after: after.to_owned(),
            ..SettingChange::default()
        })
    }

    #[test]
    fn names_only_the_difference() {
        let before = "1 untagged, 101-103";
        assert_eq!(
            words(Setting::Vlans, before, "1 untagged, 101, 103").unwrap(),
            "VLAN 102 was removed"
        );
        assert_eq!(
            words(Setting::Vlans, before, "1 untagged, 20-50, 101-102, 200").unwrap(),
            "VLAN 103 was removed, and VLANs 20..50, 200 were added"
        );
    }

    #[test]
    fn other_changes_keep_both_values() {
        assert_eq!(words(Setting::Mtu, "9000", "1500"), None);
        assert_eq!(words(Setting::Vlans, "all", "10"), None);
        assert_eq!(words(Setting::Vlans, "10, 2…", "10"), None);
        assert_eq!(words(Setting::Vlans, "1 untagged, 5", "5 untagged"), None);
    }
}
