//! The agent's helper processes. Each is the agent's own program under another name, and exchanges
//! lines of JSON with the agent on a socket, which is its standard input.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Whether this process was started under this name.
pub(crate) fn is_called(name: &str) -> bool {
    std::env::args_os().next().is_some_and(|own| own == name)
}

/// Answers requests until the agent closes the socket.
pub(crate) fn serve<Q: DeserializeOwned, A: Serialize>(
    name: &str,
    mut answer: impl FnMut(Q) -> A,
) -> io::Result<()> {
    // The kernel would call this process "exe". The name is only for `top`.
    let _ = std::fs::write("/proc/self/comm", name);

    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    for line in BufReader::new(&socket).lines() {
        send(&socket, &answer(serde_json::from_str(&line?)?))?;
    }
    Ok(())
}

/// Starts a helper as a child, and returns it with the agent's end of the socket.
pub(crate) fn start(name: &str, args: &[&str]) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    // This path is the running program, also after an upgrade has replaced its file.
    let child = Command::new("/proc/self/exe")
        .arg0(name)
        .args(args)
        .current_dir("/")
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    Ok((child, ours))
}

/// The agent's end of the connection to a helper.
#[derive(Debug)]
pub(crate) struct Connection {
    name: &'static str,
    socket: BufReader<UnixStream>,
}

impl Connection {
    pub(crate) fn new(name: &'static str, socket: UnixStream, limit: Duration) -> io::Result<Self> {
        socket.set_read_timeout(Some(limit))?;
        socket.set_write_timeout(Some(limit))?;
        let socket = BufReader::new(socket);
        Ok(Self { name, socket })
    }

    /// Sends a request, and waits for its answer. Fails with [`io::ErrorKind::WouldBlock`] at the time limit.
    pub(crate) fn ask<A: DeserializeOwned>(&mut self, request: &impl Serialize) -> io::Result<A> {
        send(self.socket.get_ref(), request)?;
        let mut line = String::new();
        if self.socket.read_line(&mut line)? == 0 {
            return Err(io::Error::other(format!("{} has ended", self.name)));
        }
        Ok(serde_json::from_str(&line)?)
    }
}

/// Sends a message as one line of JSON.
fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    socket.write_all(&line)
}
