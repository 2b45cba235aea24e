//! Sets of VLAN ids, and helpers that compare them between nodes.

use std::fmt;

use crate::rule::network::stack;
use crate::rule::peers::{Difference, Peer, Voters};
use facts::bridge::{Bridge, BridgePort};
use facts::link::Link;
use facts::name::VlanId;
use facts::report::Facts as _;

const WORDS: usize = 64;
/// The maximum number of VLAN ranges listed in a message. The remaining VLANs are only counted.
const MAX_NAMED: usize = 8;

/// A set of VLAN ids, with one bit for each id from 1 to 4094.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct VlanSet([u64; WORDS]);

impl VlanSet {
    pub(crate) const EMPTY: Self = Self([0; WORDS]);

    pub(crate) fn insert(&mut self, vlan: VlanId) {
        let vlan = usize::from(vlan.get());
        if let Some(word) = self.0.get_mut(vlan / 64) {
            *word |= 1 << (vlan % 64);
        }
    }

    pub(crate) fn insert_all(&mut self, first: VlanId, last: VlanId) {
        let (first, last) = (usize::from(first.get()), usize::from(last.get()));
        for (place, word) in self.0.iter_mut().enumerate() {
            let (begin, end) = (place * 64, place * 64 + 63);
            let (from, to) = (first.max(begin), last.min(end));
            if from <= to {
                *word |= (u64::MAX >> (63 - (to - from))) << (from - begin);
            }
        }
    }

    pub(crate) fn contains(&self, vlan: u16) -> bool {
        let vlan = usize::from(vlan);
        self.0
            .get(vlan / 64)
            .is_some_and(|word| word & (1 << (vlan % 64)) != 0)
    }

    fn ranges(&self) -> Vec<(u16, u16)> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for vlan in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == vlan => *last = vlan,
                _ => ranges.push((vlan, vlan)),
            }
        }
        ranges
    }

    /// Returns the first and the last id of each range of consecutive VLANs.
    pub(crate) fn bounds(&self) -> impl Iterator<Item = u32> {
        let ranges = self.ranges().into_iter();
        ranges.flat_map(|(first, last)| [first.into(), last.into()])
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::EMPTY
    }

    pub(crate) fn without(mut self, other: &Self) -> Self {
        for (word, other) in self.0.iter_mut().zip(other.0) {
            *word &= !other;
        }
        self
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = VlanId> {
        self.iter().filter_map(|vlan| VlanId::new(vlan.into()).ok())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> {
        (1..4_095).filter(|vlan| self.contains(*vlan))
    }
}

/// Formats the set as `VLAN 30` or `VLANs 30, 100-199`.
impl fmt::Display for VlanSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.ranges();
        let is_one = matches!(ranges.as_slice(), [(first, last)] if first == last);
        f.write_str(if is_one { "VLAN " } else { "VLANs " })?;
        for (place, (first, last)) in ranges.iter().take(MAX_NAMED).enumerate() {
            f.write_str(if place == 0 { "" } else { ", " })?;
            if first == last {
                write!(f, "{first}")?;
            } else {
                write!(f, "{first}-{last}")?;
            }
        }
        let left: usize = ranges
            .iter()
            .skip(MAX_NAMED)
            .map(|(first, last)| usize::from(last - first) + 1)
            .sum();
        if left > 0 {
            write!(f, " and {left} more")
        } else {
            Ok(())
        }
    }
}

/// The VLANs that one node lacks and others have.
pub(crate) struct MissingVlans {
    /// The VLANs that most nodes have.
    pub(crate) vlans: VlanSet,
    /// The number of nodes that have `vlans`. If it differs between them, the lowest.
    pub(crate) have: usize,
    /// The VLANs that exactly half of the nodes have.
    pub(crate) tied: VlanSet,
}

/// Returns which of the `wanted` VLANs a node lacks. A VLAN that most nodes lack is not missing: it
/// is limited to the others.
pub(crate) fn missing(
    voters: &Voters<'_>,
    peers: &[Peer<'_, VlanSet>],
    own: &VlanSet,
    wanted: &VlanSet,
) -> MissingVlans {
    let mut missing = MissingVlans {
        vlans: VlanSet::EMPTY,
        have: peers.len(),
        tied: VlanSet::EMPTY,
    };
    for vlan in wanted.without(own).ids() {
        match voters.compare(peers, |set| set.contains(vlan.get())) {
            Some(Difference::Majority { value: true, agree }) => {
                missing.vlans.insert(vlan);
                missing.have = missing.have.min(agree);
            }
            Some(Difference::Tie) => missing.tied.insert(vlan),
            Some(Difference::Majority { value: false, .. }) | None => {}
        }
    }
    missing
}

pub(crate) fn are_equal(peers: &[Peer<'_, VlanSet>]) -> bool {
    peers.is_sorted_by(|one, other| one.value == other.value)
}

/// Returns the tags that the guests of all nodes, running or not, have on the matching bridges.
pub(crate) fn of_guests(voters: &Voters<'_>, is_bridge: impl Fn(&str) -> bool) -> VlanSet {
    let guests = voters.nodes.iter().filter_map(|node| node.guests());
    let configs = guests
        .flat_map(|guests| &guests.here)
        .flat_map(|guest| &guest.config);
    let mut tags = VlanSet::EMPTY;
    for net in configs.flat_map(|config| &config.nets) {
        if let Some(tag) = net.vlan
            && net.bridge.as_deref().is_some_and(&is_bridge)
        {
            tags.insert(tag);
        }
    }
    tags
}

/// The interfaces that lead out of a node. Among hundreds of guest interfaces they are few.
pub(crate) struct Uplinks<'a>(Vec<&'a Link>);

impl<'a> Uplinks<'a> {
    pub(crate) fn among(links: Option<&'a Vec<Link>>) -> Self {
        let links = links.into_iter().flatten();
        Self(links.filter(|link| stack::is_uplink(link)).collect())
    }

    /// Returns the uplinks that are ports of the bridge.
    pub(crate) fn of(&self, bridge: &'a Bridge) -> Vec<(&'a BridgePort, &'a Link)> {
        let with_link = |port: &'a BridgePort| {
            let link = self.0.iter().find(|link| link.name == port.name)?;
            Some((port, *link))
        };
        bridge.ports.iter().filter_map(with_link).collect()
    }

    /// Returns the VLANs that a bridge's uplinks carry. `None` if the bridge has no uplink or is
    /// not VLAN-aware, or if the VLANs are unknown.
    pub(crate) fn carried(&self, bridge: &'a Bridge) -> Option<VlanSet> {
        let uplinks = self.of(bridge);
        if bridge.vlan_filtering != Some(true) || uplinks.is_empty() {
            return None;
        }
        let mut carried = VlanSet::EMPTY;
        for (port, _) in uplinks {
            for range in port.vlans.as_ref()? {
                carried.insert_all(range.first, range.last);
            }
        }
        Some(carried)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(vlans: &[u64]) -> VlanSet {
        let mut set = VlanSet::EMPTY;
        for vlan in vlans {
            set.insert(VlanId::new(*vlan).unwrap());
        }
        set
    }

    #[test]
    fn vlan_set_is_formatted_as_ranges() {
        assert_eq!(set(&[30]).to_string(), "VLAN 30");
        assert_eq!(
            set(&[30, 100, 101, 4094]).to_string(),
            "VLANs 30, 100-101, 4094"
        );
        let even: Vec<u64> = (1..=10).map(|vlan| vlan * 2).collect();
        assert_eq!(
            set(&even).to_string(),
            "VLANs 2, 4, 6, 8, 10, 12, 14, 16 and 2 more"
        );
    }

    #[test]
    fn inserting_a_range_adds_exactly_its_vlans() {
        let id = |vlan| VlanId::new(vlan).unwrap();
        for (first, last) in [(1, 1), (2, 4_094), (63, 64), (64, 127), (100, 300)] {
            let mut range = VlanSet::EMPTY;
            range.insert_all(id(first), id(last));
            assert!(
                range == set(&(first..=last).collect::<Vec<_>>()),
                "{first}-{last}"
            );
        }
    }
}
