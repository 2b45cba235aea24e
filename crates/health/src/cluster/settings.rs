//! Finds the network settings that differ between two readings.
//!
//! The changes that an agent reports as events end at a boot, and mix settings with states. These
//! are settings only, and compare across a boot.

use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use facts::name::{IfaceName, is_guest_interface};
use facts::network::bridge::{Bridge, VlanRange};
use facts::network::link::{Address, Link};
use facts::network::ovs::Ovs;
use facts::network::routes::{RouteOrigin, Routes};
use facts::report::{Fact, Family};
use facts::text::truncated;
use serde::{Deserialize, Serialize};

/// The kinds of facts that have settings.
pub(crate) const FAMILIES: [Family; 4] = [
    Family::Links,
    Family::Bridges,
    Family::Ovs,
    Family::Corosync,
];
/// How long settings are not compared after a boot, while the network comes up.
pub(crate) const BOOT_SETTLES_MS: u64 = 120_000;
/// The maximum length of a stored name or value.
const MAX_CHARS: usize = 160;
const NONE: &str = "none";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Setting {
    Mtu,
    /// The bond or bridge that an interface is a port of.
    Master,
    Addresses,
    BondMode,
    LacpRate,
    VlanAware,
    Vlans,
    /// The VLAN of an Open vSwitch port's untagged frames.
    Tag,
    Version,
    /// The switch and its port, as LLDP names them.
    SwitchPort,
    Gateway,
    /// The interface that a destination is reached by.
    Route,
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Mtu => "MTU",
            Self::Master => "bridge or bond",
            Self::Addresses => "addresses",
            Self::BondMode => "mode",
            Self::LacpRate => "LACP rate",
            Self::VlanAware => "VLAN-aware",
            Self::Vlans => "VLANs",
            Self::Tag => "VLAN tag",
            Self::Version => "version",
            Self::SwitchPort => "switch port",
            Self::Gateway => "gateway",
            Self::Route => "route",
        })
    }
}

/// A setting of one node that got a new value. Changes sort by time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SettingChange {
    /// When the collector noticed the change.
    pub at_unix_ms: i64,
    /// The interface, file or destination that has the setting.
    pub subject: String,
    pub setting: Setting,
    pub before: String,
    pub after: String,
}

/// Whether a change can be the cause of something. The collector can notice it later than its effect,
/// after a boot by two minutes.
pub fn can_be_cause(changed_unix_ms: i64, began_unix_ms: i64) -> bool {
    (-30 * 60_000..150_000).contains(&changed_unix_ms.saturating_sub(began_unix_ms))
}

/// Formats the change as `bond0.30 changed its MTU from 9000 to 1500`.
impl fmt::Display for SettingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, before, after) = (&self.subject, &self.before, &self.after);
        match self.setting {
            Setting::Route => write!(f, "{after} took the route to {subject} from {before}"),
            Setting::SwitchPort => write!(f, "{subject} moved from {before} to {after}"),
            setting => write!(
                f,
                "{subject} changed its {setting} from {before} to {after}"
            ),
        }
    }
}

impl SettingChange {
    pub(crate) fn new(
        subject: &str,
        setting: Setting,
        [before, after]: [&str; 2],
        at_unix_ms: i64,
    ) -> Self {
        Self {
            at_unix_ms,
            subject: truncated(subject, MAX_CHARS),
            setting,
            before: truncated(before, MAX_CHARS),
            after: truncated(after, MAX_CHARS),
        }
    }

    /// Returns the interface that is different now.
    pub(crate) fn interface(&self) -> Option<IfaceName> {
        let name = match self.setting {
            Setting::Route => &self.after,
            _ => &self.subject,
        };
        IfaceName::new(name).ok()
    }

    /// Adds it to a node's `changes`. One that takes back a recent change is a repair, and neither is a
    /// suspect from then on.
    pub(crate) fn add_to(mut self, changes: &mut VecDeque<Self>) {
        let place = changes.iter().rposition(|earlier| {
            (earlier.setting, &earlier.subject) == (self.setting, &self.subject)
                && can_be_cause(earlier.at_unix_ms, self.at_unix_ms)
        });

        if let Some(place) = place
            && let Some(earlier) = changes.get(place)
        {
            if earlier.before == self.after {
                changes.remove(place);
                return;
            }
            // A reload takes the old address away before it adds the new one.
            if earlier.after == NONE {
                self.before.clone_from(&earlier.before);
                changes.remove(place);
            }
        }
        changes.push_back(self);
    }
}

/// The settings in one fact. A value is `None` if it is unknown.
type Settings<'a> = BTreeMap<(&'a str, Setting), Option<String>>;

/// Compares two facts of one kind. A value that is unknown in either is no change.
pub(crate) fn changes(before: &Fact, after: &Fact, at_unix_ms: i64) -> Vec<SettingChange> {
    let (was, is) = (settings_of(before), settings_of(after));
    let gone = was.keys().filter(|key| !is.contains_key(*key));

    let mut changes = Vec::new();
    for key in is.keys().chain(gone) {
        let (subject, setting) = *key;
        if let Some(old) = value_of(before, setting, was.get(key))
            && let Some(new) = value_of(after, setting, is.get(key))
            && old != new
        {
            changes.push(SettingChange::new(subject, setting, [old, new], at_unix_ms));
        }
    }
    changes
}

/// Compares the kernel's lookups, which also show policy rules. Returns one change for each next hop
/// that has taken destinations from another.
pub(crate) fn route_changes(
    before: &Routes,
    after: &Routes,
    at_unix_ms: i64,
) -> Vec<SettingChange> {
    // A routing daemon changes its routes because of a failure, and not before it.
    let is_static = |address: &&IpAddr| {
        let mut routes = before.table.iter().chain(&after.table);
        !routes.any(|it| it.origin == RouteOrigin::Daemon && it.destination.contains(*address))
    };

    let mut changes = Vec::new();
    for was in &before.lookups {
        for is in &after.lookups {
            let mut moved = is
                .destinations
                .iter()
                .filter(|it| was.destinations.contains(it));
            if let (Some(old), Some(new)) = (&was.next_hop, &is.next_hop)
                && old != new
                && let Some(first) = moved.find(is_static)
            {
                let (was, is) = (old.interface.as_str(), new.interface.as_str());
                changes.push(if was == is {
                    let gateways = [&*or_none(old.gateway), &*or_none(new.gateway)];
                    SettingChange::new(is, Setting::Gateway, gateways, at_unix_ms)
                } else {
                    SettingChange::new(&first.to_string(), Setting::Route, [was, is], at_unix_ms)
                });
            }
        }
    }
    changes
}

/// Returns the value of a setting, given its `entry` among the settings of `fact`.
fn value_of<'a>(
    fact: &Fact,
    setting: Setting,
    entry: Option<&'a Option<String>>,
) -> Option<&'a str> {
    if let Some(value) = entry {
        return value.as_deref();
    }

    // An interface that is gone has no addresses, unless it may just be unreadable.
    let is_none = setting == Setting::Addresses && fact.read_state().problems.is_empty();
    is_none.then_some(NONE)
}

/// Extracts the network settings from one fact, without those of guests' interfaces.
fn settings_of(fact: &Fact) -> Settings<'_> {
    let known = match fact {
        Fact::Links(reading) => reading.known().map(|links| link_settings(links)),
        Fact::Bridges(reading) => reading.known().map(|bridges| bridge_settings(bridges)),
        Fact::Ovs(reading) => reading.known().map(ovs_settings),
        Fact::Corosync(reading) => reading.known().map(|corosync| {
            let version = to_text(corosync.config_version);
            Settings::from([(("corosync.conf", Setting::Version), version)])
        }),
        _ => None,
    };

    let mut settings = known.unwrap_or_default();
    settings.retain(|(subject, _), _| !is_guest_interface(subject));
    settings
}

fn link_settings(links: &[Link]) -> Settings<'_> {
    let mut settings = Settings::new();
    for link in links {
        let bond = link.bond.clone().unwrap_or_default();
        let aware = link.vlan_filtering.map(|is| if is { "yes" } else { "no" });
        let values = [
            (Setting::Mtu, to_text(link.mtu_bytes)),
            (Setting::Master, Some(or_none(link.master.as_ref()))),
            (
                Setting::Addresses,
                link.addresses.as_deref().map(format_addresses),
            ),
            (Setting::BondMode, to_text(bond.mode)),
            (Setting::LacpRate, to_text(bond.lacp_rate)),
            (Setting::VlanAware, to_text(aware)),
        ];
        settings.extend(values.map(|(setting, value)| ((link.name.as_str(), setting), value)));
    }
    settings
}

fn bridge_settings(bridges: &[Bridge]) -> Settings<'_> {
    let mut settings = Settings::new();
    for bridge in bridges {
        if bridge.vlan_filtering != Some(true) {
            continue;
        }
        for port in &bridge.ports {
            let value = port.vlans.as_deref().map(format_vlans);
            settings.insert((port.name.as_str(), Setting::Vlans), value);
        }
    }
    settings
}

fn ovs_settings(ovs: &Ovs) -> Settings<'_> {
    let mut settings = Settings::new();
    for port in ovs.bridges.iter().flat_map(|bridge| &bridge.ports) {
        if let Some(name) = port.name.as_deref() {
            settings.insert((name, Setting::Tag), Some(or_none(port.tag)));
            let trunks = join_or(port.trunks.iter(), "all");
            settings.insert((name, Setting::Vlans), Some(trunks));
        }
    }
    for bond in ovs.bonds.iter().flatten() {
        let mode = to_text(bond.mode.as_ref());
        settings.insert((bond.name.as_str(), Setting::BondMode), mode);
    }
    settings
}

/// Lists the addresses that somebody configured. Link-local ones come and go with the carrier.
fn format_addresses(addresses: &[Address]) -> String {
    let mut words = Vec::new();
    for address in addresses {
        if address.scope.as_deref() == Some("link") {
            continue;
        }
        words.push(match address.prefix_len {
            Some(length) => format!("{}/{length}", address.address),
            None => address.address.to_string(),
        });
    }

    words.sort();
    join_or(words.iter(), NONE)
}

fn format_vlans(ranges: &[VlanRange]) -> String {
    let words = ranges.iter().map(|range| {
        let untagged = if range.untagged { " untagged" } else { "" };
        match range.first == range.last {
            true => format!("{}{untagged}", range.first),
            false => format!("{}-{}{untagged}", range.first, range.last),
        }
    });
    join_or(words, NONE)
}

/// Joins the items with commas, or returns `if_empty` if there are none.
fn join_or(items: impl Iterator<Item = impl ToString>, if_empty: &str) -> String {
    let words = Vec::from_iter(items.map(|item| item.to_string()));
    match words.is_empty() {
        true => if_empty.to_owned(),
        false => words.join(", "),
    }
}

fn or_none(value: Option<impl ToString>) -> String {
    join_or(value.into_iter(), NONE)
}

fn to_text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}
