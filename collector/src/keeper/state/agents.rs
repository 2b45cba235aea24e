//! Sends messages to agents, such as heartbeat answers and the CAs to trust.

use std::collections::BTreeSet;

use facts::name::NodeName;
use proto::token::{Fingerprint, fingerprint};
use proto::v1;
use v1::collector_message::Message;

use super::{KeeperState, Output};
use crate::keeper::hello::Greeting;
use crate::keeper::intake::HeartbeatMessage;
use crate::keeper::{
    ANSWER_EVERY_MS, HEARTBEAT_MS, MEMBER_ANSWERS_EVERY_MS, MEMBER_SILENCE_MS, Now, StreamId,
};

impl KeeperState {
    /// Sets the trusted CAs, for connected agents and for those that connect later.
    pub fn new_trust(&mut self, trust: v1::NewTrust) {
        if self.trust.as_ref() == Some(&trust) {
            return;
        }
        let streams: Vec<StreamId> = self.streams.keys().copied().collect();
        for stream in streams {
            self.send(stream, Message::NewTrust(trust.clone()));
        }
        self.trust = Some(trust);
    }

    /// Sends the trusted CAs to an agent that has other ones, or whose certificate is not from the
    /// signing CA. The agent may have been offline during the change.
    pub(super) fn send_trust(&mut self, stream: StreamId, greeting: &Greeting) {
        let Some(trust) = &self.trust else {
            return;
        };
        let wanted: BTreeSet<Fingerprint> = trust.trust.iter().map(|ca| fingerprint(ca)).collect();
        let reported: BTreeSet<Fingerprint> = greeting.trust.iter().copied().collect();
        let is_signed = greeting.ca.is_none_or(|ca| trust.signs == ca);
        if reported != wanted || !is_signed {
            let trust = trust.clone();
            self.send(stream, Message::NewTrust(trust));
        }
    }

    pub(super) fn welcome(
        &mut self,
        stream: StreamId,
        greeting: &Greeting,
        events_kept_up_to: u64,
    ) {
        let welcome = v1::Welcome {
            collector: Some(v1::Software {
                version: self.version.clone(),
                capabilities: Vec::new(),
            }),
            authority: Some(self.own.authority()),
            heartbeat_ms: HEARTBEAT_MS,
            events_kept_up_to,
            addresses: greeting.addresses.clone(),
            silence_ms: self.own.member_epoch.map_or(0, |_| MEMBER_SILENCE_MS),
        };
        self.send(stream, Message::Welcome(welcome));
    }

    pub(super) fn answer_heartbeat(
        &mut self,
        stream: StreamId,
        name: &NodeName,
        heartbeat: &HeartbeatMessage,
        now: Now,
    ) {
        let every_ms = self
            .own
            .member_epoch
            .map_or(ANSWER_EVERY_MS, |_| MEMBER_ANSWERS_EVERY_MS);
        let Some(open) = self.node(name).stream.as_mut() else {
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
