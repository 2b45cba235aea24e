//! Sends alerts to Prometheus Alertmanager, whose routes, silences and receivers then apply.
//!
//! Based on Alertmanager's page "Alerts API" and its OpenAPI description (`POST /api/v2/alerts`).
//! Alertmanager drops an alert at `endsAt`. The last message of an open problem is therefore
//! repeated every minute with an end five minutes ahead, so the alerts of a dead collector expire
//! soon.
//!
//! Labels identify an alert, and routes see only labels, so the severity must be a label. A
//! problem that gets worse thus becomes a different alert. The new alert is sent together with the
//! end of the alert one severity below. An alert with any other severity expires within five
//! minutes.

use std::collections::BTreeSet;
use std::time::Duration;

use alerts::alert::{Message, MessageKind};
use judge::finding::Severity;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{check_user_and_password, parse_name, parse_one_line, parse_web_address};
use crate::notify::parts::{
    PLAIN_BYTES, bearer_header, escape_to_fit, format_rfc3339, json_request, plain_lines,
    set_field, valid_link,
};
use crate::notify::setting::KeyError;
use crate::notify::{
    Chat, ChatRequest, OutgoingMessage, Receiver, Secret, SecretError, SecretText,
};

const REPEAT: Duration = Duration::from_secs(60);
const AHEAD_MS: i64 = 300_000;
/// How long after an escalation each request also ends the previous, less severe alert.
const ENDING_MS: i64 = 600_000;
const LABEL_BYTES: usize = 512;
const ANNOTATION_BYTES: usize = 8_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct AlertmanagerRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    #[serde(deserialize_with = "parse_web_address")]
    server: String,
    #[serde(default, deserialize_with = "parse_one_line")]
    user: String,
    #[serde(default)]
    password: Secret,
    /// A bearer token, instead of `user` and `password`.
    #[serde(default)]
    token: Secret,
}

#[derive(Debug)]
struct Alertmanager {
    server: String,
    login: Login,
}

#[derive(Debug)]
enum Login {
    None,
    Token(SecretText),
    /// The password, and the Base64 credentials for the `Authorization` header.
    Password(SecretText, SecretText),
}

impl Receiver for AlertmanagerRow {
    fn conflicts(&self) -> Vec<KeyError> {
        let mut found = check_user_and_password(&self.user, &self.password);
        if self.token.is_set() && self.password.is_set() {
            let why = "conflicts with `password`: set only one of them";
            found.push(KeyError::new("token", why));
        }
        found
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        use base64::Engine as _;
        let login = if self.token.is_set() {
            Login::Token(self.token.reveal(&self.name, "token")?)
        } else if self.password.is_set() {
            let password = self.password.reveal(&self.name, "password")?;
            let credentials = format!("{}:{}", self.user, password.get());
            let credentials = base64::engine::general_purpose::STANDARD.encode(credentials);
            Login::Password(password, SecretText::new(credentials))
        } else {
            Login::None
        };
        Ok(Box::new(Alertmanager {
            server: self.server.clone(),
            login,
        }))
    }
}

impl Chat for Alertmanager {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let headers = match &self.login {
            Login::None => Vec::new(),
            Login::Token(token) => vec![bearer_header(token)],
            Login::Password(_, credentials) => {
                vec![("authorization", format!("Basic {}", credentials.get()))]
            }
        };
        let url = format!("{}/api/v2/alerts", self.server);
        Some(json_request("POST", url, headers, &alerts_json(sending)))
    }

    fn repeats_every(&self) -> Option<Duration> {
        Some(REPEAT)
    }

    fn lists_open_problems(&self) -> bool {
        true
    }

    fn secrets(&self) -> Vec<&str> {
        match &self.login {
            Login::None => Vec::new(),
            Login::Token(token) => vec![token.get()],
            Login::Password(password, credentials) => vec![password.get(), credentials.get()],
        }
    }
}

/// Builds the request body: the alert, and after an escalation also the end of the less severe one.
fn alerts_json(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let ends = if message.kind.is_end() {
        message.at_unix_ms
    } else {
        sending.now_unix_ms.saturating_add(AHEAD_MS)
    };
    let mut alerts = vec![alert_json(sending, message.severity, ends)];

    let is_fresh = sending.now_unix_ms.saturating_sub(message.at_unix_ms) < ENDING_MS;
    if message.kind == MessageKind::Worse
        && is_fresh
        && let Some(before) = severity_below(message.severity)
    {
        alerts.push(alert_json(sending, before, message.at_unix_ms));
    }
    Json::Array(alerts)
}

fn severity_below(severity: Severity) -> Option<Severity> {
    match severity {
        Severity::Critical => Some(Severity::Warning),
        Severity::Warning => Some(Severity::Info),
        Severity::Info => None,
    }
}

fn alert_json(sending: &OutgoingMessage<'_>, severity: Severity, ends_unix_ms: i64) -> Json {
    let message = sending.message;
    let mut alert = json!({
        "labels": alert_labels(message, severity),
        "annotations": {
            "summary": escape_to_fit(&message.news.attributed(), ANNOTATION_BYTES, PLAIN_BYTES),
            "description": plain_lines(sending, ANNOTATION_BYTES, PLAIN_BYTES),
        },
        "startsAt": format_rfc3339(message.began_unix_ms),
        // Alertmanager rejects an alert that ends before it starts.
        "endsAt": format_rfc3339(ends_unix_ms.max(message.began_unix_ms.saturating_add(1))),
    });
    if let Some(link) = valid_link(message) {
        set_field(&mut alert, "generatorURL", json!(link));
    }
    alert
}

/// Builds the labels, which identify an alert. Alertmanager notifies again only if a label changes.
fn alert_labels(message: &Message, severity: Severity) -> Json {
    let label = |text: &str| escape_to_fit(text, LABEL_BYTES, PLAIN_BYTES);
    let mut labels = json!({
        "alertname": label(&message.rule),
        "cluster": label(&message.cluster),
        "cluster_id": label(&message.cluster_id),
        "severity": severity.to_string(),
        "subject": label(&message.subject),
        "problem": message.problem.to_string(),
    });

    // Put the number of different alarms in a label, so that a new one notifies even at the same
    // severity: for example, lost quorum after a dead switch.
    let rules = BTreeSet::from_iter(message.alarms.iter().map(|alarm| alarm.rule));
    if rules.len() > 1 {
        set_field(&mut labels, "alarms", json!(rules.len().to_string()));
    }
    labels
}

#[cfg(test)]
mod tests {
    use crate::notify::testing::{BodyOf as _, Try};

    use super::*;

    #[test]
    fn new_alarm_changes_the_labels() {
        let mut message = crate::notify::sample::switch_down();
        let alarm = |fault, rule| alerts::alert::Alarm {
            record: fault,
            rule: judge::rule::named(rule).unwrap(),
            is_countdown: false,
        };
        message.alarms.insert(alarm(1, "pmxcfs-silent"));
        let before = alert_labels(&message, message.severity);

        message.alarms.insert(alarm(2, "pmxcfs-silent"));
        assert_eq!(alert_labels(&message, message.severity), before);
        message.alarms.insert(alarm(3, "corosync-quorum-lost"));
        assert_ne!(alert_labels(&message, message.severity), before);
    }

    #[test]
    fn escalation_starts_new_alert_and_ends_old_one() {
        let ask = Try::<AlertmanagerRow>::new("server = 'http://127.0.0.1:9093'");
        let worse = ask.request(MessageKind::Worse, None).unwrap().json();
        assert_eq!(worse[0]["labels"]["severity"], "critical");
        assert_eq!(worse[1]["labels"]["severity"], "warning");
        assert!(worse[1]["endsAt"].as_str() < worse[0]["endsAt"].as_str());
        let over = ask.request(MessageKind::Over, None).unwrap().json();
        assert_eq!(over.as_array().unwrap().len(), 1);
        let opened = ask.request(MessageKind::Opened, None).unwrap().json();
        assert_eq!(over[0]["labels"], opened[0]["labels"]);
    }
}
