//! Runs scripts as root on a node, or on the collector's machine.

use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use facts::shell;
use serde::de::DeserializeOwned;

use crate::render::terminal;
use crate::ssh::{Shell, SshError};

/// The time limit for everything but apt.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How many lines of a failed script's output are shown.
const SHOWN_LINES: usize = 15;
/// Makes scripts independent of root's environment. dpkg needs the `sbin` directories.
const PRELUDE: &str = "set -eu; umask 022; export LC_ALL=C.UTF-8 PATH=\"$PATH:/usr/sbin:/sbin\"";
const READY: &str = "quorate-ready";

/// An error that ends `quorate install` or `quorate uninstall`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error("this command needs root, on a node of the cluster")]
    NotRoot,
    #[error("name the collector's machine with --collector")]
    NoCollector,
    #[error(transparent)]
    Ssh(#[from] SshError),
    #[error("cannot reach {node} over ssh (to leave it out, add `--skip {node}`)")]
    Unreachable { node: String, source: SshError },
    #[error("cannot skip {node}: it is not another node of this cluster, or it is the collector")]
    CannotSkip { node: String },
    #[error(
        "cannot log in to {login} over ssh. --collector takes a node's name, HOST for root there, or USER@HOST for a user with sudo"
    )]
    Login { login: String },
    #[error("cannot examine {machine}")]
    Survey {
        machine: String,
        source: Box<SetupError>,
    },
    /// A script failed. Holds the end of its error output.
    #[error("{0}")]
    Script(String),
    #[error("cannot understand the answer")]
    Answer(#[source] serde_json::Error),
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(
        "cannot find Quorate's packages: run the `quorate` of the release archive, or name their directory with --packages"
    )]
    NoSource,
    #[error("{} has no {name}: add it, from the same release as the others", dir.display())]
    NoPackage { dir: PathBuf, name: String },
    #[error("{nodes} cannot resolve {address}: give the collector's IP address with --address")]
    Unresolved { nodes: String, address: String },
    #[error(
        "the agent on {nodes} belongs to another collector than {collector}. To replace that one, run `quorate uninstall` first"
    )]
    OtherCollector { nodes: String, collector: String },
    #[error(
        "the collector on {collector} monitors the cluster {cluster}, which may be another one. To keep the collector, leave out --collector. To remove it anyway, run `apt purge quorate-collector` there"
    )]
    OtherCluster { collector: String, cluster: String },
    #[error(
        "cannot tell which clusters {collector} monitors: `quorate-collector list node` fails there"
    )]
    UnknownClusters { collector: String },
    #[error("nothing was changed; --yes goes ahead without the question")]
    Declined,
    #[error(
        "cannot connect to {address}. Open the TCP ports 7460 and 7461 of the collector. If the address is wrong, set `addresses` in its collector.toml and restart it"
    )]
    PortClosed { address: String, source: io::Error },
    #[error("{} must hold one URL that starts with https:// or http://", path.display())]
    BadUrl { path: PathBuf },
    #[error(
        "the agent does not report ({why}). Check that it reaches TCP port 7460 of the collector, and see `journalctl -u quorate-agent` there"
    )]
    Silent { why: String },
    #[error(
        "{machine}: cannot {action}: {why}\n\nStopped there. Fix this and run the same command again; it continues with what is left."
    )]
    Step {
        machine: String,
        action: String,
        why: String,
    },
}

/// A machine on which scripts run as root.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) name: String,
    shell: Shell,
    needs_sudo: bool,
    _connection: Option<SharedConnection>,
}

/// An ssh connection that stays open, so that a password is asked only once and no key has to be
/// installed. It ends with this process, because it reads from a pipe.
#[derive(Debug)]
struct SharedConnection {
    ssh: Child,
    socket: String,
}

impl SharedConnection {
    fn open(user: &str, host: &str) -> Result<Self, SetupError> {
        let socket = format!("/run/quorate-install-{}.ssh", std::process::id());
        let options = ["-oControlMaster=yes", "-oControlPersist=no"];
        let ssh = Command::new("ssh")
            .args(ssh_args(options, &socket, user, host))
            .arg(format!("echo {READY}; exec cat"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|source| SshError::Spawn {
                program: "ssh",
                source,
            })?;

        let mut connection = Self { ssh, socket };
        if !connection.wait_for_login() {
            let login = format!("{user}@{host}");
            return Err(SetupError::Login { login });
        }
        Ok(connection)
    }

    /// Returns `false` if ssh ends without having logged in.
    fn wait_for_login(&mut self) -> bool {
        let Some(output) = self.ssh.stdout.take() else {
            return false;
        };
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        lines.any(|line| line.ends_with(READY))
    }
}

impl Drop for SharedConnection {
    fn drop(&mut self) {
        // Each of these fails only if ssh has already ended.
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
        let _ = std::fs::remove_file(&self.socket);
    }
}

impl Machine {
    pub(super) fn new(name: String, shell: Shell) -> Self {
        Self {
            name,
            shell,
            needs_sudo: false,
            _connection: None,
        }
    }

    /// Logs in to a machine outside the cluster. ssh can ask about the host key and for a password.
    pub(super) fn log_in(user: &str, host: &str) -> Result<Self, SetupError> {
        let connection = SharedConnection::open(user, host)?;

        let options = ["-oControlMaster=no", "-oBatchMode=yes"];
        let shell = Shell::Remote(ssh_args(options, &connection.socket, user, host));
        Ok(Self {
            name: host.to_owned(),
            shell,
            needs_sudo: user != "root",
            _connection: Some(connection),
        })
    }

    /// Runs a script with these positional arguments, and returns its standard output.
    pub(crate) fn run(&self, script: &str, args: &[&str]) -> Result<String, SetupError> {
        self.run_with_input(script, args, &[], None)
    }

    /// Like [`Self::run`], for a script that prints a JSON object.
    pub(crate) fn run_json<T: DeserializeOwned>(
        &self,
        script: &str,
        args: &[&str],
    ) -> Result<T, SetupError> {
        let output = self.run(script, args)?;
        // A login script may have printed a greeting first.
        let object = output.find('{').and_then(|start| output.get(start..));
        serde_json::from_str(object.unwrap_or_default()).map_err(SetupError::Answer)
    }

    /// Like [`Self::run`], with standard input and another time limit. Secrets belong into `input`,
    /// because every user can see the arguments.
    pub(super) fn run_with_input(
        &self,
        script: &str,
        args: &[&str],
        input: &[u8],
        timeout: Option<Duration>,
    ) -> Result<String, SetupError> {
        let mut set = shell!("set --");
        for arg in args {
            set = set.exact_arg(arg);
        }
        let mut script = format!("{PRELUDE}; {set}\n{script}");
        if self.needs_sudo {
            script = shell!("exec sudo -n -H sh -c")
                .exact_arg(&script)
                .to_string();
        }

        let timeout = timeout.unwrap_or(TIMEOUT);
        let output = self.shell.output(&script, input, timeout)?;
        if !output.status.success() {
            return Err(SetupError::Script(describe_failure(&output)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Returns the arguments of an ssh that uses the control socket `socket`.
fn ssh_args(options: [&str; 2], socket: &str, user: &str, host: &str) -> Vec<String> {
    let mut args = vec!["-T", "-oConnectTimeout=10", "-oServerAliveInterval=5"];
    args.extend(options);
    args.extend(["-S", socket, "-l", user, "--", host]);
    args.into_iter().map(str::to_owned).collect()
}

/// Returns the end of a script's error output, or else its exit status.
fn describe_failure(output: &Output) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    let mut lines: Vec<&str> = errors.lines().map(str::trim_end).collect();
    lines.retain(|line| !line.is_empty());

    match lines.as_slice() {
        [] => output.status.to_string(),
        [only] => terminal::escape(only.trim_start_matches("error: ")),
        _ => {
            let mut text = "its output ends with".to_owned();
            for line in lines.iter().skip(lines.len().saturating_sub(SHOWN_LINES)) {
                text += &format!("\n  {}", terminal::escape(line));
            }
            text
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn here() -> Machine {
        Machine::new("here".to_owned(), Shell::Local)
    }

    #[test]
    fn arguments_are_not_interpreted() {
        let output = here().run("printf '<%s>' \"$@\"", &["a b", "", "$(x)'"]);
        assert_eq!(output.unwrap(), "<a b><><$(x)'>");
    }

    #[test]
    fn script_stops_at_its_first_failure_and_shows_the_errors() {
        let script = "echo a >&2; printf 'b\\033\\n' >&2; false; echo c >&2";
        let error = here().run(script, &[]).unwrap_err();
        assert_eq!(error.to_string(), "its output ends with\n  a\n  b\\u{1b}");
    }
}
