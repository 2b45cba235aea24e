//! Command lines for a POSIX shell: those that people copy, and those that run over ssh.

use std::fmt;

use crate::text::is_unprintable;

/// Replaces an argument that quotes cannot make safe.
const UNSAFE: &str = "UNSAFE_NAME";

/// Builds a [`ShellCommand`] like `format!`, with one argument for each `{}`:
/// `shell!("ip link set {} up", port)`. A `{name}` in the text does not compile.
#[macro_export]
macro_rules! shell {
    ($text:literal $(, $argument:expr)* $(,)?) => {
        $crate::text::shell_command::ShellCommand::from_quoted(format_args!(
            // `concat!` keeps the text from capturing variables, which would not be quoted.
            concat!($text)
            $(, $crate::text::shell_command::ShellCommand::default().arg(&$argument))*
        ))
    };
}

/// A command line whose arguments can add neither a command nor an option.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct ShellCommand(String);

impl ShellCommand {
    /// Wraps a line whose arguments are already quoted. Only the `shell!` macro calls this.
    #[doc(hidden)]
    pub fn from_quoted(line: fmt::Arguments<'_>) -> Self {
        Self(line.to_string())
    }

    /// Appends a name as one word.
    ///
    /// Some names become a placeholder. A leading hyphen makes an option, and `ip` and `ethtool` have
    /// no `--` against that. A backtick or a control character changes what a reader sees and copies.
    pub fn arg(self, name: impl fmt::Display) -> Self {
        let name = name.to_string();
        if name.starts_with('-') || name.contains('`') || name.contains(is_unprintable) {
            return self.push(UNSAFE);
        }
        self.exact_arg(&name)
    }

    pub fn args(self, names: impl IntoIterator<Item = impl fmt::Display>) -> Self {
        names.into_iter().fold(self, Self::arg)
    }

    /// Appends any text as one word, such as a script or an option. A foreign name needs a place
    /// where a leading hyphen makes no option, as a person's name has in `quorate-collector operator`.
    pub fn exact_arg(self, text: &str) -> Self {
        if !text.is_empty() && text.chars().all(is_safe_unquoted) {
            return self.push(text);
        }
        self.push(&format!("'{}'", text.replace('\'', r"'\''")))
    }

    /// Appends fixed words, such as `--reason TEXT`.
    pub fn words(self, words: &'static str) -> Self {
        self.push(words)
    }

    fn push(mut self, words: &str) -> Self {
        if !self.0.is_empty() && !words.is_empty() {
            self.0.push(' ');
        }
        self.0.push_str(words);
        self
    }
}

fn is_safe_unquoted(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_.:/,@+".contains(letter)
}

impl fmt::Display for ShellCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn name_is_one_word_and_no_option() {
        for (name, word) in [
            ("vm:100", "vm:100"),
            ("", "''"),
            ("vm:1x;touch PWNED;", "'vm:1x;touch PWNED;'"),
            ("it's $(id)", r"'it'\''s $(id)'"),
            ("-Fevil.conf", "UNSAFE_NAME"),
            ("a` or `id", "UNSAFE_NAME"),
            ("a\nid", "UNSAFE_NAME"),
        ] {
            assert_eq!(shell!("a {} b", name).to_string(), format!("a {word} b"));
        }
    }
}
