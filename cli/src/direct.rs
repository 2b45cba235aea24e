//! Reads nodes without a collector: this node, the others over ssh, or captured trees.
//!
//! Facts always come from `quorate-agent`, because only that program links corosync's libraries.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use facts::journal::{boot_end, boots};
use facts::name::{BadName, NodeName};
use facts::parse::journal;
use facts::report::NodeReport;
use facts::shell;
use facts::text::{error_chain, escape_unprintable};
use health::cluster::{Cluster, NodeFacts, Now};
use health::topology::Site;
use jiff::Timestamp;
use judge::report::doctor::{Background, Diagnosis, Restart, UnreadNode};
use judge::scene::{Scene, Thresholds};
use proto::v1;

use crate::client::own_node::{self, OwnNodeError};
use crate::ssh::{self, Node, Shell, SshError};

const AGENT: &str = "quorate-agent";
/// The time limit for a snapshot. The agent itself waits 20 s for each service that hangs.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(90);
const RESTART_TIMEOUT: Duration = Duration::from_secs(15);
/// The value used as the current monotonic time. It is arbitrary, because only differences matter.
const MONO_MS: u64 = 1 << 52;

/// Runs the program of `$size` bytes that arrives on standard input. Its file loses its name while
/// it is still empty, so nothing stays if the connection breaks. `-x` fails on a `noexec` mount.
/// Zeros test for space first, because the input can be read only once.
const RUN_SENT_AGENT: &str = r#"ulimit -c 0
for dir in /dev/shm /tmp /var/tmp /root; do
  file=$(mktemp -p "$dir" 2>/dev/null) || continue
  exec 3>"$file" 4<"$file"
  rm -f "$file"
  chmod 700 /proc/self/fd/4 && [ -x /proc/self/fd/4 ] || continue
  head -c "$size" /dev/zero >/proc/self/fd/4 || continue
  cat >&3 || exit
  exec timeout -s KILL 90 /proc/self/fd/4 snapshot --json 3>&-
done
echo "/dev/shm, /tmp, /var/tmp and /root are full, read-only or noexec: free some space in one" >&2
exit 1"#;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectError {
    #[error(
        "this machine is not a Proxmox VE node: it has no /etc/pve. Run this on a node, or examine captured nodes \
         with `quorate doctor --root DIR`"
    )]
    NoNode,
    #[error("only root can read a node")]
    NotRoot,
    #[error("cannot find {AGENT} next to this program or in /usr/bin: unpack the whole archive")]
    NoAgent,
    #[error("cannot read {}", path.display())]
    ReadAgent { path: PathBuf, source: io::Error },
    #[error("{AGENT} failed: {0}")]
    AgentFailed(String),
    #[error("cannot tell which node {} is: name the directory after it", root.display())]
    Unnamed { root: PathBuf, source: BadName },
    #[error("two directories are captures of {0}")]
    CapturedTwice(NodeName),
    #[error(transparent)]
    OwnNode(#[from] OwnNodeError),
    #[error(transparent)]
    Ssh(#[from] SshError),
}

/// The facts of the nodes that were read.
#[derive(Debug)]
pub(crate) struct Survey {
    cluster: Cluster,
    now: Now,
    background: Background,
    // Configured thresholds and switches are known only to a collector, so these are the defaults.
    thresholds: Thresholds,
    site: Site,
}

/// One node's answer.
struct Visit {
    report: NodeReport,
    /// How far its clock is at least ahead of ours.
    skew_ms: Option<i64>,
    restart: Option<Restart>,
}

impl Survey {
    fn empty_at(time: Timestamp) -> Self {
        Self {
            cluster: Cluster::default(),
            now: Now {
                mono_ms: MONO_MS,
                unix_ms: time.as_millisecond(),
            },
            background: Background::default(),
            thresholds: Thresholds::default(),
            site: Site::default(),
        }
    }

    /// Reads this node from its running agent, or takes a snapshot if none runs.
    pub(crate) fn of_own_node() -> Result<Self, DirectError> {
        let name = own_node::node_name()?;
        let running = own_node::fetch_report();
        let is_stopped = running.as_ref().is_err_and(OwnNodeError::is_stopped);
        let report = if is_stopped && is_node() {
            require_root()?;
            take_snapshot(&Shell::Local, &own_agent_script(None)?, &[])?
        } else {
            running?
        };

        let mut survey = Self::empty_at(Timestamp::now());
        survey.cluster = Cluster::of_one(&name, &report, survey.now);
        survey.background.is_local = true;
        Ok(survey)
    }

    /// Reads all nodes of this node's cluster at the same time.
    pub(crate) fn of_cluster() -> Result<Self, DirectError> {
        if !is_node() {
            return Err(DirectError::NoNode);
        }
        require_root()?;

        let (nodes, path) = (ssh::cluster_nodes()?, agent_path()?);
        let agent =
            std::fs::read(&path).map_err(|source| DirectError::ReadAgent { path, source })?;
        let visits = ssh::in_parallel(&nodes, |node| read_node(node, &agent));

        let mut survey = Self::empty_at(Timestamp::now());
        let mut unexplained = Vec::new();
        for (node, visit) in nodes.iter().zip(visits) {
            match visit {
                Ok(visit) => {
                    if visit.restart.is_none() {
                        unexplained.push(&node.name);
                    }
                    survey.add_node(&node.name, visit);
                }
                Err(error) => survey.background.unread.push(unread_node(node, &error)),
            }
        }

        if !unexplained.is_empty() {
            let nodes = facts::name::list::listed(unexplained);
            let note = format!("the last restart of {nodes} (not found in the journal)");
            survey.background.not_checked.push(note);
        }
        Ok(survey)
    }

    /// Reads trees that `quorate-agent capture` wrote, as of the time of the newest.
    pub(crate) fn of_captures(roots: &[PathBuf]) -> Result<Self, DirectError> {
        let mut reports = Vec::new();
        for root in roots {
            let script = own_agent_script(Some(root))?;
            reports.push(take_snapshot(&Shell::Local, &script, &[])?);
        }

        let newest = reports.iter().flat_map(fact_timestamps).max();
        let mut survey = Self::empty_at(newest.unwrap_or_else(Timestamp::now));
        for (root, report) in roots.iter().zip(reports) {
            let name = captured_node_name(root, &report)?;
            if survey.cluster.nodes.contains_key(&name) {
                return Err(DirectError::CapturedTwice(name));
            }
            let visit = Visit {
                report,
                skew_ms: None,
                restart: None,
            };
            survey.add_node(&name, visit);
        }

        let note = "restarts, and whatever the captures lack".to_owned();
        survey.background.not_checked.push(note);
        Ok(survey)
    }

    fn add_node(&mut self, name: &NodeName, visit: Visit) {
        let facts = NodeFacts::of_snapshot(&visit.report, visit.skew_ms, self.now);
        self.cluster.apply(name, facts, self.now);
        self.cluster.restore_last_working(name, &visit.report);
        self.background.restarts.extend(visit.restart);
    }

    pub(crate) fn scene(&self) -> Scene<'_> {
        Scene::new(&self.cluster, self.now, &self.thresholds, &self.site)
    }

    pub(crate) fn diagnose(mut self) -> v1::Diagnosis {
        let background = std::mem::take(&mut self.background);
        let diagnosis = Diagnosis::new(&self.scene(), background);
        views::convert::diagnosis(&self.scene(), &diagnosis)
    }
}

/// Whether this machine has Proxmox VE. It does not touch `/etc/pve` itself, which can hang.
pub(crate) fn is_node() -> bool {
    let entries = std::fs::read_dir("/etc").into_iter().flatten();
    entries.flatten().any(|entry| entry.file_name() == "pve")
}

fn require_root() -> Result<(), DirectError> {
    if !own_node::is_root() {
        return Err(DirectError::NotRoot);
    }
    Ok(())
}

/// Prefers the agent from the same archive or package, whose report this program understands.
fn agent_path() -> Result<PathBuf, DirectError> {
    let beside = std::env::current_exe().map(|own| own.with_file_name(AGENT));
    let mut places = beside
        .into_iter()
        .chain([Path::new("/usr/bin").join(AGENT)]);
    places
        .find(|path| path.is_file())
        .ok_or(DirectError::NoAgent)
}

/// Builds the script that takes a snapshot with the local agent program, of this node or of the
/// capture in `root`.
fn own_agent_script(root: Option<&PathBuf>) -> Result<String, DirectError> {
    let mut command = shell!("exec")
        .exact_arg(&agent_path()?.to_string_lossy())
        .words("snapshot --json");
    if let Some(root) = root {
        command = command.exact_arg(&format!("--root={}", root.display()));
    }
    Ok(command.to_string())
}

/// Builds the script that receives the program `agent` on standard input, and takes a snapshot with
/// it.
fn sent_agent_script(agent: &[u8]) -> String {
    format!("size={}\n{RUN_SENT_AGENT}", agent.len())
}

/// Runs a snapshot script, and parses the report on the last line of its output.
fn take_snapshot(shell: &Shell, script: &str, input: &[u8]) -> Result<NodeReport, DirectError> {
    let output = shell.output(script, input, SNAPSHOT_TIMEOUT)?;
    if output.stdout.is_empty() {
        let errors = String::from_utf8_lossy(&output.stderr);
        let last = errors.trim().lines().next_back();
        let why = last.map_or_else(|| output.status.to_string(), escape_unprintable);
        return Err(DirectError::AgentFailed(why));
    }

    // A login script on the node can print lines of its own first.
    let answer = output.stdout.trim_ascii_end();
    let last = answer.rsplit(|byte| *byte == b'\n').next();
    Ok(own_node::parse_report(last.unwrap_or_default())?)
}

/// Reads a node's report, clock skew and last restart. A remote node runs the program `agent`,
/// which is sent over ssh.
fn read_node(node: &Node, agent: &[u8]) -> Result<Visit, DirectError> {
    let shell = node.connect()?;
    let began = Timestamp::now();
    let report = if node.is_local {
        take_snapshot(&shell, &own_agent_script(None)?, &[])?
    } else {
        take_snapshot(&shell, &sent_agent_script(agent), agent)?
    };
    let skew_ms = least_skew_ms(&fact_timestamps(&report), began, Timestamp::now());
    Ok(Visit {
        report,
        skew_ms,
        restart: last_restart(&shell, &node.name),
    })
}

fn fact_timestamps(report: &NodeReport) -> Vec<Timestamp> {
    let read_states = report.read_states().into_iter();
    read_states
        .filter_map(|(_, read_state)| read_state.at)
        .collect()
}

/// Returns the smallest clock offset that explains a node's `times` between `began` and `ended` on
/// our clock. So a slow connection never looks like a wrong clock.
pub(crate) fn least_skew_ms(
    times: &[Timestamp],
    began: Timestamp,
    ended: Timestamp,
) -> Option<i64> {
    let last_ms = times.iter().max()?.as_millisecond();
    let nearest_ms = last_ms
        .min(ended.as_millisecond())
        .max(began.as_millisecond());
    Some(last_ms - nearest_ms)
}

/// Describes a node that could not be read, with the reason and a remedy.
fn unread_node(node: &Node, error: &DirectError) -> UnreadNode {
    let name = &node.name;
    let remedy = match error {
        DirectError::Ssh(SshError::Failed(_) | SshError::NoAddress) => format!(
            "Check that {name} runs, and try `{}`. After a host key error, run `pvecm updatecerts` \
             there.",
            shell!("ssh root@{}", name)
        ),
        _ => format!("Run `quorate doctor --local` on {name}."),
    };
    UnreadNode {
        name: name.clone(),
        why: error_chain(error),
        remedy,
    }
}

/// Finds the name of a captured node in its member list, in its corosync.conf, or else in the
/// directory's name.
fn captured_node_name(root: &Path, report: &NodeReport) -> Result<NodeName, DirectError> {
    let members = report.members.known();
    if let Some(name) = members.and_then(|members| members.node_name.clone()) {
        return Ok(name);
    }

    let name = name_in_corosync_conf(report).or_else(|| {
        let full = root.canonicalize().ok()?;
        Some(full.file_name()?.to_string_lossy().into_owned())
    });
    NodeName::new(name.unwrap_or_default()).map_err(|source| DirectError::Unnamed {
        root: root.to_owned(),
        source,
    })
}

/// Returns the name that corosync.conf has for the node's own id.
fn name_in_corosync_conf(report: &NodeReport) -> Option<String> {
    let id = report.corosync.known()?.node_id?;
    let conf = report.corosync_conf.known()?.local.as_ref()?;
    let entry = conf.nodes.iter().find(|entry| entry.node_id == Some(id))?;
    entry.name.clone()
}

/// Finds out when the node last booted, and how the boot before ended. It reads only the journal
/// lines around that restart.
fn last_restart(shell: &Shell, node: &NodeName) -> Option<Restart> {
    let all = journalctl_command();
    let script = format!(
        "{all} -b -1 -n 2000; {all} -b | head -n 1000; journalctl -q -o json -b -t systemd-pstore"
    );
    let script = crate::ssh::in_background(&script, RESTART_TIMEOUT);
    let output = shell.output(&script, &[], RESTART_TIMEOUT).ok()?;
    let parsed = journal::parse(&String::from_utf8_lossy(&output.stdout)).ok()?;
    let boots = Vec::from_iter(boots(&parsed.value.events));
    let [.., before, present] = boots[..] else {
        return None;
    };
    Some(Restart {
        node: node.clone(),
        booted: present.first()?.time?,
        ending: boot_end(before, None, present).ending,
    })
}

/// The command that prints the entries of the monitored programs.
fn journalctl_command() -> String {
    let command = "journalctl -o json --no-pager".to_owned();
    journal::programs().fold(command, |command, name| format!("{command} -t {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_outside_the_visit_count_as_skew() {
        let at = |ms| Timestamp::from_millisecond(ms).unwrap();
        let skew = |ms| least_skew_ms(&[at(ms - 10), at(ms)], at(5_000), at(9_000));
        assert_eq!(
            [2_000, 7_000, 12_000].map(skew),
            [Some(-3_000), Some(0), Some(3_000)]
        );
    }

    #[test]
    fn sent_program_runs_without_a_name_on_disk() {
        let program = b"#!/bin/sh\necho \"$1\"; stat -L -c %h /proc/self/fd/4\n";
        let output = Shell::Local.run(&sent_agent_script(program), program, SNAPSHOT_TIMEOUT);
        assert_eq!(output.unwrap(), "snapshot\n0\n");
    }

    #[test]
    fn all_directories_are_tried_if_there_is_no_space() {
        let script = format!("trap '' XFSZ; ulimit -f 0; {}", sent_agent_script(b"x"));
        let output = Shell::Local.run(&script, b"x", SNAPSHOT_TIMEOUT);
        let error = output.unwrap_err().to_string();
        assert!(error.contains("free some space"), "{error}");
    }
}
