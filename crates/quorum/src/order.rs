//! The order in which nodes send their state while a membership forms.
//!
//! Totem guarantees that all nodes see the same order, but not which one. Each node sends when it
//! gets the token, so a late sender may already have received the others' messages. An outcome is
//! certain if it is the same in every order.

use std::collections::BTreeSet;

use crate::node_id::NodeId;

/// The maximum number of nodes to try as the first sender. If there are more, an evenly spaced
/// sample is tried and no result is certain.
pub(crate) const MAX_FIRST_SPEAKERS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Order {
    /// The node that sends first, or the next member if that node is not in the partition. `None`
    /// means the lowest node.
    first: Option<NodeId>,
    descending: bool,
    pub(crate) words: Words,
    pub(crate) counted: CountMoment,
}

/// Which version of its state a node sends when it gets the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Words {
    /// The node sends the state that it had before it received any message.
    Together,
    /// The node sends the state that it has after receiving the earlier senders' messages.
    InTurn,
}

/// When a node counts the votes for the last time while a membership forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CountMoment {
    /// After a barrier, when all nodes have received all messages. Corosync does this.
    AtTheEnd,
    /// Right after the node has sent. corosync-vqsim does this, because it has no barrier.
    AtOnce,
    /// The node also counts when it loses the qdevice's vote, before it receives its own message
    /// about that. This happens in corosync-vqsim, whose qdevice leaves while the membership forms.
    WithoutQdevice,
}

impl Order {
    pub(crate) const LIKELIEST: Self = Self {
        first: None,
        descending: false,
        words: Words::InTurn,
        counted: CountMoment::AtTheEnd,
    };

    /// Returns every sending order that starts with one of `first_speakers`. The first order
    /// returned is the likeliest one if `first_speakers` starts with the lowest node.
    pub(crate) fn all(first_speakers: &[NodeId], counted: CountMoment) -> Vec<Self> {
        let tried = first_speakers.len().min(MAX_FIRST_SPEAKERS);
        let spread = |index: usize| first_speakers.get(index * first_speakers.len() / tried);
        let mut orders = Vec::new();
        for first in (0..tried).filter_map(spread) {
            for words in [Words::InTurn, Words::Together] {
                for descending in [false, true] {
                    // With a single first sender, ascending and descending order give the same
                    // result.
                    if !descending || tried > 1 {
                        orders.push(Self {
                            first: Some(*first),
                            descending,
                            words,
                            counted,
                        });
                    }
                }
            }
        }
        orders
    }

    /// Returns the members in sending order.
    pub(crate) fn sort(self, members: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let mut speakers: Vec<NodeId> = members.iter().copied().collect();
        if self.descending {
            speakers.reverse();
        }
        let begins = |node: &NodeId| match self.first {
            None => true,
            Some(first) if self.descending => *node <= first,
            Some(first) => *node >= first,
        };
        let begin = speakers.iter().position(begins).unwrap_or(0);
        speakers.rotate_left(begin);
        speakers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u32]) -> Vec<NodeId> {
        ids.iter().map(|id| NodeId::new(*id).unwrap()).collect()
    }

    #[test]
    fn sending_order_starts_at_the_first_sender_and_wraps_around() {
        let members = ids(&[1, 3, 5]).into_iter().collect();
        let orders = Order::all(&ids(&[2, 9]), CountMoment::AtTheEnd);
        let sequences: Vec<_> = orders.iter().map(|order| order.sort(&members)).collect();
        assert_eq!(sequences[0], ids(&[3, 5, 1]));
        assert_eq!(sequences[1], ids(&[1, 5, 3]));
        assert_eq!(sequences[4], ids(&[1, 3, 5]));
        assert_eq!(sequences[5], ids(&[5, 3, 1]));
        assert_eq!(Order::LIKELIEST.sort(&members), ids(&[1, 3, 5]));
        let from_the_lowest = Order::all(&ids(&[1, 5]), CountMoment::AtTheEnd)[0];
        assert_eq!(from_the_lowest.sort(&members), ids(&[1, 3, 5]));
        assert_eq!(from_the_lowest.words, Order::LIKELIEST.words);
    }

    #[test]
    fn number_of_message_orders_is_bounded() {
        assert_eq!(Order::all(&ids(&[4]), CountMoment::AtTheEnd).len(), 2);
        assert_eq!(Order::all(&[], CountMoment::AtTheEnd).len(), 0);
        let many: Vec<u32> = (1..=32).collect();
        assert_eq!(
            Order::all(&ids(&many), CountMoment::AtTheEnd).len(),
            4 * MAX_FIRST_SPEAKERS
        );
    }
}
