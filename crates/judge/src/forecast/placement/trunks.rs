//! Finds the VLANs that a guest tags itself, through the `trunks` of a card.

use std::collections::BTreeSet;

use super::Placement;
use facts::name::{IfaceName, VlanId};
use facts::proxmox::guests::GuestNet;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;

/// A wider range in `trunks` means "whatever there is", so only its VLANs in use count.
const MAX_NARROW_RANGE: usize = 16;

/// One VLAN of a card's trunks.
pub(super) struct Trunked {
    pub(super) purpose: Purpose,
    /// Whether the card names the VLAN itself. Otherwise it is in a range, and the guest may not use it.
    pub(super) is_named: bool,
}

impl Placement<'_> {
    /// Returns the trunked VLANs of a card whose guest runs on `node`.
    pub(super) fn trunked_vlans(&self, node: &FreshNode<'_>, card: &GuestNet) -> Vec<Trunked> {
        if card.trunks.is_empty() || card.is_unplugged {
            return Vec::new();
        }
        let Some(Ok(bridge)) = card.bridge.clone().map(IfaceName::new) else {
            return Vec::new();
        };

        let mut vlans = self.vlans_in_use(node, &bridge);
        vlans.retain(|vlan| card.trunks.iter().any(|range| range.contains(vlan)));
        for range in &card.trunks {
            if range.len() <= MAX_NARROW_RANGE {
                vlans.extend(range.clone());
            }
        }

        let mut trunked = Vec::new();
        for vlan in vlans {
            trunked.push(Trunked {
                purpose: Purpose::Guests {
                    bridge: bridge.clone(),
                    vlan: Some(vlan),
                },
                is_named: card.trunks.contains(&(vlan..=vlan)),
            });
        }
        trunked
    }

    /// Returns the tags of all guests on this bridge, and the VLANs with traffic on the node.
    fn vlans_in_use(&self, node: &FreshNode<'_>, name: &IfaceName) -> BTreeSet<u16> {
        let mut vlans = Vec::new();
        for guest in self.nodes.iter().flat_map(|node| node.known_guests()) {
            for card in guest.config.iter().flat_map(|config| &config.nets) {
                if card.bridge.as_deref() == Some(name.as_str()) {
                    vlans.extend(card.vlan);
                }
            }
        }

        for bridge in node.bridges().into_iter().flatten() {
            if bridge.name.as_ref() == Some(name) {
                vlans.extend(bridge.seen.iter().flatten().filter_map(|row| row.vlan));
            }
        }
        vlans.into_iter().map(VlanId::get).collect()
    }
}
