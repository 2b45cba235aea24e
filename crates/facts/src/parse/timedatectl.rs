//! Parses the clock synchronisation state from `timedatectl show` (systemd,
//! src/timedate/timedatectl.c).

use super::assignments::assignments;
use crate::system::clock::Clock;
use crate::text::{BadLine, BadLines, Parsed, Unreadable};

/// Parses the output. The value is `None` if systemd is not this node's init.
pub fn parse(text: &str) -> Result<Parsed<Option<Clock>>, Unreadable> {
    if text.lines().any(says_systemd_is_not_init) {
        return Ok(BadLines::default().with(None));
    }
    let Some(found) = assignments(text).find(|found| found.key == "NTPSynchronized") else {
        return Err(Unreadable::complaint_in(text, |line| {
            line.starts_with("Failed to ")
        }));
    };
    let mut bad_lines = BadLines::default();
    let read = found.yes_or_no();
    let read = read.ok_or_else(|| BadLine::new(found.line, "it is neither yes nor no"));
    let synchronised = bad_lines.keep(read);
    Ok(bad_lines.with(Some(Clock {
        synchronised,
        chrony: None,
    })))
}

fn says_systemd_is_not_init(line: &str) -> bool {
    line.starts_with("System has not been booted with systemd as init system")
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
