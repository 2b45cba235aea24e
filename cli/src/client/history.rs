//! Streams a cluster's history of events and problem updates. In follow mode, the client
//! reconnects after a lost connection and resumes after the last entry read, so nothing is repeated
//! or skipped.

use std::ops::ControlFlow;
use std::time::Duration;

use proto::v1;
use tonic::{Status, Streaming};

use super::{AddressError, Client, ClientError, DEADLINE, is_transport_error, query_client};
use crate::render::terminal;

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// An entry of the history, or a change of the connection.
#[derive(Debug)]
pub(crate) enum HistoryUpdate<'a> {
    Entry(&'a v1::HistoryEntry),
    /// The connection is lost. The client retries until it is back.
    Lost {
        why: String,
    },
    /// The connection is back, and the stream resumes.
    Back {
        address: &'a str,
    },
}

/// The reason why the stream ended.
enum HistoryEnd {
    /// All entries were read.
    All,
    /// The reader asked to stop.
    Enough,
    Lost(AddressError),
    Refused(Status),
}

type Reader<'a> = dyn FnMut(HistoryUpdate<'_>) -> ControlFlow<()> + 'a;

impl Client {
    /// Passes the requested history to `reader`. With `follow`, it continues until the reader
    /// stops.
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
            let errors = match self.open_history(&request).await {
                Err(errors) if !has_begun => {
                    return Err(ClientError::Unreachable { tried: errors });
                }
                Err(errors) => errors,
                Ok((address, Err(status))) => {
                    return Err(ClientError::from_status(address, status));
                }
                Ok((address, Ok(stream))) => {
                    has_begun = true;
                    if is_lost && reader(HistoryUpdate::Back { address: &address }).is_break() {
                        return Ok(());
                    }
                    (pause, is_lost) = (FIRST_PAUSE, false);
                    match read_stream(&address, stream, &mut request, reader).await {
                        HistoryEnd::All | HistoryEnd::Enough => return Ok(()),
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

            let why = super::describe_attempts(&errors);
            if !is_lost && reader(HistoryUpdate::Lost { why }).is_break() {
                return Ok(());
            }
            is_lost = true;
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }

    /// Opens the stream on the first collector that answers or refuses.
    async fn open_history(
        &self,
        request: &v1::ListHistoryRequest,
    ) -> Result<(String, Result<Streaming<v1::ListHistoryResponse>, Status>), Vec<AddressError>>
    {
        self.first_answer(&async |channel| {
            query_client(channel).list_history(request.clone()).await
        })
        .await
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
                    && reader(HistoryUpdate::Entry(&entry)).is_break()
                {
                    return HistoryEnd::Enough;
                }
                // Advance the cursor only after the reader has taken the entry.
                request.after = cursor.or(request.after);
            }
            Ok(None) if request.follow => {
                return HistoryEnd::Lost(AddressError::Ended {
                    address: address.to_owned(),
                });
            }
            Ok(None) => return HistoryEnd::All,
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

/// Returns the message for standard error when the connection is lost or restored.
pub(crate) fn connection_notice(update: &HistoryUpdate<'_>) -> Option<String> {
    match update {
        HistoryUpdate::Entry(_) => None,
        HistoryUpdate::Lost { why } => Some(format!(
            "lost the connection to the collector: {why}; retrying, no event will be skipped"
        )),
        HistoryUpdate::Back { address } => Some(format!(
            "the collector at {} answers again; continuing",
            terminal::escape(address)
        )),
    }
}
