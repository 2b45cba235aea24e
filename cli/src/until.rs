//! Parses `--until`: a day, a time, or a duration from now.

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};

/// Parses the value of `--until`, such as `2027-03-01`, `90d` or `8h`, into a point in time.
pub(crate) fn until(text: &str) -> Result<Timestamp, String> {
    let day_start = |day: Date| day.to_zoned(TimeZone::UTC).map(|at| at.timestamp()).ok();
    let day = || text.parse::<Date>().ok().and_then(day_start);
    let at = || text.parse::<Timestamp>().ok();
    // A day is always 24 hours here, regardless of the calendar.
    let later = || Timestamp::now().checked_add(duration(text)?).ok();
    at().or_else(day).or_else(later).ok_or_else(|| {
        "give a day (2027-03-01), a time (2027-03-01T12:00:00Z), or how long from now (90m, 8h, 90d, 2w)".to_owned()
    })
}

fn duration(text: &str) -> Option<SignedDuration> {
    let span = text
        .parse::<Span>()
        .ok()
        .filter(|span| !span.is_negative())?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_times_and_durations_are_parsed() {
        let at = |text| until(text).unwrap().as_second();
        assert_eq!(at("2027-03-01"), 1_803_859_200);
        assert_eq!(at("2027-03-01T12:00:00+01:00"), 1_803_898_800);
        let while_of = |text, seconds: i64| {
            let away = at(text) - Timestamp::now().as_second();
            assert!(
                (seconds - 60..=seconds + 60).contains(&away),
                "{text}: {away}"
            );
        };
        while_of("90d", 90 * 86_400);
        while_of("2w", 14 * 86_400);
        while_of("12h", 12 * 3_600);
        while_of("90m", 90 * 60);
        while_of("1h 30m", 90 * 60);
    }

    #[test]
    fn invalid_values_are_refused() {
        for text in [
            "",
            "d",
            "soon",
            "-3d",
            "-3h",
            "90",
            "99999999999999999999w",
            "31.12.2027",
            "3ä",
        ] {
            assert!(until(text).is_err(), "{text}");
        }
    }
}
