//! Sends the same messages to every service, and checks the requests against each service's
//! published limits and against reviewed snapshots.

use std::fmt::Write as _;

use ::health::words::{Attribution, News, PersonAction, Step};
use alerts::alert::{Message, MessageKind};
use expect_test::{expect, expect_file};
use judge::finding::Severity;
use serde_json::Value as Json;

use super::sample::{BEGAN_UNIX_MS, SAMPLES};
use super::testing::{message, sending};
use super::*;

#[path = "../../../tests/cluster/src/chats/rules.rs"]
#[expect(unreachable_pub, reason = "the module is public in the tests crate")]
mod rules;

const KINDS: [MessageKind; 7] = [
    MessageKind::Opened,
    MessageKind::Changed,
    MessageKind::Worse,
    MessageKind::Again,
    MessageKind::Reminder,
    MessageKind::Over,
    MessageKind::Joined,
];

/// The test name, the configuration row without `name`, and a sample receipt of each service.
const ROWS: &[(&str, &str, &str)] = &[
    (
        "slack",
        "token = 'xoxb-1-secret'\nchannel = '#alerts'",
        "C1/1503435956.000247",
    ),
    (
        "slack-webhook",
        "url = 'https://hooks.slack.example/services/T0/B0/secretsecret'",
        "",
    ),
    (
        "mattermost",
        "token = 'secret-token'\nserver = 'https://chat.example'\nchannel_id = 'c1'",
        "p1",
    ),
    (
        "mattermost-webhook",
        "url = 'https://chat.example/hooks/secretsecret'",
        "",
    ),
    (
        "rocketchat",
        "token = 'secret-token'\nuser_id = 'u1'\nserver = 'https://chat.example'\nchannel = '#alerts'",
        "r1/m1",
    ),
    (
        "rocketchat-webhook",
        "url = 'https://chat.example/hooks/1/secretsecret'",
        "",
    ),
    (
        "discord",
        "url = 'https://discord.example/api/webhooks/1/secretsecret'",
        "42",
    ),
    (
        "teams",
        "url = 'https://flows.example/workflows/1/triggers/manual/paths/invoke?sig=secretsecret'",
        "",
    ),
    (
        "telegram",
        "token = '1:secretsecret'\nchat_id = '-1001'\ntopic_id = 3",
        "5",
    ),
    (
        "matrix",
        "homeserver = 'https://matrix.example'\ntoken = 'secret-token'\nroom_id = '!r:matrix.example'",
        "$first",
    ),
    ("ntfy", "topic = 'secret-topic'\ntoken = 'secret-token'", ""),
    (
        "gotify",
        "server = 'https://gotify.example'\ntoken = 'secret-token'",
        "",
    ),
    (
        "mail",
        "server = 'mail.example'\nuser = 'quorate'\npassword = 'secret-word'\nfrom = 'Quorate <quorate@example.com>'\n\
         to = ['ops@example.com', 'Nacht Dienst <night@example.com>']",
        "",
    ),
    ("proxmox", "", ""),
    (
        "alertmanager",
        "server = 'http://alerts.example:9093'\nuser = 'q'\npassword = 'secret-word'",
        "",
    ),
    (
        "pagerduty",
        "routing_key = 'secret7890123456789012345678901x'",
        "",
    ),
    (
        "webhook",
        "url = 'https://ops.example/hook/secretsecret'\nkey = 'secret-secret-secret'\nchanges = true",
        "",
    ),
    (
        "command",
        "program = '/bin/sh'\narguments = ['-c', 'exit 0']\nchanges = true",
        "",
    ),
];

#[track_caller]
fn open(name: &str) -> Box<dyn Chat> {
    let (_, row, _) = ROWS.iter().find(|(known, ..)| *known == name).unwrap();
    let kind = name.split('-').next().unwrap();
    let rows = format!("[[{kind}]]\nname = 'ops'\n{row}");
    let rows: ReceiverTables = toml::from_str(&rows).unwrap();
    assert_eq!(rows.errors(), []);
    rows.named()[0].open().unwrap().chat
}

fn shown(request: Option<&ChatRequest>) -> String {
    let mut shown = String::new();
    match request {
        None => shown.push_str("nothing\n"),
        Some(ChatRequest::Http(http)) => {
            writeln!(shown, "{} {}", http.method, http.url).unwrap();
            for (name, value) in &http.headers {
                writeln!(shown, "{name}: {value}").unwrap();
            }
            let body: Json = serde_json::from_str(&http.body).unwrap();
            writeln!(shown, "{}", serde_json::to_string_pretty(&body).unwrap()).unwrap();
        }
        Some(ChatRequest::Mail(mail)) => {
            writeln!(
                shown,
                "{:?}\nfrom {} to {:?}",
                mail.server, mail.from, mail.to
            )
            .unwrap();
            shown.push_str(&String::from_utf8_lossy(&mail.formatted).replace('\r', ""));
        }
        Some(ChatRequest::Command(command)) => {
            writeln!(shown, "{command:#?}").unwrap();
        }
        Some(ChatRequest::Node(call)) => {
            let sent = &call.notification;
            let severity = sent.severity.name();
            writeln!(shown, "{severity}\n{}\n{}", sent.title, sent.text).unwrap();
        }
    }
    shown
}

#[test]
fn requests_match_snapshots() {
    for (name, _, first) in ROWS {
        let chat = open(name);
        let first = Some(*first).filter(|first| !first.is_empty());
        let mut seen = String::new();
        for (kind, first) in [
            (MessageKind::Opened, None),
            (MessageKind::Changed, first),
            (MessageKind::Worse, first),
            (MessageKind::Over, first),
        ] {
            let message = message(kind);
            let request = chat.request(&sending(&message, first));
            writeln!(seen, "== {}\n{}", kind.name(), shown(request.as_ref())).unwrap();
        }
        let path = format!(
            "{}/src/notify/snapshots/{name}.txt",
            env!("CARGO_MANIFEST_DIR")
        );
        expect_file![path].assert_eq(&seen);
    }
}

/// Returns a worst-case message: long fields with multi-byte characters and all kinds of markup.
fn monster(kind: MessageKind) -> Message {
    let long = |count: usize| {
        "🦀ä<b>&amp;*bold*_it_`code`~~[x](https://evil.example)<!channel> @all @channel @here @everyone \\\"'|#\u{7}\u{202e}\r\n"
            .repeat(count)
    };
    Message {
        kind,
        cluster: long(50),
        cluster_id: long(50),
        problem: u64::MAX,
        severity: Severity::Critical,
        rule: long(50),
        subject: long(50),
        news: News {
            harm: long(500),
            cause: long(500),
            change: long(300),
            step: Some(Step::Look(long(500))),
            caution: long(200),
            people: vec![Attribution {
                action: PersonAction::Began,
                name: long(50),
                reason: long(50),
            }],
            ..News::default()
        },
        began_unix_ms: i64::MAX,
        at_unix_ms: i64::MIN,
        alarms: std::collections::BTreeSet::new(),
        record: 0,
        cause: None,
        others: vec![long(300); 40],
        link: format!("https://quorate.example/{}", "x".repeat(1_400)),
    }
}

/// Returns a message with every optional field empty.
fn bare(kind: MessageKind) -> Message {
    Message {
        kind,
        cluster: String::new(),
        cluster_id: "c".to_owned(),
        problem: 0,
        severity: Severity::Info,
        rule: "r".to_owned(),
        subject: String::new(),
        news: News::default(),
        began_unix_ms: 0,
        at_unix_ms: 0,
        alarms: std::collections::BTreeSet::new(),
        record: 0,
        cause: None,
        others: Vec::new(),
        link: String::new(),
    }
}

#[track_caller]
fn judged(name: &str, request: &ChatRequest) {
    match request {
        ChatRequest::Http(http) => {
            let path = http.url.splitn(4, '/').nth(3).unwrap_or_default();
            let headers = http.headers.iter();
            let headers = headers.map(|(name, value)| ((*name).to_owned(), value.clone()));
            let came = rules::Came {
                method: http.method.to_owned(),
                path: format!("/{path}"),
                headers: headers.collect(),
                body: http.body.clone(),
            };
            for (header, value) in &http.headers {
                assert!(
                    reqwest::header::HeaderValue::from_str(value).is_ok(),
                    "{name}: {header}: {value:?}"
                );
            }
            let kind = name.split('-').next().unwrap();
            let judged = rules::judge(kind, &came);
            assert!(
                judged.is_ok(),
                "{name}: {}\n{}",
                judged.unwrap_err(),
                cut(&http.body)
            );
        }
        ChatRequest::Mail(mail) => {
            let text = String::from_utf8_lossy(&mail.formatted);
            let (headers, _) = text.split_once("\r\n\r\n").unwrap();
            for line in text.split("\r\n") {
                assert!(line.len() <= 998, "{} bytes in a line: {line}", line.len());
            }
            assert_eq!(headers.matches("\r\nSubject: ").count(), 1, "{headers}");
            assert!(!headers.contains("\nBcc"), "{headers}");
        }
        ChatRequest::Node(call) => {
            assert!(call.notification.title.len() <= facts::proxmox::notification::MAX_TITLE_BYTES);
            assert!(call.notification.text.len() <= facts::proxmox::notification::MAX_TEXT_BYTES);
        }
        ChatRequest::Command(command) => {
            let fields: Json = serde_json::from_str(&command.input).unwrap();
            assert_eq!(fields["version"], 2);
            for (name, value) in &command.environment {
                assert!(
                    value.len() <= 4_000 && !value.contains(['\n', '\0']),
                    "{name}"
                );
            }
        }
    }
}

fn cut(body: &str) -> String {
    alerts::alert::cut(body, 3_000)
}

#[test]
#[ignore = "long: slow"]
fn requests_respect_service_limits() {
    for (name, _, first) in ROWS {
        let chat = open(name);
        let first = Some(*first).filter(|first| !first.is_empty());
        let (mut sent, mut of_samples) = (0, 0);
        for kind in KINDS {
            let mut messages = vec![monster(kind), bare(kind), message(kind)];
            of_samples += SAMPLES.len();
            messages.extend(SAMPLES.iter().map(|(_, make)| Message { kind, ..make() }));
            for message in &messages {
                for (first, is_recorded) in [(None, true), (first, false)] {
                    let sending = OutgoingMessage {
                        is_recorded,
                        ..sending(message, first)
                    };
                    if let Some(request) = chat.request(&sending) {
                        judged(name, &request);
                        sent += 1;
                    }
                }
            }
        }
        assert!(sent > of_samples, "{name}: {sent}");
    }
}

#[test]
fn headline_is_repeated_only_in_parts_never_shown_together() {
    for (name, ..) in ROWS {
        let message = message(MessageKind::Opened);
        let request = open(name).request(&sending(&message, None)).unwrap();
        let start = &message.title();
        let text = match &request {
            ChatRequest::Http(http) => http.body.clone(),
            ChatRequest::Mail(mail) => String::from_utf8_lossy(&mail.formatted)
                .replace("=\r\n", "")
                .replace("\r\n ", " "),
            ChatRequest::Command(command) => command.environment["QUORATE_SUMMARY"].clone(),
            ChatRequest::Node(_) => shown(Some(&request)),
        };
        // Some formats repeat it in parts that are never shown together: notification and title,
        // subject and body, plain text and HTML.
        let expected = match name.split('-').next().unwrap() {
            "mail" => 3,
            "slack" | "mattermost" | "teams" | "matrix" => 2,
            // The summary has only the text. Severity and cluster are labels.
            "alertmanager" => 0,
            _ => 1,
        };
        assert_eq!(text.matches(start).count(), expected, "{name}: {text}");
    }
}

#[test]
fn message_missing_from_the_ledger_includes_a_note() {
    for (name, ..) in ROWS {
        let message = message(MessageKind::Opened);
        let sending = OutgoingMessage {
            is_recorded: false,
            ..sending(&message, None)
        };
        let request = open(name).request(&sending).unwrap();
        let text = match &request {
            ChatRequest::Http(http) => http.body.clone(),
            ChatRequest::Mail(mail) => String::from_utf8_lossy(&mail.formatted).into_owned(),
            ChatRequest::Command(command) => command.input.clone(),
            ChatRequest::Node(call) => call.notification.text.clone(),
        };
        let mut added = parts::message_lines(&sending);
        added.retain(|line| !message.lines().contains(line));
        let [note] = added.try_into().unwrap();
        // Some chats escape an apostrophe.
        let is_shown = note.words.split('\'').all(|part| text.contains(part))
            || text.contains("\"recorded\":false");
        assert!(is_shown, "{name}: {text}");
    }
}

#[test]
fn secrets_are_never_printed() {
    for (name, ..) in ROWS {
        let chat = open(name);
        let debug = format!("{chat:?}");
        assert!(!debug.contains("secret"), "{debug}");
        let message = message(MessageKind::Over);
        let request = chat.request(&sending(&message, Some("1/2"))).unwrap();
        let mut shown = shown(Some(&request));
        for secret in chat
            .secrets()
            .into_iter()
            .filter(|secret| !secret.is_empty())
        {
            shown = shown.replace(secret, "***");
        }
        assert!(!shown.contains("secret"), "{name}: {shown}");
    }
}

#[test]
fn minor_updates_edit_the_first_message_or_are_skipped() {
    for (name, _, first) in ROWS {
        let chat = open(name);
        let can_edit = !first.is_empty();
        for kind in [MessageKind::Changed, MessageKind::Joined] {
            let message = message(kind);
            let blind = chat.request(&sending(&message, None));
            // These services group a problem's messages by a key that we send, so they need no
            // stored message id.
            let by_key = ["alertmanager", "pagerduty", "webhook", "command"].contains(name);
            assert_eq!(
                blind.is_some(),
                by_key && (*name != "pagerduty" || kind == MessageKind::Joined),
                "{name} {kind:?}"
            );
            if can_edit {
                assert!(
                    chat.request(&sending(&message, Some(first))).is_some(),
                    "{name}"
                );
            }
        }
        for kind in [
            MessageKind::Opened,
            MessageKind::Worse,
            MessageKind::Again,
            MessageKind::Reminder,
            MessageKind::Over,
        ] {
            let message = message(kind);
            assert!(
                chat.request(&sending(&message, None)).is_some(),
                "{name} {kind:?}"
            );
        }
    }
}

#[test]
fn samples_are_marked_as_tests() {
    expect![[r#"
        this is a test: pve-01..03 lost corosync link 1: switch sw-b is down
        this is a test: 4 guests on pve-03 might be offline: pve-03 is down or cut off
        this is a test: the cluster has no quorum: pve-05..08 are down or cut off
        this is a test: bond0 of pve-04 runs on 1 of 2 ports: pve-04 eno2 lost link
    "#]]
    .assert_eq(
        &SAMPLES
            .iter()
            .map(|(_, make)| make().news.to_string() + "\n")
            .collect::<String>(),
    );
    for (name, make) in SAMPLES {
        let message = make();
        assert_eq!(message.cluster, "test", "{name}");
        assert_eq!(message.rule, name.name);
    }
    assert_eq!(
        ::health::words::exact_time(BEGAN_UNIX_MS),
        "2026-11-22 14:03:22 UTC"
    );
}

#[test]
fn every_service_has_a_test_configuration() {
    for chat in drafts() {
        assert!(
            ROWS.iter().any(|(name, ..)| *name == chat.kind),
            "{}",
            chat.kind
        );
    }
}
