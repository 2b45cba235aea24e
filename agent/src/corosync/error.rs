//! Errors from querying corosync.

use facts::read_error::{ReadError, ReadErrorKind};
use facts::text::error_chain;
use rust_corosync::CsError;

use crate::host::Host;

/// A node without this file does not use corosync.
const CONF: &str = "etc/corosync/corosync.conf";

/// The reason why corosync did not answer, or stopped answering.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CorosyncError {
    #[error("corosync is not running: its {service} socket does not answer ({error})")]
    NotRunning {
        service: &'static str,
        error: CsError,
    },
    /// Corosync is starting, or cannot accept another connection now.
    #[error("corosync accepts no requests now: its {service} service says {error}")]
    NotReady {
        service: &'static str,
        error: CsError,
    },
    #[error(
        "corosync denies access ({service}): run as root, or add this user to /etc/corosync/uidgid.d"
    )]
    NotAllowed { service: &'static str },
    #[error("/dev/shm is full: cannot connect to corosync's {service} service ({error})")]
    NoRoom {
        service: &'static str,
        error: CsError,
    },
    #[error("corosync stopped answering: {what} returned {error}")]
    Lost { what: &'static str, error: CsError },
    #[error("corosync answers, but does not report its members")]
    NoMembership,
    #[error("cannot query corosync: {why}")]
    Here { why: String },
}

impl CorosyncError {
    /// Maps the error from opening a connection to `service`.
    pub(super) fn closed(service: &'static str) -> impl Fn(CsError) -> Self {
        move |error| match error {
            CsError::CsErrTryAgain
            | CsError::CsErrTimeout
            | CsError::CsErrBusy
            | CsError::CsErrQueueFull => Self::NotReady { service, error },
            CsError::CsErrAccess | CsError::CsErrSecurity => Self::NotAllowed { service },
            CsError::CsErrNoSpace | CsError::CsErrNoMemory => Self::NoRoom { service, error },
            _ => Self::NotRunning { service, error },
        }
    }

    pub(super) fn lost(what: &'static str) -> impl Fn(CsError) -> Self {
        move |error| Self::Lost { what, error }
    }

    /// Returns whether this node does not use corosync: it is not running and has no configuration.
    pub(crate) fn is_absence(&self, host: &Host) -> bool {
        matches!(self, Self::NotRunning { .. }) && matches!(host.read(CONF), Ok(None))
    }

    /// Wraps an error that occurred in this process, not in corosync.
    pub(super) fn here(error: &dyn std::error::Error) -> Self {
        Self::Here {
            why: error_chain(error),
        }
    }
}

impl From<&CorosyncError> for ReadError {
    fn from(error: &CorosyncError) -> Self {
        let kind = match error {
            CorosyncError::NotAllowed { .. } => ReadErrorKind::Denied,
            CorosyncError::NotRunning { .. }
            | CorosyncError::NotReady { .. }
            | CorosyncError::NoRoom { .. }
            | CorosyncError::Lost { .. }
            | CorosyncError::NoMembership
            | CorosyncError::Here { .. } => ReadErrorKind::Other,
        };
        Self::caused_by(kind, error)
    }
}
