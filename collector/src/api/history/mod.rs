//! Streams a cluster's history: agent events and problem changes ("steps"), merged by storage
//! time.
//!
//! Both are read from the ledger in pages, so memory use does not depend on the length of the
//! history. Each entry has a cursor, from which a client can resume without duplicates or gaps.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use alerts::history::HistoryLine;
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use prost::Message as _;
use proto::v1;
use proto::v1::event::Event as Kind;
use proto::v1::list_history_response::Item;
use tokio::sync::mpsc;
use tonic::Status;
use views::convert::IntoMessage;

use crate::cluster::keeper::handle::Keeper;
use crate::store::ledger::decision::{LedgerEvent, LedgerStep};
use crate::store::ledger::{
    EventsWanted, HistoryMark, Ledger, LedgerError, MAX_EVENTS_READ, MAX_NEWEST, MAX_STEPS_READ,
    Newest, NewestWanted,
};

/// A request for the history.
#[derive(Debug)]
pub(crate) struct HistoryRequest {
    pub(crate) node: Option<NodeName>,
    pub(crate) since_unix_ms: Option<i64>,
    pub(crate) last: Option<usize>,
    pub(crate) follow: bool,
    pub(crate) after: Option<v1::HistoryCursor>,
}

/// Sends the history to one caller.
pub(crate) struct HistoryReader {
    pub(crate) ledger: Arc<dyn Ledger>,
    pub(crate) cluster: ClusterId,
    pub(crate) wanted: HistoryRequest,
    pub(crate) parts: mpsc::Sender<Result<v1::ListHistoryResponse, Status>>,
}

impl From<LedgerError> for Status {
    fn from(error: LedgerError) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl HistoryReader {
    pub(crate) async fn run(self, keeper: Keeper) {
        if let Err(why) = self.stream_history(keeper).await {
            // Ignore the error: the caller may have disconnected.
            let _ = self.parts.send(Err(why)).await;
        }
    }

    /// Sends the stored history and, if the caller follows it, each new entry.
    async fn stream_history(&self, keeper: Keeper) -> Result<(), Status> {
        let mut views = keeper.views();
        let mut place = self.start_cursor().await?;
        self.send(Item::Start(place)).await?;
        loop {
            // Note the ledger's position before reading, so that entries written meanwhile are not
            // missed.
            let (revision, last_place) = {
                let view = views.borrow_and_update();
                (view.revision, view.last_place)
            };
            place = self.send_entries(place).await?;
            if !self.wanted.follow {
                return Ok(());
            }
            // Advance the cursor past the events of other nodes too.
            place.event = place.event.max(last_place);
            tokio::select! {
                more = views.wait_for(|view| view.revision != revision) => if more.is_err() { return Ok(()) },
                () = self.parts.closed() => return Ok(()),
            }
        }
    }

    /// Returns the cursor after which the stream starts.
    async fn start_cursor(&self) -> Result<v1::HistoryCursor, Status> {
        let HistoryRequest {
            node,
            since_unix_ms,
            last,
            after,
            ..
        } = &self.wanted;
        let wanted = NewestWanted {
            cluster: self.cluster.clone(),
            node: node.clone(),
            since_unix_ms: *since_unix_ms,
            last: if after.is_some() { Some(0) } else { *last },
        };
        let newest = self.ledger.newest(&wanted).await?;
        match after {
            None => Ok(cursor_for_last(&newest, *last)),
            Some(place) if place.event > newest.last_event => Err(Status::out_of_range(format!(
                "the ledger was restored or replaced: it has {} events, but you already read up to {}",
                newest.last_event, place.event
            ))),
            Some(place) => Ok(v1::HistoryCursor {
                event: place.event,
                // Clamp the cursor: retention deletes old problems, possibly including the last
                // stored change.
                step: place.step.min(newest.last_step),
            }),
        }
    }

    /// Sends all entries that exist now and returns the new cursor.
    async fn send_entries(
        &self,
        mut place: v1::HistoryCursor,
    ) -> Result<v1::HistoryCursor, Status> {
        let mut events = Pages::new(place.event, MAX_EVENTS_READ);
        let mut steps = Pages::new(place.step, MAX_STEPS_READ);
        loop {
            if events.needs_next_page() {
                let wanted = EventsWanted {
                    cluster: self.cluster.clone(),
                    node: self.wanted.node.clone(),
                    after: events.read_up_to,
                    limit: MAX_EVENTS_READ,
                };
                events.set_page(self.ledger.events(&wanted).await?, |kept| kept.place);
            }
            if steps.needs_next_page() {
                let page = self.ledger.steps(&self.cluster, steps.read_up_to).await?;
                steps.set_page(page, |kept| kept.place);
            }

            let is_event_next = match (events.page.front(), steps.page.front()) {
                // On a tie the event comes first, because events explain problems.
                (Some(event), Some(step)) => event.event.kept_unix_ms <= step.step.at_unix_ms,
                (Some(_), None) => true,
                (None, _) => false,
            };
            let entry = if is_event_next && let Some(event) = events.page.pop_front() {
                place.event = event.place;
                event_entry(&event)
            } else if let Some(step) = steps.page.pop_front() {
                place.step = step.place;
                match &self.wanted.node {
                    Some(node) if !step.is_about(node) => None,
                    _ => Some(problem_entry(&step)),
                }
            } else {
                return Ok(place);
            };

            if let Some(mut entry) = entry {
                entry.cursor = Some(place);
                self.send(Item::Entry(entry)).await?;
            }
        }
    }

    async fn send(&self, item: Item) -> Result<(), Status> {
        let sent = self.parts.send(Ok(item.into())).await;
        sent.map_err(|_| Status::cancelled("the caller disconnected"))
    }
}

/// The paging state for reading either events or problem changes.
struct Pages<T> {
    page: VecDeque<T>,
    read_up_to: u64,
    full: usize,
    is_at_end: bool,
}

impl<T> Pages<T> {
    fn new(after: u64, full: usize) -> Self {
        Self {
            page: VecDeque::new(),
            read_up_to: after,
            full,
            is_at_end: false,
        }
    }

    fn needs_next_page(&self) -> bool {
        self.page.is_empty() && !self.is_at_end
    }

    /// Stores a page that was just read. `place` returns an item's position in the ledger.
    fn set_page(&mut self, page: Vec<T>, place: impl Fn(&T) -> u64) {
        self.is_at_end = page.len() < self.full;
        self.read_up_to = page.last().map_or(self.read_up_to, place);
        self.page = page.into();
    }
}

/// Returns the cursor before the newest `last` entries, counting events and problem changes
/// together. With `None`, returns the cursor before all entries in `newest`.
fn cursor_for_last(newest: &Newest, last: Option<usize>) -> v1::HistoryCursor {
    let mut events = newest.events.as_slice();
    let mut steps = newest.steps.as_slice();
    let mut place = v1::HistoryCursor {
        event: newest.last_event,
        step: newest.last_step,
    };
    for _ in 0..last.unwrap_or(usize::MAX).min(2 * MAX_NEWEST) {
        let order = match (events.first(), steps.first()) {
            (None, None) => break,
            (Some(_), None) => Ordering::Greater,
            (None, Some(_)) => Ordering::Less,
            (Some(event), Some(step)) => event.kept_unix_ms.cmp(&step.kept_unix_ms),
        };
        // At equal times, the problem change counts as newer than the event.
        if order == Ordering::Greater {
            place.event = pop_cursor(&mut events, place.event);
        } else {
            place.step = pop_cursor(&mut steps, place.step);
        }
    }
    place
}

/// Removes the first mark, and returns the position just before it. Returns `place` if there is
/// none.
fn pop_cursor(marks: &mut &[HistoryMark], place: u64) -> u64 {
    let Some((first, rest)) = marks.split_first() else {
        return place;
    };
    *marks = rest;
    first.place.saturating_sub(1)
}

/// Converts an event to an entry. Returns `None` for an event number that was skipped.
fn event_entry(kept: &LedgerEvent) -> Option<v1::HistoryEntry> {
    let event = match v1::Event::decode(kept.event.body.as_slice()) {
        Ok(event) => event,
        Err(error) => {
            tracing::warn!(
                "row {} of the table event cannot be read: {error}",
                kept.place
            );
            return None;
        }
    };
    let (happened, json) = match event.event {
        Some(Kind::JournalJson(json)) => (HistoryLine::from_journal(&json), Some(json)),
        Some(Kind::ChangeJson(json)) => (HistoryLine::of_change(&json), Some(json)),
        Some(Kind::JournalGapJson(json)) => (HistoryLine::of_journal_gap(&json), Some(json)),
        Some(Kind::Missing(missing)) => (HistoryLine::of_missing(missing.count), None),
        Some(Kind::Passed(v1::Absent {})) | None => return None,
    };
    Some(v1::HistoryEntry {
        stored_unix_ms: kept.event.kept_unix_ms,
        at_unix_ms: happened.at.map(jiff::Timestamp::as_millisecond),
        node: Some(kept.event.node.to_string()),
        source: happened.source,
        sentence: happened.sentence,
        problem: None,
        severity: None,
        event_json: json,
        cursor: None,
    })
}

fn problem_entry(kept: &LedgerStep) -> v1::HistoryEntry {
    let opening = kept.opening_details();
    let happened = HistoryLine::of_step(&kept.step, opening);
    let details = kept.step.step.details().or(opening);
    v1::HistoryEntry {
        stored_unix_ms: kept.step.at_unix_ms,
        at_unix_ms: Some(kept.step.at_unix_ms),
        node: None,
        source: happened.source,
        sentence: happened.sentence,
        problem: Some(kept.step.assignment.problem),
        severity: Some(
            details
                .map_or(v1::Severity::Unspecified, |details| {
                    details.severity.into_message()
                })
                .into(),
        ),
        event_json: None,
        cursor: None,
    }
}

#[cfg(test)]
mod tests;
