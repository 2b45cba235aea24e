//! The queue from one stream to the actor, bounded in messages and bytes.
//!
//! A full mailbox blocks only its own stream, and through HTTP/2 flow control its agent. The actor
//! serves streams round-robin from a ready queue. Each stream is in it at most once, so its length
//! is bounded by the number of streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use proto::codec::MAX_MESSAGE_BYTES;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::Status;

use super::StreamId;
use super::decoder::ArrivedMessage;

/// The capacity of a mailbox, in messages.
const MAX_MESSAGES: usize = 32;

enum MailboxMessage {
    Arrived {
        arrived: Box<ArrivedMessage>,
        _room: OwnedSemaphorePermit,
    },
    /// Ends the stream with this status.
    End(Status),
}

/// The sending half, owned by the stream.
#[derive(Debug)]
pub struct MailboxSender {
    stream: StreamId,
    messages: Option<mpsc::Sender<MailboxMessage>>,
    room: Arc<Semaphore>,
    is_queued: Arc<AtomicBool>,
    ready: mpsc::UnboundedSender<StreamId>,
}

/// The receiving half, owned by the actor.
pub(super) struct Mailbox {
    messages: mpsc::Receiver<MailboxMessage>,
    is_queued: Arc<AtomicBool>,
}

pub(super) enum MailboxItem {
    Message {
        arrived: Box<ArrivedMessage>,
        has_more: bool,
    },
    Empty,
    End(Status),
    Closed,
}

pub(super) fn mailbox(
    stream: StreamId,
    ready: mpsc::UnboundedSender<StreamId>,
) -> (MailboxSender, Mailbox) {
    let (sender, receiver) = mpsc::channel(MAX_MESSAGES);
    let is_queued = Arc::new(AtomicBool::new(false));
    let messages = MailboxSender {
        stream,
        messages: Some(sender),
        room: Arc::new(Semaphore::new(MAX_MESSAGE_BYTES)),
        is_queued: Arc::clone(&is_queued),
        ready,
    };
    let mailbox = Mailbox {
        messages: receiver,
        is_queued,
    };
    (messages, mailbox)
}

impl MailboxSender {
    /// Queues a message, waiting while the mailbox is full. Returns `false` if the mailbox is
    /// closed.
    pub async fn send(&self, arrived: ArrivedMessage, bytes: usize) -> bool {
        let bytes = u32::try_from(bytes.min(MAX_MESSAGE_BYTES)).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.room).acquire_many_owned(bytes).await else {
            return false;
        };
        let message = MailboxMessage::Arrived {
            arrived: Box::new(arrived),
            _room: room,
        };
        self.send_and_wake(message).await
    }

    /// Ends the stream with this status, after all queued messages.
    pub async fn end(&self, why: Status) {
        // If the mailbox is closed, the stream has already ended.
        let _ = self.send_and_wake(MailboxMessage::End(why)).await;
    }

    async fn send_and_wake(&self, message: MailboxMessage) -> bool {
        let Some(messages) = &self.messages else {
            return false;
        };
        let is_sent = messages.send(message).await.is_ok();
        self.wake_actor();
        is_sent
    }

    /// Resolves when the actor has dropped the mailbox.
    pub async fn closed(&self) {
        if let Some(messages) = &self.messages {
            messages.closed().await;
        }
    }

    /// Puts this stream into the actor's ready queue, unless it is already there.
    fn wake_actor(&self) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            // Sending fails only if the actor has stopped.
            let _ = self.ready.send(self.stream);
        }
    }
}

impl Drop for MailboxSender {
    fn drop(&mut self) {
        self.messages = None;
        self.wake_actor();
    }
}

impl Mailbox {
    /// Takes the next message. If there are more, the caller must requeue the stream.
    pub(super) fn take(&mut self) -> MailboxItem {
        self.is_queued.store(false, Ordering::Release);
        match self.messages.try_recv() {
            Ok(MailboxMessage::End(why)) => MailboxItem::End(why),
            Ok(MailboxMessage::Arrived { arrived, .. }) => MailboxItem::Message {
                arrived,
                has_more: !self.messages.is_empty() || self.messages.is_closed(),
            },
            Err(TryRecvError::Empty) => MailboxItem::Empty,
            Err(TryRecvError::Disconnected) => MailboxItem::Closed,
        }
    }

    /// Marks the stream as ready. Returns `true` if it was not in the ready queue yet.
    pub(super) fn mark_ready(&self) -> bool {
        !self.is_queued.swap(true, Ordering::AcqRel)
    }
}
