//! Removes a receiver's secrets from messages and responses before they are printed.

use super::{Chat, ChatAnswer};

/// Replaces each secret with `***`, in both its plain and its JSON-escaped form.
#[derive(Debug)]
pub(crate) struct SecretMask(Vec<String>);

impl SecretMask {
    pub(crate) fn new(chat: &dyn Chat) -> Self {
        let mut secrets = Vec::new();
        for secret in chat.secrets() {
            let in_json = serde_json::to_string(secret).unwrap_or_default();
            secrets.push(in_json.trim_matches('"').to_owned());
            secrets.push(secret.to_owned());
        }

        secrets.retain(|secret| !secret.is_empty());
        // Longest first, because one secret can contain another.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        secrets.dedup();
        Self(secrets)
    }

    /// Masks a response. Call this before truncating it, because a partial secret would not match.
    pub(crate) fn answer(&self, answer: ChatAnswer) -> ChatAnswer {
        ChatAnswer {
            body: self.hide(&answer.body),
            ..answer
        }
    }

    pub(crate) fn hide(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for secret in &self.0 {
            text = text.replace(secret, "***");
        }
        text
    }
}
