//! Memory limits for facts, per family, node and cluster.
//!
//! A family over a limit becomes `Failed` with the reason; other families and nodes are unaffected.
//! By this estimate, a node with 500 guests and 2,500 interfaces takes 12 MiB, and its largest
//! family 5 MiB.

use std::collections::BTreeMap;

use facts::report::Family;
use prost::Message as _;
use proto::v1;
use v1::fact::State;

/// The limit for one family of a node.
pub(super) const MAX_FAMILY_BYTES: usize = 16 << 20;
/// The limit for all families of a node.
pub(super) const MAX_NODE_BYTES: usize = 32 << 20;
/// The limit for all nodes of a cluster. Each node still gets its equal share, even beyond this.
pub(super) const MAX_CLUSTER_BYTES: usize = 256 << 20;
/// The limit of facts per message, well above the number of families.
pub(super) const MAX_FACTS: usize = 256;

/// The estimate per JSON object, whose text can be much shorter than the parsed value.
const OBJECT_BYTES: usize = 256;
/// The estimate per string, number or list element.
const VALUE_BYTES: usize = 32;

/// Estimates an upper bound on the memory that a parsed fact takes.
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

/// The estimated memory of each family that one stream has reported.
#[derive(Debug, Default)]
pub(super) struct FactSizes(BTreeMap<Family, usize>);

impl FactSizes {
    /// Resets the sizes before a full report.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Records a family's size. If it is too large, forgets the family and returns the reason.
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

/// Formats the error for facts that exceed a limit.
pub(super) fn not_kept(whose: &str, bytes: usize, max_bytes: usize) -> String {
    format!(
        "dropped: {whose} would take {} MiB of memory, and the limit is {} MiB",
        bytes.div_ceil(1 << 20),
        max_bytes.div_ceil(1 << 20)
    )
}
