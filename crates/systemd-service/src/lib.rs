//! Integration with systemd: readiness, status and watchdog notifications (sd_notify(3),
//! sd_watchdog_enabled(3)), and log level prefixes for the journal (sd-daemon(3), `JOURNAL_STREAM`
//! in systemd.exec(5)).
//!
//! The sd-notify crate is not used because it blocks when systemd does not read, and a stalled PID
//! 1 must not stop the monitoring. Nothing here blocks. A notification that systemd does not accept
//! is dropped, and the next one replaces it.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

const SOCKET: &str = "NOTIFY_SOCKET";
const WATCHDOG: &str = "WATCHDOG_USEC";
const WATCHDOG_PID: &str = "WATCHDOG_PID";
const JOURNAL: &str = "JOURNAL_STREAM";
/// Number of watchdog pings sent per watchdog timeout. With three, two may be late.
const PINGS_PER_TIMEOUT: u32 = 3;

/// Sends notifications to systemd. Does nothing if systemd did not start the program.
#[derive(Debug)]
pub struct Systemd {
    socket: Option<(UnixDatagram, SocketAddr)>,
    watchdog: Option<Duration>,
}

impl Systemd {
    /// Creates a notifier from the environment variables that systemd sets.
    #[must_use]
    pub fn from_env() -> Self {
        Self {
            socket: notify_socket(),
            watchdog: watchdog_timeout(),
        }
    }

    /// Returns whether systemd provided a notification socket.
    #[must_use]
    pub fn is_available(&self) -> bool {
        self.socket.is_some()
    }

    /// Returns the interval for calling [`Self::ping_watchdog`], or `None` if the watchdog is off.
    #[must_use]
    pub fn watchdog_interval(&self) -> Option<Duration> {
        self.watchdog.map(|timeout| timeout / PINGS_PER_TIMEOUT)
    }

    /// Reports that startup or a reload has finished.
    pub fn ready(&self, status: &str) {
        self.send(&format!("READY=1\n{}", status_line(status)));
    }

    /// Sets the one-sentence status that `systemctl status` shows.
    pub fn status(&self, status: &str) {
        self.send(&status_line(status));
    }

    /// Pings the watchdog. Call this only from the main work loop, so that the pings stop if it
    /// stalls.
    pub fn ping_watchdog(&self) {
        self.send("WATCHDOG=1\n");
    }

    /// Reports the start of a reload. Call [`Self::ready`] afterwards.
    pub fn reloading(&self, status: &str) {
        // Since version 253, systemd needs a timestamp to distinguish this reload from earlier
        // ones.
        let timestamp = match clock_gettime(ClockId::CLOCK_MONOTONIC) {
            Ok(now) => {
                let usec = i128::from(now.tv_sec()) * 1_000_000 + i128::from(now.tv_nsec()) / 1_000;
                format!("MONOTONIC_USEC={usec}\n")
            }
            Err(_) => String::new(),
        };
        self.send(&format!("RELOADING=1\n{timestamp}{}", status_line(status)));
    }

    /// Reports that the program is shutting down on request.
    pub fn stopping(&self, status: &str) {
        self.send(&format!("STOPPING=1\n{}", status_line(status)));
    }

    fn send(&self, message: &str) {
        if let Some((socket, address)) = &self.socket {
            // If systemd is not listening, there is nowhere to report the error.
            let _ = socket.send_to_addr(message.as_bytes(), address);
        }
    }
}

/// Returns a socket, and the address at which systemd expects notifications.
fn notify_socket() -> Option<(UnixDatagram, SocketAddr)> {
    let address = parse_address(&env::var_os(SOCKET)?)?;
    Some((nonblocking_socket().ok()?, address))
}

/// Returns the watchdog's timeout, unless it is off or watches another process.
fn watchdog_timeout() -> Option<Duration> {
    if env_number(WATCHDOG_PID).is_some_and(|pid| pid != u64::from(process::id())) {
        return None;
    }

    let usec = env_number(WATCHDOG)?;
    (usec > 0).then_some(Duration::from_micros(usec))
}

fn env_number(name: &str) -> Option<u64> {
    env::var(name).ok()?.parse().ok()
}

fn nonblocking_socket() -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Parses a socket path, or an abstract socket name that starts with `@`.
fn parse_address(text: &OsStr) -> Option<SocketAddr> {
    match text.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(text),
    }
    .ok()
}

fn status_line(sentence: &str) -> String {
    format!("STATUS={}\n", sentence.replace('\n', " "))
}

/// A log level, numbered as in syslog(3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Error = 3,
    Warning = 4,
    Info = 6,
}

/// Whether standard error is connected to the journal.
#[must_use]
pub fn is_journal() -> bool {
    let Some(stream) = env::var_os(JOURNAL) else {
        return false;
    };
    let Ok(stderr) = io::stderr().as_fd().try_clone_to_owned() else {
        return false;
    };
    let Ok(metadata) = File::from(stderr).metadata() else {
        return false;
    };

    // Processes with a redirected stderr inherit the variable too, so compare device and inode.
    let identity = format!("{}:{}", metadata.dev(), metadata.ino());
    stream.to_str() == Some(identity.as_str())
}

/// Prefixes the line with its level if standard error is the journal.
#[must_use]
pub fn for_journal(level: Level, line: String) -> String {
    if is_journal() {
        with_level(level, &line)
    } else {
        line
    }
}

/// Prefixes every line with the level, in the journal's format.
#[must_use]
pub fn with_level(level: Level, text: &str) -> String {
    let mark = format!("<{}>", level as u8);
    let lines: Vec<String> = text.lines().map(|line| format!("{mark}{line}")).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_socket_paths_and_abstract_names() {
        let path = parse_address(OsStr::new("/run/systemd/notify")).unwrap();
        assert_eq!(path.as_pathname().unwrap(), "/run/systemd/notify");
        let name = parse_address(OsStr::new("@quorate/notify")).unwrap();
        assert_eq!(name.as_abstract_name(), Some(&b"quorate/notify"[..]));
        assert!(parse_address(OsStr::new(&"x".repeat(200))).is_none());
    }

    #[test]
    fn notifications_never_block() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let silent = UnixDatagram::bind(&path).unwrap();
        let systemd = Systemd {
            socket: Some((
                nonblocking_socket().unwrap(),
                SocketAddr::from_pathname(&path).unwrap(),
            )),
            watchdog: None,
        };
        systemd.status("the first\nof many");
        // Send more messages than any socket queue holds.
        for _ in 0..10_000 {
            systemd.ping_watchdog();
        }
        let mut first = [0; 100];
        let length = silent.recv(&mut first).unwrap();
        assert_eq!(&first[..length], b"STATUS=the first of many\n");
    }

    #[test]
    fn every_line_is_prefixed_with_the_log_level() {
        assert_eq!(with_level(Level::Warning, "a\nb"), "<4>a\n<4>b");
        assert_eq!(with_level(Level::Error, "a"), "<3>a");
    }
}
