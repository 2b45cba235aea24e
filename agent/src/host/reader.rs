//! The child process that accesses `/etc/pve` and storages for the agent.
//!
//! A wait for a hung mount can survive SIGKILL. In a thread, it would keep the agent from exiting,
//! and with it the spool's lock, the socket and the connections to corosync. A child holds none of
//! these. Requests and answers are lines of JSON on a socket, which is the child's standard input.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use facts::report::read_error::ReadError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::hang_guard::open_with_shared_lock;
use super::{HostError, file, pmxcfs};
use crate::process::helper::{self, Connection};

/// A test binary has no main function of ours, so it runs the test that calls [`serve`].
const ARGS: &[&str] = if cfg!(test) {
    &["--exact", "host::reader::tests::answers_and_relays_errors"]
} else {
    &[]
};
/// Started under this name, the agent's program becomes the child.
pub(crate) const PROCESS_NAME: &str = "quorate-reader";

/// One access to a path. Each has a function in [`mod@file`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    Read,
    ReadEnd {
        max_bytes: u64,
    },
    List,
    Stat,
    LinkTarget,
    UsedPercent,
    IsMissing,
    NotFound {
        names: Vec<String>,
        until: Vec<String>,
    },
    FollowLinks {
        until: Vec<String>,
    },
    Write(String),
    Remove,
}

impl Operation {
    /// Returns the result as JSON, or `None` if the path does not exist.
    pub(super) fn run(&self, root: &Path, path: &Path) -> Result<Option<Value>, HostError> {
        let value = match self {
            Self::Read => file::read(path)?.map(file::into_text).into(),
            Self::ReadEnd { max_bytes } => json!(file::read_end(path, *max_bytes)?),
            Self::List => file::list(path)?.into(),
            Self::Stat => json!(file::stat(path)?),
            Self::LinkTarget => file::link_target(path)?.into(),
            Self::UsedPercent => file::used_percent(path)?.into(),
            Self::IsMissing => file::is_missing(root, path).into(),
            Self::NotFound { names, until } => file::names_not_found(path, names, until).into(),
            Self::FollowLinks { until } => file::follow_links(path, until).into(),
            Self::Write(text) => file::write(path, text).map(|()| Value::Bool(true))?,
            Self::Remove => file::remove(path).map(|()| Value::Bool(true))?,
        };
        Ok((!value.is_null()).then_some(value))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) operation: Operation,
    pub(super) root: PathBuf,
    pub(super) path: PathBuf,
    /// The file that stays locked for as long as the operation takes.
    pub(super) lock: Option<PathBuf>,
}

pub(super) type Answer = Result<Option<Value>, ReadError>;

impl Request {
    fn run(&self) -> Answer {
        let _lock = self.lock.as_deref().and_then(open_with_shared_lock);
        let found = if pmxcfs::contains_path(&self.root, &self.path) {
            pmxcfs::find(&self.root, || self.operation.run(&self.root, &self.path))
        } else {
            self.operation.run(&self.root, &self.path)
        };
        found.map_err(|error| ReadError::from(&error))
    }
}

/// The child's main function. Answers requests until the agent closes the socket.
pub(crate) fn serve() -> io::Result<()> {
    helper::serve(PROCESS_NAME, |request: Request| request.run())
}

/// The agent's end of the connection to one child.
#[derive(Debug)]
pub(super) struct Reader {
    child: Child,
    connection: Connection,
}

impl Reader {
    pub(super) fn start(deadline: Duration) -> io::Result<Self> {
        let (child, socket) = helper::start(PROCESS_NAME, ARGS)?;
        let connection = Connection::new(PROCESS_NAME, socket, deadline)?;
        Ok(Self { child, connection })
    }

    /// Sends a request to the child, and waits for its answer. Fails with
    /// [`io::ErrorKind::WouldBlock`] at the deadline.
    pub(super) fn ask(&mut self, request: &Request) -> io::Result<Answer> {
        self.connection.ask(request)
    }

    pub(super) fn is_alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Closes the connection. The child exits as soon as its operation returns.
    pub(super) fn disconnect(self) -> Child {
        self.child
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This test is also the child's main function in all tests of this crate.
    #[test]
    fn answers_and_relays_errors() {
        if helper::is_called(PROCESS_NAME) {
            return serve().unwrap();
        }

        let dir = tempfile::tempdir().unwrap();
        let mut reader = Reader::start(Duration::from_secs(60)).unwrap();
        let text = "two\nlines\0";
        for (operation, expected) in [
            (Operation::Read, Ok(None)),
            (Operation::Write(text.to_owned()), Ok(Some(json!(true)))),
            (Operation::Read, Ok(Some(json!(text)))),
            (Operation::List, Err(())),
            (Operation::Remove, Ok(Some(json!(true)))),
            (Operation::Stat, Ok(None)),
        ] {
            let request = Request {
                operation,
                root: dir.path().to_owned(),
                path: dir.path().join("file"),
                lock: None,
            };
            let answer = reader.ask(&request).unwrap();
            assert_eq!(answer.map_err(drop), expected, "{request:?}");
        }
        assert!(reader.disconnect().wait().unwrap().success());
    }
}
