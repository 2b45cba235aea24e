//! `quorate-collector receiver trace`: sends a sample to one receiver, and prints the request and
//! the response with secrets masked.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use alerts::alert::{Message, MessageKind};
use anyhow::{Context as _, bail};
use clap::builder::PossibleValuesParser;
use facts::text::is_unprintable;
use jiff::Timestamp;
use serde_json::Value as Json;

use super::ConfigArg;
use crate::exit::print;
use crate::notify::receivers::OpenReceiver;
use crate::notify::sample::{KINDS, SAMPLES};
use crate::notify::{
    ChatAnswer, ChatRequest, DeliveryOutcome, Mail, MailSecurity, OutgoingMessage, SecretMask,
    Transport,
};

/// How long the sample incident has lasted. An "opened" message uses zero instead.
const LASTED: Duration = Duration::from_secs(425);

/// Sends a sample without the running collector, and prints request and answer
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    place: ConfigArg,
    /// The receiver's name in the configuration
    receiver: String,
    /// The sample incident to send
    #[arg(long, value_name = "SAMPLE", default_value = "switch-down", value_parser = samples())]
    incident: String,
    /// The kind of message
    #[arg(long, value_name = "KIND", default_value = "opened", value_parser = kinds())]
    kind: String,
    /// The receipt of an earlier test, which this one edits or replies to
    #[arg(long, value_name = "RECEIPT")]
    first: Option<String>,
}

fn samples() -> PossibleValuesParser {
    PossibleValuesParser::new(SAMPLES.iter().map(|(rule, _)| rule.name))
}

fn kinds() -> PossibleValuesParser {
    PossibleValuesParser::new(KINDS.map(MessageKind::name))
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let config = args.place.read_as_owner()?;
    let opened = config.receivers.find(&args.receiver)?.open()?;
    let message = sample(args, Timestamp::now()).context("there is no such sample")?;
    super::runtime()?.block_on(send(&opened, &message, args.first.as_deref()))
}

fn sample(args: &Args, now: Timestamp) -> Option<Message> {
    let (_, make) = SAMPLES
        .iter()
        .find(|(rule, _)| rule.name == args.incident)?;
    let kind = KINDS.into_iter().find(|kind| kind.name() == args.kind)?;
    let at_unix_ms = now.as_millisecond();
    let lasted = if kind == MessageKind::Opened {
        Duration::ZERO
    } else {
        LASTED
    };
    Some(Message {
        kind,
        at_unix_ms,
        began_unix_ms: at_unix_ms.saturating_sub_unsigned(u64::try_from(lasted.as_millis()).ok()?),
        ..make()
    })
}

async fn send(opened: &OpenReceiver, message: &Message, first: Option<&str>) -> anyhow::Result<()> {
    let now_unix_ms = message.at_unix_ms;
    let sending = OutgoingMessage {
        message,
        // The unique key makes each test alert a separate message. Test alerts of the same rule
        // share a chat thread.
        key: &format!("alert-test-{now_unix_ms}"),
        thread: &format!("alert-test-{}", message.rule),
        first,
        is_recorded: true,
        now_unix_ms,
    };
    let mask = SecretMask::new(&*opened.chat);
    let Some(request) = opened.chat.request(&sending) else {
        bail!(
            "{} gets no {:?} message: {} cannot edit a sent message{}",
            opened.name,
            message.kind.name(),
            opened.kind,
            if first.is_none() {
                " without its receipt (--first)"
            } else {
                ""
            }
        );
    };
    print(mask.hide(&format!(
        "to {} ({})\n{}",
        opened.name,
        opened.kind,
        shown(&request)
    )))?;
    if let Some(every) = opened.chat.repeats_every() {
        let every = every.as_secs();
        print(format!(
            "this is repeated every {every} s while the incident is open\n"
        ))?;
    }
    let begun = Instant::now();
    let carried = Transport::new()?.carry(&request).await;
    let took = begun.elapsed().as_millis();
    let answer = match carried {
        Ok(answer) => mask.answer(answer),
        Err(why) => bail!("not delivered: {}", mask.hide(&why)),
    };
    print(mask.hide(&format!(
        "answered {} after {took} ms\n{}",
        answer.status,
        came(&answer)
    )))?;
    conclude(opened.chat.read(&sending, &answer), &mask)
}

/// Prints the outcome of the test alert. Returns an error unless it was delivered.
fn conclude(outcome: DeliveryOutcome, mask: &SecretMask) -> anyhow::Result<()> {
    match outcome {
        DeliveryOutcome::Delivered {
            receipt: Some(receipt),
        } => print(mask.hide(&format!("delivered; its receipt is {receipt}"))),
        DeliveryOutcome::Delivered { receipt: None } => print("delivered"),
        DeliveryOutcome::Later { after, why } => {
            let after = after.map_or(String::new(), |after| {
                format!(" after {} s", after.as_secs_f64())
            });
            bail!(
                "not delivered; it would be tried again{after}: {}",
                mask.hide(&why)
            )
        }
        DeliveryOutcome::Refused { why } | DeliveryOutcome::Unwanted { why } => bail!(
            "not delivered, and would not be tried again: {}",
            mask.hide(&why)
        ),
        DeliveryOutcome::FirstIsGone => {
            bail!(
                "not delivered: the first message no longer exists; a real alert would be sent as a new message"
            )
        }
    }
}

fn shown(request: &ChatRequest) -> String {
    match request {
        ChatRequest::Http(http) => {
            let headers: String = http
                .headers
                .iter()
                .map(|(name, value)| format!("{name}: {value}\n"))
                .collect();
            format!(
                "{} {}\n{headers}\n{}\n",
                http.method,
                http.url,
                pretty(&http.body)
            )
        }
        ChatRequest::Mail(mail) => by_mail(mail),
        ChatRequest::Node(call) => {
            let sent = &call.notification;
            format!(
                "{}: {}\n\n{}\n",
                sent.severity.name(),
                sent.title,
                sent.text
            )
        }
        ChatRequest::Command(command) => {
            let environment: String = command
                .environment
                .iter()
                .map(|(name, value)| format!("{name}={value}\n"))
                .collect();
            let program = command.program.display();
            format!(
                "{program} {:?}\n{environment}\n{}\n",
                command.arguments,
                pretty(&command.input)
            )
        }
    }
}

fn by_mail(mail: &Mail) -> String {
    let server = &mail.server;
    let mut shown = format!("{} port {}, ", server.host, server.port);
    shown.push_str(match server.security {
        MailSecurity::StartTls => "STARTTLS",
        MailSecurity::Tls => "TLS",
        MailSecurity::None => "in the clear",
    });
    if let Some((user, _)) = &server.login {
        // Writing to a `String` cannot fail.
        let _ = write!(shown, ", as {user} with password ***");
    }
    let _ = writeln!(shown, "\nfrom {}", mail.from);
    for to in &mail.to {
        let _ = writeln!(shown, "to {to}");
    }
    format!(
        "{shown}\n{}",
        String::from_utf8_lossy(&mail.formatted).replace('\r', "")
    )
}

fn came(answer: &ChatAnswer) -> String {
    let mut shown = String::new();
    for name in ["retry-after", "content-type"] {
        if let Some(value) = answer.headers.get(name) {
            let _ = writeln!(shown, "{name}: {value}");
        }
    }
    if !answer.body.trim().is_empty() {
        let _ = writeln!(shown, "{}", pretty(&answer.body));
    }
    shown
}

/// Pretty-prints JSON. In other text, replaces control characters with spaces.
fn pretty(body: &str) -> String {
    let json: Option<Json> = serde_json::from_str(body).ok();
    let json = json.and_then(|json| serde_json::to_string_pretty(&json).ok());
    json.unwrap_or_else(|| {
        let plain = |c: char| {
            if is_unprintable(c) && c != '\n' {
                ' '
            } else {
                c
            }
        };
        body.chars().map(plain).collect()
    })
}
