//! Checks the bridges, VLANs and MTUs of a guest's network cards.
//!
//! A start fails without the bridge (`tap_plug` in PVE/Network.pm, pve-common 9.2.15), and with a
//! card's MTU above the bridge's (`print_netdevice_full` in PVE/QemuServer.pm, qemu-server 9.2.26).
//! Proxmox VE does not check whether the bridge leads anywhere.

use super::{Fit, Found, worst_obstacle};
use crate::forecast::placement::Cause;
use crate::forecast::placement::Impact::{CutOff, NoStart, Possible};
use crate::forecast::placement::trunks::Trunked;
use facts::name::IfaceName;
use facts::proxmox::guests::GuestNet;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::state::State;
use health::topology::{Defect, Stack, network_of};

impl Fit<'_> {
    pub(super) fn check_card(&self, card: &GuestNet) -> Found {
        if self.stays_on_own_node() {
            return self.check_card_after_boot(card);
        }
        worst_obstacle([self.check_attachment(card), self.check_trunks(card)])
    }

    /// Checks that the card's bridge exists on the guest's own node after a boot, and that a
    /// pending card's network works. Another check covers what the boot does to networks in use.
    fn check_card_after_boot(&self, card: &GuestNet) -> Found {
        let bridge = card.bridge.as_deref()?;
        let files = self.from.interfaces()?;
        let next = files.pending.as_ref().or(files.current.as_ref())?;

        let mut links = self.from.links()?.iter();
        if !links.any(|link| link.name.as_str() == bridge) {
            let is_configured = next.interfaces.iter().any(|stanza| stanza.name == bridge);
            return (!is_configured).then_some((Cause::Absent(network_of(card)?), NoStart));
        }
        if self.current.nets.contains(card) {
            return None;
        }

        let (cause, impact) = self.check_attachment(card)?;
        let is_certain = impact == NoStart && files.pending.is_none() && !next.is_edited();
        Some((cause, if is_certain { NoStart } else { Possible }))
    }

    /// Checks the card's own network, as it runs on the destination now.
    fn check_attachment(&self, card: &GuestNet) -> Found {
        let purpose = network_of(card)?;
        let Some(need) = self
            .destination
            .and_then(|node| self.placement.need(node, &purpose))
        else {
            return Some((Cause::Unknown(Family::Links), Possible));
        };
        let stack = need.only_stack()?;

        let is_bridge = |name: &IfaceName| card.bridge.as_deref() == Some(name.as_str());
        if let Some(Defect::Missing(interface) | Defect::VlanNotCarried { interface, .. }) =
            &stack.defect
            && is_bridge(interface)
        {
            return Some((Cause::Absent(purpose), NoStart));
        }

        if stack
            .narrowest
            .as_ref()
            .is_some_and(|(interface, _)| is_bridge(interface))
            && let Some(cause) = mtu_too_small(stack, &purpose, card.mtu_bytes)
        {
            return Some((cause, NoStart));
        }

        if card.is_unplugged {
            return None;
        }
        if self.is_lost_on_destination(&purpose) || self.placement.is_broken(self.to, &need) {
            let at_home = self.placement.need(self.from, &purpose);
            if at_home.is_some_and(|need| self.placement.is_broken(self.from.name(), &need)) {
                return Some((Cause::LostAlready(purpose), Possible));
            }
            return Some((Cause::Broken(purpose), CutOff));
        }
        if let Some(lossy) = self.check_packet_loss(&need) {
            return Some(lossy);
        }

        let at_home = self.placement.need(self.from, &purpose)?;
        let at_home: &Stack = at_home.only_stack()?;
        if stack.is_internal && !at_home.ports.is_empty() {
            return Some((Cause::Broken(purpose), Possible));
        }

        let in_use = at_home
            .mtu_bytes()
            .map(|mtu| mtu.min(card.mtu_bytes.unwrap_or(mtu)));
        mtu_too_small(stack, &purpose, in_use).map(|cause| (cause, Possible))
    }

    /// Finds a VLAN of the card's trunks that the guest has now, and would lose.
    fn check_trunks(&self, card: &GuestNet) -> Found {
        let bridge = IfaceName::new(card.bridge.clone()?).ok()?;
        let destination = self.destination?;

        // A start fails if a Linux bridge cannot filter the trunks (`tap_plug` in PVE/Network.pm).
        let is_aware = |node: &FreshNode<'_>| node.link(&bridge)?.vlan_filtering;
        let is_refused = is_aware(self.from) == Some(true) && is_aware(destination) == Some(false);

        let mut found = Vec::new();
        for Trunked { purpose, is_named } in self.placement.trunked_vlans(self.from, card) {
            if is_refused {
                return Some((Cause::Absent(purpose), NoStart));
            }
            if self.drops_tagged_frames(destination, &bridge, &purpose)
                && !self.drops_tagged_frames(self.from, &bridge, &purpose)
            {
                let impact = if is_named { CutOff } else { Possible };
                found.push(Some((Cause::Broken(purpose), impact)));
            }
        }
        worst_obstacle(found)
    }

    /// Whether a node loses the frames that a guest has tagged itself.
    fn drops_tagged_frames(
        &self,
        node: &FreshNode<'_>,
        bridge: &IfaceName,
        purpose: &Purpose,
    ) -> bool {
        let Some(need) = self.placement.need(node, purpose) else {
            return false;
        };

        // A bridge that cannot add the tag itself still passes it on.
        let defect = need.only_stack().and_then(|stack| stack.defect.as_ref());
        if defect
            .and_then(Defect::vlan)
            .is_some_and(|(at, _)| at == bridge)
        {
            return false;
        }
        let status = self.placement.health.traced_need_status(node.name(), &need);
        status.state == State::Broken
    }
}

fn mtu_too_small(stack: &Stack, purpose: &Purpose, wanted: Option<u32>) -> Option<Cause> {
    let (wanted, available) = (wanted?, stack.mtu_bytes()?);
    (available < wanted).then_some(Cause::Mtu {
        purpose: purpose.clone(),
        wanted,
        available,
    })
}
