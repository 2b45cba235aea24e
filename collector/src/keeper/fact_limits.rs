//! How much memory facts may take: a family, a node, a cluster. What is over a limit is `Failed`, and says so; the other
//! families and nodes go on.
//!
//! By this measure the largest family of a node with 500 guests and 2,500 interfaces takes 5 MiB, and all of that node 12 MiB.

use std::collections::BTreeMap;

use facts::report::Family;
use prost::Message as _;
use proto::v1;
use v1::fact::State;

/// One family of a node.
pub(super) const MAX_FAMILY_BYTES: usize = 16 << 20;
/// All families of a node.
pub(super) const MAX_NODE_BYTES: usize = 32 << 20;
/// All nodes of a cluster, as long as no other node has to go without its share.
pub(super) const MAX_CLUSTER_BYTES: usize = 256 << 20;
/// Facts in one message: more families than there will be.
pub(super) const MAX_FACTS: usize = 256;

/// An object of JSON can be much shorter than the value that is made of it.
const OBJECT_BYTES: usize = 256;
/// A text, a number, or a member of a list.
const VALUE_BYTES: usize = 32;

/// At most about so much memory a fact takes once it is read.
pub(super) fn memory_bytes(fact: &v1::Fact) -> usize {
    let Some(State::Known(known)) = &fact.state else {
        return fact.encoded_len();
    };
    let of_byte = |byte| match byte {
        b'{' => OBJECT_BYTES,
        b',' => VALUE_BYTES,
        _ => 0,
    };
    let values: usize = known.json.bytes().map(of_byte).sum();
    fact.encoded_len() + values + known.problems.len() * OBJECT_BYTES
}

/// The memory that the families of one node take, as its stream tells of them.
#[derive(Debug, Default)]
pub(super) struct FactSizes(BTreeMap<Family, usize>);

impl FactSizes {
    /// A whole report follows.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Takes a family in, or says why it is too large. It is not there then.
    pub(super) fn take(&mut self, family: Family, bytes: usize) -> Result<(), String> {
        self.0.remove(&family);
        if bytes > MAX_FAMILY_BYTES {
            return Err(not_kept("this family", bytes, MAX_FAMILY_BYTES));
        }
        let all = self.0.values().sum::<usize>() + bytes;
        if all > MAX_NODE_BYTES {
            return Err(not_kept("the facts of this node", all, MAX_NODE_BYTES));
        }
        self.0.insert(family, bytes);
        Ok(())
    }
}

/// `it is not kept: with it, the facts of this node would take 40 MiB of memory, and the limit is 32 MiB`
pub(super) fn not_kept(whose: &str, bytes: usize, most: usize) -> String {
    format!(
        "dropped: {whose} would take {} MiB of memory, and the limit is {} MiB",
        bytes.div_ceil(1 << 20),
        most.div_ceil(1 << 20)
    )
}
