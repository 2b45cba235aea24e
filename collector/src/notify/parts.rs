//! Helpers that several services share: colours, escaping, length limits and requests.

use std::time::Duration;

use alerts::alert::{Message, MessageKind, MessageLine};
use facts::text::is_unprintable;
use judge::finding::Severity;
use serde_json::Value as Json;

use super::{ChatAnswer, ChatRequest, DeliveryOutcome, HttpRequest, OutgoingMessage, SecretText};

/// The most lines in a message, chosen to fit Discord's limit on fields.
pub(super) const MAX_LINES: usize = 24;

/// The visual style of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tone {
    Critical,
    Warning,
    Info,
    /// The problem has ended and needs no action.
    Over,
}

impl Tone {
    pub(super) fn from_message(message: &Message) -> Self {
        match message.severity {
            _ if message.kind.is_end() => Self::Over,
            Severity::Critical => Self::Critical,
            Severity::Warning => Self::Warning,
            Severity::Info => Self::Info,
        }
    }

    /// Returns the colour as `0xRRGGBB`: red, amber, blue or green.
    pub(super) fn rgb(self) -> u32 {
        match self {
            Self::Critical => 0xd3_2f_2f,
            Self::Warning => 0xff_a0_00,
            Self::Info => 0x19_76_d2,
            Self::Over => 0x38_8e_3c,
        }
    }

    /// Returns the colour in CSS notation, such as `#d32f2f`.
    pub(super) fn hex(self) -> String {
        format!("#{:06x}", self.rgb())
    }
}

/// Returns the lines below the headline, with a note if the message is not in the ledger.
pub(super) fn message_lines(sending: &OutgoingMessage<'_>) -> Vec<MessageLine> {
    let mut lines = sending.message.lines();
    lines.truncate(MAX_LINES - 1);
    if !sending.is_recorded {
        let note = "Not recorded: the collector's ledger cannot be written.";
        lines.insert(lines.len().saturating_sub(1), note.to_owned().into());
    }
    lines
}

/// Whether to post a new message or edit the thread's first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SendMode<'a> {
    New,
    /// Edit the earlier message that has this id at the service.
    Edit(&'a str),
}

/// Chooses how a service that can edit sends the message. If the first message is unknown, minor
/// updates are skipped and all others are posted as new messages.
pub(super) fn send_mode<'a>(sending: &OutgoingMessage<'a>) -> Option<SendMode<'a>> {
    match (sending.message.kind, sending.first) {
        // An edit notifies nobody, and whoever got up for the problem waits for its end.
        (MessageKind::Over, _) if sending.message.severity == Severity::Critical => {
            Some(SendMode::New)
        }
        (
            MessageKind::Changed | MessageKind::Located | MessageKind::Over | MessageKind::Joined,
            Some(first),
        ) => Some(SendMode::Edit(first)),
        (MessageKind::Changed | MessageKind::Joined, None) => None,
        _ => Some(SendMode::New),
    }
}

/// Whether the message is important enough to post on a service that cannot edit.
pub(super) fn is_worth_posting(message: &Message) -> bool {
    !matches!(message.kind, MessageKind::Changed | MessageKind::Joined)
}

/// A text format: which characters to escape, and how to measure length.
#[derive(Debug, Clone, Copy)]
pub(super) struct Format {
    /// Returns the escape for a character, or `None` if it needs none.
    pub(super) escape: fn(char) -> Option<&'static str>,
    pub(super) size: fn(&str) -> usize,
}

/// Returns the length in UTF-16 units, as JavaScript and Java count. Never less than the number of
/// characters.
pub(super) fn utf16_len(text: &str) -> usize {
    text.chars().map(char::len_utf16).sum()
}

pub(super) const PLAIN: Format = Format {
    escape: |_| None,
    size: utf16_len,
};

pub(super) const PLAIN_BYTES: Format = Format {
    escape: |_| None,
    size: str::len,
};

/// Plain text with `@` mentions disabled.
pub(super) const NO_MENTIONS: Format = Format {
    escape: |c| (c == '@').then_some("@\u{200b}"),
    size: utf16_len,
};

pub(super) const HTML: Format = Format {
    escape: |c| match c {
        '&' => Some("&amp;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        '"' => Some("&quot;"),
        _ => None,
    },
    size: utf16_len,
};

/// HTML with `@` mentions disabled.
pub(super) const HTML_NO_MENTIONS: Format = Format {
    escape: |c| match c {
        '@' => Some("@\u{200b}"),
        other => (HTML.escape)(other),
    },
    ..HTML
};

pub(super) const HTML_BYTES: Format = Format {
    size: str::len,
    ..HTML
};

/// Markdown. Characters that start markup get a backslash, and a zero-width space after `@`
/// disables mentions.
pub(super) const MARKDOWN: Format = Format {
    escape: |c| match c {
        '\\' => Some("\\\\"),
        '*' => Some("\\*"),
        '_' => Some("\\_"),
        '~' => Some("\\~"),
        '`' => Some("\\`"),
        '|' => Some("\\|"),
        '>' => Some("\\>"),
        '<' => Some("\\<"),
        '[' => Some("\\["),
        '#' => Some("\\#"),
        '@' => Some("@\u{200b}"),
        _ => None,
    },
    size: utf16_len,
};

/// Escapes the text and truncates it to `room`, ending with `…`. An escape is never split. Terminal
/// control and text direction characters become spaces.
pub(super) fn escape_to_fit(text: &str, room: usize, format: Format) -> String {
    let mut whole = String::new();
    let mut size = 0;
    // The length to truncate to if a `…` must follow.
    let mut kept = 0;
    let dots = (format.size)("…");
    for c in text.chars() {
        let c = match c {
            '\n' => '\n',
            c if is_unprintable(c) => ' ',
            other => other,
        };
        let before = whole.len();
        match (format.escape)(c) {
            Some(escaped) => whole.push_str(escaped),
            None => whole.push(c),
        }

        size += (format.size)(whole.get(before..).unwrap_or_default());
        if size > room {
            whole.truncate(kept);
            if dots <= room {
                whole.push('…');
            }
            return whole;
        }
        if size + dots <= room {
            kept = whole.len();
        }
    }
    whole
}

/// Returns the largest length limit per text with which all texts fit into `room`. Long texts are
/// thus truncated and short ones stay whole.
pub(super) fn max_size_per_text(room: usize, sizes: &[usize]) -> usize {
    let (mut enough, mut too_much) = (0, room + 1);
    while enough + 1 < too_much {
        let middle = enough.midpoint(too_much);
        let together: usize = sizes.iter().map(|size| middle.min(*size)).sum();
        if together <= room {
            enough = middle;
        } else {
            too_much = middle;
        }
    }
    enough
}

/// Escapes and truncates the lines so that together they fit into `room`. `around` is the size of
/// the markup added to each line.
pub(super) fn escape_lines_to_fit(
    lines: &[MessageLine],
    room: usize,
    around: usize,
    format: Format,
) -> Vec<String> {
    let mut sizes = Vec::new();
    for line in lines {
        let escaped = escape_to_fit(&line.words, usize::MAX, format);
        sizes.push(around + (format.size)(&escaped));
    }
    let max_size = max_size_per_text(room, &sizes);

    let mut cut = Vec::new();
    for line in lines {
        let room = max_size.saturating_sub(around);
        let mut words = escape_to_fit(&line.words, room, format);
        if line.is_step {
            words = with_code_spans(words, format);
        }
        cut.push(words);
    }
    cut
}

/// Shows the commands between backticks as code, if the format has a way.
fn with_code_spans(escaped: String, format: Format) -> String {
    let is_html = (format.escape)('"').is_some();
    let backtick = match (format.escape)('`') {
        Some(backtick) => backtick,
        None if is_html => "`",
        None => return escaped,
    };

    let mut text = String::new();
    let mut rest = escaped.as_str();
    while let Some((before, open)) = rest.split_once(backtick)
        && let Some((code, after)) = open.split_once(backtick)
    {
        text.push_str(before);
        if is_html {
            text.push_str(&format!("<code>{code}</code>"));
        } else {
            // Markdown has no escapes inside code.
            text.push_str(&format!("`{}`", code.replace('\\', "")));
        }
        rest = after;
    }
    text + rest
}

/// Returns the lines below the title, in at most `room`. `link` is the service's markup for the link,
/// which ends the last line.
pub(super) fn joined_lines(
    sending: &OutgoingMessage<'_>,
    room: usize,
    format: Format,
    separator: &str,
    link: Option<String>,
) -> String {
    let link = link
        .map(|link| format!("  {link}"))
        .filter(|link| (format.size)(link) < room / 2);
    let link = link.unwrap_or_default();
    let room = room - (format.size)(&link);
    escape_lines_to_fit(&message_lines(sending), room, separator.len(), format).join(separator)
        + &link
}

/// Returns the lines below the title as plain text.
pub(super) fn plain_lines(sending: &OutgoingMessage<'_>, room: usize, format: Format) -> String {
    joined_lines(
        sending,
        room,
        format,
        "\n",
        valid_link(sending.message).map(str::to_owned),
    )
}

/// Returns the link as HTML.
pub(super) fn html_link(message: &Message) -> Option<String> {
    let link = escape_to_fit(valid_link(message)?, usize::MAX, HTML);
    Some(format!("<a href=\"{link}\">open</a>"))
}

/// Returns the title, truncated to `room`. If it does not fit, it is also the first line of the body.
pub(super) fn title_and_lead(
    message: &Message,
    room: usize,
    format: Format,
) -> (String, Option<String>) {
    let title = message.title();
    let fits = (format.size)(&escape_to_fit(&title, usize::MAX, format)) <= room;
    (
        escape_to_fit(&title, room, format),
        (!fits).then_some(title),
    )
}

/// Returns the first line of the body, as [`title_and_lead`] returned it, with `end` appended. Without such a
/// line, the result is empty.
pub(super) fn lead_line(lead: Option<&str>, room: usize, format: Format, end: &str) -> String {
    match lead {
        Some(lead) => escape_to_fit(lead, room, format) + end,
        None => String::new(),
    }
}

/// Formats a time as in RFC 3339.
pub(super) fn format_rfc3339(unix_ms: i64) -> String {
    jiff::Timestamp::from_millisecond(unix_ms)
        .unwrap_or(jiff::Timestamp::UNIX_EPOCH)
        .to_string()
}

/// Returns the message's link if it is a plain HTTP or HTTPS URL.
pub(super) fn valid_link(message: &Message) -> Option<&str> {
    const MAX_BYTES: usize = 1_500;
    let link = message.link.as_str();
    let is_web = link.starts_with("https://") || link.starts_with("http://");
    let is_plain = link.len() <= MAX_BYTES
        && !link
            .chars()
            .any(|c| c.is_whitespace() || c.is_control() || "<>\"`|\\".contains(c));
    (is_web && is_plain).then_some(link)
}

pub(super) fn json_request(
    method: &'static str,
    url: String,
    headers: Vec<(&'static str, String)>,
    body: &Json,
) -> ChatRequest {
    let mut all = vec![("content-type", "application/json; charset=utf-8".to_owned())];
    all.extend(headers);
    ChatRequest::Http(HttpRequest {
        method,
        url,
        headers: all,
        body: body.to_string(),
    })
}

pub(super) fn bearer_header(token: &SecretText) -> (&'static str, String) {
    ("authorization", format!("Bearer {}", token.get()))
}

/// Parses the body as JSON. Returns `null` if it is invalid.
pub(super) fn json_body(answer: &ChatAnswer) -> Json {
    serde_json::from_str(&answer.body).unwrap_or_default()
}

/// Returns the value at a JSON pointer, or `null` if there is none.
pub(super) fn json_at<'a>(json: &'a Json, pointer: &str) -> &'a Json {
    json.pointer(pointer).unwrap_or(&Json::Null)
}

/// Sets a field of a JSON object.
pub(super) fn set_field(json: &mut Json, name: &str, value: Json) {
    if let Some(fields) = json.as_object_mut() {
        fields.insert(name.to_owned(), value);
    }
}

/// Builds a `Delivered` outcome. After an edit, it carries the id of the edited message.
pub(super) fn delivered_outcome(
    sending: &OutgoingMessage<'_>,
    receipt: Option<String>,
) -> DeliveryOutcome {
    let receipt = match send_mode(sending) {
        Some(SendMode::Edit(first)) => Some(first.to_owned()),
        _ => receipt,
    };
    DeliveryOutcome::Delivered { receipt }
}

/// Reads a JSON number as a duration in seconds.
pub(super) fn json_seconds(value: &Json) -> Option<Duration> {
    Duration::try_from_secs_f64(value.as_f64()?).ok()
}

/// Percent-encodes the text as a single URL path segment.
pub(super) fn encode_path_segment(text: &str) -> String {
    let mut segment = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            segment.push(char::from(byte));
        } else {
            segment.push_str(&format!("%{byte:02X}"));
        }
    }
    segment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_never_splits_an_escape() {
        let check = |text: &str, room, format: Format, expect: &str| {
            let fitted = escape_to_fit(text, room, format);
            assert_eq!(fitted, expect);
            assert!((format.size)(&fitted) <= room, "{fitted}");
        };
        check("abc", 3, PLAIN, "abc");
        check("abcd", 3, PLAIN, "ab…");
        check("a&b", 7, HTML, "a&amp;b");
        check("a&bc", 7, HTML, "a&amp;…");
        check("a&b", 6, HTML, "a…");
        check("🦀🦀", 3, PLAIN, "🦀…");
        check("ääää", 7, PLAIN_BYTES, "ää…");
        check("ab", 0, PLAIN, "");
        check("a\u{7}\tb\u{202e}\n", 9, PLAIN, "a  b \n");
        check("@all *b*", 99, MARKDOWN, "@\u{200b}all \\*b\\*");
    }

    #[test]
    fn commands_of_a_fix_become_code() {
        let fix = |format| {
            let words = "Run `cat a_b >c`, not `this";
            with_code_spans(escape_to_fit(words, 99, format), format)
        };
        assert_eq!(fix(HTML), "Run <code>cat a_b &gt;c</code>, not `this");
        assert_eq!(fix(MARKDOWN), "Run `cat a_b >c`, not \\`this");
        assert_eq!(fix(PLAIN), "Run `cat a_b >c`, not `this");
    }

    #[test]
    fn long_texts_are_truncated_first() {
        assert_eq!(max_size_per_text(100, &[10, 10]), 100);
        assert_eq!(max_size_per_text(100, &[10, 200, 300]), 45);
        assert_eq!(max_size_per_text(2, &[9, 9, 9]), 0);
        assert_eq!(max_size_per_text(9, &[]), 9);
    }

    #[test]
    fn key_is_encoded_as_one_path_segment() {
        assert_eq!(encode_path_segment("a/b c:ä~1"), "a%2Fb%20c%3A%C3%A4~1");
    }

    #[test]
    fn only_plain_web_urls_are_links() {
        let mut message = crate::notify::sample::switch_down();
        assert_eq!(valid_link(&message), Some(message.link.as_str()));
        for bad in ["", "javascript:alert(1)", "https://a/|b>", "https://a b"] {
            message.link = bad.to_owned();
            assert_eq!(valid_link(&message), None);
        }
    }
}
