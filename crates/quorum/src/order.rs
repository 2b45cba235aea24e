//! The order in which nodes send their state while a membership forms.
//!
//! Totem guarantees that all nodes see the same order, but not which one. Each node sends when it
//! gets the token, so a late sender may already have received the others' messages. An outcome is
//! certain if it is the same in every order.

use std::collections::BTreeSet;

use crate::node_id::NodeId;

/// The maximum number of nodes to try as the first sender. If there are more, an evenly spaced
/// sample is tried and no result is certain.
pub(crate) const MAX_FIRST_SENDERS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Order {
    /// The node that sends first, or the next member if that node is not in the partition. `None`
    /// means the lowest node.
    first: Option<NodeId>,
    descending: bool,
    pub(crate) sent_state: SentState,
    pub(crate) counted: CountMoment,
}

/// Which version of its state a node sends when it gets the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SentState {
    /// The node sends the state that it had before it received any message.
    Initial,
    /// The node sends the state that it has after receiving the earlier senders' messages.
    Updated,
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
        sent_state: SentState::Updated,
        counted: CountMoment::AtTheEnd,
    };

    /// Returns every sending order that starts with one of `first_senders`. The first order
    /// returned is the likeliest one if `first_senders` starts with the lowest node.
    pub(crate) fn all(first_senders: &[NodeId], counted: CountMoment) -> Vec<Self> {
        let tried = first_senders.len().min(MAX_FIRST_SENDERS);

        let mut orders = Vec::new();
        for sample in 0..tried {
            let Some(first) = first_senders.get(sample * first_senders.len() / tried) else {
                continue;
            };
            for sent_state in [SentState::Updated, SentState::Initial] {
                for descending in [false, true] {
                    // With a single first sender, ascending and descending order give the same
                    // result.
                    if !descending || tried > 1 {
                        orders.push(Self {
                            first: Some(*first),
                            descending,
                            sent_state,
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
        let mut senders: Vec<NodeId> = members.iter().copied().collect();
        if self.descending {
            senders.reverse();
        }

        let first = senders.iter().position(|node| self.can_send_first(*node));
        senders.rotate_left(first.unwrap_or(0));
        senders
    }

    /// Whether `node` is the chosen first sender, or comes after it in the sending direction.
    fn can_send_first(self, node: NodeId) -> bool {
        match self.first {
            None => true,
            Some(first) if self.descending => node <= first,
            Some(first) => node >= first,
        }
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
        assert_eq!(from_the_lowest.sent_state, Order::LIKELIEST.sent_state);
    }

    #[test]
    fn number_of_message_orders_is_bounded() {
        assert_eq!(Order::all(&ids(&[4]), CountMoment::AtTheEnd).len(), 2);
        assert_eq!(Order::all(&[], CountMoment::AtTheEnd).len(), 0);
        let many: Vec<u32> = (1..=32).collect();
        assert_eq!(
            Order::all(&ids(&many), CountMoment::AtTheEnd).len(),
            4 * MAX_FIRST_SENDERS
        );
    }
}
