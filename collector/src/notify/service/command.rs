//! Runs an operator's program on this machine for each alert.
//!
//! The program gets the webhook's JSON on standard input and the main fields in environment
//! variables. Exit code 0 means that the alert was delivered.

use std::collections::BTreeMap;
use std::path::PathBuf;

use alerts::alert::MessageKind;
use serde::{Deserialize, Deserializer};

use super::message_json::message_json;
use super::row::parse_name;
use crate::notify::parts::{PLAIN_BYTES, escape_to_fit};
use crate::notify::setting::{must_be, parse_path};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, ProgramCall, Receiver,
    SecretError, retry_later,
};

const MAX_ARGUMENTS: usize = 64;
/// The size limit for each environment variable passed to the program. Linux allows 128 KiB.
const VARIABLE_BYTES: usize = 4_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct CommandRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    #[serde(deserialize_with = "parse_path")]
    program: PathBuf,
    #[serde(default, deserialize_with = "parse_arguments")]
    arguments: Vec<String>,
    /// Whether to send a message when the description of an open problem changes.
    #[serde(default)]
    changes: bool,
}

fn parse_arguments<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    const ALLOWED: &str =
        "a list of at most 64 arguments in quotes; no secrets: others on this machine see them";
    let arguments = Vec::<String>::deserialize(input)?;
    if arguments.len() > MAX_ARGUMENTS || arguments.iter().any(|text| text.contains('\0')) {
        return Err(must_be(ALLOWED));
    }
    Ok(arguments)
}

impl Receiver for CommandRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        if !self.program.is_file() {
            let why = "does not exist";
            return Err(SecretError::wrong(&self.name, "program", why));
        }
        Ok(Box::new(self.clone()))
    }
}

impl Chat for CommandRow {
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
            ("QUORATE_PROBLEM", message.problem.to_string()),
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
            program: PathBuf::from("/no/such"),
            arguments: Vec::new(),
            changes: false,
        };
        let error = row.build_client().unwrap_err().to_string();
        expect![[r#"`program` of receiver "page" does not exist"#]].assert_eq(&error);
    }
}
