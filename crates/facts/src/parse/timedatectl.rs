//! Parses the clock synchronisation state from `timedatectl show` (systemd,
//! src/timedate/timedatectl.c).

use super::assignments::assignments;
use crate::parse::systemctl::says_systemd_is_not_init;
use crate::system::clock::Clock;
use crate::text::{BadLines, Parsed, Unreadable};

/// Parses the output. The value is `None` if systemd is not this node's init.
pub fn parse(text: &str) -> Result<Parsed<Option<Clock>>, Unreadable> {
    if says_systemd_is_not_init(text) {
        return Ok(BadLines::default().with(None));
    }
    let Some(found) = assignments(text).find(|found| found.key == "NTPSynchronized") else {
        return Err(Unreadable::complaint_in(text, |line| {
            line.starts_with("Failed to ")
        }));
    };
    let mut bad_lines = BadLines::default();
    let synchronised = bad_lines.keep(found.yes_or_no());
    Ok(bad_lines.with(Some(Clock {
        synchronised,
        chrony: None,
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_unsynchronised_clock() {
        let text = include_str!("../../fixtures/timedatectl/lab-257");
        let clock = parse(text).unwrap().value.unwrap();
        assert_eq!(clock.synchronised, Some(false));
    }

    #[test]
    fn accepts_missing_systemd_but_not_an_unreachable_bus() {
        let text = include_str!("../../fixtures/timedatectl/systemd-252-not-the-init");
        assert_eq!(parse(text).unwrap().value, None);
        assert!(parse("Failed to query server: Connection timed out\n").is_err());
        assert!(parse("").is_err());
    }

    #[test]
    fn invalid_boolean_stays_unknown() {
        let parsed = parse("NTPSynchronized=maybe\nNTP=yes\n").unwrap();
        assert_eq!(parsed.bad_lines.len(), 1);
        assert_eq!(parsed.value.unwrap().synchronised, None);
    }
}
