//! The agent's helper processes. Each is the agent's own program under another name, and exchanges
//! lines of JSON with the agent on a socket, which is its standard input.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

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

/// Sends a message as one line of JSON.
pub(crate) fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    socket.write_all(&line)
}
