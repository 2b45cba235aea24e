//! Sends the fixed test message to a receiver.

use alerts::alert::Message;

use super::receivers::OpenReceiver;
use super::{DeliveryOutcome, OutgoingMessage, SecretMask, Transport, sample};
use crate::cluster::wall_clock;

/// Why a test message did not arrive. It contains no secrets.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TestError {
    #[error("{0}")]
    Failed(String),
    /// See [`DeliveryOutcome::Unwanted`].
    #[error("{0}")]
    Unwanted(String),
}

/// Sends the test message once, without retries.
pub(crate) async fn send(receiver: &OpenReceiver, transport: &Transport) -> Result<(), TestError> {
    let now_unix_ms = wall_clock::unix_ms();
    // Each test has its own thread, because some services notify only once for a thread.
    let key = format!("alert-test-{now_unix_ms}");
    let sending = OutgoingMessage {
        message: &Message {
            at_unix_ms: now_unix_ms,
            began_unix_ms: now_unix_ms,
            ..sample::test()
        },
        key: &key,
        thread: &key,
        first: None,
        is_recorded: true,
        now_unix_ms,
    };

    let mask = SecretMask::new(&*receiver.chat);
    let outcome = deliver(receiver, transport, &sending).await;
    match outcome.map_err(TestError::Failed)? {
        DeliveryOutcome::Delivered { .. } => Ok(()),
        DeliveryOutcome::Unwanted { why } => Err(TestError::Unwanted(mask.hide(&why))),
        DeliveryOutcome::Later { why, .. } | DeliveryOutcome::Refused { why } => {
            Err(TestError::Failed(mask.hide(&why)))
        }
        DeliveryOutcome::FirstIsGone => {
            Err(TestError::Failed("it misses an earlier message".to_owned()))
        }
    }
}

/// Sends a message once, and interprets the answer. The error contains no secrets.
pub(crate) async fn deliver(
    receiver: &OpenReceiver,
    transport: &Transport,
    sending: &OutgoingMessage<'_>,
) -> Result<DeliveryOutcome, String> {
    let mask = SecretMask::new(&*receiver.chat);
    let request = receiver
        .chat
        .request(sending)
        .ok_or("cannot build the message")?;
    let answer = transport
        .send(&request)
        .await
        .map_err(|why| mask.hide(&why))?;

    Ok(receiver.chat.read(sending, &mask.answer(answer)))
}
