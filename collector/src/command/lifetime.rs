//! Parses lifetimes on the command line: `90s`, `30m`, `24h`, `7d`.

use std::time::Duration;

/// The longest lifetime that is accepted. A token that is valid for longer would be forgotten.
const MAX_LIFETIME: Duration = Duration::from_secs(366 * 86_400);

pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Some(lifetime) if !lifetime.is_zero() && lifetime <= MAX_LIFETIME => Ok(lifetime),
        _ => Err("expected a number with s, m, h or d, such as 24h; at most 366d".to_owned()),
    }
}

fn parse_duration(text: &str) -> Option<Duration> {
    let unit = text.chars().next_back()?;
    let unit_seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3_600,
        'd' => 86_400,
        _ => return None,
    };
    let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
    number.checked_mul(unit_seconds).map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_needs_a_number_and_a_unit() {
        assert_eq!(parse("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse("24h"), Ok(Duration::from_secs(86_400)));
        assert_eq!(parse("7d"), Ok(Duration::from_secs(604_800)));
        for text in [
            "",
            "h",
            "24",
            "0h",
            "-1h",
            "1.5h",
            "1w",
            "367d",
            "99999999999999999d",
            "1é",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
