//! The failures that can be simulated.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::element::Element;

/// The way in which a part fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureMode {
    /// The carrier is lost.
    Down,
    /// The carrier stays up, but no traffic passes.
    Mute,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Failure {
    pub part: Element,
    pub mode: FailureMode,
}

impl Failure {
    pub fn down(part: Element) -> Self {
        let mode = FailureMode::Down;
        Self { part, mode }
    }

    pub fn mute(part: Element) -> Self {
        let mode = FailureMode::Mute;
        Self { part, mode }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = kind_and_name(&self.part);
        f.write_str(kind)?;

        if !name.is_empty() {
            write!(f, " {name}")?;
        }
        if self.mode == FailureMode::Mute {
            f.write_str(", mute")?;
        }
        Ok(())
    }
}

/// A set of failures that happen at once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureSet {
    pub failures: Vec<Failure>,
}

impl FailureSet {
    pub fn down(parts: impl IntoIterator<Item = Element>) -> Self {
        let failures = parts.into_iter().map(Failure::down).collect();
        Self { failures }
    }
}

/// Returns the kind and the name of an element: `("node", "pve-03")`. The name is empty for one that
/// exists only once.
pub(super) fn kind_and_name(element: &Element) -> (&'static str, String) {
    match element {
        Element::Node(node) => ("node", node.to_string()),
        Element::Iface(node, iface) => ("interface", format!("{node}/{iface}")),
        Element::Switch(id) => ("switch", id.clone()),
        Element::LacpSystem(id) => ("LACP system", id.clone()),
        Element::SwitchLink(one, other) => ("switch link", format!("{one}/{other}")),
        Element::UnknownSwitches => ("unknown switch", String::new()),
        Element::SiteVlan(id) => ("VLAN", id.to_string()),
        Element::Network(link) => ("corosync network", link.to_string()),
        Element::Storage(id) => ("storage", id.clone()),
        Element::Qdevice => ("qdevice", String::new()),
        other => ("element", other.to_string()),
    }
}
