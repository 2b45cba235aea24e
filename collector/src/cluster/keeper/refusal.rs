//! The reasons for ending a stream, with messages that name the problem and the remedy.

use facts::name::NodeName;
use tonic::{Code, Status};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StreamRefusal {
    #[error("the first message must be hello")]
    NoHello,
    #[error("hello comes once, at the beginning of a stream")]
    SecondHello,
    #[error("{field}: {why}")]
    Field { field: String, why: String },
    #[error("the certificate is of node {certified}, and hello says {claimed}")]
    OtherNode {
        certified: NodeName,
        claimed: String,
    },
    #[error("the certificate is of cluster {certified}, and hello says {claimed}")]
    OtherCluster { certified: String, claimed: String },
    #[error("events.number: got {got}, expected {wanted}; a gap must be reported as missing")]
    Gap { wanted: u64, got: u64 },
    #[error("a newer stream of {node} took its place")]
    Newer { node: NodeName },
    #[error("the certificate of {node} was revoked")]
    Revoked { node: NodeName },
    #[error(
        "most nodes of the cluster no longer have {node} in their nodelist: if this is a mistake, put it back \
         into /etc/pve/corosync.conf"
    )]
    Left { node: NodeName },
    #[error("received nothing on this stream for {seconds} s")]
    Silent { seconds: u64 },
    #[error("the agent does not read what the collector sends")]
    DoesNotRead,
    #[error(
        "events were not saved while the ledger was not writable: reconnect and send them again"
    )]
    EventsNotTaken,
    #[error("the collector is stopping")]
    Ends,
}

impl StreamRefusal {
    pub(super) fn field(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Field {
            field: field.into(),
            why: why.into(),
        }
    }

    pub fn code(&self) -> Code {
        match self {
            Self::NoHello | Self::SecondHello | Self::Field { .. } | Self::Gap { .. } => {
                Code::InvalidArgument
            }
            Self::OtherNode { .. }
            | Self::OtherCluster { .. }
            | Self::Revoked { .. }
            | Self::Left { .. } => Code::PermissionDenied,
            Self::Newer { .. } => Code::Aborted,
            Self::Silent { .. } => Code::DeadlineExceeded,
            Self::DoesNotRead => Code::ResourceExhausted,
            Self::EventsNotTaken | Self::Ends => Code::Unavailable,
        }
    }
}

impl From<&StreamRefusal> for Status {
    fn from(refusal: &StreamRefusal) -> Self {
        Self::new(refusal.code(), refusal.to_string())
    }
}
