//! A receiver that a person is still describing. It is checked like its table in the configuration.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use toml_edit::Value;

use super::questions::{Key, ValueKind, keys_of};
use crate::notify::Receiver;
use crate::notify::setting::KeyError;

pub(crate) struct Draft {
    pub(crate) kind: &'static str,
    pub(crate) keys: Vec<Key>,
    values: BTreeMap<&'static str, Value>,
    check: fn(&str) -> Result<Vec<KeyError>, KeyError>,
}

impl Draft {
    pub(crate) fn new<Row: Receiver + DeserializeOwned>(kind: &'static str) -> Self {
        Self {
            kind,
            keys: keys_of(kind),
            values: BTreeMap::new(),
            check: check_row::<Row>,
        }
    }

    pub(crate) fn key(&self, name: &str) -> Option<Key> {
        let name = name.replace('-', "_").to_ascii_lowercase();
        self.keys.iter().copied().find(|key| key.name == name)
    }

    /// Sets a key to what a person typed, which needs no quotes. An error changes nothing.
    pub(crate) fn set(&mut self, key: Key, typed: &str) -> Result<(), KeyError> {
        let typed = typed.trim();
        if typed.chars().any(char::is_control) {
            let why = "must be one line without control characters";
            return Err(KeyError::new(key.name, why));
        }

        let value = to_value(key.kind, typed);
        // Alone in its table, a valid key can only cause an error about another one that is missing.
        if let Err(error) = (self.check)(&format!("{} = {value}", key.name))
            && error.key.split('.').next() == Some(key.name)
        {
            return Err(error);
        }
        self.values.insert(key.name, value);
        Ok(())
    }

    pub(crate) fn unset(&mut self, key: Key) {
        self.values.remove(key.name);
    }

    /// Returns the value as it can be shown, if the key is set.
    pub(crate) fn shown(&self, key: Key) -> Option<String> {
        let value = self.values.get(key.name)?;
        Some(match key.kind {
            ValueKind::Secret => "***".to_owned(),
            _ => value.to_string(),
        })
    }

    pub(crate) fn name(&self) -> Option<String> {
        self.values.get("name")?.as_str().map(str::to_owned)
    }

    /// Returns the first required key that is missing, or else the keys that do not go together.
    pub(crate) fn conflicts(&self) -> Vec<KeyError> {
        (self.check)(&self.lines()).unwrap_or_else(|missing| vec![missing])
    }

    pub(crate) fn to_toml(&self) -> String {
        format!("[[receiver.{}]]\n{}", self.kind, self.lines())
    }

    fn lines(&self) -> String {
        let mut text = String::new();
        for key in &self.keys {
            if let Some(value) = self.values.get(key.name) {
                text += &format!("{} = {value}\n", key.name);
            }
        }
        text
    }
}

/// Converts what a person typed. TOML's own syntax works too, and a list can be separated by commas.
fn to_value(kind: ValueKind, typed: &str) -> Value {
    match (kind, typed.parse::<Value>()) {
        (ValueKind::Literal, Ok(value))
        | (ValueKind::Text, Ok(value @ Value::String(_)))
        | (ValueKind::List, Ok(value @ Value::Array(_))) => value,
        (ValueKind::List, Ok(item @ Value::String(_))) => Value::from_iter([item]),
        (ValueKind::List, _) => {
            let items = typed.split(',').map(str::trim);
            items.filter(|item| !item.is_empty()).collect()
        }
        _ => Value::from(typed),
    }
}

/// Parses the lines of a receiver's table, and returns its conflicts.
fn check_row<Row: Receiver + DeserializeOwned>(lines: &str) -> Result<Vec<KeyError>, KeyError> {
    let input =
        toml::Deserializer::parse(lines).map_err(|error| KeyError::new("", error.message()))?;
    let row: Row = serde_path_to_error::deserialize(input)?;
    Ok(row.conflicts())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::notify::drafts;
    use crate::notify::setup::questions::Question;

    /// Answers as `quorate alerts add` asks: once for each key, in the order of the table.
    #[test]
    fn every_missing_key_has_a_question() {
        for mut draft in drafts() {
            draft.set(draft.key("name").unwrap(), "Ops").unwrap();
            for key in draft.keys.clone() {
                let is_needed = draft.conflicts().iter().any(|error| error.key == key.name);
                if is_needed || key.name == "user" {
                    assert_ne!(key.question, Question::Never, "{} {}", draft.kind, key.name);
                    let answers = ["https://example.com", "a@example.com", "/a", "!a"];
                    assert!(answers.iter().any(|typed| draft.set(key, typed).is_ok()));
                }
            }
            assert_eq!(draft.conflicts(), [], "{}", draft.kind);
        }
    }

    #[test]
    fn every_secret_is_hidden() {
        for draft in drafts() {
            for key in &draft.keys {
                let error = (draft.check)(&format!("{} = 1.5", key.name)).unwrap_err();
                assert_eq!(error.key, key.name);
                let is_secret = error.why.starts_with("must be a secret");
                assert_eq!(key.kind == ValueKind::Secret, is_secret, "{error}");
            }
        }
    }

    #[test]
    fn typed_text_gets_the_type_of_its_key() {
        let mut mail = drafts()
            .into_iter()
            .find(|draft| draft.kind == "mail")
            .unwrap();
        for (key, typed) in [
            ("name", "1"),
            ("server", "'mail.example'"),
            ("port", " 25 "),
            ("user", "\"a\" # b"),
            ("password", r#""a\b""#),
            ("to", "a@example.com, b@example.com,"),
        ] {
            mail.set(mail.key(key).unwrap(), typed).unwrap();
        }
        for (key, typed) in [
            ("port", "70000"),
            ("to", "nobody"),
            ("password", "a\n[web]"),
        ] {
            mail.set(mail.key(key).unwrap(), typed).unwrap_err();
        }

        expect![[r#"
            [[receiver.mail]]
            name = "1"
            server = 'mail.example'
            port = 25
            to = ["a@example.com", "b@example.com"]
            user = '"a" # b'
            password = '"a\b"'
        "#]]
        .assert_eq(&mail.to_toml());
    }
}
