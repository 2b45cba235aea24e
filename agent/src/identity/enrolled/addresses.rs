//! Stores the addresses that a collector sends in its `Welcome`.

use super::{EnrolledError, NodeEnrolment};

const MAX_ADDRESSES: usize = 32;
const MAX_ADDRESS_BYTES: usize = 300;

impl NodeEnrolment {
    /// Stores the addresses and returns whether they changed. `works`, the address in use, is kept
    /// even if the collector does not list it.
    pub(crate) fn store_addresses(
        &self,
        mut told: Vec<String>,
        works: String,
    ) -> Result<bool, EnrolledError> {
        told.retain(|address| {
            address.len() <= MAX_ADDRESS_BYTES
                && address.bytes().all(|byte| byte.is_ascii_graphic())
        });
        told.truncate(MAX_ADDRESSES);
        if told.is_empty() {
            return Ok(false);
        }
        if !told.contains(&works) {
            told.insert(0, works);
        }
        if told == self.addresses {
            return Ok(false);
        }
        self.change(|kept| kept.about.addresses = told)
            .map(|_| true)
    }
}
