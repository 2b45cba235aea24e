//! Skips the rows that cannot be decoded, and reports them.

use std::fmt::Display;

use facts::text::error_chain;

use crate::store::sql::transaction::SqlResult;

/// The rows that one read has skipped. Dropping it logs them in one line: after a bad upgrade there
/// can be thousands.
pub(super) struct UnreadableRows<'a> {
    cluster: &'a str,
    table: &'a str,
    count: u64,
    first: Option<(String, String)>,
}

impl<'a> UnreadableRows<'a> {
    pub(super) fn new(cluster: &'a str, table: &'a str) -> Self {
        Self {
            cluster,
            table,
            count: 0,
            first: None,
        }
    }

    /// Returns what was decoded from the row with this key, or counts the row.
    pub(super) fn skip<T>(&mut self, key: impl Display, decoded: SqlResult<T>) -> Option<T> {
        if let Err(error) = &decoded {
            self.count += 1;
            self.first
                .get_or_insert_with(|| (key.to_string(), error_chain(error)));
        }
        decoded.ok()
    }
}

impl Drop for UnreadableRows<'_> {
    fn drop(&mut self) {
        let Self {
            cluster,
            table,
            count,
            first,
        } = self;
        if let Some((key, why)) = first {
            tracing::warn!(
                %cluster,
                "row {key} of the table {table} cannot be read: {why}; {count} skipped in all"
            );
        }
    }
}
