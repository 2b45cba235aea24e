//! Validated types for node names, interface names and VLAN ids. They are checked on construction,
//! so that nothing else has to check them again.

pub mod hardware_address;
pub mod identity;
pub mod list;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::text::is_digits;

pub use quorum::conf::LinkNumber;
pub use quorum::node_id::NodeId;

/// Returns the first label of a host name, which Proxmox VE takes as the node's name.
pub fn without_domain(host_name: &str) -> &str {
    host_name.trim().split('.').next().unwrap_or_default()
}

/// An invalid name or id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadName {
    #[error(
        "{name:?} is not a node name: 1 to 63 letters, digits, '-', '_' or '.', with a letter or digit first"
    )]
    Node { name: String },
    #[error("{name:?} is not an interface name: 1 to 15 bytes without '/' or blanks")]
    Iface { name: String },
    #[error("{id} is not a VLAN id: 1 to 4094")]
    Vlan { id: u64 },
}

/// The name of a cluster node, as in corosync's nodelist and Proxmox VE's `.members`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct NodeName(Arc<str>);

impl NodeName {
    /// Validates a node name. It is a host name, dots included, so it is safe in a path and as an
    /// argument of a command.
    pub fn new(name: impl Into<String>) -> Result<Self, BadName> {
        let name = name.into();
        let fits = (1..=63).contains(&name.len())
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if fits {
            Ok(Self(name.into()))
        } else {
            Err(BadName::Node { name })
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A network interface of the Linux kernel: at most 15 bytes (IFNAMSIZ less the final NUL).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct IfaceName(Arc<str>);

impl IfaceName {
    /// Follows the kernel's `dev_valid_name`: not empty, not "." or "..", no '/', ':' or white
    /// space. A colon is let through, because `ifupdown` writes alias interfaces as `eth0:1`.
    pub fn new(name: impl Into<String>) -> Result<Self, BadName> {
        let name = name.into();
        let fits = (1..=15).contains(&name.len())
            && name != "."
            && name != ".."
            && !name
                .chars()
                .any(|letter| letter == '/' || letter.is_whitespace() || letter == '\0');
        if fits {
            Ok(Self(name.into()))
        } else {
            Err(BadName::Iface { name })
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Returns whether Proxmox VE creates an interface of this name for one network card of one guest,
/// such as `tap100i0`. Interfaces that guests share, such as `vmbr0v30`, do not match.
pub fn is_guest_interface(name: &str) -> bool {
    guest_of_interface(name).is_some()
}

/// Returns the guest that Proxmox VE creates this interface for: 100 for `tap100i0`. The firewall's
/// names are from `$compute_fwbr_names` in PVE/Network.pm, pve-common 9.2.15.
pub fn guest_of_interface(name: &str) -> Option<u32> {
    /// The text before the guest's id, and the letter between the id and the card's number.
    const PATTERNS: [(&str, char); 6] = [
        ("tap", 'i'),
        ("veth", 'i'),
        ("fwbr", 'i'),
        ("fwln", 'i'),
        ("fwln", 'o'),
        ("fwpr", 'p'),
    ];

    for (prefix, letter) in PATTERNS {
        if let Some(rest) = name.strip_prefix(prefix)
            && let Some((guest, card)) = rest.split_once(letter)
            && is_digits(guest)
            && is_digits(card)
        {
            return guest.parse().ok();
        }
    }
    None
}

/// An 802.1Q VLAN id: `1 <= id <= 4094`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
pub struct VlanId(u16);

impl VlanId {
    pub fn new(id: u64) -> Result<Self, BadName> {
        match u16::try_from(id) {
            Ok(short) if (1..=4094).contains(&short) => Ok(Self(short)),
            _ => Err(BadName::Vlan { id }),
        }
    }

    pub fn get(self) -> u16 {
        self.0
    }
}

macro_rules! text_name {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl TryFrom<String> for $name {
            type Error = BadName;

            fn try_from(name: String) -> Result<Self, BadName> {
                Self::new(name)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.0.to_string()
            }
        }
    };
}

text_name!(NodeName);
text_name!(IfaceName);

impl fmt::Display for VlanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<u64> for VlanId {
    type Error = BadName;

    fn try_from(id: u64) -> Result<Self, BadName> {
        Self::new(id)
    }
}

impl From<VlanId> for u64 {
    fn from(id: VlanId) -> Self {
        id.0.into()
    }
}

/// Joins names as in an English sentence: `pve-03, pve-04 and pve-05`.
pub fn enumerated(names: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    match names.as_slice() {
        [] => "nothing".to_owned(),
        [one] => one.clone(),
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

/// Joins the first `limit` names in the same way, and counts the rest: `VM 101, VM 102 and 29 more`.
pub fn first_few(names: impl IntoIterator<Item = impl fmt::Display>, limit: usize) -> String {
    let mut names = names.into_iter();
    let mut few = Vec::from_iter(names.by_ref().take(limit).map(|name| name.to_string()));

    let more = names.count();
    if more > 0 {
        few.push(format!("{more} more"));
    }
    enumerated(few)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_names_follow_kernel_rules() {
        for name in ["eno1", "bond0.30", "vmbr0v30", "enp17s0f0np0", "eth0:1"] {
            assert!(IfaceName::new(name).is_ok(), "{name}");
        }
        for name in ["", ".", "..", "a/b", "has blank", "longer-than-fifteen"] {
            assert!(IfaceName::new(name).is_err(), "{name}");
        }
    }

    #[test]
    fn guest_interfaces_are_recognised_by_their_whole_name() {
        for name in "tap100i0 veth101i12 fwbr100i0 fwln100i0 fwln100o0 fwpr100p0".split(' ') {
            assert!(is_guest_interface(name), "{name}");
        }
        for name in "vmbr0v30 bond0.30 ln_zone pr_zone tap0 veth0 tapi0 tap100i0.5".split(' ') {
            assert!(!is_guest_interface(name), "{name}");
        }
    }

    #[test]
    fn vlan_id_must_be_between_1_and_4094() {
        assert!(VlanId::new(0).is_err());
        assert!(VlanId::new(4095).is_err());
        assert!(VlanId::new(4094).is_ok());
    }

    #[test]
    fn json_error_quotes_the_invalid_name() {
        let refused = serde_json::from_str::<NodeName>("\"pve 3\"").unwrap_err();
        let why = NodeName::new("pve 3").unwrap_err().to_string();
        assert!(why.contains("\"pve 3\""), "{why}");
        assert!(refused.to_string().contains(&why), "{refused}");
    }

    #[test]
    fn node_name_is_no_option_or_path() {
        for name in ["-Fevil.conf", "--", "..", "a;id", "a/b"] {
            assert!(NodeName::new(name).is_err(), "{name}");
        }
    }
}
