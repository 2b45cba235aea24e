//! Finds services that shut a node down when its UPS battery runs low. A block inhibitor would stop
//! that shutdown too.

use std::collections::BTreeSet;

use crate::host::{Host, HostCommand, HostError};

/// The `systemctl` command that prints the state of the UPS services, one block of lines per unit.
/// For an alias, it reports the unit that the alias points to.
const SHOW: HostCommand = HostCommand {
    path: "/usr/bin/systemctl",
    args: &[
        "show",
        "-p",
        "Id",
        "-p",
        "ActiveState",
        "-p",
        "UnitFileState",
        "nut-monitor.service",
        "nut-client.service",
        "upsmon.service",
        "apcupsd.service",
    ],
    words: &["apcupsd.service"],
};

/// Returns the UPS services that are running or enabled.
pub(super) fn services(host: &Host) -> Result<Vec<String>, HostError> {
    let mut found = BTreeSet::new();
    for answer in host.ask(&SHOW)? {
        let text = answer.map_err(|(_, error)| error)?;
        found.extend(in_use(&text.text));
    }
    Ok(found.into_iter().collect())
}

fn in_use(text: &str) -> Vec<String> {
    let units = text.split("\n\n").filter_map(|unit| {
        let value = |key: &str| {
            let mut lines = unit.lines();
            lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
        };
        let is_active = matches!(
            value("ActiveState"),
            Some("active" | "activating" | "reloading")
        );
        let is_enabled = value("UnitFileState").is_some_and(|state| state.starts_with("enabled"));
        let state = match (is_active, is_enabled) {
            (true, _) => "active",
            (false, true) => "enabled",
            (false, false) => return None,
        };
        Some(format!("{} ({state})", value("Id")?))
    });
    units.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_only_active_or_enabled_services() {
        let text = "Id=nut-monitor.service\nActiveState=active\nUnitFileState=enabled\n\n\
                    Id=upsmon.service\nActiveState=inactive\nUnitFileState=\n\n\
                    Id=apcupsd.service\nActiveState=failed\nUnitFileState=enabled\n";
        let expect = ["nut-monitor.service (active)", "apcupsd.service (enabled)"];
        assert_eq!(in_use(text), expect);
        assert!(in_use("").is_empty());
    }
}
