//! Sends messages to agents, such as heartbeat answers.

use facts::name::NodeName;
use proto::v1;
use v1::collector_message::Message;

use super::{KeeperState, Output};
use crate::cluster::keeper::decoder::HeartbeatMessage;
use crate::cluster::keeper::hello::Greeting;
use crate::cluster::keeper::{
    ANSWER_EVERY_MS, HEARTBEAT_MS, MEMBER_ANSWERS_EVERY_MS, MEMBER_SILENCE_MS, Now, StreamId,
};

impl KeeperState {
    pub(super) fn send_welcome(
        &mut self,
        stream: StreamId,
        greeting: &Greeting,
        events_kept_up_to: u64,
    ) {
        let welcome = v1::Welcome {
            collector: Some(v1::Software {
                version: self.version.clone(),
            }),
            authority: Some(self.own.authority()),
            heartbeat_ms: HEARTBEAT_MS,
            events_kept_up_to,
            addresses: greeting.addresses.clone(),
            silence_ms: self.own.member_epoch.map_or(0, |_| MEMBER_SILENCE_MS),
        };
        self.send(stream, Message::Welcome(welcome));
    }

    /// Answers a heartbeat, unless the last answer was recent.
    pub(super) fn answer_heartbeat(
        &mut self,
        stream: StreamId,
        name: &NodeName,
        heartbeat: &HeartbeatMessage,
        now: Now,
    ) {
        let every_ms = match self.own.member_epoch {
            Some(_) => MEMBER_ANSWERS_EVERY_MS,
            None => ANSWER_EVERY_MS,
        };
        let Some(open) = self.node_mut(name).stream.as_mut() else {
            return;
        };

        // Allow half a heartbeat of slack, or every answer would be one heartbeat late.
        let early_ms = u64::from(HEARTBEAT_MS / 2);
        let is_due = open
            .answered_ms
            .is_none_or(|at_ms| now.mono_ms.saturating_add(early_ms) >= at_ms + every_ms);
        if is_due {
            open.answered_ms = Some(now.mono_ms);
            let number = heartbeat.number;
            self.send(
                stream,
                Message::HeartbeatAnswer(v1::HeartbeatAnswer { number }),
            );
        }
    }

    pub(super) fn acknowledge_events(&mut self, stream: StreamId, spool: [u8; 16], up_to: u64) {
        let spool_id = spool.to_vec();
        self.send(
            stream,
            Message::EventsKept(v1::EventsKept { spool_id, up_to }),
        );
    }

    pub(super) fn send(&mut self, stream: StreamId, message: Message) {
        let message = v1::CollectorMessage {
            message: Some(message),
        };
        self.outputs.push_back(Output::Send { stream, message });
    }
}
