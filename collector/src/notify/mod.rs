//! Delivers the ledger's pending alerts to the configured receivers.
//!
//! Each service ("chat") has one file in [`service`], with its configuration and message format. These files do no
//! network I/O; only [`transport`] does.

mod backoff;
mod delivery;
pub(crate) mod delivery_record;
mod health;
mod mask;
pub(crate) mod outbox;
pub(crate) mod own;
mod parts;
pub(crate) mod receiver_service;
pub(crate) mod receivers;
pub(crate) mod sample;
mod secret;
pub(crate) mod service;
pub(crate) mod setting;
pub(crate) mod setup;
pub(crate) mod test_message;
#[cfg(test)]
mod testing;
mod transport;
mod worker;

use std::collections::BTreeMap;
use std::time::Duration;

use alerts::alert::Message;
use facts::proxmox::notification::Notification;
use serde::Deserialize;

use crate::notify::setting::KeyError;
pub(crate) use delivery::{DeliveryConfig, DeliveryService};
pub(crate) use health::DeliveryHealth;
pub(crate) use mask::SecretMask;
pub(crate) use own::heartbeat::Heartbeat;
use receivers::ReceiverRow;
pub(crate) use secret::{Secret, SecretError, SecretText};
#[cfg(test)]
pub(crate) use transport::SIMULATED_SERVER;
pub(crate) use transport::Transport;

// The supported services.

/// Generates the `[[receiver.NAME]]` tables of the configuration, one for each service.
macro_rules! chats {
    ($($file:ident: $row:ident;)+) => {
        #[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
        #[serde(default)]
        pub(crate) struct ReceiverTables {
            $(pub(crate) $file: Vec<service::$file::$row>,)+
        }

        /// Returns an empty receiver of each kind.
        pub(crate) fn drafts() -> Vec<setup::draft::Draft> {
            vec![$(setup::draft::Draft::new::<service::$file::$row>(stringify!($file))),+]
        }

        impl ReceiverTables {
            /// Returns all configured receivers, grouped by service and otherwise in file order.
            pub(crate) fn named(&self) -> Vec<ReceiverRow<'_>> {
                let mut named = Vec::new();
                $(for (row, receiver) in self.$file.iter().enumerate() {
                    named.push(ReceiverRow {
                        kind: stringify!($file),
                        row,
                        name: &receiver.name,
                        receiver,
                    });
                })+
                named
            }
        }
    };
}

chats! {
    slack: SlackRow;
    mattermost: MattermostRow;
    rocketchat: RocketChatRow;
    discord: DiscordRow;
    teams: TeamsRow;
    telegram: TelegramRow;
    matrix: MatrixRow;
    ntfy: NtfyRow;
    gotify: GotifyRow;
    mail: MailRow;
    proxmox: ProxmoxRow;
    alertmanager: AlertmanagerRow;
    pagerduty: PagerDutyRow;
    webhook: WebhookRow;
    command: CommandRow;
}

/// A message to be sent to one receiver.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OutgoingMessage<'a> {
    pub(crate) message: &'a Message,
    /// The unique key of this message. It is the same for every attempt, even after a restart.
    pub(crate) key: &'a str,
    /// The key that all messages of one problem share.
    pub(crate) thread: &'a str,
    /// The service's id for the first message about this problem, as returned by [`Chat::read`],
    /// if any.
    pub(crate) first: Option<&'a str>,
    /// Whether the message is recorded in the ledger. If not, a restart loses the record of it.
    pub(crate) is_recorded: bool,
    /// The collector's wall clock.
    pub(crate) now_unix_ms: i64,
}

/// A request to a service. [`Chat::request`] builds it without I/O.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ChatRequest {
    Http(HttpRequest),
    Mail(Box<Mail>),
    Command(ProgramCall),
    Node(NodeCall),
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct HttpRequest {
    pub(crate) method: &'static str,
    pub(crate) url: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
}

/// Omits the URL, headers and body, because each can contain secrets.
impl std::fmt::Debug for HttpRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Http({} ***, {} bytes)", self.method, self.body.len())
    }
}

/// A mail and the server to submit it to.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Mail {
    pub(crate) server: MailServer,
    pub(crate) from: lettre::Address,
    pub(crate) to: Vec<lettre::Address>,
    /// The headers and body in wire format.
    pub(crate) formatted: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MailServer {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) security: MailSecurity,
    /// User name and password.
    pub(crate) login: Option<(String, SecretText)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MailSecurity {
    /// The connection starts unencrypted and must upgrade to TLS before any data is sent.
    #[default]
    StartTls,
    /// TLS from the first byte.
    Tls,
    /// No encryption, for a relay on this machine.
    None,
}

/// A call of an operator's program, without a shell and with a clean environment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProgramCall {
    pub(crate) program: std::path::PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: BTreeMap<&'static str, String>,
    /// The data for standard input.
    pub(crate) input: String,
}

/// A notification that a node passes to Proxmox VE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeCall {
    /// The cluster whose nodes can send it. `None` if it is about no cluster, so that any node can.
    pub(crate) cluster_id: Option<String>,
    pub(crate) notification: Notification,
}

/// A service's response. `status` is the HTTP status, the SMTP reply code or the exit code.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ChatAnswer {
    pub(crate) status: u16,
    /// Header names are in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
}

impl ChatAnswer {
    /// An answer without headers.
    pub(crate) fn new(status: u16, body: impl Into<String>) -> Self {
        Self {
            status,
            headers: BTreeMap::new(),
            body: body.into(),
        }
    }
}

/// The result of a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DeliveryOutcome {
    /// The message arrived. The receipt is the service's id for it, used for edits and replies.
    Delivered { receipt: Option<String> },
    /// A retry may succeed. `after` is the minimum delay, if the service limits its rate.
    Later {
        after: Option<Duration>,
        why: String,
    },
    /// The service permanently rejects this message.
    Refused { why: String },
    /// The service has nobody to give this message to. That is neither a delivery nor a failure.
    Unwanted { why: String },
    /// The thread's first message is gone and cannot be edited or replied to. Send a new message.
    FirstIsGone,
}

/// A receiver whose secrets are loaded, ready to send.
pub(crate) trait Chat: Send + Sync + std::fmt::Debug {
    /// Builds the request. Returns `None` if this service skips the message, such as a small change
    /// of wording on a service that cannot edit.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest>;

    /// Interprets the response.
    fn read(&self, _sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        outcome_by_status(answer)
    }

    /// The minimum time between two requests.
    fn min_request_interval(&self) -> Duration {
        Duration::from_millis(100)
    }

    /// Whether the service lists open problems. If so, it gets a closing message for every
    /// problem, even when other services get none.
    fn lists_open_problems(&self) -> bool {
        false
    }

    /// Whether the service notifies only once per thread. Each worsening then starts another
    /// thread there, and the end of the problem ends all of them.
    fn notifies_once_per_thread(&self) -> bool {
        false
    }

    /// The interval at which the last message of every open thread is repeated, for services whose
    /// alerts expire.
    fn repeats_every(&self) -> Option<Duration> {
        None
    }

    /// The strings that must never be printed. Each is replaced with `***`.
    fn secrets(&self) -> Vec<&str>;
}

/// The configuration of one receiver: a `[[receiver.NAME]]` table.
pub(crate) trait Receiver: std::fmt::Debug {
    /// Finds the keys that do not go together.
    fn conflicts(&self) -> Vec<KeyError> {
        Vec::new()
    }

    /// Loads the secrets and returns a receiver that is ready to send.
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError>;
}

/// The default interpretation of an HTTP status.
pub(crate) fn outcome_by_status(answer: &ChatAnswer) -> DeliveryOutcome {
    match answer.status {
        200..=299 => DeliveryOutcome::Delivered { receipt: None },
        // The message itself is invalid or too long.
        400 | 411 | 413 | 414 | 415 | 422 | 431 => refused(answer),
        // The service is busy, or a person must fix a key, URL or channel. The message is not at
        // fault.
        _ => retry_later(answer),
    }
}

/// Builds the outcome that retries the message, after the service's `Retry-After` if it sent one.
pub(crate) fn retry_later(answer: &ChatAnswer) -> DeliveryOutcome {
    retry_after(answer, None)
}

/// Like [`retry_later`], for a service that has its own way to ask for a `delay`.
pub(crate) fn retry_after(answer: &ChatAnswer, delay: Option<Duration>) -> DeliveryOutcome {
    DeliveryOutcome::Later {
        after: delay.or_else(|| parse_retry_after(answer)),
        why: response_summary(answer),
    }
}

pub(crate) fn refused(answer: &ChatAnswer) -> DeliveryOutcome {
    DeliveryOutcome::Refused {
        why: response_summary(answer),
    }
}

/// Parses `Retry-After` as seconds, possibly fractional. A date is ignored, so the backoff applies.
pub(crate) fn parse_retry_after(answer: &ChatAnswer) -> Option<Duration> {
    let seconds: f64 = answer.headers.get("retry-after")?.trim().parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok()
}

/// Formats the status and the start of the body. The body must already be masked.
pub(crate) fn response_summary(answer: &ChatAnswer) -> String {
    let body = answer.body.trim();
    if body.is_empty() {
        return format!("answered {}", answer.status);
    }
    format!(
        "answered {}: {}",
        answer.status,
        alerts::alert::cut(body, 200)
    )
}

#[cfg(test)]
mod tests;
