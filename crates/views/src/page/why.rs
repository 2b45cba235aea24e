//! The report of `quorate why` as one HTML file that loads nothing else and runs no script.

use askama::Template;
use askama::filters::Safe;
use facts::text::escape_unprintable;
use judge::report::why::{Line, PostMortem};

use crate::html::assets::STYLE;
use crate::html::parts::{self, Html};
use crate::text;

#[derive(Template)]
#[template(path = "why.html")]
struct Report<'a> {
    report: &'a PostMortem,
}

pub fn render(report: &PostMortem) -> String {
    let html = Report { report }.render();
    html.unwrap_or_else(|error| format!("This report cannot be shown: {error}"))
}

impl Report<'_> {
    fn stylesheet(&self) -> Html {
        Safe(String::from_utf8_lossy(STYLE.bytes).into_owned())
    }

    fn line_html(line: &Line) -> Html {
        let printable = escape_unprintable(&line.text);
        if line.is_quote {
            return Safe(format!("<code>{}</code>", text::escape(&printable)));
        }
        parts::sentence_html(&printable)
    }
}

#[cfg(test)]
mod tests {
    use judge::report::why::Section;

    use super::*;

    #[test]
    fn report_escapes_text_and_loads_nothing() {
        let quote = Line {
            is_quote: true,
            ..Line::new("</code><script>\x1b[2J\u{202e}")
        };
        let html = render(&PostMortem {
            details: Vec::new(),
            summary: "<link>".to_owned(),
            outages: Vec::new(),
            sections: vec![Section {
                title: "Lines",
                lines: vec![quote, Line::new("Run `<img src=x>`.")],
            }],
        });

        assert!(html.contains("&lt;script&gt;"), "{html}");
        for foreign in ["<script", "<link", "<img", "url(", "\x1b", "\u{202e}"] {
            assert!(!html.contains(foreign), "{foreign}");
        }
    }
}
