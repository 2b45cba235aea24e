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
    ChatAnswer, ChatRequest, DeliveryOutcome, HttpRequest, Mail, MailSecurity, OutgoingMessage,
    ProgramCall, SecretMask, Transport,
};

/// How long the sample incident has lasted. An "opened" message uses zero instead.
const LASTED: Duration = Duration::from_secs(425);

/// Sends a sample without the running collector, and prints request and answer
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The receiver's name in the configuration
    receiver: String,
    /// The sample incident to send
    #[arg(long, value_name = "SAMPLE", default_value = "switch-down", value_parser = sample_name_parser())]
    incident: String,
    /// The kind of message
    #[arg(long, value_name = "KIND", default_value = "opened", value_parser = message_kind_parser())]
    kind: String,
    /// The receipt of an earlier test, which this one edits or replies to
    #[arg(long, value_name = "RECEIPT")]
    first: Option<String>,
}

fn sample_name_parser() -> PossibleValuesParser {
    PossibleValuesParser::new(SAMPLES.iter().map(|(rule, _)| rule.name))
}

fn message_kind_parser() -> PossibleValuesParser {
    PossibleValuesParser::new(KINDS.map(MessageKind::name))
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let config = args.config_file.read_as_owner()?;
    let receiver = config.receivers.find(&args.receiver)?.open()?;
    let message = sample_message(args, Timestamp::now()).context("there is no such sample")?;
    super::single_thread_runtime()?.block_on(send_and_print(
        &receiver,
        &message,
        args.first.as_deref(),
    ))
}

fn sample_message(args: &Args, now: Timestamp) -> Option<Message> {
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

/// Sends the message, and prints request and response with secrets masked. `first` is the receipt
/// of an earlier message to edit or reply to.
async fn send_and_print(
    receiver: &OpenReceiver,
    message: &Message,
    first: Option<&str>,
) -> anyhow::Result<()> {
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

    let mask = SecretMask::new(&*receiver.chat);
    let Some(request) = receiver.chat.request(&sending) else {
        bail!(
            "{} gets no {:?} message: {} cannot edit a sent message{}",
            receiver.name,
            message.kind.name(),
            receiver.kind,
            if first.is_none() {
                " without its receipt (--first)"
            } else {
                ""
            }
        );
    };
    print(mask.hide(&format!(
        "to {} ({})\n{}",
        receiver.name,
        receiver.kind,
        describe_request(&request)
    )))?;
    if let Some(every) = receiver.chat.repeats_every() {
        let every = every.as_secs();
        print(format!(
            "this is repeated every {every} s while the incident is open\n"
        ))?;
    }

    let started = Instant::now();
    let result = Transport::new()?.send(&request).await;
    let elapsed_ms = started.elapsed().as_millis();
    let answer = match result {
        Ok(answer) => mask.answer(answer),
        Err(why) => bail!("not delivered: {}", mask.hide(&why)),
    };
    print(mask.hide(&format!(
        "answered {} after {elapsed_ms} ms\n{}",
        answer.status,
        describe_answer(&answer)
    )))?;
    print_outcome(receiver.chat.read(&sending, &answer), &mask)
}

/// Prints the outcome of the test alert. Returns an error unless it was delivered.
fn print_outcome(outcome: DeliveryOutcome, mask: &SecretMask) -> anyhow::Result<()> {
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

fn describe_request(request: &ChatRequest) -> String {
    match request {
        ChatRequest::Http(http) => describe_http(http),
        ChatRequest::Mail(mail) => describe_mail(mail),
        ChatRequest::Node(call) => {
            let sent = &call.notification;
            format!(
                "{}: {}\n\n{}\n",
                sent.severity.name(),
                sent.title,
                sent.text
            )
        }
        ChatRequest::Command(command) => describe_program(command),
    }
}

fn describe_http(http: &HttpRequest) -> String {
    let mut text = format!("{} {}\n", http.method, http.url);
    for (name, value) in &http.headers {
        text += &format!("{name}: {value}\n");
    }
    format!("{text}\n{}\n", pretty_body(&http.body))
}

fn describe_program(call: &ProgramCall) -> String {
    let mut text = format!("{} {:?}\n", call.program.display(), call.arguments);
    for (name, value) in &call.environment {
        text += &format!("{name}={value}\n");
    }
    format!("{text}\n{}\n", pretty_body(&call.input))
}

fn describe_mail(mail: &Mail) -> String {
    let server = &mail.server;
    let mut text = format!("{} port {}, ", server.host, server.port);
    text.push_str(match server.security {
        MailSecurity::StartTls => "STARTTLS",
        MailSecurity::Tls => "TLS",
        MailSecurity::None => "in the clear",
    });
    if let Some((user, _)) = &server.login {
        // Writing to a `String` cannot fail.
        let _ = write!(text, ", as {user} with password ***");
    }
    let _ = writeln!(text, "\nfrom {}", mail.from);
    for to in &mail.to {
        let _ = writeln!(text, "to {to}");
    }
    format!(
        "{text}\n{}",
        String::from_utf8_lossy(&mail.formatted).replace('\r', "")
    )
}

fn describe_answer(answer: &ChatAnswer) -> String {
    let mut text = String::new();
    for name in ["retry-after", "content-type"] {
        if let Some(value) = answer.headers.get(name) {
            let _ = writeln!(text, "{name}: {value}");
        }
    }
    if !answer.body.trim().is_empty() {
        let _ = writeln!(text, "{}", pretty_body(&answer.body));
    }
    text
}

/// Pretty-prints JSON. In other text, replaces control characters with spaces.
fn pretty_body(body: &str) -> String {
    if let Ok(json) = serde_json::from_str::<Json>(body)
        && let Ok(indented) = serde_json::to_string_pretty(&json)
    {
        return indented;
    }
    body.replace(|c: char| is_unprintable(c) && c != '\n', " ")
}
