//! Tracks the questions that were sent to nodes and are not answered yet.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::report::read_error::ReadError;
use proto::v1;

use super::{ANSWER_WITHIN_MS, MAX_QUESTIONS, Now, StreamId};

/// The reason why a question has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuestionError {
    #[error("{node} is not connected")]
    NotConnected { node: NodeName },
    #[error("{node} already has {MAX_QUESTIONS} unanswered questions")]
    TooMany { node: NodeName },
    #[error("{node} did not answer within {seconds} s")]
    Late { node: NodeName, seconds: u64 },
    #[error("the stream of {node} ended before it answered")]
    Ended { node: NodeName },
    #[error("{node} cannot answer: {error}")]
    Failed { node: NodeName, error: ReadError },
    #[error("the collector is stopping")]
    Ends,
}

#[derive(Debug)]
struct PendingQuestion {
    node: NodeName,
    stream: StreamId,
    until_ms: u64,
}

/// A question's id and its answer.
pub(super) type Answered = (u64, Result<String, QuestionError>);

#[derive(Debug, Default)]
pub(super) struct PendingQuestions {
    last_id: u64,
    waiting: BTreeMap<u64, PendingQuestion>,
}

impl PendingQuestions {
    /// Registers a question to a node, and returns the message to send. Fails if the node has too
    /// many unanswered ones.
    pub(super) fn ask(
        &mut self,
        node: &NodeName,
        stream: StreamId,
        question: v1::probe::Question,
        now: Now,
    ) -> Result<v1::Probe, QuestionError> {
        let unanswered = self
            .waiting
            .values()
            .filter(|waiting| waiting.node == *node)
            .count();
        if unanswered >= MAX_QUESTIONS {
            return Err(QuestionError::TooMany { node: node.clone() });
        }

        self.last_id += 1;
        let waiting = PendingQuestion {
            node: node.clone(),
            stream,
            until_ms: now.mono_ms.saturating_add(ANSWER_WITHIN_MS),
        };
        self.waiting.insert(self.last_id, waiting);
        Ok(v1::Probe {
            id: self.last_id,
            question: Some(question),
        })
    }

    /// Resolves a question. Returns `None` if it is not pending or was sent on another stream.
    pub(super) fn resolve(
        &mut self,
        stream: StreamId,
        id: u64,
        answer: Result<String, ReadError>,
    ) -> Option<Answered> {
        if self.waiting.get(&id)?.stream != stream {
            return None;
        }

        let PendingQuestion { node, .. } = self.waiting.remove(&id)?;
        Some((
            id,
            answer.map_err(|error| QuestionError::Failed { node, error }),
        ))
    }

    /// Fails the questions that were sent on a stream that has ended.
    pub(super) fn fail_for_stream(&mut self, stream: StreamId) -> Vec<Answered> {
        self.waiting
            .extract_if(.., |_, waiting| waiting.stream == stream)
            .map(|(id, PendingQuestion { node, .. })| (id, Err(QuestionError::Ended { node })))
            .collect()
    }

    pub(super) fn take_timed_out(&mut self, now: Now) -> Vec<Answered> {
        let seconds = ANSWER_WITHIN_MS / 1000;
        self.waiting
            .extract_if(.., |_, waiting| waiting.until_ms <= now.mono_ms)
            .map(|(id, PendingQuestion { node, .. })| {
                (id, Err(QuestionError::Late { node, seconds }))
            })
            .collect()
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.waiting.values().map(|waiting| waiting.until_ms).min()
    }
}
