//! A receiver that a person is still describing. Its keys, questions and checks are those of its
//! table in the configuration.

use std::any::TypeId;
use std::collections::BTreeMap;

use config_file::{DeclaredKey, KeyConflict, Parsed, Settings, Value};

use super::Secret;

/// Values in TOML's syntax, by key.
type Literals = BTreeMap<&'static str, String>;

pub(crate) struct Draft {
    pub(crate) kind: &'static str,
    pub(crate) keys: &'static [DeclaredKey],
    literals: Literals,
    check: fn(&Literals) -> Parsed<Vec<KeyConflict>>,
}

impl Draft {
    pub(super) fn new<Row: Settings>(kind: &'static str) -> Self {
        Self {
            kind,
            keys: Row::DECLARED,
            literals: Literals::new(),
            check: check_literals::<Row>,
        }
    }

    pub(crate) fn key(&self, name: &str) -> Option<&'static DeclaredKey> {
        let name = name.replace('-', "_").to_ascii_lowercase();
        self.keys.iter().find(|key| key.name == name)
    }

    /// Sets a key to what a person typed, which needs no quotes. An error changes nothing.
    pub(crate) fn set(&mut self, key: &DeclaredKey, typed: &str) -> Parsed<()> {
        let typed = typed.trim();
        if typed.chars().any(char::is_control) {
            return Err("must be one line without control characters".to_owned());
        }

        let literal = self.to_toml_literal(key, typed);
        self.check_literal(key, &literal)?;
        self.literals.insert(key.name, literal);
        Ok(())
    }

    pub(crate) fn unset(&mut self, key: &DeclaredKey) {
        self.literals.remove(key.name);
    }

    /// Returns the value as it can be shown, if the key is set.
    pub(crate) fn shown(&self, key: &DeclaredKey) -> Option<&str> {
        let literal = self.literals.get(key.name)?;
        Some(if is_secret(key) { "***" } else { literal })
    }

    pub(crate) fn name(&self) -> Option<String> {
        let value = Value::parse(self.literals.get("name")?).ok()?;
        value.get_ref().as_str().map(str::to_owned)
    }

    /// Returns the keys that are missing or do not go together.
    pub(crate) fn conflicts(&self) -> Vec<KeyConflict> {
        // `set` has checked each value.
        (self.check)(&self.literals).unwrap_or_default()
    }

    pub(crate) fn to_toml(&self) -> String {
        let mut text = format!("[[receiver.{}]]\n", self.kind);
        for key in self.keys {
            if let Some(literal) = self.literals.get(key.name) {
                text += &format!("{} = {literal}\n", key.name);
            }
        }
        text
    }

    /// Converts what a person typed to a value in TOML's syntax.
    fn to_toml_literal(&self, key: &DeclaredKey, typed: &str) -> String {
        if is_secret(key) {
            return toml_string(typed);
        }

        if self.check_literal(key, "[]").is_ok() {
            return list_literal(typed);
        }

        match Value::parse(typed).map(toml::Spanned::into_inner) {
            Ok(Value::String(_)) => typed.to_owned(),
            Ok(_) if self.check_literal(key, &toml_string(typed)).is_err() => typed.to_owned(),
            _ => toml_string(typed),
        }
    }

    fn check_literal(&self, key: &DeclaredKey, literal: &str) -> Parsed<()> {
        (self.check)(&Literals::from([(key.name, literal.to_owned())])).map(drop)
    }
}

pub(crate) fn is_secret(key: &DeclaredKey) -> bool {
    key.type_id == TypeId::of::<Secret>()
}

/// Converts a TOML array, one string in quotes, or items separated by commas to a TOML array.
fn list_literal(typed: &str) -> String {
    match Value::parse(typed).map(toml::Spanned::into_inner) {
        Ok(Value::Array(_)) => typed.to_owned(),
        Ok(Value::String(_)) => format!("[{typed}]"),
        _ => {
            let items = typed
                .split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty());
            format!("[{}]", Vec::from_iter(items.map(toml_string)).join(", "))
        }
    }
}

/// Quotes text as a TOML string. Without control characters, a JSON string is also valid TOML.
fn toml_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Parses the values into a receiver's row, and returns the keys that are missing or conflict.
fn check_literals<Row: Settings>(literals: &Literals) -> Parsed<Vec<KeyConflict>> {
    let mut row = Row::default();
    for (key, literal) in literals {
        let value = Value::parse(literal).map_err(|error| error.message().to_owned())?;
        row.set(key, value.get_ref()).transpose()?;
    }
    Ok(row.conflicts())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::notify::drafts;

    #[test]
    fn every_missing_key_has_a_question() {
        for mut draft in drafts() {
            draft.set(draft.key("name").unwrap(), "Ops").unwrap();
            let mut conflicts = draft.conflicts();
            if let Some(token) = draft.key("token") {
                draft.set(token, "x").unwrap();
                conflicts.extend(draft.conflicts());
            }

            for conflict in conflicts {
                let key = draft.key(conflict.key).unwrap();
                assert!(key.question.is_some(), "{} {}", draft.kind, key.name);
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
            user = "\"a\" # b"
            password = "\"a\\b\""
            to = ["a@example.com", "b@example.com"]
        "#]]
        .assert_eq(&mail.to_toml());
    }
}
