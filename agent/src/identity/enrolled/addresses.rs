//! Stores the addresses that a collector announces for itself in its `Welcome` message.

use super::{EnrolledError, NodeEnrolment};

const MAX_ADDRESSES: usize = 32;
const MAX_ADDRESS_BYTES: usize = 300;

impl NodeEnrolment {
    /// Stores the addresses and returns whether they changed. `works`, the address in use, is kept
    /// even if the collector does not list it.
    pub(crate) fn store_addresses(
        &self,
        mut announced: Vec<String>,
        works: String,
    ) -> Result<bool, EnrolledError> {
        announced.retain(|address| {
            address.len() <= MAX_ADDRESS_BYTES
                && address.bytes().all(|byte| byte.is_ascii_graphic())
        });
        announced.truncate(MAX_ADDRESSES);
        if announced.is_empty() {
            return Ok(false);
        }
        if !announced.contains(&works) {
            announced.insert(0, works);
        }
        if announced == self.addresses {
            return Ok(false);
        }
        self.change(|kept| kept.about.addresses = announced)
            .map(|_| true)
    }
}
