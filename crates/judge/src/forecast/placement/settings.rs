//! Finds the settings and states of HA that can affect a service, but that the simulation does not understand.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::name::NodeName;
use facts::proxmox::ha::{
    FencingState, Ha, HaNodeState, HaService, LrmMode, LrmState, ServiceState,
};
use health::topology::ha_rules::HaRules;

/// A key, type or value in HA's configuration or status that is not understood.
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
    Status,
}

impl fmt::Display for UnknownSetting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` in ", self.quote)?;
        match self.place {
            SettingPlace::Rule(id) => write!(f, "HA rule {id}"),
            SettingPlace::Group(id) => write!(f, "HA group {id}"),
            SettingPlace::Resources => f.write_str("resources.cfg"),
            SettingPlace::Datacenter => f.write_str("datacenter.cfg"),
            SettingPlace::Status => f.write_str("the status of HA"),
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
            for setting in unknown_settings_of_service(ha, &rules, id, service) {
                settings.entry(setting).or_default().push(id);
            }
        }
    }
    settings
}

/// Returns the unknown states of the service, of fencing, and of any node, which HA might choose.
fn unknown_states<'a>(ha: &'a Ha, service: &'a HaService) -> Vec<&'a String> {
    let mut words = Vec::new();
    if let Some(ServiceState::Other(word)) = &service.state {
        words.push(word);
    }
    if let Some(FencingState::Other(word)) = ha.fencing_state() {
        words.push(word);
    }

    for node in ha.nodes() {
        if let Some(HaNodeState::Other(word)) = ha.node_state(node) {
            words.push(word);
        }
    }
    for lrm in ha.lrm.values() {
        if let (Some(LrmMode::Other(word)), _) | (_, Some(LrmState::Other(word))) =
            (&lrm.mode, &lrm.state)
        {
            words.push(word);
        }
    }
    words
}

fn unknown_settings_of_service<'a>(
    ha: &'a Ha,
    rules: &HaRules<'a>,
    service: &'a str,
    status: &'a HaService,
) -> BTreeSet<UnknownSetting<'a>> {
    let config = &ha.config;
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
    for quote in unknown_states(ha, status) {
        let place = SettingPlace::Status;
        settings.insert(UnknownSetting { place, quote });
    }
    for (place, quotes) in places {
        settings.extend(quotes.iter().map(|quote| UnknownSetting { place, quote }));
    }
    settings
}
