//! Three instances of Debian's PostgreSQL for tests: a primary that waits for `ANY 1` of two
//! standbys. Needs root.

use std::io;
use std::process::Command;

const SCRIPT: &str = include_str!("testing.sh");

/// A test cluster of three PostgreSQL instances, numbered from 1. Dropping it destroys them.
#[derive(Debug)]
pub struct PostgresTrio {
    shell: Command,
    dir: String,
    address: String,
}

impl PostgresTrio {
    /// Starts the instances. `shell` must run `sh` on their host. With an empty `address`, they
    /// listen only on Unix sockets.
    pub fn start(shell: Command, address: &str) -> io::Result<Self> {
        let mut trio = Self {
            shell,
            dir: "/var/tmp".to_owned(),
            address: address.to_owned(),
        };
        trio.dir = trio.run("mktemp -d /var/tmp/quorate-postgres.XXXXXX")?;
        trio.run("create")?;
        Ok(trio)
    }

    /// Returns a URL that lists all three instances.
    pub fn url(&self) -> String {
        let host = match self.address.as_str() {
            "" => self.dir.replace('/', "%2F"),
            address => address.to_owned(),
        };
        format!("postgres://quorate@{host}:5441,{host}:5442,{host}:5443/quorate?sslmode=disable")
    }

    /// Runs functions of testing.sh and returns their output.
    pub fn run(&self, line: &str) -> io::Result<String> {
        let script = format!(
            "cd {}; address={}\n{SCRIPT}\n{line}",
            self.dir, self.address
        );
        let output = Command::new(self.shell.get_program())
            .args(self.shell.get_args())
            .args([
                "-c",
                r#"exec setpriv --reuid postgres --regid postgres --clear-groups sh -ec "$0""#,
                &script,
            ])
            .output()?;
        if !output.status.success() {
            return Err(io::Error::other(format!(
                "{line}: {}",
                String::from_utf8_lossy(&output.stderr)
            )));
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

impl Drop for PostgresTrio {
    fn drop(&mut self) {
        // Ignore errors: the instances' container may already be gone.
        let _ = self.run("destroy");
    }
}
