//! `chronyc -c tracking` (chrony, client.c): one line of fourteen values. Their order has not
//! changed since chrony 3.0 added `-c`. More values may follow.

use crate::system::clock::{Chrony, Clock};
use crate::text::{BadLines, Line, Parsed, Unreadable, lines};

/// The column indices of the values used.
const SERVER: usize = 1;
const LEAP: usize = 13;

/// Parses the output of `chronyc -c tracking`. Fails if chronyc cannot reach its daemon.
pub fn tracking(text: &str) -> Result<Parsed<Clock>, Unreadable> {
    let Some(line) = lines(text).find(is_tracking_line) else {
        return Err(Unreadable::complaint_in(text, |line| {
            // Match chronyc's errors, such as `506 Cannot talk to daemon` or `501 Not authorised`.
            line.starts_with("50") || line.starts_with("Could not")
        }));
    };
    let value = |place| line.text.trim().split(',').nth(place);
    let server = value(SERVER).filter(|server| !server.is_empty());
    Ok(BadLines::default().with(Clock {
        synchronised: match value(LEAP) {
            Some("Normal" | "Insert second" | "Delete second") => Some(true),
            Some("Not synchronised") => Some(false),
            _ => None,
        },
        chrony: Some(Chrony {
            server: server.map(str::to_owned),
        }),
    }))
}

/// Whether the line has the format of `chronyc -c tracking`: a hexadecimal reference id and at
/// least twelve more values.
fn is_tracking_line(line: &Line<'_>) -> bool {
    let mut values = line.text.trim().split(',');
    let is_id = |id: &str| id.len() == 8 && id.bytes().all(|sign| sign.is_ascii_hexdigit());
    values.next().is_some_and(is_id) && values.count() >= 12
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, synchronised: Option<bool>, server: Option<&str>) {
        let clock = tracking(text).unwrap().value;
        assert_eq!(clock.synchronised, synchronised);
        assert_eq!(clock.chrony.unwrap().server.as_deref(), server);
    }

    #[test]
    fn parses_sync_state_and_server() {
        let following = include_str!("../../fixtures/chronyc/written-following-a-server");
        check(following, Some(true), Some("192.0.2.1"));
        let nobody = include_str!("../../fixtures/chronyc/chrony-4.3-hears-nobody");
        check(nobody, Some(false), None);
        let itself = include_str!("../../fixtures/chronyc/chrony-4.3-follows-itself");
        check(itself, Some(true), None);
        check(
            &following.replace("Normal", "New word"),
            None,
            Some("192.0.2.1"),
        );
    }

    #[test]
    fn unreachable_daemon_is_an_error() {
        let error = tracking("506 Cannot talk to daemon\n").unwrap_err();
        assert_eq!(
            error.to_string(),
            "the tool answered: 506 Cannot talk to daemon"
        );
        assert_eq!(tracking(""), Err(Unreadable::Empty));
    }
}
