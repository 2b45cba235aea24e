//! Output helpers for all commands: printing, width, colours, and escaping of untrusted text.

use std::io::{self, Write as _};

use anstyle::{AnsiColor, Style};
/// Escapes untrusted text, so that it cannot move the cursor or change colours.
pub(crate) use facts::text::escape_unprintable as escape;
pub(crate) use health::words::exact_time;
pub(crate) use views::text::age;
pub(crate) use views::text::wrap;

pub(crate) const PLAIN: Style = Style::new();
pub(crate) const GOOD: Style = AnsiColor::Green.on_default();
pub(crate) const BAD: Style = AnsiColor::Red.on_default().bold();
pub(crate) const DOUBTFUL: Style = AnsiColor::Yellow.on_default().bold();
pub(crate) const HEAD: Style = Style::new().bold();

/// The minimum width. A narrower terminal is treated as this wide.
const NARROWEST: usize = 20;

/// Writes to standard output. Colours are used only on a terminal, and not with `NO_COLOR`.
pub(crate) fn print(text: &str) -> io::Result<()> {
    let mut out = anstream::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

pub(crate) fn print_error(what: &str) {
    let mut err = anstream::stderr().lock();
    let _ = writeln!(err, "error: {what}");
}

/// Asks a question on standard error. The end of the input means no.
pub(crate) fn confirm(question: &str) -> bool {
    let mut answer = String::new();
    write!(anstream::stderr(), "{} Type yes: ", escape(question)).is_ok()
        && io::stdin().read_line(&mut answer).is_ok()
        && answer.trim() == "yes"
}

/// The terminal's width. `None` if the output goes to a file or a pipe.
pub(crate) fn width() -> Option<usize> {
    let (terminal_size::Width(columns), _) = terminal_size::terminal_size_of(io::stdout())?;
    Some(usize::from(columns).max(NARROWEST))
}

/// The width for tables, which also fit a standard terminal when they go through a pipe.
pub(crate) fn table_width() -> usize {
    width().unwrap_or(80)
}

/// Escapes and wraps each line.
pub(crate) fn wrap_all(lines: &[String], indent: usize, width: Option<usize>) -> String {
    let mut text = String::new();
    for line in lines {
        text += &wrap(&escape(line), indent, width);
    }
    text
}

/// Escapes, wraps and colours one line.
pub(crate) fn styled(style: Style, line: &str, indent: usize, width: Option<usize>) -> String {
    let wrapped = wrap(&escape(line), indent, width);
    format!("{style}{}{style:#}\n", wrapped.trim_end())
}

/// Formats the lines that belong to a headline, for printing below it.
pub(crate) fn render_below(lines: &[String], width: Option<usize>) -> String {
    let mut text = String::new();
    for line in lines {
        text += &wrap(&format!("    {}", escape(line)), 6, width);
    }
    text
}

/// Formats a label with its only item, or with its items below it. Empty if there is none.
pub(crate) fn render_list(label: &str, items: &[String], width: Option<usize>) -> String {
    match items {
        [] => String::new(),
        [only] => wrap(&escape(&format!("{label}: {only}")), 4, width),
        _ => wrap(&escape(&format!("{label}:")), 4, width) + &render_below(items, width),
    }
}

/// A symbol such as `✔ ` for the start of a line. Empty if the output is not a terminal that can
/// show it.
pub(crate) fn status_prefix(style: Style) -> &'static str {
    if !supports_unicode() {
        return "";
    }

    let symbols = [(GOOD, "✔ "), (DOUBTFUL, "▲ "), (BAD, "✖ ")];
    let found = symbols.into_iter().find(|(known, _)| *known == style);
    found.map_or("", |(_, symbol)| symbol)
}

/// Whether the output goes to a terminal that can show more than ASCII.
pub(crate) fn supports_unicode() -> bool {
    let is_plain = std::env::var("TERM").is_ok_and(|term| term == "linux" || term == "dumb");

    has_utf8_locale() && !is_plain && width().is_some() && !cfg!(test)
}

/// Whether the first locale variable that is set names a Unicode encoding.
fn has_utf8_locale() -> bool {
    for name in ["LC_ALL", "LC_CTYPE", "LANG"] {
        let locale = std::env::var(name).unwrap_or_default();
        if !locale.is_empty() {
            return locale.to_lowercase().contains("utf");
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        let text =
            "  pve-01: certificates of 2 nodes end soon; averyveryverylongword_without_any_gap end";
        for width in 8..90 {
            let wrapped = wrap(text, 4, Some(width));
            for line in wrapped.lines() {
                assert!(line.chars().count() <= width, "{width}: {line:?}");
            }
            let letters = |text: &str| text.split_whitespace().collect::<String>();
            assert_eq!(letters(&wrapped), letters(text));
        }
        assert_eq!(wrap(text, 4, None), format!("{text}\n"));
        assert_eq!(wrap("  a b c", 4, Some(6)), "  a b\n    c\n");
    }

    #[test]
    fn newline_in_a_remedy_step_is_escaped() {
        let rows = [views::block::Row::new("do", ["b\nGO - c".to_owned()])];
        assert_eq!(views::block::to_text(&rows, 0, None), "do    b\\nGO - c\n");
    }

    #[test]
    fn age_is_formatted_with_one_unit() {
        assert_eq!(age(999), "0 s");
        assert_eq!(age(119_999), "119 s");
        assert_eq!(age(120_000), "2 min");
        assert_eq!(age(7_200_000), "2 h");
        assert_eq!(age(200_000_000), "2 d");
    }

    #[test]
    fn control_characters_in_untrusted_text_are_escaped() {
        assert_eq!(escape("pve\x1b[31m-01\n"), "pve\\u{1b}[31m-01\\n");
    }
}
