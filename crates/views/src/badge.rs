//! An SVG badge that shows whether a node is safe to reboot. It can be embedded, for example in the
//! node's notes in Proxmox VE.

use askama::Template;
use jiff::Timestamp;
use proto::v1::Answer;

/// The age in seconds at which the badge turns grey and says that it is outdated.
const TRUE_FOR_S: u32 = 60;

#[derive(Template)]
#[template(path = "badge.svg")]
struct Badge<'a> {
    name: &'a str,
    word: &'static str,
    colour: &'static str,
    at: String,
    name_width: usize,
    word_width: usize,
}

/// Renders the badge for a verdict given at `at`. The image expires by itself, without a script or
/// a reload.
pub fn svg(name: &str, answer: Answer, at: Timestamp) -> String {
    let word = answer.word();
    let badge = Badge {
        name,
        word,
        colour: match answer {
            Answer::Go => "#26734a",
            Answer::Warn => "#8f5300",
            Answer::NoGo => "#b3261e",
            Answer::Unknown | Answer::Unspecified => "#5d5a8c",
        },
        at: at.strftime("%H:%M:%S UTC").to_string(),
        name_width: name.chars().count() * 7 + 16,
        word_width: word.len() * 10 + 112,
    };
    badge.render().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn badge_expires_and_escapes_the_name() {
        let picture = svg("pve<01>\u{202e}", Answer::Go, Timestamp::UNIX_EPOCH);
        assert!(picture.contains("GO 00:00:00 UTC"), "{picture}");
        let end = "<set attributeName=\"visibility\" to=\"hidden\" begin=\"60s\"/>";
        assert!(picture.contains(end), "{picture}");
        assert!(picture.contains("pve&lt;01&gt;\\u{202e}"), "{picture}");
    }
}
