//! A set of nodes, as a bit mask. A node's place is its index in the order of node ids.

/// A set of up to 256 node indices ([`crate::cluster::MAX_NODES`]). Higher indices are ignored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct NodeMask([u64; 4]);

impl NodeMask {
    pub(crate) fn from_places(places: impl IntoIterator<Item = usize>) -> Self {
        let mut mask = Self::default();
        for place in places {
            mask.set(place);
        }
        mask
    }

    pub(crate) fn set(&mut self, place: usize) {
        if let Some(word) = self.0.get_mut(place / 64) {
            *word |= 1 << (place % 64);
        }
    }

    pub(crate) fn has(&self, place: usize) -> bool {
        self.0
            .get(place / 64)
            .is_some_and(|word| word >> (place % 64) & 1 == 1)
    }

    fn combine(mut self, other: &Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        for (word, other) in self.0.iter_mut().zip(other.0) {
            *word = operation(*word, other);
        }
        self
    }

    #[must_use]
    pub(crate) fn and(self, other: &Self) -> Self {
        self.combine(other, |left, right| left & right)
    }

    #[must_use]
    pub(crate) fn or(self, other: &Self) -> Self {
        self.combine(other, |left, right| left | right)
    }

    #[must_use]
    pub(crate) fn minus(self, other: &Self) -> Self {
        self.combine(other, |left, right| left & !right)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0 == [0; 4]
    }

    /// Whether every node of `other` is in this set.
    pub(crate) fn holds(&self, other: &Self) -> bool {
        other.minus(self).is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> + use<> {
        let words = self.0.into_iter().enumerate();
        words.flat_map(|(index, word)| set_bits(word).map(move |bit| index * 64 + bit))
    }

    /// Returns the subset with the `count` lowest node indices.
    #[must_use]
    pub(crate) fn lowest(&self, count: usize) -> Self {
        Self::from_places(self.iter().take(count))
    }
}

/// Returns the positions of the bits that are set, the lowest first.
fn set_bits(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        if word == 0 {
            return None;
        }

        let lowest = word.trailing_zeros() as usize;
        word &= word - 1;
        Some(lowest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mask_behaves_as_a_set() {
        let mask = NodeMask::from_places([0, 63, 64, 255, 300]);
        assert_eq!(mask.iter().collect::<Vec<_>>(), [0, 63, 64, 255]);
        assert_eq!((mask.len(), mask.has(64), mask.has(65)), (4, true, false));
        assert_eq!(mask.lowest(2), NodeMask::from_places([0, 63]));
        assert!(
            mask.holds(&NodeMask::from_places([255])) && !NodeMask::from_places([255]).holds(&mask)
        );
        assert!(mask.minus(&mask).is_empty());
    }
}
