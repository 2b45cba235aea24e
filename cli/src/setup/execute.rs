//! Shows a plan, asks once, and executes its steps until one fails.

use std::io::{self, IsTerminal as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::NodeName;
use facts::text::error_chain;
use proto::v1;
use serde::Deserialize;

use super::machine::{Machine, SetupError};
use super::plan::{Action, CollectorSettings, NameState, Plan};
use super::site::{SHARED_DIR, Site};
use super::source::{SOURCES, read_file};
use crate::client::Client;
use crate::exit;
use crate::render::terminal;

const APT: &str = include_str!("apt.sh");
/// Each join gets a token of its own. That of `init` would keep the port for joining open for a day.
const SET_UP: &str = r#"quorate-collector init --address="$1"
quorate-collector remove token -- "$(quorate-collector list token | awk 'NR == 2 { print $2 }')""#;
const REMOVE_SHARED_DIR: &str =
    r#"rm -rf "$1" || { echo 'Changing /etc/pve needs quorum.' >&2; exit 1; }"#;
/// Includes two minutes for apt's lock, and copying to a slow machine.
const APT_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long the collector has to open its port after it has made a token.
const PORT_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const REPORT_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The options that `install` and `uninstall` share.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Leave out this node, for example because it is off; can be repeated
    #[arg(long, value_name = "NODE", value_parser = |text: &str| NodeName::new(text))]
    pub(crate) skip: Vec<NodeName>,
    /// Show the plan, and change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask
    #[arg(long, short)]
    yes: bool,
}

impl RunArgs {
    /// Whether a person answers questions. `--yes` and a pipe agree only to the plan.
    pub(crate) fn is_interactive(&self) -> bool {
        !self.yes && io::stdin().is_terminal()
    }
}

/// The output of `quorate-collector add token --json`.
#[derive(Deserialize)]
struct Token {
    id: String,
    token: String,
    address: String,
}

/// Executes one plan.
pub(crate) struct Executor<'a> {
    site: &'a Site,
    /// The ids of the tokens that were made, one for each join.
    tokens: Vec<String>,
    /// The cluster's id. Without Proxmox VE, it is known once a node has joined.
    cluster: Option<String>,
}

impl<'a> Executor<'a> {
    pub(crate) fn new(site: &'a Site) -> Self {
        Self {
            site,
            tokens: Vec::new(),
            cluster: site.cluster_id().map(str::to_owned),
        }
    }

    /// Shows the plan and executes it if the admin agrees. Returns `false` after a dry run.
    pub(crate) fn run(mut self, plan: &Plan<'_>, args: &RunArgs) -> Result<bool, SetupError> {
        let is_shown = show_plan(plan);
        if args.dry_run {
            print_line("This was a dry run: nothing was changed.");
            return Ok(false);
        }
        if !(args.yes || is_shown && terminal::confirm("Go ahead?")) {
            return Err(SetupError::Declined);
        }

        let done = self.execute_all(plan);
        self.revoke_tokens();
        done.map(|()| true)
    }

    /// Shows an optional plan, and executes it only if the admin says yes to `question`.
    pub(crate) fn offer(mut self, plan: &Plan<'_>, question: &str) -> Result<bool, SetupError> {
        let is_shown = show_plan(plan);
        if !(is_shown && terminal::confirm(question)) {
            return Ok(false);
        }

        self.execute_all(plan).map(|()| true)
    }

    fn execute_all(&mut self, plan: &Plan<'_>) -> Result<(), SetupError> {
        for (host, actions) in &plan.stages {
            for action in actions {
                print_line(&format!("{}: {action}", host.name()));
                let done = self.execute(&host.machine, action);
                done.map_err(|error| SetupError::Step {
                    machine: host.name().to_owned(),
                    action: action.to_string(),
                    why: error_chain(&error),
                })?;
            }
        }
        Ok(())
    }

    /// Closes the collector's port for joining. A token that cannot be revoked expires in ten minutes.
    fn revoke_tokens(&self) {
        let Some(collector) = self.site.collector_machine() else {
            return;
        };
        for id in &self.tokens {
            let _ = collector.run(r#"quorate-collector remove token -- "$1""#, &[id]);
        }
    }

    fn execute(&mut self, machine: &Machine, action: &Action) -> Result<(), SetupError> {
        let done = match action {
            Action::AddRepository(sources) => {
                let write = r#"cat >"$1.tmp"; mv "$1.tmp" "$1""#;
                machine.run_with_input(write, &[SOURCES], sources, None)
            }
            Action::Install(_, Some(files)) | Action::Upgrade(_, Some(files), _) => {
                install_files(machine, files)
            }
            Action::Install(packages, None) | Action::Upgrade(packages, None, _) => {
                run_apt(machine, &["repository", SOURCES], packages)
            }
            Action::Configure(settings) => configure_collector(machine, settings),
            Action::SetUp { address } => machine.run(SET_UP, &[address]),
            Action::Start => machine.run("systemctl start quorate-collector.service", &[]),
            Action::Join(name) => {
                self.join(machine, *name)?;
                return self.start_agent_and_wait(machine);
            }
            Action::CheckAgent => return self.start_agent_and_wait(machine),
            Action::EnableFrameTests => machine.run("quorate-agent frame-tests enable", &[]),
            Action::Stop => machine.run("systemctl stop quorate-collector.service", &[]),
            Action::StopAgent => machine.run("systemctl stop quorate-agent.service", &[]),
            Action::RemoveSharedDir => machine.run(REMOVE_SHARED_DIR, &[SHARED_DIR]),
            Action::RemoveRepository => machine.run(r#"rm -f "$1""#, &[SOURCES]),
            Action::Purge(packages) => run_apt(machine, &["purge"], packages),
        };
        done.map(drop)
    }

    /// Starts the node's agent, waits until it reports, and remembers the cluster's id.
    fn start_agent_and_wait(&mut self, node: &Machine) -> Result<(), SetupError> {
        node.run("systemctl start quorate-agent.service", &[])?;
        self.cluster = Some(wait_for_report(&node.name)?);
        Ok(())
    }

    /// Enrols the node at the collector with a new token, which is passed on standard input.
    fn join(&mut self, node: &Machine, name: NameState) -> Result<String, SetupError> {
        let Token { token, address, .. } = self.create_token(&node.name, name)?;
        let mut args = vec!["--node", node.name.as_str()];
        if let Some(cluster) = &self.cluster {
            args.extend(["--cluster-id", cluster.as_str()]);
        }
        args.extend(["--", address.as_str()]);

        let join = r#"quorate-agent join --replace "$@""#;
        node.run_with_input(join, &args, format!("{token}\n").as_bytes(), None)
    }

    /// Makes a token for this one join, and waits until the collector's port is open.
    fn create_token(&mut self, node: &str, name: NameState) -> Result<Token, SetupError> {
        let mut args = match name {
            NameState::Free => vec!["--uses", "1"],
            NameState::Taken | NameState::Revoked => vec!["--replace", node],
        };
        if let Some(cluster) = &self.cluster {
            args.extend(["--cluster", cluster.as_str()]);
        }

        let collector = self.site.collector_machine();
        let collector = collector.ok_or(SetupError::NoCollector)?;
        let create = r#"quorate-collector add token --json --for 10m "$@""#;
        let token: Token = collector.run_json(create, &args)?;
        self.tokens.push(token.id.clone());

        retry(PORT_TIMEOUT, || probe_tcp_port(&token.address)).map_err(|source| {
            let address = terminal::escape(&token.address);
            SetupError::PortClosed { address, source }
        })?;
        Ok(token)
    }
}

/// Prints the plan, and returns whether that worked.
fn show_plan(plan: &Plan<'_>) -> bool {
    terminal::print(&(plan.render(terminal::width()) + "\n")).is_ok()
}

fn run_apt(machine: &Machine, mode: &[&str], packages: &[&str]) -> Result<String, SetupError> {
    let args: Vec<&str> = mode.iter().chain(packages).copied().collect();
    machine.run_with_input(APT, &args, &[], Some(APT_TIMEOUT))
}

/// Sends the package files to the machine on standard input, and installs them with apt.
fn install_files(machine: &Machine, files: &[PathBuf]) -> Result<String, SetupError> {
    let (mut input, mut args) = (Vec::new(), vec!["files".to_owned()]);
    for file in files {
        let content = read_file(file)?;
        args.push(content.len().to_string());
        input.extend(content);
    }

    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    machine.run_with_input(APT, &args, &input, Some(APT_TIMEOUT))
}

fn configure_collector(
    machine: &Machine,
    settings: &CollectorSettings,
) -> Result<String, SetupError> {
    let url = settings.heartbeat_url.as_deref().unwrap_or_default();
    let mut input = format!("{url}\n").into_bytes();
    input.extend(settings.config.iter().flatten());

    let mode = if settings.config.is_some() {
        "replace"
    } else {
        "keep"
    };
    machine.run_with_input(include_str!("configure.sh"), &[mode], &input, None)
}

/// Waits until the collector hears from `node`, and returns the cluster's id. Asks through this
/// node's agent, which is the first to join.
fn wait_for_report(node: &str) -> Result<String, SetupError> {
    let client = Client::through_agent();
    let cluster = retry(REPORT_TIMEOUT, || cluster_of_connected_node(&client, node));
    cluster.map_err(|why| SetupError::Silent { why })
}

/// Returns the id of the cluster in which `name` is connected, or the reason why there is none.
fn cluster_of_connected_node(client: &Client, name: &str) -> Result<String, String> {
    let status = client.get_status(&v1::GetStatusRequest::default());
    let status = status.map_err(|error| error_chain(&error))?;

    for cluster in status.clusters.iter().rev() {
        for node in &cluster.nodes {
            if node.node == name && node.agent_state() == v1::AgentState::Connected {
                return Ok(cluster.id.clone());
            }
        }
    }
    Err(format!(
        "not connected after {} s",
        REPORT_TIMEOUT.as_secs()
    ))
}

/// Tries each IP address of `address`. If all fail, returns the last error.
fn probe_tcp_port(address: &str) -> io::Result<()> {
    let mut last_error = io::Error::from(io::ErrorKind::NotFound);
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(_) => return Ok(()),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Repeats `attempt` until it succeeds or `limit` has passed.
fn retry<T, E>(limit: Duration, attempt: impl Fn() -> Result<T, E>) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < limit => sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}

/// Prints a paragraph. The work goes on if nobody reads it.
pub(crate) fn print_line(text: &str) {
    let _ = terminal::print(&terminal::wrap(text, 0, terminal::width()));
}

/// Prints the error, if there is one, and returns the exit code.
pub(crate) fn report_result(result: Result<ExitCode, SetupError>) -> ExitCode {
    result.unwrap_or_else(|error| {
        terminal::print_error(&error_chain(&error));
        ExitCode::from(exit::UNKNOWN)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::ssh::Shell;

    #[test]
    fn heartbeat_url_changes_only_with_a_valid_configuration() {
        for (check, expected) in [("/bin/false", "old\n"), ("/bin/true", "new\n")] {
            let dir = tempfile::tempdir().unwrap();
            let (dir, secret) = (dir.path(), dir.path().join("heartbeat-url"));
            fs::write(&secret, "old\n").unwrap();
            symlink(check, dir.join("quorate-collector")).unwrap();
            let dir = dir.to_str().unwrap();
            let script = include_str!("configure.sh").replace("/etc/quorate", dir);
            let stubs = "chgrp() { :; }; systemctl() { :; }";
            let script = format!("PATH={dir}:$PATH; {stubs}\n{script}");
            let here = Machine::new("here".to_owned(), Shell::Local);
            let result = here.run_with_input(&script, &["keep"], b"new\n", None);
            assert_eq!(result.is_ok(), check == "/bin/true", "{result:?}");
            assert_eq!(fs::read_to_string(secret).unwrap(), expected);
        }
    }
}
