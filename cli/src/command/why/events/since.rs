//! Parses a past moment: a duration ago, or a date and time.

use jiff::civil::DateTime;
use jiff::{Span, Timestamp, ZonedDateTime};

const EXPECTED: &str = "how long ago (10min, 2h, 3d) or a date and time (2026-11-21, '2026-11-21 14:00', 2026-11-21T14:00:00Z)";

pub(in crate::command) fn parse(text: &str) -> Result<Timestamp, String> {
    parse_relative_to(text, &ZonedDateTime::now())
}

/// Parses a timestamp, a local date and time, `yesterday`, or a duration before `now`.
fn parse_relative_to(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    if let Ok(at) = text.parse::<Timestamp>() {
        return Ok(at);
    }

    // Try dates first, so that `2026-11-21` is not read as a span.
    let at = if let Ok(clock) = text.parse::<DateTime>() {
        clock.to_zoned_datetime(now.time_zone().clone())
    } else if text == "yesterday" {
        now.yesterday().and_then(|day| day.start_of_day())
    } else if let Ok(ago) = text.parse::<Span>() {
        now.checked_sub(ago.abs())
    } else {
        return Err(EXPECTED.to_owned());
    };
    at.map(|at| at.timestamp())
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    #[track_caller]
    fn check(text: &str, expect: &str) {
        let now = "2026-11-21T14:00:00+00:00[UTC]"
            .parse::<Timestamp>()
            .unwrap();
        let now = now.to_zoned_datetime(TimeZone::UTC);
        assert_eq!(parse_relative_to(text, &now).unwrap().to_string(), expect);
    }

    #[test]
    fn durations_and_dates_are_parsed() {
        check("10min", "2026-11-21T13:50:00Z");
        check("2h", "2026-11-21T12:00:00Z");
        check("2h ago", "2026-11-21T12:00:00Z");
        check("3d", "2026-11-18T14:00:00Z");
        check("2026-11-20", "2026-11-20T00:00:00Z");
        check("2026-11-20 12:30", "2026-11-20T12:30:00Z");
        check("2026-11-20T12:30:00+01:00", "2026-11-20T11:30:00Z");
    }

    #[test]
    fn invalid_time_is_rejected_with_examples() {
        let error = parse_relative_to("yesterdayish", &ZonedDateTime::now()).unwrap_err();
        expect_test::expect!["how long ago (10min, 2h, 3d) or a date and time (2026-11-21, '2026-11-21 14:00', 2026-11-21T14:00:00Z)"].assert_eq(&error);
    }
}
