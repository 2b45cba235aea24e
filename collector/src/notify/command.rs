//! Runs an operator's program on this machine for each alert.
//!
//! The program gets the webhook's JSON on standard input and the main fields in environment
//! variables. Exit code 0 means that the alert was delivered.

use std::collections::BTreeMap;
use std::path::PathBuf;

use alerts::alert::MessageKind;
use config_file::value::{absolute_or_none, invalid_value, texts};
use config_file::{Parsed, Value};

use super::message_json::message_json;
use super::parts::{PLAIN_BYTES, escape_to_fit};
use super::row::{missing_keys, parse_bool, parse_name};
use super::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, ProgramCall, Receiver,
    SecretError, retry_later,
};

const MAX_ARGUMENTS: usize = 64;
/// The size limit for each environment variable passed to the program. Linux allows 128 KiB.
const VARIABLE_BYTES: usize = 4_000;

config_file::keys! {
    struct CommandRow;
    check key_conflicts;
    "name" => name: String = String::new(), parse_name;
    "program" => program: Option<PathBuf> = None, absolute_or_none, IfNeeded("Absolute path of the program");
    "arguments" => arguments: Vec<String> = Vec::new(), parse_arguments, Optional("Arguments, separated by commas");
    /// Whether to send a message when the description of an open incident changes.
    "changes" => changes: bool = false, parse_bool;
}

fn key_conflicts(row: &CommandRow) -> Vec<config_file::KeyConflict> {
    missing_keys(&[
        ("name", !row.name.is_empty()),
        ("program", row.program.is_some()),
    ])
}

fn parse_arguments(value: &Value<'_>) -> Parsed<Vec<String>> {
    const ALLOWED: &str =
        "a list of at most 64 arguments in quotes; no secrets: others on this machine see them";
    let arguments = texts(value, ALLOWED)?;
    if arguments.len() > MAX_ARGUMENTS || arguments.iter().any(|text| text.contains('\0')) {
        return Err(invalid_value(ALLOWED, "something else"));
    }
    Ok(arguments.into_iter().map(str::to_owned).collect())
}

#[derive(Debug)]
struct CommandChat {
    program: PathBuf,
    arguments: Vec<String>,
    changes: bool,
}

impl Receiver for CommandRow {
    fn name(&self) -> &str {
        &self.name
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let wrong = |why| SecretError::Wrong {
            receiver: self.name.clone(),
            key: "program",
            why,
        };
        let program = self.program.clone().ok_or_else(|| wrong("is missing"))?;
        if !program.is_file() {
            return Err(wrong("does not exist"));
        }
        Ok(Box::new(CommandChat {
            program,
            arguments: self.arguments.clone(),
            changes: self.changes,
        }))
    }
}

impl Chat for CommandChat {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let message = sending.message;
        if message.kind == MessageKind::Changed && !self.changes {
            return None;
        }

        let variable = |text: &str| {
            escape_to_fit(text, VARIABLE_BYTES, PLAIN_BYTES).replace(['\n', '\0'], " ")
        };
        let environment = BTreeMap::from([
            ("QUORATE_KIND", message.kind.name().to_owned()),
            ("QUORATE_SEVERITY", message.severity.to_string()),
            ("QUORATE_CLUSTER", variable(&message.cluster)),
            ("QUORATE_INCIDENT", message.incident.to_string()),
            ("QUORATE_SUMMARY", variable(&message.summary())),
            ("QUORATE_KEY", variable(sending.key)),
        ]);
        Some(ChatRequest::Command(ProgramCall {
            program: self.program.clone(),
            arguments: self.arguments.clone(),
            environment,
            input: message_json(sending).to_string() + "\n",
        }))
    }

    /// Treats the exit code 0 as delivered, and retries after any other.
    fn read(&self, _sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        match answer.status {
            0 => DeliveryOutcome::Delivered { receipt: None },
            _ => retry_later(answer),
        }
    }

    fn secrets(&self) -> Vec<&str> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use crate::notify::testing::{Try, is_later};
    use expect_test::expect;

    use super::*;

    #[test]
    fn only_exit_code_0_means_delivered() {
        let ask = Try::<CommandRow>::new("program = '/bin/sh'");
        assert_eq!(
            ask.read(MessageKind::Opened, 0, ""),
            DeliveryOutcome::Delivered { receipt: None }
        );
        assert!(is_later(&ask.read(MessageKind::Opened, 1, "no")));
    }

    #[test]
    fn missing_program_is_detected_when_the_receiver_is_opened() {
        let row = CommandRow {
            name: "page".to_owned(),
            program: Some(PathBuf::from("/no/such")),
            ..CommandRow::default()
        };
        let error = row.build_client().unwrap_err().to_string();
        expect![[r#"`program` of receiver "page" does not exist"#]].assert_eq(&error);
    }
}
