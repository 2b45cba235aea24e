//! Test helpers: open a receiver from TOML, build its requests and interpret responses.

use alerts::alert::{Message, MessageKind, Policy, Route};
use judge::finding::Severity;
use serde_json::Value as Json;

use super::sample::{self, BEGAN_UNIX_MS};
use super::{Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver};

pub(super) const KEY: &str = "01jd8q7w3f-7-opened/ops";
pub(super) const THREAD: &str = "0f8e-7";

/// A receiver under test, built from a TOML table without the `name` key.
pub(super) struct Try<R> {
    pub(super) chat: Box<dyn Chat>,
    _row: std::marker::PhantomData<R>,
}

impl<R: Receiver + serde::de::DeserializeOwned> Try<R> {
    #[track_caller]
    pub(super) fn new(row: &str) -> Self {
        let row = format!("name = 'ops'\n{row}");
        let row: R = serde_ignored::deserialize(toml::Deserializer::parse(&row).unwrap(), |key| {
            panic!("{key}")
        })
        .unwrap();
        assert_eq!(row.conflicts(), []);
        Self {
            chat: row.build_client().unwrap(),
            _row: std::marker::PhantomData,
        }
    }

    pub(super) fn request(&self, kind: MessageKind, first: Option<&str>) -> Option<ChatRequest> {
        self.chat.request(&sending(&message(kind), first))
    }

    /// Interprets a response to a message whose thread has a known first message.
    pub(super) fn read(&self, kind: MessageKind, status: u16, body: &str) -> DeliveryOutcome {
        let answer = ChatAnswer {
            status,
            body: body.to_owned(),
            ..ChatAnswer::default()
        };
        self.chat
            .read(&sending(&message(kind), Some("first")), &answer)
    }
}

pub(super) fn message(kind: MessageKind) -> Message {
    Message {
        kind,
        began_unix_ms: BEGAN_UNIX_MS,
        at_unix_ms: BEGAN_UNIX_MS
            + if kind == MessageKind::Opened {
                0
            } else {
                425_000
            },
        ..sample::switch_down()
    }
}

pub(super) fn sending<'a>(message: &'a Message, first: Option<&'a str>) -> OutgoingMessage<'a> {
    OutgoingMessage {
        message,
        key: KEY,
        thread: THREAD,
        first,
        is_recorded: true,
        now_unix_ms: BEGAN_UNIX_MS + 430_000,
    }
}

/// A policy that sends every warning to these receivers.
pub(super) fn policy(receivers: &[&str]) -> Policy {
    let names = || receivers.iter().map(|name| (*name).to_owned()).collect();
    let route = Route {
        to: names(),
        severity: Severity::Warning,
        rules: Vec::new(),
        nodes: Vec::new(),
        clusters: Vec::new(),
        times: None,
        repeat_ms: None,
        sends_resolved: true,
    };
    Policy {
        receivers: names(),
        routes: vec![route],
        ..Policy::default()
    }
}

pub(super) fn is_later(outcome: &DeliveryOutcome) -> bool {
    matches!(outcome, DeliveryOutcome::Later { .. })
}

pub(super) trait BodyOf {
    fn json(&self) -> Json;
}

impl BodyOf for ChatRequest {
    #[track_caller]
    fn json(&self) -> Json {
        let ChatRequest::Http(http) = self else {
            panic!("{self:?}")
        };
        serde_json::from_str(&http.body).unwrap()
    }
}
