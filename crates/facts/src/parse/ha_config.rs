//! Parses the HA configuration: `/etc/pve/ha/resources.cfg`, `groups.cfg` and `rules.cfg`
//! (pve-ha-manager 5.2.8, PVE/HA/Config.pm and PVE/HA/Rules), and the shutdown and migration
//! settings in `/etc/pve/datacenter.cfg` (pve-cluster 9.1.17, PVE/DataCenterConfig.pm), and the
//! resource mappings in `/etc/pve/mapping` (pve-guest-common 6.0.16, PVE/Mapping).

use crate::name::NodeName;
use crate::parse::section_config::{Section, flag, properties, property, read_sections};
use crate::proxmox::guests::DeviceKind;
use crate::proxmox::ha_config::{
    Affinity, Datacenter, DeviceMapping, HaGroup, HaResource, HaRule, HaRuleKind, RequestedState,
    ShutdownPolicy,
};
use crate::text::{BadLine, BadLines, Line, MAX_BAD_LINE_CHARS, Parsed, Unreadable, lines};

/// The keys of `datacenter.cfg` that are read; others can hold a password.
pub const DATACENTER_KEYS: &[&str] = &["ha", "migration", "fencing", "crs"];
/// The options of a mapping that are read.
pub const MAPPING_OPTIONS: &[&str] = &["map", "live-migration-capable"];
/// The maximum number of mappings of one kind, and of nodes in one mapping.
const MAX_MAPPINGS: usize = 1024;
/// The maximum number of settings in `datacenter.cfg` that are quoted as not understood.
const MAX_UNKNOWN: usize = 16;

pub fn parse_resources(text: &str) -> Result<Parsed<Vec<HaResource>>, Unreadable> {
    read_sections(text, |section, _| {
        let is_guest = matches!(section.kind, "vm" | "ct");
        HaResource {
            id: format!("{}:{}", section.kind, section.id),
            group: section.text("group"),
            state: section.text("state").map(RequestedState::from),
            unknown: unknown_settings(section, is_guest, is_known_resource_option),
        }
    })
}

pub fn parse_groups(text: &str) -> Result<Parsed<Vec<HaGroup>>, Unreadable> {
    read_sections(text, |section, bad_lines| HaGroup {
        id: section.id.to_owned(),
        nodes: section.nodes("nodes", bad_lines).unwrap_or_default(),
        restricted: section.flag("restricted", bad_lines) == Some(true),
        unknown: unknown_settings(section, section.kind == "group", is_known_group_option),
    })
}

pub fn parse_rules(text: &str) -> Result<Parsed<Vec<HaRule>>, Unreadable> {
    read_sections(text, |section, bad_lines| {
        let kind = HaRuleKind::from_word(section.kind);
        let is_known = !matches!(kind, HaRuleKind::Other(_));
        HaRule {
            id: section.id.to_owned(),
            resources: section.list("resources"),
            // HA only asks whether the option exists, so `disable 0` disables too (`foreach_rule`
            // in PVE/HA/Rules.pm).
            disabled: section.flag("disable", bad_lines).is_some(),
            nodes: section.nodes("nodes", bad_lines).unwrap_or_default(),
            strict: section.flag("strict", bad_lines) == Some(true),
            affinity: section.text("affinity").map(Affinity::from),
            unknown: unknown_settings(section, is_known, |key, value| {
                is_known_rule_option(&kind, key, value)
            }),
            kind,
        }
    })
}

/// Quotes the header of a section of an unknown type, or else the options that are not known.
fn unknown_settings(
    section: &Section<'_>,
    is_known_type: bool,
    is_known_option: impl Fn(&str, &str) -> bool,
) -> Vec<String> {
    if !is_known_type {
        return vec![truncated_excerpt(&format!(
            "{}: {}",
            section.kind, section.id
        ))];
    }

    let mut unknown = Vec::new();
    for (key, value) in section.options() {
        if key != "comment" && !is_known_option(key, value) {
            unknown.push(truncated_excerpt(&format!("{key} {value}")));
        }
    }
    unknown
}

fn truncated_excerpt(text: &str) -> String {
    text.trim().chars().take(MAX_BAD_LINE_CHARS).collect()
}

fn is_known_resource_option(key: &str, value: &str) -> bool {
    match key {
        "group" => true,
        "state" => !matches!(RequestedState::from_word(value), RequestedState::Other(_)),
        // These act after a failed start, or when the node is back.
        "max_restart" | "max_relocate" | "failback" => true,
        // This only keeps the load balancer from moving the guest.
        "auto-rebalance" => true,
        _ => false,
    }
}

fn is_known_group_option(key: &str, _value: &str) -> bool {
    matches!(key, "nodes" | "restricted" | "nofailback")
}

fn is_known_rule_option(kind: &HaRuleKind, key: &str, value: &str) -> bool {
    match key {
        "resources" | "disable" => true,
        "affinity" => !matches!(Affinity::from_word(value), Affinity::Other(_)),
        "nodes" | "strict" => *kind == HaRuleKind::NodeAffinity,
        _ => false,
    }
}

/// Whether a property of a line in `datacenter.cfg` is understood, or has no effect on a shutdown.
fn is_known_datacenter_property(key: &str, name: &str, value: &str) -> bool {
    match (key, name) {
        ("ha", "shutdown_policy") => {
            !matches!(ShutdownPolicy::from_word(value), ShutdownPolicy::Other(_))
        }
        ("crs", "ha") => matches!(value, "basic" | "static" | "dynamic"),
        (
            "crs",
            "ha-rebalance-on-start"
            | "ha-auto-rebalance"
            | "ha-auto-rebalance-threshold"
            | "ha-auto-rebalance-method"
            | "ha-auto-rebalance-hold-duration"
            | "ha-auto-rebalance-margin",
        ) => true,
        // Proxmox VE never finished the other two modes.
        ("fencing", "") => value == "watchdog",
        ("migration", "" | "type") => matches!(value, "secure" | "insecure"),
        ("migration", "network") => true,
        _ => false,
    }
}

/// Returns the properties in one line of `datacenter.cfg` that are not understood, as text for
/// people.
fn unknown_properties(key: &str, text: &str) -> Vec<String> {
    let mut unknown = Vec::new();
    for (name, value) in properties(text) {
        if !is_known_datacenter_property(key, name, value) {
            let sign = if name.is_empty() { "" } else { "=" };
            unknown.push(truncated_excerpt(&format!("{key}: {name}{sign}{value}")));
        }
    }
    unknown
}

/// Reads `datacenter.cfg`: `key: value` lines, of which each is optional. Lines with other keys are
/// skipped.
pub fn parse_datacenter(text: &str) -> Result<Parsed<Datacenter>, Unreadable> {
    let mut datacenter = Datacenter::default();
    let mut has_setting = false;
    for line in lines(text).filter(|line| has_content(*line)) {
        let Some((key, value)) = line.key_value() else {
            continue;
        };
        has_setting |= !key.contains(' ');

        let part = |name: &str| property(value, name).map(str::to_owned);
        match key {
            "ha" => datacenter.shutdown_policy = part("shutdown_policy").map(ShutdownPolicy::from),
            "migration" => {
                datacenter.migration_network = part("network");
                datacenter.is_migration_insecure |= value.contains("insecure");
            }
            "migration_unsecure" => datacenter.is_migration_insecure |= value == "1",
            "crs" => datacenter.scheduler = part("ha"),
            _ => {}
        }

        if DATACENTER_KEYS.contains(&key) {
            datacenter.unknown.extend(unknown_properties(key, value));
            datacenter.unknown.truncate(MAX_UNKNOWN);
        }
    }

    if !has_setting && lines(text).any(has_content) {
        return Err(Unreadable::foreign(text));
    }
    Ok(Parsed::whole(datacenter))
}

fn has_content(line: Line<'_>) -> bool {
    !line.is_blank() && !line.text.starts_with('#')
}

/// Reads a file of mappings. Unlike in other section files, a section begins with its id alone.
pub fn parse_mappings(kind: &DeviceKind, text: &str) -> Parsed<Vec<DeviceMapping>> {
    let mut bad_lines = BadLines::default();
    let mut mappings: Vec<DeviceMapping> = Vec::new();
    for line in lines(text).filter(|line| has_content(*line)) {
        let words = line.text.trim();
        if line.indent() == 0 {
            if mappings.len() == MAX_MAPPINGS {
                let why = format!("only the first {MAX_MAPPINGS} mappings are kept");
                bad_lines.push(BadLine::new(line, why));
                break;
            }
            mappings.push(DeviceMapping {
                kind: kind.clone(),
                id: words.to_owned(),
                nodes: Vec::new(),
                migrates_live: false,
            });
            continue;
        }

        let (key, value) = words.split_once(char::is_whitespace).unwrap_or((words, ""));
        match (key, mappings.last_mut()) {
            ("map", Some(mapping)) => {
                match property(value, "node").and_then(|name| NodeName::new(name).ok()) {
                    Some(node) if mapping.nodes.contains(&node) => {}
                    Some(node) if mapping.nodes.len() < MAX_MAPPINGS => mapping.nodes.push(node),
                    _ => bad_lines.push(BadLine::new(line, "its node cannot be read")),
                }
            }
            ("live-migration-capable", Some(mapping)) => {
                mapping.migrates_live = flag(value.trim()) == Some(true);
            }
            _ => {}
        }
    }
    bad_lines.with(mappings)
}

#[cfg(test)]
mod tests {
    //! The fixtures are hand-written from Proxmox VE's source code, not captured.

    use super::*;

    const RESOURCES: &str = include_str!("../../fixtures/ha_config/written-resources.cfg");
    const GROUPS: &str = include_str!("../../fixtures/ha_config/written-pve8-groups.cfg");
    const RULES: &str = include_str!("../../fixtures/ha_config/written-pve9-rules.cfg");
    const DATACENTER: &str = include_str!("../../fixtures/ha_config/written-datacenter.cfg");

    #[track_caller]
    fn whole<T>(parsed: Result<Parsed<T>, Unreadable>) -> T {
        let parsed = parsed.unwrap();
        assert_eq!(parsed.bad_lines, []);
        parsed.value
    }

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    #[test]
    fn parses_ha_resources() {
        let resources = whole(parse_resources(RESOURCES));
        assert_eq!(
            (resources[0].id.as_str(), resources[0].group.as_deref()),
            ("vm:100", Some("east"))
        );
        assert_eq!(resources[0].state, Some(RequestedState::Started));
        assert_eq!(
            (resources[2].id.as_str(), resources[2].state.clone()),
            ("vm:102", None)
        );
    }

    #[test]
    fn parses_ha_groups_and_rules() {
        let groups = whole(parse_groups(GROUPS));
        assert_eq!(
            groups[0].nodes,
            [(node("pve-01"), Some(2)), (node("pve-02"), None)]
        );
        assert!(groups[0].restricted && !groups[1].restricted);
        let rules = whole(parse_rules(RULES));
        assert_eq!(rules[0].kind, HaRuleKind::NodeAffinity);
        assert_eq!((rules[0].strict, rules[0].disabled), (true, false));
        assert_eq!(rules[0].nodes[1], (node("pve-02"), Some(1)));
        assert_eq!(rules[1].affinity, Some(Affinity::Negative));
        assert_eq!(rules[1].resources, ["vm:100", "ct:101"]);
        assert!(rules[1].disabled);
    }

    #[test]
    fn keeps_only_relevant_datacenter_options() {
        let datacenter = whole(parse_datacenter(DATACENTER));
        assert_eq!(datacenter.shutdown_policy, Some(ShutdownPolicy::Migrate));
        assert_eq!(
            datacenter.migration_network.as_deref(),
            Some("10.60.0.0/24")
        );
        assert!(DATACENTER.contains("hunter2"));
        assert!(
            !serde_json::to_string(&datacenter)
                .unwrap()
                .contains("hunter2")
        );
        assert_eq!(
            whole(parse_datacenter("keyboard: de\n")),
            Datacenter::default()
        );
        assert_eq!(whole(parse_datacenter("")), Datacenter::default());
    }

    #[test]
    fn parses_mappings_and_the_scheduler() {
        let text = "gpu\n\tlive-migration-capable 1\n\tmap id=10de:1eb8,node=a,path=0000:01:00.0\n\
                    \tmap id=10de:1eb8,node=a,path=0000:02:00.0\n\tmap node=b,path=0000:01:00.0\n\n\
                    hba\n\tdescription map node=c\n";
        let mappings = whole(Ok(parse_mappings(&DeviceKind::Pci, text)));
        assert_eq!(mappings[0].nodes, [node("a"), node("b")]);
        assert!(mappings[0].migrates_live && !mappings[1].migrates_live);
        assert_eq!(
            (mappings[1].id.as_str(), mappings[1].nodes.len()),
            ("hba", 0)
        );
        let datacenter = whole(parse_datacenter("crs: ha=static,ha-rebalance-on-start=1\n"));
        assert_eq!(datacenter.scheduler.as_deref(), Some("static"));
    }

    #[test]
    fn one_bad_line_does_not_lose_the_others() {
        let parsed =
            parse_groups("group: a\n\tnodes a b,x!y:1,c:two\n\trestricted maybe\n").unwrap();
        assert_eq!(parsed.bad_lines.len(), 3);
        assert_eq!(parsed.value[0].nodes.len(), 3);
        assert!(parse_datacenter("Transport endpoint is not connected\n").is_err());
    }
}
