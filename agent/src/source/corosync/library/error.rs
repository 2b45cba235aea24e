//! Errors from querying corosync.

use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::text::error_chain;
use rust_corosync::CsError;

use crate::host::{Host, HostError};

/// The path of corosync's configuration. A node without this file does not use corosync.
const CONF: &str = "etc/corosync/corosync.conf";
/// Corosync writes this file when it starts, and removes it only when it exits normally.
const PID: &str = "run/corosync.pid";

/// The reason why corosync did not answer, or stopped answering.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CorosyncError {
    #[error("no answer on corosync's {service} socket ({error})")]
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
    /// Returns a function that converts the error from connecting to `service` into this type.
    pub(super) fn on_connect(service: &'static str) -> impl Fn(CsError) -> Self {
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

    /// Returns a function that converts the error of the library call `what` into [`Self::Lost`].
    pub(super) fn lost(what: &'static str) -> impl Fn(CsError) -> Self {
        move |error| Self::Lost { what, error }
    }

    /// Returns whether this node does not use corosync: it is not running and has no configuration.
    pub(crate) fn means_corosync_is_unused(&self, host: &Host) -> bool {
        matches!(self, Self::NotRunning { .. }) && matches!(host.read(CONF), Ok(None))
    }

    /// Wraps an error that occurred in this process, not in corosync.
    pub(super) fn local(error: &dyn std::error::Error) -> Self {
        Self::Here {
            why: error_chain(error),
        }
    }

    /// Converts the error for a report. If corosync is gone, the kind says how it ended.
    pub(super) fn to_read_error(&self, host: &Host) -> ReadError {
        let kind = match self {
            Self::NotAllowed { .. } => ReadErrorKind::Denied,
            // Only a running corosync asks to try again, as it does while it forms a membership.
            Self::Lost {
                error: CsError::CsErrTryAgain,
                ..
            } => ReadErrorKind::Other,
            Self::NotRunning { .. } | Self::Lost { .. } => exit_kind(host),
            Self::NotReady { .. }
            | Self::NoRoom { .. }
            | Self::NoMembership
            | Self::Here { .. } => ReadErrorKind::Other,
        };

        let mut error = ReadError::caused_by(kind, self);
        if matches!(kind, ReadErrorKind::Stopped | ReadErrorKind::Crashed) {
            error.detail.insert_str(0, "corosync is not running: ");
        }
        error
    }
}

fn read_pid(host: &Host) -> Result<Option<String>, HostError> {
    Ok(host.read(PID)?.map(|file| file.text.trim().to_owned()))
}

/// Returns the process id of a corosync that is known to run.
pub(super) fn running_pid(host: &Host) -> Option<u32> {
    read_pid(host).ok()??.parse().ok()
}

/// Returns how corosync ended, or `Other` if its process may still run.
fn exit_kind(host: &Host) -> ReadErrorKind {
    let pid = match read_pid(host) {
        Ok(None) => return ReadErrorKind::Stopped,
        Ok(Some(pid)) if !pid.is_empty() && !host.exists(&format!("proc/{pid}")) => pid,
        Ok(Some(_)) | Err(_) => return ReadErrorKind::Other,
    };

    // Corosync may have exited normally since the file was read.
    match read_pid(host) {
        Ok(Some(again)) if again == pid => ReadErrorKind::Crashed,
        _ => ReadErrorKind::Other,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn pid_file_shows_how_corosync_ended() {
        let root = tempfile::tempdir().unwrap();
        for dir in ["run", "proc/71"] {
            fs::create_dir_all(root.path().join(dir)).unwrap();
        }
        let host = Host::captured(root.path()).unwrap();
        let error = CorosyncError::on_connect("cmap")(CsError::CsErrLibrary);
        assert_eq!(error.to_read_error(&host).kind, ReadErrorKind::Stopped);
        for (pid, kind) in [
            ("", ReadErrorKind::Other),
            ("71\n", ReadErrorKind::Other),
            ("72\n", ReadErrorKind::Crashed),
        ] {
            fs::write(root.path().join(PID), pid).unwrap();
            assert_eq!(error.to_read_error(&host).kind, kind, "{pid:?}");
        }
    }

    #[test]
    fn busy_corosync_is_not_stopped() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("run")).unwrap();
        let host = Host::captured(root.path()).unwrap();
        let error = CorosyncError::lost("cmap_get")(CsError::CsErrTryAgain).to_read_error(&host);
        assert_eq!(error.kind, ReadErrorKind::Other);
        assert!(!error.detail.contains("not running"));
    }
}
