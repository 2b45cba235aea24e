//! Turns the receiver tables of the configuration into receivers that are ready to send.

use std::collections::BTreeMap;

use proto::hex::to_hex;
use proto::token::fingerprint;

use super::{Chat, Receiver, ReceiverTables, SecretError};
use crate::notify::setting::KeyError;

/// A receiver that is ready to send.
#[derive(Debug)]
pub(crate) struct OpenReceiver {
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) chat: Box<dyn Chat>,
    /// A hash of the receiver's configuration. It changes with the service, server or channel,
    /// because a stored message id is valid only where it was issued.
    pub(crate) config_hash: String,
}

/// One configured receiver, with its kind and its position in the configuration.
pub(crate) struct ReceiverRow<'a> {
    pub(crate) kind: &'static str,
    /// The index among the receivers of the same kind.
    pub(crate) row: usize,
    pub(crate) name: &'a str,
    pub(crate) receiver: &'a dyn Receiver,
}

impl ReceiverRow<'_> {
    /// Returns the path of one of its keys, such as `receiver.slack.0.name`.
    pub(crate) fn key(&self, name: &str) -> String {
        format!("receiver.{}.{}.{name}", self.kind, self.row)
    }

    fn config_hash(&self) -> String {
        let row = format!("{} {:?}", self.kind, self.receiver);
        to_hex(&fingerprint(row.as_bytes())[..6])
    }

    pub(crate) fn open(&self) -> Result<OpenReceiver, SecretError> {
        Ok(OpenReceiver {
            name: self.name.to_owned(),
            kind: self.kind,
            chat: self.receiver.build_client()?,
            config_hash: self.config_hash(),
        })
    }
}

/// Finds the receiver that a person means. Case matters only if two names differ in nothing else.
pub(crate) fn find_name<'a>(names: &[&'a str], wanted: &str) -> Result<&'a str, String> {
    let exact = names.iter().find(|name| **name == wanted);
    let in_any_case = names.iter().find(|name| name.eq_ignore_ascii_case(wanted));
    match exact.or(in_any_case) {
        Some(name) => Ok(name),
        None if names.is_empty() => Err(format!(
            "there is no receiver {wanted:?}: the configuration names none"
        )),
        None => Err(format!(
            "there is no receiver {wanted:?}; there are: {}",
            names.join(", ")
        )),
    }
}

impl ReceiverTables {
    pub(crate) fn names(&self) -> Vec<&str> {
        self.named().iter().map(|row| row.name).collect()
    }

    pub(crate) fn find(&self, wanted: &str) -> anyhow::Result<ReceiverRow<'_>> {
        let name = find_name(&self.names(), wanted).map_err(anyhow::Error::msg)?;
        let row = self.named().into_iter().find(|row| row.name == name);
        row.ok_or_else(|| anyhow::anyhow!("there is no receiver {name:?}"))
    }

    /// Opens all receivers, which loads their secrets.
    pub(crate) fn open(&self) -> Result<Vec<OpenReceiver>, SecretError> {
        self.named().iter().map(ReceiverRow::open).collect()
    }

    /// Finds the conflicts within each receiver, and names that are used twice.
    pub(crate) fn errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        let mut kinds = BTreeMap::new();
        for named in self.named() {
            for conflict in named.receiver.conflicts() {
                found.push(KeyError::new(named.key(&conflict.key), conflict.why));
            }

            let name = named.name;
            if let Some(other) = kinds.insert(name, named.kind) {
                let why = format!("{name:?} is already used by a [[receiver.{other}]]");
                found.push(KeyError::new(named.key("name"), why));
            }
        }
        found
    }
}
