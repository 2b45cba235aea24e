//! Streams a cluster's history of events and problem updates. In follow mode, the client
//! reconnects after a lost connection and resumes after the last entry read, so nothing is repeated
//! or skipped.

use std::io::Write as _;
use std::ops::ControlFlow;
use std::time::Duration;

use proto::v1;
use tonic::{Status, Streaming};

use super::{
    AddressError, Client, ClientError, DEADLINE, QueryClient, Service as _, is_transport_error,
};
use crate::render::terminal;

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The reason why the stream ended.
enum HistoryEnd {
    /// All entries were read, or the reader asked to stop.
    Done,
    Lost(AddressError),
    Refused(Status),
}

type Reader<'a> = dyn FnMut(&v1::HistoryEntry) -> ControlFlow<()> + 'a;

impl Client {
    /// Passes the requested history to `reader`. With `follow`, it continues until the reader
    /// stops, and says on standard error when the connection is lost or back.
    pub(crate) fn stream_history(
        &self,
        request: v1::ListHistoryRequest,
        reader: &mut Reader<'_>,
    ) -> Result<(), ClientError> {
        let runtime = crate::new_runtime().map_err(ClientError::Runtime)?;
        runtime.block_on(self.read_history(request, reader))
    }

    /// Streams the history to `reader`. With `follow`, it reconnects with a growing pause and
    /// resumes at the cursor.
    async fn read_history(
        &self,
        mut request: v1::ListHistoryRequest,
        reader: &mut Reader<'_>,
    ) -> Result<(), ClientError> {
        let (mut pause, mut is_lost, mut has_begun) = (FIRST_PAUSE, false, false);
        loop {
            let open = async |channel| {
                QueryClient::over(channel)
                    .list_history(request.clone())
                    .await
            };
            let opened = self.first_answer(&open).await;
            let errors = match opened {
                Err(errors) if !has_begun => {
                    return Err(ClientError::Unreachable { tried: errors });
                }
                Err(errors) => errors,
                Ok((address, Err(status))) => {
                    return Err(ClientError::from_status(address, status));
                }
                Ok((address, Ok(stream))) => {
                    has_begun = true;
                    if is_lost {
                        let address = terminal::escape(&address);
                        let _ = writeln!(
                            anstream::stderr(),
                            "the collector at {address} answers again; continuing"
                        );
                    }
                    (pause, is_lost) = (FIRST_PAUSE, false);
                    match read_stream(&address, stream, &mut request, reader).await {
                        HistoryEnd::Done => return Ok(()),
                        HistoryEnd::Refused(status) => {
                            return Err(ClientError::from_status(address, status));
                        }
                        HistoryEnd::Lost(error) => vec![error],
                    }
                }
            };
            if !request.follow {
                return Err(ClientError::Unreachable { tried: errors });
            }

            if !is_lost {
                let why = super::describe_attempts(&errors);
                let _ = writeln!(
                    anstream::stderr(),
                    "lost the connection to the collector: {why}; retrying, no event will be skipped"
                );
            }
            is_lost = true;
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }
}

/// Passes the entries of one stream to `reader` until it ends, and advances the cursor in
/// `request`.
async fn read_stream(
    address: &str,
    mut stream: Streaming<v1::ListHistoryResponse>,
    request: &mut v1::ListHistoryRequest,
    reader: &mut Reader<'_>,
) -> HistoryEnd {
    loop {
        let part = if request.follow {
            stream.message().await
        } else {
            match tokio::time::timeout(DEADLINE, stream.message()).await {
                Ok(part) => part,
                Err(_) => {
                    return HistoryEnd::Lost(AddressError::Late {
                        deadline: DEADLINE,
                        address: address.to_owned(),
                    });
                }
            }
        };

        match part {
            Ok(Some(part)) => {
                let cursor = part.cursor();
                if let Some(entry) = part.into_entry()
                    && reader(&entry).is_break()
                {
                    return HistoryEnd::Done;
                }
                // Advance the cursor only after the reader has taken the entry.
                request.after = cursor.or(request.after);
            }
            Ok(None) if request.follow => {
                return HistoryEnd::Lost(AddressError::Ended {
                    address: address.to_owned(),
                });
            }
            Ok(None) => return HistoryEnd::Done,
            Err(source) if is_transport_error(&source) => {
                return HistoryEnd::Lost(AddressError::Broken {
                    address: address.to_owned(),
                    source,
                });
            }
            Err(status) => return HistoryEnd::Refused(status),
        }
    }
}
