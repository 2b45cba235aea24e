//! Finds the settings of HA that can affect a service, but that the simulation does not understand.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::ha::{Ha, ServiceState};
use facts::ha_config::HaConfig;
use facts::name::NodeName;
use health::ha_rules::HaRules;

/// A key, type or value in HA's configuration that is not understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnknownSetting<'a> {
    place: SettingPlace<'a>,
    quote: &'a str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SettingPlace<'a> {
    Rule(&'a str),
    Group(&'a str),
    Resources,
    Datacenter,
}

impl fmt::Display for UnknownSetting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` in ", self.quote)?;
        match self.place {
            SettingPlace::Rule(id) => write!(f, "HA rule {id}"),
            SettingPlace::Group(id) => write!(f, "HA group {id}"),
            SettingPlace::Resources => f.write_str("resources.cfg"),
            SettingPlace::Datacenter => f.write_str("datacenter.cfg"),
        }
    }
}

/// Returns each unknown setting that can affect a service on these nodes, with those services.
pub fn unknown_settings<'a>(
    ha: &'a Ha,
    nodes: &BTreeSet<NodeName>,
) -> BTreeMap<UnknownSetting<'a>, Vec<&'a str>> {
    let rules = HaRules::new(ha);
    let mut settings: BTreeMap<_, Vec<&str>> = BTreeMap::new();

    for (id, service) in ha.services() {
        let is_here = service
            .node
            .as_ref()
            .is_none_or(|node| nodes.contains(node));
        if is_here && service.state != Some(ServiceState::Stopped) {
            for setting in unknown_settings_of_service(&ha.config, &rules, id) {
                settings.entry(setting).or_default().push(id);
            }
        }
    }
    settings
}

fn unknown_settings_of_service<'a>(
    config: &'a HaConfig,
    rules: &HaRules<'a>,
    service: &'a str,
) -> BTreeSet<UnknownSetting<'a>> {
    let mut places = Vec::new();
    if let Some(datacenter) = &config.datacenter {
        places.push((SettingPlace::Datacenter, &datacenter.unknown));
    }
    if let Some(resource) = config.resource(service) {
        places.push((SettingPlace::Resources, &resource.unknown));
    }
    if let Some(group) = config.group_of(service) {
        places.push((SettingPlace::Group(&group.id), &group.unknown));
    }

    // A rule that lists no resources can choose them in a way that is not known.
    let bundle = rules.bundle_of(service);
    for rule in config.enabled_rules() {
        if rule.resources.is_empty() || bundle.iter().any(|id| rule.names(id)) {
            places.push((SettingPlace::Rule(&rule.id), &rule.unknown));
        }
    }

    let mut settings = BTreeSet::new();
    for (place, quotes) in places {
        settings.extend(quotes.iter().map(|quote| UnknownSetting { place, quote }));
    }
    settings
}
