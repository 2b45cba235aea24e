//! Runs commands on the cluster's nodes, over the root ssh that Proxmox VE sets up between them.
//!
//! Host keys are always checked, against the keys that the cluster itself has recorded. No prompt
//! is shown and no `known_hosts` file is written.

use std::io;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;

use facts::corosync::conf::{ConfCopy, CorosyncConf, node_names};
use facts::corosync::members::Members;
use facts::name::NodeName;
use facts::parse;
use facts::shell;
use facts::text::escape_unprintable;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

use crate::client::own_node::{self, OwnNodeError};

const OPTIONS: [&str; 7] = [
    "BatchMode=yes",
    "StrictHostKeyChecking=yes",
    "UpdateHostKeys=no",
    "ConnectTimeout=4",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
    "LogLevel=ERROR",
];
/// The time limit for logging in at one address.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for reading from `/etc/pve`, which hangs when pmxcfs does.
const PMXCFS_TIMEOUT: Duration = Duration::from_secs(3);
/// The limit for each output of a command. The report of a large node has a few MiB.
const MAX_OUTPUT_MIB: u64 = 32;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SshError {
    #[error(transparent)]
    OwnName(#[from] OwnNodeError),
    #[error("cannot read the list of nodes from {}", ConfCopy::Local.path())]
    Nodelist(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot run {program}")]
    Spawn {
        program: &'static str,
        source: io::Error,
    },
    #[error("no answer within {} s", .0.as_secs())]
    Timeout(Duration),
    /// The command or ssh itself failed. Holds the end of its error output.
    #[error("{0}")]
    Failed(String),
    #[error("its address is not known")]
    NoAddress,
    #[error(
        "its answer is larger than {MAX_OUTPUT_MIB} MiB: check what root's login scripts print"
    )]
    TooLarge,
}

/// A node of this machine's cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) name: NodeName,
    /// Whether this is the machine that we run on. It is reached without ssh.
    pub(crate) is_local: bool,
    /// The address that Proxmox VE uses, then those of the corosync links.
    addresses: Vec<String>,
    /// The node's host key in `/etc/pve`. Older versions use ssh's global file instead.
    known_hosts: Option<PathBuf>,
}

/// Returns the cluster's nodes, sorted by name. This machine is always among them, and is the only
/// one if it is in no cluster.
pub(crate) fn cluster_nodes() -> Result<Vec<Node>, SshError> {
    let conf = read_corosync_conf();
    let output = Shell::Local.run("exec cat /etc/pve/.members", &[], PMXCFS_TIMEOUT);
    let pmxcfs_hangs = matches!(output, Err(SshError::Timeout(_)));
    let members = match output {
        Ok(text) => parse::members::parse(&text).ok().map(|parsed| parsed.value),
        Err(_) => None,
    };

    // An unreadable corosync.conf is no error if pmxcfs lists the nodes.
    let has_members = members
        .as_ref()
        .is_some_and(|members| !members.nodes.is_empty());
    let conf = match conf {
        Err(_) if has_members => CorosyncConf::default(),
        conf => conf?,
    };

    let mut nodes = merge_node_lists(&own_node::node_name()?, members.as_ref(), &conf);
    if !pmxcfs_hangs {
        for node in &mut nodes {
            let file = PathBuf::from(format!("/etc/pve/nodes/{}/ssh_known_hosts", node.name));
            if file.is_file() {
                node.known_hosts = Some(file);
            }
        }
    }
    Ok(nodes)
}

/// Reads this node's corosync.conf, which is empty if it is in no cluster.
pub(crate) fn read_corosync_conf() -> Result<CorosyncConf, SshError> {
    match std::fs::read_to_string(ConfCopy::Local.path()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(CorosyncConf::default()),
        Err(error) => Err(SshError::Nodelist(error.into())),
        Ok(text) => parse::corosync_conf::parse(&text)
            .map(|parsed| parsed.value)
            .map_err(|error| SshError::Nodelist(error.into())),
    }
}

/// Merges this node, the members that pmxcfs lists, and corosync's node list into one list with
/// each node's addresses.
fn merge_node_lists(own: &NodeName, members: Option<&Members>, conf: &CorosyncConf) -> Vec<Node> {
    let members = members.map_or(&[][..], |members| &members.nodes);
    let configured = node_names(conf).unwrap_or_default();

    let mut names: Vec<&NodeName> = members.iter().map(|member| &member.name).collect();
    names.extend(&configured);
    names.push(own);
    names.sort();
    names.dedup();

    let mut nodes = Vec::new();
    for name in names {
        let member = members.iter().find(|member| member.name == *name);
        let main_address = member.and_then(|member| member.ip).map(|ip| ip.to_string());

        let mut addresses = Vec::from_iter(main_address.clone());
        if let Some(index) = configured.iter().position(|other| other == name)
            && let Some(entry) = conf.nodes.get(index)
        {
            for address in entry.addresses.values() {
                if main_address.as_ref() != Some(address) {
                    addresses.push(address.clone());
                }
            }
        }

        nodes.push(Node {
            name: name.clone(),
            is_local: name == own,
            addresses,
            known_hosts: None,
        });
    }
    nodes
}

/// Does the work for each node in its own thread. The results are in the order of `nodes`.
pub(crate) fn in_parallel<N: Sync, T: Send>(nodes: &[N], work: impl Fn(&N) -> T + Sync) -> Vec<T> {
    let work = &work;
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for node in nodes {
            threads.push(scope.spawn(move || work(node)));
        }

        let mut results = Vec::new();
        for thread in threads {
            match thread.join() {
                Ok(result) => results.push(result),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        results
    })
}

impl Node {
    /// The address at which the other nodes reach this one, if it is known.
    pub(crate) fn address(&self) -> Option<&str> {
        self.addresses.first().map(String::as_str)
    }

    /// Finds an address at which root can log in. On failure, returns the first address's error.
    pub(crate) fn connect(&self) -> Result<Shell, SshError> {
        if self.is_local {
            return Ok(Shell::Local);
        }

        let mut first_error = None;
        for address in &self.addresses {
            let shell = Shell::Remote(self.ssh_args(address));
            match shell.run("true", &[], LOGIN_TIMEOUT) {
                Ok(_) => return Ok(shell),
                // sshd has answered, and hangs. A login at another address would take one more of its slots.
                Err(error @ SshError::Timeout(_)) => return Err(error),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or(SshError::NoAddress))
    }

    fn ssh_args(&self, address: &str) -> Vec<String> {
        let mut args = Vec::from(["-T", "-e", "none"].map(str::to_owned));
        args.extend(OPTIONS.map(|option| format!("-o{option}")));
        args.push(format!("-oHostKeyAlias={}", self.name));
        if let Some(file) = &self.known_hosts {
            args.push(format!("-oUserKnownHostsFile={}", file.display()));
            args.push("-oGlobalKnownHostsFile=none".to_owned());
        }

        args.extend(["--".to_owned(), format!("root@{address}")]);
        args
    }
}

/// Wraps a script that reads a lot, so that it has a low priority and ends also if ssh is gone.
pub(crate) fn in_background(script: &str, timeout: Duration) -> String {
    format!(
        "timeout {} nice -n 19 ionice -t -c 2 -n 7 {}",
        timeout.as_secs(),
        shell!("sh -c").exact_arg(script)
    )
}

/// A root shell on a node. Every command opens its own connection.
#[derive(Debug, Clone)]
pub(crate) enum Shell {
    Local,
    /// The arguments of `ssh` that precede the command.
    Remote(Vec<String>),
}

impl Shell {
    /// Returns a shell on a node of another cluster, which the user's own ssh settings must know.
    pub(crate) fn by_name(name: &NodeName) -> Self {
        let mut args = vec!["-T".to_owned()];
        args.extend(OPTIONS.map(|option| format!("-o{option}")));
        args.extend(["--".to_owned(), format!("root@{name}")]);
        Self::Remote(args)
    }

    /// Runs the POSIX shell `script` with `input` on its standard input, and returns its standard output.
    /// Fails unless it exits 0.
    pub(crate) fn run(
        &self,
        script: &str,
        input: &[u8],
        timeout: Duration,
    ) -> Result<String, SshError> {
        let output = self.output(script, input, timeout)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }

        let errors = String::from_utf8_lossy(&output.stderr);
        let last = errors.lines().map(str::trim).rfind(|line| !line.is_empty());
        let why = last.map_or_else(|| output.status.to_string(), escape_unprintable);
        Err(SshError::Failed(why))
    }

    /// Like [`Self::run`], but leaves the exit code to the caller. ssh exits 255 if it fails itself.
    ///
    /// A timeout ends the connection. The script can continue to run on the node.
    pub(crate) fn output(
        &self,
        script: &str,
        input: &[u8],
        timeout: Duration,
    ) -> Result<Output, SshError> {
        let (program, args, script) = match self {
            Self::Local => ("sh", &["-c".to_owned()][..], script.to_owned()),
            // Root's login shell need not be a POSIX shell.
            Self::Remote(args) => (
                "ssh",
                &args[..],
                shell!("exec sh -c").exact_arg(script).to_string(),
            ),
        };
        let mut command = tokio::process::Command::new(program);
        command.args(args).arg(script);
        command.stdin(Stdio::piped()).kill_on_drop(true);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());

        let exchange = async {
            let mut child = command.spawn()?;
            let stdin = child.stdin.take();
            let feed = async move {
                if let Some(mut stdin) = stdin {
                    // A script that stops reading explains why through its exit code.
                    let _ = stdin.write_all(input).await;
                }
                Ok(())
            };
            let stdout = read_limited(child.stdout.take());
            let stderr = read_limited(child.stderr.take());
            let ((), stdout, stderr, status) =
                tokio::try_join!(feed, stdout, stderr, child.wait())?;
            Ok(Output {
                status,
                stdout,
                stderr,
            })
        };

        let result = match crate::new_runtime() {
            Ok(runtime) => runtime
                .block_on(async { tokio::time::timeout(timeout, exchange).await })
                .map_err(|_| SshError::Timeout(timeout))?,
            Err(error) => Err(error),
        };
        result.map_err(|source| match source.kind() {
            io::ErrorKind::FileTooLarge => SshError::TooLarge,
            _ => SshError::Spawn { program, source },
        })
    }
}

/// Reads a pipe to its end. Fails with `FileTooLarge` at `MAX_OUTPUT_MIB`.
async fn read_limited(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let Some(pipe) = pipe else {
        return Ok(bytes);
    };

    let mut pipe = pipe.take(MAX_OUTPUT_MIB << 20);
    pipe.read_to_end(&mut bytes).await?;
    if pipe.limit() == 0 {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const AMPLE: Duration = Duration::from_secs(600);

    #[test]
    fn nodes_come_from_pmxcfs_and_from_corosync_conf() {
        let members = r#"{"nodename": "b", "nodelist": {"a": {"id": 1, "ip": "192.0.2.1"}}}"#;
        let members = parse::members::parse(members).unwrap().value;
        let conf = "totem {\nversion: 2\n}\nnodelist {\n\
            node {\nname: c\nring0_addr: 10.0.0.3\n}\n\
            node {\nname: a\nring0_addr: 10.0.0.1\nring1_addr: 192.0.2.1\n}\n}\n";
        let conf = parse::corosync_conf::parse(conf).unwrap().value;
        let nodes = merge_node_lists(&NodeName::new("b").unwrap(), Some(&members), &conf);
        let line = |it: &Node| format!("{} {} {}", it.name, it.is_local, it.addresses.join(","));
        assert_eq!(
            nodes.iter().map(line).collect::<Vec<_>>(),
            ["a false 192.0.2.1,10.0.0.1", "b true ", "c false 10.0.0.3"]
        );
    }

    #[test]
    fn failure_quotes_the_last_error_line() {
        let error = Shell::Local.run("echo a >&2; echo b >&2; exit 1", &[], AMPLE);
        assert_eq!(error.unwrap_err().to_string(), "b");
    }

    #[test]
    fn hanging_script_times_out() {
        let error = Shell::Local.run("exec sleep 600", &[], Duration::from_millis(1));
        assert!(matches!(error, Err(SshError::Timeout(_))));
    }

    #[test]
    fn real_shell_reads_quoted_words_unchanged() {
        for word in [
            "",
            "a b",
            "it's",
            "$(id);`id`",
            "a\\\nb",
            "*",
            "~",
            "#",
            "-n",
        ] {
            let script = shell!("printf %s").exact_arg(word).to_string();
            assert_eq!(Shell::Local.run(&script, &[], AMPLE).unwrap(), word);
        }
    }

    #[test]
    fn endless_answer_is_cut_off() {
        for script in ["exec cat /dev/zero", "exec cat /dev/zero >&2"] {
            let error = Shell::Local.run(script, &[], AMPLE);
            assert!(matches!(error, Err(SshError::TooLarge)));
        }
    }
}
