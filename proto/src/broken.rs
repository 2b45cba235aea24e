//! Distinguishes a broken connection from an error sent by the peer. Tonic returns a `Status` for
//! both, and describes the former in HTTP/2 terms that do not help a network administrator.

use std::error::Error;
use std::io;

use tonic::Status;

/// The connection was lost. The peer did not reject anything.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the connection was lost{}{}", if why.is_some() { ": " } else { "" }, why.as_deref().unwrap_or_default())]
pub struct ConnectionLost {
    /// The operating system's error: `Connection reset by peer (os error 104)`.
    why: Option<String>,
}

impl ConnectionLost {
    /// Returns `None` for a status sent by the peer. Only a transport failure has a `source`.
    pub fn from_status(status: &Status) -> Option<Self> {
        let first = status.source()?;
        let causes = std::iter::successors(Some(first), |&error| error.source());
        let innermost = causes
            .filter_map(|error| error.downcast_ref::<io::Error>())
            .last();
        let why = innermost.map(io::Error::to_string);
        Some(Self { why })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("h2 protocol error: error reading a body from connection")]
    struct Http(#[source] Option<io::Error>);

    fn status_message(status: &Status) -> Option<String> {
        ConnectionLost::from_status(status).map(|broken| broken.to_string())
    }

    #[test]
    fn lost_connection_message_omits_http_details() {
        let reset = io::Error::from_raw_os_error(104);
        let broken = |cause| status_message(&Status::from_error(Box::new(Http(cause)))).unwrap();
        expect!["the connection was lost: Connection reset by peer (os error 104)"]
            .assert_eq(&broken(Some(reset)));
        expect!["the connection was lost"].assert_eq(&broken(None));
    }

    #[test]
    fn peer_status_is_not_a_lost_connection() {
        assert_eq!(
            status_message(&Status::unavailable("the collector is stopping")),
            None
        );
        assert_eq!(
            status_message(&Status::internal("failed to decode Protobuf message")),
            None
        );
    }
}
