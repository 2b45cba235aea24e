//! Follows a guest's interface to its bridge, the way that Proxmox VE plugs it in.
//!
//! With a firewall, `tap100i0` is a port of `fwbr100i0`. The veth pair `fwln100i0` and `fwpr100p0`
//! leads from there to a Linux bridge, or the internal port `fwln100o0` to Open vSwitch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use facts::name::{IfaceName, VlanId};
use facts::network::bridge::VlanRange;
use facts::network::guest_ports::{Attachment, GuestPort};
use facts::network::link::{BridgePortState, Link};
use facts::network::ovs::Ovs;

use crate::host::netlink::{self, NetlinkError};
use crate::process::lock::locked;

/// The master of all ports of Open vSwitch.
const OVS_DATAPATH: &str = "ovs-system";

/// With more changed interfaces than this, all are listed.
const MAX_CHANGED: usize = 100;

/// The indexes of the interfaces that have changed since the last reading. `None` if any may have.
static CHANGED: Mutex<Option<BTreeSet<u32>>> = Mutex::new(None);

/// Records the kernel's notice about these interfaces of guests, or about any other.
pub(crate) fn note_changed(indexes: Option<BTreeSet<u32>>) {
    let mut changed = locked(&CHANGED);
    let both = changed.take().zip(indexes).map(|(old, new)| &old | &new);
    *changed = both.filter(|both| both.len() <= MAX_CHANGED);
}

/// All interfaces of the node and its guests.
#[derive(Debug)]
pub(super) struct Wiring {
    pub(super) links: BTreeMap<String, Link>,
    /// The VLANs of bridge ports, by their index.
    vlans: BTreeMap<u32, Vec<VlanRange>>,
}

impl Wiring {
    /// Takes the unchanged interfaces from `known`. Listing those of 300 guests takes 17 ms.
    pub(super) fn read(known: Option<Self>) -> Result<Self, NetlinkError> {
        let changed = locked(&CHANGED).replace(BTreeSet::new());
        let links = match known
            .zip(changed)
            .and_then(|(known, changed)| known.reread(&changed))
        {
            Some(links) => links,
            None => netlink::links_with_guests()?,
        };
        let mut vlans = BTreeMap::new();
        if links.iter().any(|link| link.vlan_filtering == Some(true)) {
            vlans = netlink::vlans_with_guests()?;
        }

        let links = links
            .into_iter()
            .map(|link| (link.name.to_string(), link))
            .collect();
        Ok(Self { links, vlans })
    }

    fn reread(self, changed: &BTreeSet<u32>) -> Option<Vec<Link>> {
        let mut links = Vec::from_iter(self.links.into_values());
        links.retain(|link| link.ifindex.is_some_and(|index| !changed.contains(&index)));
        links.extend(netlink::links_at(changed, netlink::names_of(&links))?);
        Some(links)
    }

    pub(super) fn attachment(&self, port: &GuestPort, ovs: Option<&Ovs>) -> Attachment {
        self.follow(port, ovs).err().unwrap_or(Attachment::Attached)
    }

    pub(super) fn has_firewall_bridge(&self, port: &GuestPort) -> bool {
        let own = self.links.get(port.name.as_str());
        let master = own.and_then(|link| link.master.as_ref());
        master.is_some_and(|name| name.as_str().starts_with("fwbr"))
    }

    fn follow(&self, port: &GuestPort, ovs: Option<&Ovs>) -> Result<(), Attachment> {
        let own = self.links.get(port.name.as_str()).ok_or(Attachment::Gone)?;
        let outer = self.pass_firewall(own)?;
        check_enabled(outer)?;

        let (bridge, vlan) = match ovs.and_then(|ovs| ovs_network(ovs, &outer.name)) {
            Some(network) => network,
            // Only the database knows the bridge, and its loss is a gap of its own.
            None if ovs.is_none() && is_of_ovs(outer) => return Ok(()),
            None => self.linux_network(outer, port.vlan.is_some())?,
        };

        // A bridge that is not VLAN-aware gets a twin for each tag.
        let tag = port.vlan.map(VlanId::get);
        let is_twin = tag.is_some_and(|tag| bridge == format!("{}v{tag}", port.bridge));
        if is_twin || (bridge == port.bridge.as_str() && vlan == tag) {
            return Ok(());
        }
        Err(Attachment::Elsewhere {
            bridge: bridge.to_owned(),
            vlan,
        })
    }

    /// Returns the interface that stands for the card at its bridge.
    fn pass_firewall<'a>(&'a self, own: &'a Link) -> Result<&'a Link, Attachment> {
        let firewall = own
            .master
            .as_ref()
            .and_then(|name| self.links.get(name.as_str()));
        let Some((firewall, card)) =
            firewall.and_then(|link| Some((link, link.name.as_str().strip_prefix("fwbr")?)))
        else {
            return Ok(own);
        };
        let find = |prefix: &str, letter: &str| {
            self.links
                .get(&format!("{prefix}{}", card.replace('i', letter)))
        };

        let inner = find("fwln", "i").or_else(|| find("fwln", "o"));
        let inner = inner.filter(|inner| inner.master == own.master);
        let inner = inner.ok_or_else(|| Attachment::Loose(firewall.name.clone()))?;
        for link in [firewall, own, inner] {
            check_enabled(link)?;
        }
        Ok(find("fwpr", "p").unwrap_or(inner))
    }

    /// Returns the Linux bridge of a port, and the VLAN that it puts the guest's frames in.
    fn linux_network<'a>(
        &self,
        link: &'a Link,
        has_tag: bool,
    ) -> Result<(&'a str, Option<u16>), Attachment> {
        let master = link.master.as_ref().filter(|_| !is_of_ovs(link));
        let master = master
            .ok_or_else(|| Attachment::Loose(link.name.clone()))?
            .as_str();
        let is_aware = self
            .links
            .get(master)
            .is_some_and(|bridge| bridge.vlan_filtering == Some(true));
        let vlans = link.ifindex.and_then(|index| self.vlans.get(&index));
        let Some(vlans) = vlans.filter(|_| is_aware) else {
            return Ok((master, None));
        };

        match vlans.iter().find(|range| range.pvid) {
            Some(native) if has_tag => Ok((master, Some(native.first.get()))),
            // Without a tag the card is a trunk, and any native VLAN can be meant.
            _ if !has_tag && !vlans.is_empty() => Ok((master, None)),
            _ => Err(Attachment::NoVlan(link.name.clone())),
        }
    }
}

fn is_of_ovs(link: &Link) -> bool {
    let is_in_datapath = link
        .master
        .as_ref()
        .is_some_and(|name| name.as_str() == OVS_DATAPATH);
    is_in_datapath || link.kind.as_deref() == Some("openvswitch")
}

fn ovs_network<'a>(ovs: &'a Ovs, name: &IfaceName) -> Option<(&'a str, Option<u16>)> {
    for bridge in &ovs.bridges {
        if let Some(port) = bridge
            .ports
            .iter()
            .find(|port| port.name.as_deref() == Some(name.as_str()))
        {
            return Some((bridge.name.as_deref()?, port.tag));
        }
    }
    None
}

/// A port without a carrier is disabled too, but that is the guest's own doing.
fn check_enabled(link: &Link) -> Result<(), Attachment> {
    let is_disabled =
        link.carrier == Some(true) && link.bridge_port == Some(BridgePortState::Disabled);
    if is_disabled || link.admin_up == Some(false) {
        return Err(Attachment::Disabled(link.name.clone()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use facts::network::guest_ports::Answers;
    use facts::network::ovs::{OvsBridge, OvsPort};

    use super::*;
    use Attachment::{Attached, Gone, Loose, NoVlan};

    fn name(text: &str) -> IfaceName {
        IfaceName::new(text).unwrap()
    }

    /// Follows a card with the tag 30 on vmbr0. `links` has words such as `tap1i0>vmbr0`. With
    /// `pvids`, that bridge is VLAN-aware.
    fn follow(links: &str, pvids: Option<&[u64]>, ovs: Option<&Ovs>) -> Attachment {
        let mut wiring = Wiring {
            links: BTreeMap::new(),
            vlans: BTreeMap::new(),
        };
        for word in links.split(' ').chain(["vmbr0", "fwbr1i0"]) {
            let mut names = word.split('>').map(name);
            let mut link = Link::named(names.next().unwrap());
            (link.master, link.ifindex) = (names.next(), Some(1));
            link.vlan_filtering = Some(word == "vmbr0" && pvids.is_some());
            wiring.links.insert(link.name.to_string(), link);
        }
        let ids = pvids
            .into_iter()
            .flatten()
            .map(|id| VlanId::new(*id).unwrap());
        let ranges = ids.map(|id| VlanRange {
            first: id,
            last: id,
            pvid: true,
            untagged: true,
        });
        wiring.vlans.insert(1, ranges.collect());

        let port = GuestPort {
            guest: 1,
            name: name("tap1i0"),
            bridge: name("vmbr0"),
            vlan: VlanId::new(30).ok(),
            attachment: Attached,
            answers: Answers::Idle,
        };
        wiring.attachment(&port, ovs)
    }

    fn elsewhere(bridge: &str, vlan: Option<u16>) -> Attachment {
        Attachment::Elsewhere {
            bridge: bridge.into(),
            vlan,
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn changed_interfaces_are_read_like_all() {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        let run = |script| {
            let done = std::process::Command::new("sh")
                .args(["-ec", script])
                .status();
            assert!(done.unwrap().success());
        };
        let masters = |links: Vec<Link>| {
            BTreeMap::from_iter(links.into_iter().map(|it| (it.name, it.master)))
        };
        run("ip link add vmbr0 index 10 type bridge
            for id in 1 2 3; do ip link add veth${id}i0 index 1$id master vmbr0 type veth peer name end$id index 2$id; done");
        let known = Wiring::read(None).unwrap();

        run(
            "ip link del veth1i0; ip link add fwbr2i0 index 14 type bridge; ip link set veth2i0 master fwbr2i0",
        );
        let links = known.reread(&[11, 21, 12, 14].into()).unwrap();
        assert_eq!(
            masters(links),
            masters(netlink::links_with_guests().unwrap())
        );
    }

    #[test]
    fn follows_linux_bridges() {
        for (links, pvids, expected) in [
            ("tap1i0>vmbr0", Some(&[30][..]), Attached),
            ("tap1i0>vmbr0v30", None, Attached),
            (
                "tap1i0>fwbr1i0 fwln1i0>fwbr1i0 fwpr1p0>vmbr0",
                Some(&[30]),
                Attached,
            ),
            ("tap1i0", None, Loose(name("tap1i0"))),
            ("tap1i0>fwbr1i0", None, Loose(name("fwbr1i0"))),
            (
                "tap1i0>fwbr1i0 fwln1i0>fwbr1i0 fwpr1p0",
                None,
                Loose(name("fwpr1p0")),
            ),
            ("tap1i0>vmbr0", Some(&[]), NoVlan(name("tap1i0"))),
            ("tap1i0>vmbr0", Some(&[1]), elsewhere("vmbr0", Some(1))),
            ("tap1i0>vmbr0", None, elsewhere("vmbr0", None)),
            ("tap1i0>vmbr1", None, elsewhere("vmbr1", None)),
            ("tap2i0>vmbr0", None, Gone),
        ] {
            assert_eq!(follow(links, pvids, None), expected, "{links}");
        }
    }

    #[test]
    fn follows_open_vswitch() {
        for (links, port, tag, expected) in [
            ("tap1i0>ovs-system", "tap1i0", 30, Attached),
            ("tap1i0>fwbr1i0 fwln1o0>fwbr1i0", "fwln1o0", 30, Attached),
            (
                "tap1i0>ovs-system",
                "tap1i0",
                40,
                elsewhere("vmbr0", Some(40)),
            ),
            ("tap1i0>ovs-system", "tap2i0", 30, Loose(name("tap1i0"))),
        ] {
            let port = OvsPort {
                name: Some(port.into()),
                tag: Some(tag),
                ..OvsPort::default()
            };
            let bridge = OvsBridge {
                name: Some("vmbr0".into()),
                ports: vec![port],
                stp: false,
            };
            let ovs = Ovs {
                bridges: vec![bridge],
                ..Ovs::default()
            };
            assert_eq!(follow(links, None, Some(&ovs)), expected, "{links}");
        }
        assert_eq!(follow("tap1i0>ovs-system", None, None), Attached);
    }
}
