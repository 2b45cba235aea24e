//! Stores the addresses that a collector announces for itself in its `Welcome` message.

use super::{EnrolledError, NodeEnrolment};

const MAX_ADDRESSES: usize = 32;
const MAX_ADDRESS_BYTES: usize = 300;

impl NodeEnrolment {
    /// Stores the addresses and returns whether they changed. The address `in_use` is kept
    /// even if the collector does not list it.
    pub(crate) fn store_addresses(
        &self,
        mut announced: Vec<String>,
        in_use: String,
    ) -> Result<bool, EnrolledError> {
        announced.retain(|address| {
            address.len() <= MAX_ADDRESS_BYTES
                && address.bytes().all(|byte| byte.is_ascii_graphic())
        });
        announced.truncate(MAX_ADDRESSES);
        if announced.is_empty() {
            return Ok(false);
        }

        if !announced.contains(&in_use) {
            announced.insert(0, in_use);
        }
        if announced == self.about.addresses {
            return Ok(false);
        }

        self.update(|files| files.about.addresses = announced)?;
        Ok(true)
    }
}
