//! Glob patterns for names: `*` is any text, `?` any one character, `[a-c5]` one of these
//! characters.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The maximum length of a pattern. Matching time is bounded by the pattern's length times the
/// name's.
pub const MAX_CHARS: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadPattern {
    #[error(
        "{text:?} is not a valid pattern; write * for any text, ? for any letter, [1-8] for one of these"
    )]
    Syntax { text: String },
    #[error("a pattern can have {MAX_CHARS} characters at most")]
    TooLong,
    #[error("{text:?} names no port: write NODE/INTERFACE, as in pve-0[1-8]/eno1")]
    NoPort { text: String },
}

/// A glob pattern for names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern(glob::Pattern);

impl Pattern {
    pub fn new(text: &str) -> Result<Self, BadPattern> {
        if text.chars().count() > MAX_CHARS {
            return Err(BadPattern::TooLong);
        }
        let wrong = |_| BadPattern::Syntax {
            text: text.to_owned(),
        };
        glob::Pattern::new(text).map(Self).map_err(wrong)
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.matches(name)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str())
    }
}

impl TryFrom<String> for Pattern {
    type Error = BadPattern;

    fn try_from(text: String) -> Result<Self, BadPattern> {
        Self::new(&text)
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.0.as_str().to_owned()
    }
}
