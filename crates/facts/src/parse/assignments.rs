//! Parses `KEY=VALUE` lines, as in systemd's state files and tool output, and in `/etc/default`.
//! Variables (`$`) are not expanded.

use crate::text::{BadLine, Line, lines};

/// One `KEY=VALUE` line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Assignment<'a> {
    pub(super) line: Line<'a>,
    pub(super) key: &'a str,
    /// The value, without its surrounding quotes.
    pub(super) value: &'a str,
}

impl Assignment<'_> {
    /// Parses the value as a boolean, in any spelling that systemd and the shell use.
    pub(super) fn yes_or_no(&self) -> Result<bool, BadLine> {
        match self.value.to_ascii_lowercase().as_str() {
            "1" | "yes" | "true" | "on" => Ok(true),
            "0" | "no" | "false" | "off" => Ok(false),
            _ => Err(BadLine::new(self.line, "it is neither yes nor no")),
        }
    }
}

/// Returns all assignments, skipping comments and other lines.
pub(super) fn assignments(text: &str) -> impl Iterator<Item = Assignment<'_>> {
    lines(text).filter_map(parse_assignment)
}

fn parse_assignment(line: Line<'_>) -> Option<Assignment<'_>> {
    let text = line.text.trim();
    let text = text.strip_prefix("export ").unwrap_or(text);
    let (key, value) = text.split_once('=')?;
    let key = key.trim_end();
    let fits = |sign: char| sign.is_ascii_alphanumeric() || "_-".contains(sign);
    if key.is_empty() || !key.chars().all(fits) {
        return None;
    }
    Some(Assignment {
        line,
        key,
        value: unquoted(value.trim()),
    })
}

fn unquoted(value: &str) -> &str {
    for quote in ['"', '\''] {
        if let Some(inside) = value.strip_prefix(quote)
            && let Some((inside, _)) = inside.split_once(quote)
        {
            return inside;
        }
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_comments_and_quotes() {
        let text = "# A=1\nB=\"x > y\" # why\n export C='1'\nnonsense\nD=\n=E\n$(F)=1\n";
        let read: Vec<_> = assignments(text)
            .map(|found| (found.line.number, found.key, found.value))
            .collect();
        assert_eq!(read, [(2, "B", "x > y"), (3, "C", "1"), (5, "D", "")]);
    }
}
