//! An agent's connection. Messages travel both ways, in order and with a delay, and wait while the
//! network is down.

use std::collections::VecDeque;

use proto::v1;
use tokio::sync::mpsc::error::TryRecvError;
use tonic::Code;

use super::collector::Connection;

/// The maximum number of an agent's messages in flight.
const ROOM: usize = 3;
/// The collector may end a stream because a newer one has come, because it was silent, because its
/// events cannot be stored, or because its node was revoked. Any other refusal is a bug.
const USUAL_ENDS: [Code; 4] = [
    Code::Aborted,
    Code::DeadlineExceeded,
    Code::Unavailable,
    Code::PermissionDenied,
];

pub(super) struct Wire {
    /// `None` once the connection is broken. Nothing arrives then.
    connection: Option<Connection>,
    max_delay_ms: u64,
    to_collector: Lane<v1::AgentMessage>,
    to_agent: Lane<v1::CollectorMessage>,
    /// When the agent learns that the connection has ended.
    pub(super) ends_at_ms: u64,
}

struct Lane<T>(VecDeque<(u64, T)>);

impl<T> Lane<T> {
    /// Queues the message after those in flight.
    fn send(&mut self, message: T, arrives_ms: u64) {
        let last_ms = self.0.back().map_or(0, |(at_ms, _)| *at_ms);
        self.0.push_back((arrives_ms.max(last_ms), message));
    }

    fn arrived(&mut self, now_ms: u64) -> Option<T> {
        let (_, message) = self.0.pop_front_if(|(at_ms, _)| *at_ms <= now_ms)?;
        Some(message)
    }

    fn next_arrival_ms(&self) -> u64 {
        self.0.front().map_or(u64::MAX, |(at_ms, _)| *at_ms)
    }
}

impl Wire {
    pub(super) fn new(connection: Connection, max_delay_ms: u64) -> Self {
        Self {
            connection: Some(connection),
            max_delay_ms,
            to_collector: Lane(VecDeque::new()),
            to_agent: Lane(VecDeque::new()),
            ends_at_ms: u64::MAX,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.to_collector.0.len() < ROOM
    }

    pub(super) fn send(&mut self, message: v1::AgentMessage, now_ms: u64) {
        let delay_ms = fastrand::u64(0..=self.max_delay_ms);
        self.to_collector.send(message, now_ms + delay_ms);
    }

    /// Hands the messages that have arrived to the collector. Returns whether there were any.
    pub(super) fn deliver(&mut self, now_ms: u64) -> bool {
        let Some(connection) = &self.connection else {
            return false;
        };
        let mut has_delivered = false;
        while let Ok(room) = connection.to_collector.try_reserve() {
            let Some(message) = self.to_collector.arrived(now_ms) else {
                break;
            };
            room.send(message);
            has_delivered = true;
        }
        has_delivered
    }

    /// Returns the next message that has arrived at the agent.
    pub(super) fn receive(&mut self, now_ms: u64) -> Option<v1::CollectorMessage> {
        loop {
            match self.connection.as_mut()?.from_collector.try_recv() {
                Ok(Ok(message)) => {
                    let delay_ms = fastrand::u64(0..=self.max_delay_ms);
                    self.to_agent.send(*message, now_ms + delay_ms);
                }
                Ok(Err(status)) => assert!(USUAL_ENDS.contains(&status.code()), "{status}"),
                Err(TryRecvError::Empty) => return self.to_agent.arrived(now_ms),
                Err(TryRecvError::Disconnected) => {
                    self.ends_at_ms = self.ends_at_ms.min(now_ms);
                    return None;
                }
            }
        }
    }

    pub(super) fn next_arrival_ms(&self) -> u64 {
        if self.connection.is_none() {
            return u64::MAX;
        }
        let to_collector_ms = self.to_collector.next_arrival_ms();
        to_collector_ms.min(self.to_agent.next_arrival_ms())
    }

    /// Breaks the connection, and returns the collector's end. The collector notices when that is
    /// dropped.
    pub(super) fn cut(&mut self) -> Option<Connection> {
        self.connection.take()
    }
}
