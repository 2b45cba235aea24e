//! A JSON-RPC 1.0 client for daemons on Unix sockets (Open vSwitch: RFC 7047, lib/jsonrpc.c). An
//! answer is one object. Objects have no separator, so the end is found by matching braces.

use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, socket};

/// Maximum size of an answer. The answer for a few hundred ports takes about 100 KiB.
const MAX_ANSWER_BYTES: usize = 4 << 20;
const CHUNK_BYTES: usize = 16 << 10;

/// Sends one request. Returns `None` if the socket does not exist, an error if nothing listens on
/// it, and `TimedOut` if the answer is late.
pub(super) fn ask(path: &Path, request: &str, timeout: Duration) -> io::Result<Option<Vec<u8>>> {
    let until = Instant::now() + timeout;
    let mut stream = match connect_nonblocking(path) {
        Ok(stream) => stream,
        Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    stream.set_write_timeout(Some(timeout))?;
    stream.write_all(request.as_bytes()).map_err(as_timeout)?;

    read_object(&mut stream, until).map(Some)
}

/// Reads up to the end of the first JSON object.
fn read_object(stream: &mut UnixStream, until: Instant) -> io::Result<Vec<u8>> {
    let mut answer = Vec::new();
    let mut end = ObjectEnd::default();
    let mut chunk = [0; CHUNK_BYTES];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(left))?;

        let read = match stream.read(&mut chunk) {
            Ok(0) => {
                return Err(io::Error::other(
                    "it closed the connection before the answer was complete",
                ));
            }
            Ok(read) => chunk.get(..read).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(as_timeout(error)),
        };

        if let Some(length) = end.find_in(read) {
            answer.extend(read.iter().take(length));
            return Ok(answer);
        }

        answer.extend_from_slice(read);
        if answer.len() > MAX_ANSWER_BYTES {
            let why = format!("its answer is larger than {} MiB", MAX_ANSWER_BYTES >> 20);
            return Err(io::Error::other(why));
        }
    }
}

/// Connects without blocking. A blocking connect never returns if the daemon is stalled and its
/// backlog is full.
fn connect_nonblocking(path: &Path) -> nix::Result<UnixStream> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Unix, SockType::Stream, flags, None)?;
    connect(socket.as_raw_fd(), &UnixAddr::new(path)?)?;
    let stream = UnixStream::from(socket);
    stream.set_nonblocking(false).map_err(|_| Errno::last())?;
    Ok(stream)
}

/// Maps `WouldBlock`, which is how a socket reports a timeout, to `TimedOut`.
fn as_timeout(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => error,
    }
}

/// Finds the ends of JSON objects in a stream of chunks.
#[derive(Debug, Default)]
pub(crate) struct ObjectEnd {
    depth: usize,
    quoted: bool,
    escaped: bool,
}

impl ObjectEnd {
    /// Returns the offset just past the first object that ends in `chunk`, if any.
    pub(crate) fn find_in(&mut self, chunk: &[u8]) -> Option<usize> {
        for (at, byte) in chunk.iter().enumerate() {
            match byte {
                _ if self.escaped => self.escaped = false,
                b'\\' => self.escaped = self.quoted,
                b'"' => self.quoted = !self.quoted,
                b'{' | b'[' if !self.quoted => self.depth += 1,
                b'}' | b']' if !self.quoted => {
                    self.depth = self.depth.saturating_sub(1);
                    if self.depth == 0 {
                        return Some(at + 1);
                    }
                }
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;
    use std::thread;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn object_end_ignores_braces_in_strings() {
        let answer = br#"{"result":"a } \" ] {","error":null}"#;
        for cut in 0..answer.len() {
            let mut end = ObjectEnd::default();
            let (first, second) = answer.split_at(cut);
            assert_eq!(end.find_in(first), None);
            let with_trailer = [second, b"{\"method\":1}"].concat();
            assert_eq!(end.find_in(&with_trailer), Some(second.len()));
        }
    }

    #[test]
    fn request_gives_none_without_socket_and_error_without_answer() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db.sock");
        assert!(ask(&path, "{}", MINUTE).unwrap().is_none());

        let listener = UnixListener::bind(&path).unwrap();
        // Nothing accepts the connection, so it stays in the backlog and the request times out.
        let late = ask(&path, "{}", Duration::from_millis(50)).unwrap_err();
        assert_eq!(late.kind(), io::ErrorKind::TimedOut);

        thread::scope(|scope| {
            scope.spawn(|| {
                // The first client in the backlog has already disconnected.
                drop(listener.accept());
                let (mut peer, _) = listener.accept().unwrap();
                let mut request = [0; 2];
                peer.read_exact(&mut request).unwrap();
                peer.write_all(b"{\"id\":0} {\"more\"").unwrap();
            });
            assert_eq!(ask(&path, "{}", MINUTE).unwrap().unwrap(), b"{\"id\":0}");
        });

        drop(listener);
        let dead = ask(&path, "{}", MINUTE).unwrap_err().kind();
        // A process just forked by another test holds the listener until it calls exec. In that
        // case the connection is reset.
        let kinds = [
            io::ErrorKind::ConnectionRefused,
            io::ErrorKind::ConnectionReset,
        ];
        assert!(kinds.contains(&dead), "{dead}");
    }
}
