//! Accessors for the stream of history entries.

use crate::v1::list_history_response::Item;
use crate::v1::{HistoryCursor, HistoryEntry, ListHistoryResponse};

impl ListHistoryResponse {
    /// The position from which to resume after this message.
    pub fn cursor(&self) -> Option<HistoryCursor> {
        match self.item.as_ref()? {
            Item::Start(cursor) => Some(*cursor),
            Item::Entry(entry) => entry.cursor,
        }
    }

    /// The entry, unless this is the first message of the stream.
    pub fn into_entry(self) -> Option<HistoryEntry> {
        match self.item? {
            Item::Start(_) => None,
            Item::Entry(entry) => Some(entry),
        }
    }
}

impl From<Item> for ListHistoryResponse {
    fn from(item: Item) -> Self {
        Self { item: Some(item) }
    }
}
