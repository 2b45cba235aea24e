//! Escaping of untrusted text, and short formats for times and counts.

use std::fmt::{self, Write};

use askama::filters::Escaper;
use facts::name::list::{group_by_words, listed};
pub(crate) use facts::text::counted as count;
use facts::text::is_unprintable;
use health::words::time_of_day;
use proto::v1::{Evidence, PendingReset};

/// The escaper of every template (`askama.toml`). It escapes markup and spells out unprintable
/// characters.
#[derive(Debug, Clone, Copy)]
pub struct HtmlEscaper;

impl Escaper for HtmlEscaper {
    fn write_escaped_str<W: Write>(&self, mut to: W, text: &str) -> fmt::Result {
        text.chars()
            .try_for_each(|letter| self.write_escaped_char(&mut to, letter))
    }

    fn write_escaped_char<W: Write>(&self, mut to: W, letter: char) -> fmt::Result {
        match letter {
            '<' => to.write_str("&lt;"),
            '>' => to.write_str("&gt;"),
            '&' => to.write_str("&amp;"),
            '"' => to.write_str("&quot;"),
            '\'' => to.write_str("&#39;"),
            _ if is_unprintable(letter) => write!(to, "{}", letter.escape_default()),
            _ => to.write_char(letter),
        }
    }
}

/// Escapes text for HTML that is built without a template.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    // Writing to a String cannot fail.
    let _ = HtmlEscaper.write_escaped_str(&mut escaped, text);
    escaped
}

/// Announces a reset: `HA will reset pve-03 at about 03:13:05 CET`.
pub fn coming_reset(reset: &PendingReset) -> String {
    let nodes = listed(&reset.nodes);
    match reset.due_unix_ms {
        Some(due_ms) => format!("HA will reset {nodes} at about {}", time_of_day(due_ms)),
        None => format!("HA will reset {nodes} at any moment"),
    }
}

/// Formats evidence, with one line for the nodes that saw the same, and the age of its oldest
/// reading: `pve-01..03: eth1: no carrier (2 s ago)`.
pub fn evidence_lines(evidence: &[Evidence]) -> Vec<String> {
    let mut lines = Vec::new();
    for seen in group_by_words(evidence, |seen| (&seen.node, &seen.text)) {
        let mut line = format!("{}: {}", seen.nodes, seen.words);

        let ages_ms: Option<Vec<u64>> = seen.lines.iter().map(|line| line.age_ms).collect();
        if let Some(oldest_ms) = ages_ms.into_iter().flatten().max() {
            line += &format!(" ({} ago)", age(oldest_ms));
        }
        lines.push(line);
    }
    lines
}

/// Wraps a line between words and indents the continuation. Overlong words are split. Style codes
/// have no width.
pub fn wrap(text: &str, indent: usize, width: Option<usize>) -> String {
    let Some(width) = width.filter(|width| *width > indent + 1) else {
        return format!("{text}\n");
    };
    let indent = " ".repeat(indent);
    let options = textwrap::Options::new(width)
        .subsequent_indent(&indent)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(text, options) + "\n"
}

/// Formats an age in a single unit.
pub fn age(ms: u64) -> String {
    let s = ms / 1000;
    match s {
        0..120 => format!("{s} s"),
        120..7_200 => format!("{} min", s / 60),
        7_200..172_800 => format!("{} h", s / 3_600),
        _ => format!("{} d", s / 86_400),
    }
}

/// Formats an age as `just now` or `9 s ago`.
pub(crate) fn format_ago(ms: u64) -> String {
    match ms {
        0..2_000 => "just now".to_owned(),
        _ => format!("{} ago", age(ms)),
    }
}

/// Shortens a long name with `…` in the middle, because names in a cluster mostly differ at the
/// end.
pub fn shorten_middle(name: &str, max_chars: usize) -> String {
    let count = name.chars().count();
    if count <= max_chars {
        return name.to_owned();
    }
    let last = max_chars / 2;
    let first = name.chars().take(max_chars.saturating_sub(last + 1));
    let last = name.chars().skip(count - last);
    first.chain(['…']).chain(last).collect()
}
