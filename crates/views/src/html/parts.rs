//! Small HTML fragments that several templates share.

use crate::block::Row;
use askama::filters::Safe;
use jiff::Timestamp;
pub(crate) use proto::json::word as severity_word;
use proto::v1::{Answer, Problem, Rank, Reason, RolloutNodeState, Severity, State};

use crate::text;

/// HTML that a template inserts without escaping.
pub(crate) type Html = Safe<String>;

/// The status indicator of an item, such as good or unknown. It is always shown as a shape, a
/// colour and a word together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symbol {
    Good,
    /// Configured correctly, but never seen working.
    Assumed,
    /// Neutral: neither good nor bad.
    Plain,
    Doubtful,
    Unknown,
    Bad,
    /// Switched off in a simulation.
    Off,
}

impl Symbol {
    /// The name of the shape in `templates/symbols.svg`, and of the colour.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Assumed => "assumed",
            Self::Plain => "plain",
            Self::Doubtful => "warn",
            Self::Unknown => "unknown",
            Self::Bad => "bad",
            Self::Off => "off",
        }
    }

    /// The symbol as a character, for places without images.
    pub(crate) fn mark(self) -> &'static str {
        match self {
            Self::Good => "✔",
            Self::Assumed => "○",
            Self::Plain | Self::Off => "·",
            Self::Doubtful => "▲",
            Self::Unknown => "?",
            Self::Bad => "✖",
        }
    }

    /// The state of an element that has this symbol.
    pub fn word(self) -> &'static str {
        match self {
            Self::Good => "working",
            Self::Assumed => "assumed",
            Self::Plain => "not in use",
            Self::Doubtful => "degraded",
            Self::Unknown => "unknown",
            Self::Bad => "broken",
            Self::Off => "off in this simulation",
        }
    }

    pub(crate) fn of_answer(answer: Answer) -> Self {
        match answer {
            Answer::Go => Self::Good,
            Answer::Warn => Self::Doubtful,
            Answer::NoGo => Self::Bad,
            Answer::Unknown | Answer::Unspecified => Self::Unknown,
        }
    }

    /// Returns the symbol for a reason's answer. A GO is only a note, so it is neutral.
    pub(crate) fn of_reason(reason: &Reason) -> Self {
        match reason.answer() {
            Answer::Go => Self::Plain,
            answer => Self::of_answer(answer),
        }
    }

    pub(crate) fn of_state(state: State) -> Self {
        match state {
            State::Working => Self::Good,
            State::Assumed => Self::Assumed,
            State::Absent => Self::Plain,
            State::Degraded => Self::Doubtful,
            State::Unspecified => Self::Unknown,
            State::Broken => Self::Bad,
        }
    }

    pub fn of_severity(severity: Severity) -> Self {
        match severity {
            Severity::Info => Self::Plain,
            Severity::Warning => Self::Doubtful,
            // An unknown severity counts as high.
            Severity::Critical | Severity::Unspecified => Self::Bad,
        }
    }

    pub fn of_rollout_node(state: RolloutNodeState) -> Self {
        match state {
            RolloutNodeState::Done => Self::Good,
            RolloutNodeState::InMaintenance
            | RolloutNodeState::Recovering
            | RolloutNodeState::Empty => Self::Doubtful,
            _ => Self::Plain,
        }
    }

    pub fn of_rank(rank: Rank) -> Self {
        match rank {
            Rank::Nothing => Self::Good,
            Rank::RedundancyLost => Self::Plain,
            Rank::NoMargin | Rank::GuestsRestart => Self::Doubtful,
            Rank::Unspecified => Self::Unknown,
            Rank::GuestsDown
            | Rank::NetworkLost
            | Rank::QuorumLostForSome
            | Rank::Fencing
            | Rank::QuorumLostEverywhere => Self::Bad,
        }
    }
}

/// Renders a symbol as an SVG icon, for use next to a word.
pub(crate) fn symbol_svg(symbol: Symbol) -> Html {
    let name = symbol.name();
    Safe(format!(
        "<svg class=\"symbol {name}\" aria-hidden=\"true\"><use href=\"#{name}\"/></svg>"
    ))
}

/// Renders a health symbol as an SVG icon with a label for screen readers, so that it can stand
/// without a word.
pub(crate) fn labelled_symbol_svg(symbol: Symbol) -> String {
    // A table full of ticks would drown the one cross.
    let shape = match symbol {
        Symbol::Good => "dot",
        other => other.name(),
    };
    let label = symbol.word();
    format!(
        "<svg class=\"symbol\" role=\"img\" aria-label=\"{label}\"><use href=\"#{shape}\"/></svg>"
    )
}

/// Renders a symbol and a word for a state that is not a verdict.
pub(crate) fn state_html(shape: Symbol, word: &str) -> Html {
    Safe(format!(
        "<span class=\"verdict {}\">{}<b>{}</b></span>",
        shape.name(),
        symbol_svg(shape).0,
        text::escape(word)
    ))
}

/// Escapes a sentence and renders text in backticks as code.
pub(crate) fn sentence_html(sentence: &str) -> Html {
    let has_unpaired_backtick = sentence.matches('`').count() % 2 == 1;
    if has_unpaired_backtick {
        return Safe(text::escape(sentence));
    }

    let mut html = String::new();
    let mut is_code = false;
    for piece in sentence.split('`') {
        let piece = text::escape(piece);
        if is_code {
            html += &format!("<code>{piece}</code>");
        } else {
            html += &piece;
        }
        is_code = !is_code;
    }
    Safe(html)
}

/// Renders sentences, one per line.
pub(crate) fn lines_html(lines: &[String]) -> Html {
    let lines = Vec::from_iter(lines.iter().map(|line| sentence_html(line).0));
    Safe(lines.join("<br>"))
}

/// Renders what an answer does not cover, if anything.
pub(crate) fn not_checked_html(limits: &[String]) -> Html {
    let gap = match limits {
        [] => return Safe(String::new()),
        [_] => " ",
        _ => "<br>",
    };
    let lines = lines_html(limits).0;
    Safe(format!(
        r#"<p class="lead quiet">Not checked:{gap}{lines}</p>"#
    ))
}

/// Renders labelled rows, such as those below a harm.
pub(crate) fn rows_html(rows: &[Row]) -> Html {
    let mut html = String::new();
    for Row { label, lines } in rows {
        html += &format!("<dt>{label}</dt><dd>{}</dd>", lines_html(lines).0);
    }
    Safe(format!(r#"<dl class="rows">{html}</dl>"#))
}

/// Renders a time as `14:02`, or `21 Dec 14:02` on another day. The page's script converts it to
/// the reader's local time.
pub(crate) fn time_to_minute(unix_ms: i64, now: Timestamp) -> Html {
    time_with_date(unix_ms, now, "moment", "%H:%M UTC")
}

/// Renders a time as `14:02:11`, or `21 Dec 14:02:11` on another day.
pub(crate) fn time_to_second(unix_ms: i64, now: Timestamp) -> Html {
    time_with_date(unix_ms, now, "second", "%H:%M:%S UTC")
}

/// Renders a time in the `strftime` format `clock`, after its date unless that is today. `form`
/// tells the page's script how to localise it.
fn time_with_date(unix_ms: i64, now: Timestamp, form: &str, clock: &str) -> Html {
    let Ok(at) = Timestamp::from_millisecond(unix_ms) else {
        return Safe("an unknown time".to_owned());
    };

    let is_today = at.strftime("%F").to_string() == now.strftime("%F").to_string();
    let words = if is_today {
        at.strftime(clock).to_string()
    } else {
        at.strftime(&format!("%-d %b {clock}")).to_string()
    };
    time_element(at, form, &words)
}

/// Renders a time of day as `14:02:11 UTC`.
pub(crate) fn time_of_day(at: Timestamp) -> Html {
    time_element(at, "clock", &at.strftime("%H:%M:%S UTC").to_string())
}

/// Renders a time of day as `14:00`.
pub(crate) fn hour_and_minute(at: Timestamp) -> Html {
    time_element(at, "hour", &at.strftime("%H:%M").to_string())
}

/// Renders a time of day with milliseconds: `14:02:11.482`.
pub(crate) fn time_to_millisecond(unix_ms: i64) -> Html {
    match Timestamp::from_millisecond(unix_ms) {
        Ok(at) => time_element(at, "exact", &at.strftime("%H:%M:%S%.3f").to_string()),
        Err(_) => Safe("an unknown time".to_owned()),
    }
}

/// An age such as `6 min`, which keeps counting while the page is open.
pub(crate) fn live_age(unix_ms: i64, now: Timestamp) -> Html {
    let Ok(at) = Timestamp::from_millisecond(unix_ms) else {
        return Safe("unknown for how long".to_owned());
    };
    let ms = now.as_millisecond().saturating_sub(unix_ms);
    let ms = u64::try_from(ms).unwrap_or_default();
    time_element(at, "age", &text::age(ms))
}

/// The time for which the fault of a closed problem lasted.
pub(crate) fn problem_duration(problem: &Problem) -> String {
    text::age(problem.lasted_ms)
}

fn time_element(at: Timestamp, form: &str, words: &str) -> Html {
    Safe(format!(
        "<time datetime=\"{at:.3}\" data-as=\"{form}\">{words}</time>"
    ))
}
