//! A set of VLAN ids, as messages name it.

use std::collections::BTreeSet;
use std::fmt;

use facts::name::VlanId;

/// The maximum number of VLAN ranges listed in a message. The remaining VLANs are only counted.
const MAX_NAMED: usize = 8;

#[derive(Debug)]
pub struct VlanSet(BTreeSet<u16>);

impl VlanSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    fn ranges(&self) -> Vec<(u16, u16)> {
        let vlans = Vec::from_iter(self.0.iter().copied());
        let runs = vlans.chunk_by(|vlan, next| vlan + 1 == *next);
        runs.filter_map(|run| Some((*run.first()?, *run.last()?)))
            .collect()
    }

    /// Returns the first and the last id of each range of consecutive VLANs.
    pub fn bounds(&self) -> impl Iterator<Item = u32> + use<> {
        let ranges = self.ranges().into_iter();
        ranges.flat_map(|(first, last)| [first.into(), last.into()])
    }
}

impl FromIterator<VlanId> for VlanSet {
    fn from_iter<T: IntoIterator<Item = VlanId>>(vlans: T) -> Self {
        Self(vlans.into_iter().map(VlanId::get).collect())
    }
}

/// Formats the set as `VLAN 30` or `VLANs 30, 100-199`.
impl fmt::Display for VlanSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.len() == 1 { "VLAN " } else { "VLANs " })?;

        let mut left = self.len();
        for (index, (first, last)) in self.ranges().into_iter().take(MAX_NAMED).enumerate() {
            f.write_str(if index == 0 { "" } else { ", " })?;
            match first == last {
                true => write!(f, "{first}")?,
                false => write!(f, "{first}-{last}")?,
            }
            left -= usize::from(last - first) + 1;
        }

        if left > 0 {
            write!(f, " and {left} more")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(vlans: &[u16]) -> VlanSet {
        VlanSet(vlans.iter().copied().collect())
    }

    #[test]
    fn vlan_set_is_formatted_as_ranges() {
        assert_eq!(set(&[30]).to_string(), "VLAN 30");
        assert_eq!(
            set(&[30, 100, 101, 4094]).to_string(),
            "VLANs 30, 100-101, 4094"
        );
        let even = Vec::from_iter((1..=10).map(|vlan| vlan * 2));
        assert_eq!(
            set(&even).to_string(),
            "VLANs 2, 4, 6, 8, 10, 12, 14, 16 and 2 more"
        );
    }
}
