//! Memory limits for the facts that agents report: per kind of fact ("family"), node and cluster.
//!
//! A family over a limit becomes `Failed` with the reason; other families and nodes are unaffected.
//! By this estimate, a node with 500 guests and 2,500 interfaces takes 12 MiB, and its largest
//! family 5 MiB.

use std::collections::BTreeMap;

use facts::report::Family;
use prost::Message as _;
use proto::v1;
use v1::fact::State;

/// The memory limit for one kind of fact from one node.
pub(super) const MAX_FAMILY_BYTES: usize = 16 << 20;
/// The memory limit for all facts of one node.
pub(super) const MAX_NODE_BYTES: usize = 32 << 20;
/// The memory limit for the facts of a whole cluster. A node can always use its equal share of it,
/// even if the total is then exceeded.
pub(super) const MAX_CLUSTER_BYTES: usize = 256 << 20;
/// The most facts in one message, well above the number of kinds of fact.
pub(super) const MAX_FACTS: usize = 256;

/// The estimated memory use of one parsed JSON object, which can be much larger than its text.
const OBJECT_BYTES: usize = 256;
/// The estimated memory use of one parsed string, number or list element.
const VALUE_BYTES: usize = 32;

/// Estimates an upper bound on the memory that a parsed fact takes.
pub(super) fn memory_bytes(fact: &v1::Fact) -> usize {
    let Some(State::Known(known)) = &fact.state else {
        return fact.encoded_len();
    };

    let mut values = 0;
    for byte in known.json.bytes() {
        values += match byte {
            b'{' => OBJECT_BYTES,
            b',' => VALUE_BYTES,
            _ => 0,
        };
    }
    fact.encoded_len() + values + known.problems.len() * OBJECT_BYTES
}

/// The estimated memory use of each kind of fact that one stream has reported.
#[derive(Debug, Default)]
pub(super) struct FactSizes(BTreeMap<Family, usize>);

impl FactSizes {
    /// Resets the sizes before a full report.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Records the size of a fact. If it exceeds a limit, removes its entry and returns the reason.
    pub(super) fn try_record(&mut self, family: Family, bytes: usize) -> Result<(), String> {
        self.0.remove(&family);
        if bytes > MAX_FAMILY_BYTES {
            return Err(over_limit_message("this family", bytes, MAX_FAMILY_BYTES));
        }
        let all = self.0.values().sum::<usize>() + bytes;
        if all > MAX_NODE_BYTES {
            return Err(over_limit_message(
                "the facts of this node",
                all,
                MAX_NODE_BYTES,
            ));
        }
        self.0.insert(family, bytes);
        Ok(())
    }
}

/// Formats the error for facts that exceed a limit.
pub(super) fn over_limit_message(whose: &str, bytes: usize, max_bytes: usize) -> String {
    format!(
        "dropped: {whose} would take {} MiB of memory, and the limit is {} MiB",
        bytes.div_ceil(1 << 20),
        max_bytes.div_ceil(1 << 20)
    )
}
