//! `/run/quorate/agent.sock`: root's interface to the running agent. A request is one line, and the
//! answer is one line of JSON:
//!
//! ```text
//! report            the current report, as in `snapshot --json`
//! pvecm status      the output of `pvecm status`, run now
//! uplink            the state of the connection to the collector
//! collector         forwards the rest of the connection to the collector
//! ```
//!
//! The file mode (0600) keeps other users out. The peer's uid, from the kernel, is checked too.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::stat::{Mode, umask};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::proxy::forward_to_collector;

/// Maximum number of concurrent clients. Others wait.
const MAX_CLIENTS: usize = 32;
const REQUEST_USAGE: &str =
    "unknown request; known are `report`, `pvecm status`, `uplink` and `collector`";
const COLLECTOR: &str = "collector";
const MAX_QUESTION_BYTES: u64 = 256;
/// Timeout for reading the request and for writing the answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying after `accept` fails, for example because too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub(crate) enum SocketError {
    #[error(
        "another agent already listens on {path}; stop it first (systemctl stop quorate-agent)"
    )]
    Taken { path: PathBuf },
    #[error(
        "{path} exists and is not a socket; move it away, or set another `socket` in agent.toml"
    )]
    NoSocket { path: PathBuf },
    #[error("cannot listen on {path}")]
    Listen { path: PathBuf, source: io::Error },
}

/// A request on the agent's socket that the agent answers itself, without the collector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SocketQuestion {
    Report,
    PvecmStatus,
    Uplink,
}

impl SocketQuestion {
    fn parse(line: &str) -> Option<Self> {
        match line.trim() {
            "report" => Some(Self::Report),
            "pvecm status" => Some(Self::PvecmStatus),
            "uplink" => Some(Self::Uplink),
            _ => None,
        }
    }
}

/// A question and the channel for its answer.
#[derive(Debug)]
pub(crate) struct SocketRequest {
    pub(crate) question: SocketQuestion,
    pub(crate) answer: oneshot::Sender<String>,
}

/// The agent's socket. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

/// Creates the directory of the socket at `path`. Every user can see that there is an agent.
pub(super) fn create_directory(path: &Path) -> Result<(), SocketError> {
    let Some(dir) = path.parent() else {
        return Ok(());
    };
    let created = fs::DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(dir);
    created.map_err(|source| SocketError::Listen {
        path: path.to_owned(),
        source,
    })
}

impl Socket {
    pub(crate) fn listen(path: &Path) -> Result<Self, SocketError> {
        remove_stale_socket(path)?;
        let failed = |source| SocketError::Listen {
            path: path.to_owned(),
            source,
        };
        create_directory(path)?;

        // Create the socket with its final mode, so that others can never connect.
        let before = umask(Mode::from_bits_truncate(0o177));
        let bound = UnixListener::bind(path);
        umask(before);
        Ok(Self {
            listener: bound.map_err(failed)?,
            path: path.to_owned(),
        })
    }

    /// Accepts connections forever and forwards root's requests. `state_dir` holds the enrolment.
    pub(crate) async fn serve(self, requests: mpsc::Sender<SocketRequest>, state_dir: PathBuf) {
        let permits = Arc::new(Semaphore::new(MAX_CLIENTS));
        loop {
            let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
                return;
            };
            match self.listener.accept().await {
                Ok((stream, _)) => {
                    let (requests, state_dir) = (requests.clone(), state_dir.clone());
                    tokio::spawn(async move {
                        // A broken connection affects only that client.
                        let _ = handle_connection(stream, &requests, state_dir).await;
                        drop(permit);
                    });
                }
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            }
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Ignore errors: the socket's directory may be gone already.
        let _ = fs::remove_file(&self.path);
    }
}

/// Removes a socket that a dead agent left behind.
fn remove_stale_socket(path: &Path) -> Result<(), SocketError> {
    let Ok(metadata) = fs::symlink_metadata(path) else {
        return Ok(());
    };
    let path = path.to_owned();
    if !metadata.file_type().is_socket() {
        return Err(SocketError::NoSocket { path });
    }
    if std::os::unix::net::UnixStream::connect(&path).is_ok() {
        return Err(SocketError::Taken { path });
    }
    fs::remove_file(&path).map_err(|source| SocketError::Listen { path, source })
}

/// Checks the client's user, and answers its one request or forwards it to the collector.
async fn handle_connection(
    mut stream: UnixStream,
    requests: &mpsc::Sender<SocketRequest>,
    state_dir: PathBuf,
) -> io::Result<()> {
    let user = stream.peer_cred()?.uid();
    let own = nix::unistd::geteuid().as_raw();
    if user != 0 && user != own {
        return write_line(&mut stream, error_json("only root can query the agent")).await;
    }

    let mut line = String::new();
    let mut reader = BufReader::new((&mut stream).take(MAX_QUESTION_BYTES));
    timeout(TIMEOUT, reader.read_line(&mut line)).await??;
    drop(reader);

    if line.trim() == COLLECTOR {
        // No timeout: a forwarded connection stays open as long as the client needs it.
        return forward_to_collector(stream, state_dir).await;
    }
    let answer = match SocketQuestion::parse(&line) {
        None => error_json(REQUEST_USAGE),
        Some(question) => timeout(TIMEOUT * 2, ask_main_loop(question, requests)).await?,
    };
    write_line(&mut stream, answer).await
}

async fn ask_main_loop(question: SocketQuestion, requests: &mpsc::Sender<SocketRequest>) -> String {
    let (answer, receiver) = oneshot::channel();
    if requests
        .send(SocketRequest { question, answer })
        .await
        .is_ok()
        && let Ok(json) = receiver.await
    {
        return json;
    }
    error_json("the agent is stopping")
}

pub(super) async fn write_line(stream: &mut UnixStream, mut line: String) -> io::Result<()> {
    line.push('\n');
    timeout(TIMEOUT, stream.write_all(line.as_bytes())).await?
}

pub(crate) fn error_json(why: &str) -> String {
    serde_json::json!({ "error": why }).to_string()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use expect_test::expect;

    use super::*;

    async fn ask(path: &Path, question: &str) -> String {
        let mut stream = UnixStream::connect(path).await.unwrap();
        stream.write_all(question.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn forwards_known_requests_and_rejects_others() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/agent.sock");
        let socket = Socket::listen(&path).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let (sender, mut asked) = mpsc::channel(1);
        tokio::spawn(socket.serve(sender, dir.path().to_owned()));
        tokio::spawn(async move {
            while let Some(SocketRequest { question, answer }) = asked.recv().await {
                answer.send(format!("{question:?}")).unwrap();
            }
        });
        assert_eq!(ask(&path, "report\n").await, "Report\n");
        assert_eq!(ask(&path, "pvecm status\n").await, "PvecmStatus\n");
        assert_eq!(ask(&path, "uplink\n").await, "Uplink\n");
        assert!(ask(&path, "reboot\n").await.starts_with("{\"error\""));
        let nobody = ask(&path, "collector\n").await;
        expect![[r#"{"error":"this node is not enrolled: run `quorate-agent join`"}"#]]
            .assert_eq(nobody.trim_end());
        let long = "x".repeat(256);
        assert!(ask(&path, &long).await.starts_with("{\"error\""));
    }

    #[tokio::test]
    async fn replaces_stale_socket_but_not_live_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.sock");
        let first = Socket::listen(&path).unwrap();
        let second = Socket::listen(&path);
        assert!(matches!(second, Err(SocketError::Taken { .. })));
        drop(first);
        assert!(!path.exists());
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        assert!(path.exists(), "the file stays when its owner just dies");
        let third = Socket::listen(&path).unwrap();
        drop(third);
        assert!(!path.exists());
        fs::write(&path, "").unwrap();
        assert!(matches!(
            Socket::listen(&path),
            Err(SocketError::NoSocket { .. })
        ));
    }
}
