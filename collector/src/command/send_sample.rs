//! The test program `send-sample`, which sends any kind of message to a receiver. It is not shipped.
//!
//! Tests against real services need a process of their own, with its own trusted certificates.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use alerts::alert::{Message, MessageKind};
use anyhow::{Context as _, bail};
use clap::Parser;
use facts::text::error_chain;
use jiff::Timestamp;
use tokio::runtime::Runtime;

use crate::command::exit::{NO_ANSWER, print, print_error};
use crate::config::Config;
use crate::notify::receivers::OpenReceiver;
use crate::notify::sample::{KINDS, SAMPLES};
use crate::notify::{DeliveryOutcome, OutgoingMessage, SecretMask, Transport, test_message};

/// How long the sample problem has lasted. An "opened" message uses zero instead.
const LASTED: Duration = Duration::from_secs(425);

#[derive(Debug, Parser)]
struct Args {
    #[arg(long)]
    config: PathBuf,
    /// The receiver's name in the configuration
    receiver: String,
    /// The sample problem to send
    #[arg(long, value_name = "SAMPLE", default_value = "switch-down")]
    problem: String,
    /// The kind of message
    #[arg(long, value_name = "KIND", default_value = "opened")]
    kind: String,
    /// The receipt of an earlier test, which this one edits or replies to
    #[arg(long, value_name = "RECEIPT")]
    first: Option<String>,
}

/// Runs the program.
pub fn main() -> ExitCode {
    if let Err(error) = run(&Args::parse()) {
        print_error(error_chain(error.as_ref()));
        return ExitCode::from(NO_ANSWER);
    }
    ExitCode::SUCCESS
}

fn run(args: &Args) -> anyhow::Result<()> {
    let config = Config::read(Some(&args.config))?;
    let receiver = config.receivers.find(&args.receiver)?.open()?;
    let message = sample_message(args, Timestamp::now()).context("there is no such sample")?;
    Runtime::new()?.block_on(send_and_print(&receiver, &message, args.first.as_deref()))
}

fn sample_message(args: &Args, now: Timestamp) -> Option<Message> {
    let (_, make) = SAMPLES.iter().find(|(rule, _)| rule.name == args.problem)?;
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

/// Sends the message, and prints the outcome. `first` is the receipt of an earlier message to
/// edit or reply to.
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
    match test_message::deliver(receiver, &Transport::new()?, &sending).await {
        Ok(outcome) => print_outcome(outcome, &mask),
        Err(why) => bail!("not delivered: {why}"),
    }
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
