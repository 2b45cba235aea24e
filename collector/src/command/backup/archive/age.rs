//! Backup encryption with the program `age`, which Debian packages.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The first bytes of a file encrypted by `age`.
pub(super) const MAGIC: &[u8] = b"age-encryption.org/";

/// A running `age` process. Its output is complete only if it exits successfully.
#[derive(Debug)]
pub(super) struct Age(Child);

impl Age {
    /// Returns a pipe whose input is encrypted for `recipient` and written to `to`.
    pub(super) fn encrypt(recipient: &str, to: &File) -> io::Result<(Self, File)> {
        let mut age = Command::new("age");
        age.args(["--encrypt", "--recipient", recipient]);
        let mut child = spawn_age(age.stdin(Stdio::piped()).stdout(to.try_clone()?))?;
        let pipe = child.stdin.take().map(OwnedFd::from);
        Ok((Self(child), pipe.ok_or_else(missing_pipe_error)?.into()))
    }

    /// Returns a pipe that yields `from`, decrypted with the key in the file `identity`.
    pub(super) fn decrypt(identity: &Path, from: File) -> io::Result<(Self, File)> {
        let mut age = Command::new("age");
        age.args(["--decrypt", "--identity"]).arg(identity);
        let mut child = spawn_age(age.stdin(from).stdout(Stdio::piped()))?;
        let pipe = child.stdout.take().map(OwnedFd::from);
        Ok((Self(child), pipe.ok_or_else(missing_pipe_error)?.into()))
    }

    /// Waits for `age` to exit. Close the pipe or read it to the end first.
    pub(super) fn wait(mut self) -> io::Result<()> {
        match self.0.wait()? {
            status if status.success() => Ok(()),
            status => Err(io::Error::other(format!("age failed ({status})"))),
        }
    }
}

fn spawn_age(age: &mut Command) -> io::Result<Child> {
    age.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            io::Error::other("the program `age` is not installed: `apt install age`")
        }
        _ => error,
    })
}

fn missing_pipe_error() -> io::Error {
    io::Error::other("age has no pipe")
}
