//! Guests as messages name them, and the ways in which they can be hurt.

use std::collections::BTreeSet;
use std::fmt;

use facts::name::{NodeName, first_few};
use facts::proxmox::guests::GuestKind;
use facts::text::truncated;
use serde::{Deserialize, Serialize};

use crate::element::Element;
use crate::element::purpose::Purpose;

/// The longest name that is shown. With it, the harm still fits into 60 characters.
const MAX_NAME_CHARS: usize = 20;

/// The number of guests that a sentence names. It counts the rest.
const MAX_NAMED: usize = 3;

/// A guest, as messages name it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guest {
    pub id: u32,
    pub kind: GuestKind,
    /// The name, shortened and reduced to the characters of a host name.
    pub name: Option<String>,
    pub node: NodeName,
}

impl Guest {
    pub fn new(node: &NodeName, guest: &facts::proxmox::guests::Guest) -> Self {
        let config = guest.config.as_ref();
        Self {
            id: guest.id,
            kind: guest.kind.clone(),
            name: config.and_then(|config| config.name.as_deref().map(sanitized_name)),
            node: node.clone(),
        }
    }

    /// Names the guest of an HA service, such as `vm:100`, that its node does not report.
    pub fn of_service(node: &NodeName, service: &str) -> Self {
        let kind = match service.split(':').next().unwrap_or_default() {
            "vm" => GuestKind::Machine,
            "ct" => GuestKind::Container,
            other => GuestKind::from_word(other),
        };
        Self {
            id: guest_id(service).unwrap_or_default(),
            kind,
            name: None,
            node: node.clone(),
        }
    }

    /// Names the first few guests: `VM 101 "web", VM 102, CT 103 and 29 more`.
    pub fn name_some(guests: impl IntoIterator<Item = impl fmt::Display>) -> String {
        first_few(guests, MAX_NAMED)
    }
}

/// Shortens a guest's name and replaces unusual characters with `?`. Its owner chooses the name,
/// which must not pass for markup, a command or our own words.
fn sanitized_name(name: &str) -> String {
    let is_unusual = |letter: char| !letter.is_ascii_alphanumeric() && !"-._".contains(letter);
    truncated(&name.replace(is_unusual, "?"), MAX_NAME_CHARS)
}

/// Formats the guest as `VM 402 "db"`.
impl fmt::Display for Guest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.kind.label(self.id, self.name.as_deref()))
    }
}

/// Returns the number in the id of an HA service, such as `vm:100`.
pub(crate) fn guest_id(service: &str) -> Option<u32> {
    service.split_once(':')?.1.parse().ok()
}

/// The harm that a fault does to a guest, from the worst to the mildest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    Stopped,
    /// It lost at least one storage and one network.
    StorageAndNetwork,
    /// It lost at least one storage.
    Storage,
    /// It lost all its networks.
    NoNetwork,
    /// It lost a network, and has another.
    OneNetwork,
    /// Its node does not report, and the fault probably reaches the guest.
    MayBeOffline,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HurtGuest {
    pub harm: Harm,
    pub guest: Guest,
}

impl HurtGuest {
    /// Adds guests to a list. Each is listed once with its worst harm, the worst first.
    pub fn add_to(list: &mut Vec<Self>, more: &[Self]) {
        list.extend_from_slice(more);
        list.sort();

        let mut seen = BTreeSet::new();
        list.retain(|hurt| seen.insert(hurt.guest.id));
    }
}

impl Harm {
    /// Classifies the present or predicted loss of these storages and networks, for a guest that may have
    /// further networks.
    pub fn of_losing(lost: &BTreeSet<&Purpose>) -> Self {
        let lost_storage = lost.iter().any(|purpose| purpose.is_storage());
        let lost_network = lost.iter().any(|purpose| purpose.is_guest_network());
        match (lost_storage, lost_network) {
            (true, true) => Self::StorageAndNetwork,
            (true, false) => Self::Storage,
            (false, _) => Self::OneNetwork,
        }
    }

    /// Whether the loss of such an element can hurt a guest. This needs no `Health`.
    pub fn can_come_from(element: &Element) -> bool {
        match element {
            Element::Node(_) | Element::Service(_) => true,
            Element::Need(_, purpose) => purpose.is_storage() || purpose.is_guest_network(),
            _ => false,
        }
    }
}
