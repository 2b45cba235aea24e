//! Counts the MAC addresses that bridges have learnt (`RTM_NEWNEIGH` of `AF_BRIDGE`). Entries are
//! not stored, so a bridge with 100,000 of them costs time but no memory.
//!
//! Only current entries learnt from frames count. The addresses of the bridge and its ports
//! (permanent), manual entries (static, `NUD_NOARP`) and entries from a control plane
//! (`extern_learn`) were not seen on the wire.

use std::collections::BTreeMap;

use facts::network::bridge::{Silence, Stations};
use facts::proof::Traffic;
use netlink_packet_core::{parse_u16, parse_u32};
use nix::libc;

use super::attribute::{Attribute, ParseProblems, for_each_attribute};

/// Maximum number of port and VLAN combinations counted, over all bridges.
const MAX_COUNTS: usize = 16_384;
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

pub(super) struct ForwardingDump {
    /// The number of counts that earlier dumps have left for this one.
    room: usize,
    pub(super) learnt: Learnt,
    pub(super) unread: ParseProblems,
}

impl ForwardingDump {
    /// Starts the dump of one more port.
    pub(super) fn after(earlier: &Learnt) -> Self {
        Self {
            room: MAX_COUNTS.saturating_sub(earlier.len()),
            learnt: Learnt::new(),
            unread: ParseProblems::default(),
        }
    }

    /// Counts the learnt address in one `RTM_NEWNEIGH` message for its port and VLAN.
    pub(super) fn add_message(&mut self, message: &[u8]) {
        let Some((place, mac, silence)) = self.parse_learnt_entry(message) else {
            return;
        };

        if let Some(traffic) = self.learnt.get_mut(&place) {
            traffic.addresses = traffic.addresses.saturating_add(1);
            traffic.silence = traffic.silence.min(silence);
            traffic.stations.add(mac);
        } else if self.learnt.len() < self.room {
            let mut stations = Stations::default();
            stations.add(mac);
            self.learnt.insert(
                place,
                Traffic {
                    addresses: 1,
                    silence,
                    stations,
                },
            );
        } else {
            let port = place.port;
            self.unread.add(format!(
                "learnt addresses of interface {port}: only {MAX_COUNTS} ports and VLANs are counted separately"
            ));
        }
    }

    /// Returns the port, the address and the age of a learnt entry. Returns `None` for other entries, and for those
    /// that belong to a device's own table instead of a bridge.
    fn parse_learnt_entry<'a>(
        &mut self,
        message: &'a [u8],
    ) -> Option<(LearntPort, &'a [u8], Silence)> {
        let (Some(Ok(port)), Some(Ok(state)), Some(flags), Some(attributes)) = (
            message.get(4..8).map(parse_u32),
            message.get(8..10).map(parse_u16),
            message.get(10),
            message.get(HEADER_BYTES..),
        ) else {
            self.unread
                .add("a message on a learnt address is too short".to_owned());
            return None;
        };

        let (mut bridge, mut vlan, mut silence) = (None, None, Silence::Long);
        let mut mac: &[u8] = &[];
        let take = |attribute: Attribute<'a>| {
            match attribute.kind {
                libc::NDA_LLADDR => mac = attribute.bytes,
                NDA_MASTER => bridge = Some(attribute.u32()?),
                libc::NDA_VLAN => vlan = Some(attribute.u16()?),
                libc::NDA_CACHEINFO => {
                    let ticks = parse_u32(attribute.bytes.get(UPDATED).unwrap_or_default())?;
                    silence = Silence::of(u64::from(ticks / 100));
                }
                _ => {}
            }
            Ok(())
        };
        let unread = &mut self.unread;
        for_each_attribute(attributes, take, |why| {
            unread.add(format!("learnt addresses of interface {port}: {why}"));
        });

        let is_learnt =
            state & (libc::NUD_PERMANENT | libc::NUD_NOARP) == 0 && flags & NTF_EXT_LEARNED == 0;
        let bridge = bridge?;
        is_learnt.then_some((LearntPort { bridge, port, vlan }, mac, silence))
    }
}
