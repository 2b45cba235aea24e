//! Parsers and checks that the configuration rows of several receivers share.

use serde::{Deserialize as _, Deserializer};

use crate::notify::setting::{KeyError, must_be, parse_text};
use crate::notify::{Secret, SecretError, SecretText};

const MAX_NAME_CHARS: usize = 64;
/// The minimum length of a part of a secret URL that is also masked on its own.
const MIN_TOKEN_CHARS: usize = 8;

/// A URL that is a secret, because anyone who knows it can post to the channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SecretUrl {
    url: SecretText,
    /// The path segments and query values, which services repeat in their error messages.
    tokens: Vec<SecretText>,
}

impl SecretUrl {
    /// Loads and validates the secret in a row's `url` key.
    pub(crate) fn reveal(url: &Secret, receiver: &str) -> Result<Self, SecretError> {
        let url = url.reveal(receiver, "url")?;
        check_web_address(url.get()).map_err(|why| SecretError::wrong(receiver, "url", why))?;

        let (path, query) = url.get().split_once('?').unwrap_or((url.get(), ""));
        let mut tokens = Vec::new();
        for pair in query.split('&') {
            if let Some((_, value)) = pair.split_once('=') {
                tokens.push(value);
            }
        }

        let last = path.trim_end_matches('/').rsplit('/').next();
        for segment in path.split('/').skip(3) {
            // A lower-case word in the middle of the path belongs to the API, and is no secret.
            let is_word = segment.chars().all(|c| c.is_ascii_lowercase());
            if Some(segment) == last || !is_word {
                tokens.push(segment);
            }
        }

        tokens.retain(|token| token.len() >= MIN_TOKEN_CHARS);
        let tokens = tokens.into_iter().map(SecretText::new).collect();
        Ok(Self { url, tokens })
    }

    pub(crate) fn get(&self) -> &str {
        self.url.get()
    }

    pub(crate) fn secrets(&self) -> Vec<&str> {
        let tokens = self.tokens.iter().map(SecretText::get);
        std::iter::once(self.url.get()).chain(tokens).collect()
    }
}

fn check_web_address(text: &str) -> Result<reqwest::Url, &'static str> {
    let url = reqwest::Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
        .ok_or("must be an address that begins with https:// or http://")?;
    if url.fragment().is_some() {
        return Err("must be an address without #");
    }
    Ok(url)
}

/// Parses a non-secret URL and removes trailing slashes. Credentials are rejected, because they
/// would be printed.
pub(crate) fn parse_web_address<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    const ALLOWED: &str =
        "an address in quotes that begins with https:// or http://, with no password in it";
    parse_text(input, ALLOWED, |address| {
        let url = check_web_address(address).ok()?;
        let is_plain =
            url.username().is_empty() && url.password().is_none() && url.query().is_none();
        is_plain.then(|| address.trim_end_matches('/').to_owned())
    })
}

/// Parses a receiver's name, which is used in routes and in the log.
pub(crate) fn parse_name<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    const ALLOWED: &str = "a name in quotes: at most 64 letters, digits and -";
    parse_text(input, ALLOWED, |name| {
        let is_name = (1..=MAX_NAME_CHARS).contains(&name.len())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        is_name.then(|| name.to_owned())
    })
}

/// Parses a service's name, id or channel: one line without surrounding whitespace.
pub(crate) fn parse_one_line<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    match toml::Value::deserialize(input)? {
        toml::Value::String(line) if is_one_line(&line) => Ok(line),
        // Ids such as that of a Telegram chat look like numbers.
        toml::Value::Integer(number) => Ok(number.to_string()),
        _ => Err(must_be("one line of 1 to 256 characters in quotes")),
    }
}

fn is_one_line(text: &str) -> bool {
    text.trim() == text && (1..=256).contains(&text.len()) && !text.chars().any(char::is_control)
}

/// Returns a conflict if only one of `user` and `password` is set.
pub(crate) fn check_user_and_password(user: &str, password: &Secret) -> Vec<KeyError> {
    let why = "is missing: `user` and `password` go together";
    match (user.is_empty(), password.is_set()) {
        (true, true) => vec![KeyError::new("user", why)],
        (false, false) => vec![KeyError::new("password", why)],
        _ => Vec::new(),
    }
}

/// Checks that exactly one of `url` (a webhook) and `token` is set. A token also requires the keys
/// in `with_token`, which are given with their values.
pub(crate) fn check_url_or_token(
    url: &Secret,
    token: &Secret,
    with_token: &[(&str, &str)],
) -> Vec<KeyError> {
    if url.is_set() && token.is_set() {
        let why = "conflicts with `token`: set only one of them";
        return vec![KeyError::new("url", why)];
    }
    if !url.is_set() && !token.is_set() {
        return vec![KeyError::new("token", "is missing: set it, or set `url`")];
    }

    let mut found = Vec::new();
    for (key, value) in with_token {
        if token.is_set() && value.is_empty() {
            found.push(KeyError::new(*key, "is missing: `token` needs it"));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_url_is_validated_when_loaded() {
        let open = |url: &str| SecretUrl::reveal(&Secret::Written(url.to_owned()), "ops");
        let good = open("https://hooks.example/services/T0/B0/abcdefghijkl").unwrap();
        assert_eq!(good.secrets()[1], "abcdefghijkl");
        assert_eq!(format!("{good:?}"), "SecretUrl { url: ***, tokens: [***] }");
        let flow = open("https://flows.example/workflows/1/invoke?api-version=1&sig=abcdefghijkl")
            .unwrap();
        assert_eq!(flow.secrets()[1..], ["abcdefghijkl"]);
        for bad in [
            "hooks.example/x",
            "ftp://hooks.example/x",
            "https://",
            "https://a/#b",
        ] {
            assert!(open(bad).is_err(), "{bad}");
        }
    }
}
