//! Lists the MAC addresses that a bridge has learnt on one port (`RTM_NEWNEIGH` of `AF_BRIDGE`).
//!
//! Only current entries learnt from frames count. The addresses of the bridge and its ports
//! (permanent), manual entries (static, `NUD_NOARP`) and entries from a control plane
//! (`extern_learn`) were not seen on the wire.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::network::bridge::{Silence, Stations};
use facts::proof::Traffic;
use netlink_packet_core::{parse_ip, parse_u16, parse_u32};
use nix::libc;

use super::attribute::{ParseProblems, for_each_attribute};
use super::dump::{DumpRequest, KernelAnswer, NetlinkError, request_dump};

/// The learnt addresses of one port that are listed. The kernel walks its table from the start for
/// each datagram, so a guest that sent from 200,000 addresses cost 9 s a minute without this limit.
const MAX_LEARNT: usize = 4_096;
/// A port also has a permanent entry for each of its VLANs.
const MAX_MESSAGES: usize = MAX_LEARNT + 4_200;
/// Size of the kernel's `struct ndmsg`.
const HEADER_BYTES: usize = 12;
const NDA_MASTER: u16 = 9;
const NTF_EXT_LEARNED: u8 = 0x10;
/// The place of `ndm_updated` in `struct nda_cacheinfo`: the time since the last frame, in hundredths
/// of a second.
const UPDATED: std::ops::Range<usize> = 8..12;

/// The place where an address was learnt: bridge and port by index, and the VLAN if the bridge is
/// VLAN-aware.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LearntPort {
    pub(crate) bridge: u32,
    pub(crate) port: u32,
    pub(crate) vlan: Option<u16>,
}

pub(crate) type Learnt = BTreeMap<LearntPort, Traffic>;

#[derive(Debug, Default)]
pub(crate) struct PortTable {
    pub(crate) learnt: Vec<(LearntPort, [u8; 6], Silence)>,
    /// The destinations of broadcasts, if the port is a VXLAN interface.
    pub(crate) tunnel_peers: BTreeSet<IpAddr>,
    messages: usize,
}

impl PortTable {
    /// Each port is listed by itself. The whole table also has a permanent entry for each VLAN of each
    /// guest's port: 400,000 for 100 guests with VLANs 2-4094, too many to list in time.
    pub(crate) fn read(port: u32) -> Result<KernelAnswer<Self>, NetlinkError> {
        let request = DumpRequest::forwarding(port, MAX_MESSAGES);
        request_dump(&request, Self::default, |table, message, unread| {
            table.messages += 1;
            let entry = table.parse_entry(message, unread);
            table.learnt.extend(entry);
        })
    }

    /// Whether the port may have further addresses.
    pub(crate) fn is_cut(&self) -> bool {
        self.messages >= MAX_MESSAGES || self.learnt.len() > MAX_LEARNT
    }

    /// Adds the learnt addresses to the counts of their ports and VLANs.
    pub(super) fn count_into(&self, all: &mut Learnt) {
        for (place, mac, silence) in &self.learnt {
            let traffic = all.entry(*place).or_insert(Traffic {
                addresses: 0,
                silence: *silence,
                stations: Stations::default(),
            });
            traffic.addresses += 1;
            traffic.silence = traffic.silence.min(*silence);
            traffic.stations.add(mac);
        }
    }

    /// Returns the port, the address and the age of a learnt entry. Returns `None` for other entries, and for those
    /// that belong to a device's own table instead of a bridge.
    fn parse_entry(
        &mut self,
        message: &[u8],
        unread: &mut ParseProblems,
    ) -> Option<(LearntPort, [u8; 6], Silence)> {
        let (Some(Ok(port)), Some(Ok(state)), Some(flags), Some(attributes)) = (
            message.get(4..8).map(parse_u32),
            message.get(8..10).map(parse_u16),
            message.get(10),
            message.get(HEADER_BYTES..),
        ) else {
            unread.add("a message on a learnt address is too short");
            return None;
        };

        let (mut bridge, mut vlan, mut silence) = (None, None, Silence::Long);
        let (mut mac, mut peer): (&[u8], &[u8]) = (&[], &[]);
        let bad = for_each_attribute(attributes, |attribute| {
            match attribute.kind {
                libc::NDA_LLADDR => mac = attribute.bytes,
                libc::NDA_DST => peer = attribute.bytes,
                NDA_MASTER => bridge = Some(attribute.u32()?),
                libc::NDA_VLAN => vlan = Some(attribute.u16()?),
                libc::NDA_CACHEINFO => {
                    let ticks = parse_u32(attribute.bytes.get(UPDATED).unwrap_or_default())?;
                    silence = Silence::of(u64::from(ticks / 100));
                }
                _ => {}
            }
            Ok(())
        });
        for why in bad {
            unread.add(format!("learnt addresses of interface {port}: {why}"));
        }

        let mac: [u8; 6] = mac.try_into().ok()?;
        if mac == [0; 6] {
            self.tunnel_peers.extend(parse_ip(peer));
        }

        let is_learnt =
            state & (libc::NUD_PERMANENT | libc::NUD_NOARP) == 0 && flags & NTF_EXT_LEARNED == 0;
        let bridge = bridge?;
        is_learnt.then_some((LearntPort { bridge, port, vlan }, mac, silence))
    }
}
