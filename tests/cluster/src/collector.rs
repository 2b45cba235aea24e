//! Runs a real collector in its own container on the test cluster's network, with an operator
//! identity to query it.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;
use proto::dial::dial;
use proto::tls;
use proto::v1;
use proto::v1::query_client::QueryClient;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::binary::{collector_binary, terminal_binary};
use crate::cable::in_network_of;
use crate::clock::{TIMEOUT, wait_until};
use crate::disk::Disk;
use crate::program::Program;
use crate::rack::Rack;

const STATION: &str = "collector";
const FLEET_PORT: u16 = 7460;
const ENROLMENT_PORT: u16 = 7461;
/// The path of the operator's identity file in the collector's container.
const OPERATOR: &str = "/var/lib/quorate/operator.json";
const CONFIG: &str = "/etc/quorate/collector.toml";
const STATE: &str = "/var/lib/quorate/collector";
const TOKEN_PREFIX: &str = "quorate1_";

/// A collector process, killed on drop. Its files last as long as the test cluster.
#[derive(Debug)]
pub struct Collector {
    station: &'static str,
    running: Option<Program>,
}

impl Collector {
    /// Creates the collector's container, CA and an operator, and starts it.
    pub fn start(rack: &mut Rack, links: usize) -> Result<Self> {
        rack.add_station(STATION)?;
        Self::begin(STATION, rack, links, &["init"])
    }

    /// Like `start`, with this text as collector.toml.
    pub fn start_configured(rack: &mut Rack, links: usize, toml: &str) -> Result<Self> {
        rack.add_station(STATION)?;
        write_config(rack, STATION, toml)?;
        Self::begin(STATION, rack, links, &["init"])
    }

    /// Like `start`, with the state on a disk of `mib` MiB.
    pub fn start_on_disk(rack: &mut Rack, links: usize, mib: u32) -> Result<(Self, Disk)> {
        rack.add_station(STATION)?;
        let disk = Disk::mount(rack, STATION, STATE, mib)?;
        Ok((Self::begin(STATION, rack, links, &["init"])?, disk))
    }

    /// Starts a second, independent collector in a new container named `station`.
    pub fn start_second(rack: &mut Rack, links: usize, station: &'static str) -> Result<Self> {
        rack.add_station(station)?;
        Self::begin(station, rack, links, &["init"])
    }

    /// Starts another instance (member) of this collector in a new container named `station`. The
    /// collector must use PostgreSQL.
    pub fn add_member(&self, rack: &mut Rack, station: &'static str, toml: &str) -> Result<Self> {
        const FILE: &str = "/var/member.tar";
        rack.add_station(station)?;
        write_config(rack, station, toml)?;
        self.command(
            rack,
            &[
                "add",
                "member",
                station,
                "--address",
                &rack.address(station, 0)?,
                "--out",
                FILE,
            ],
        )?;
        std::fs::copy(rack.path(self.station, FILE)?, rack.path(station, FILE)?)?;
        std::fs::remove_file(rack.path(self.station, FILE)?)?;
        let mut member = Self {
            station,
            running: None,
        };
        member.command(rack, &["restore", FILE, "--member", station])?;
        member.command(rack, &["add", "operator", station, "--out", OPERATOR])?;
        member.run(rack)?;
        Ok(member)
    }

    fn begin(station: &'static str, rack: &Rack, links: usize, init: &[&str]) -> Result<Self> {
        let mut collector = Self {
            station,
            running: None,
        };
        let mut init: Vec<String> = init.iter().map(|word| (*word).to_owned()).collect();
        for link in 0..links {
            init.extend(["--address".to_owned(), rack.address(station, link)?]);
        }
        let init: Vec<&str> = init.iter().map(String::as_str).collect();
        collector.command(rack, &init)?;
        collector.command(rack, &["add", "operator", "anna", "--out", OPERATOR])?;
        collector.run(rack)?;
        Ok(collector)
    }

    /// Replaces the configuration and sends SIGHUP.
    pub fn configure(&self, rack: &Rack, toml: &str) -> Result<()> {
        write_config(rack, self.station, toml)?;
        self.program()?.signal(Signal::SIGHUP)
    }

    /// Returns the host path of a file in the state directory.
    pub fn state(&self, rack: &Rack, file: &str) -> Result<PathBuf> {
        Ok(rack.path(self.station, STATE)?.join(file))
    }

    /// Checks a service through grpc.health.v1, as the operator.
    pub fn is_serving(&self, rack: &Rack, service: &str) -> Result<bool> {
        let request = HealthCheckRequest {
            service: service.to_owned(),
        };
        self.ask(rack, async |channel| {
            let answer = HealthClient::new(channel).check(request).await?;
            Ok(answer.into_inner().status() == ServingStatus::Serving)
        })
    }

    /// Returns the name of the collector's container.
    #[must_use]
    pub fn station(&self) -> &'static str {
        self.station
    }

    /// Returns the running process.
    pub fn program(&self) -> Result<&Program> {
        self.running.as_ref().context("the collector does not run")
    }

    /// Starts the collector and waits until it accepts connections.
    pub fn run(&mut self, rack: &Rack) -> Result<()> {
        self.run_with(rack, &[])
    }

    /// Like `run`, with more variables in the environment, each as `NAME=VALUE`.
    pub fn run_with(&mut self, rack: &Rack, variables: &[&str]) -> Result<()> {
        self.run_through(rack, "env", variables, &collector_binary()?)
    }

    /// Like `run`, with another build of the collector.
    pub fn run_program(&mut self, rack: &Rack, binary: &Path) -> Result<()> {
        self.run_through(rack, "env", &[], binary)
    }

    /// Like `run`, through a program that executes its last arguments.
    fn run_through(
        &mut self,
        rack: &Rack,
        wrapper: &str,
        options: &[&str],
        binary: &Path,
    ) -> Result<()> {
        let binary = binary.to_string_lossy();
        let program = rack.start(
            self.station,
            wrapper,
            &[options, &[&*binary, "run"]].concat(),
        )?;
        self.wait_for_port(rack, FLEET_PORT, &program)?;
        self.running = Some(program);
        Ok(())
    }

    /// Restarts the collector as an ordinary user.
    pub fn restart_unprivileged(&mut self, rack: &Rack) -> Result<()> {
        self.end()?;

        let script = format!("chown -R nobody:nogroup {STATE} && chmod a+rx {STATE}/..");
        output(rack.command(self.station, "sh")?, &["-c", &script])?;
        let user = ["--reuid=nobody", "--regid=nogroup", "--clear-groups"];
        self.run_through(rack, "setpriv", &user, &collector_binary()?)
    }

    /// Kills the collector with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.stop(Signal::SIGKILL)
    }

    /// Stops the collector gracefully.
    pub fn end(&mut self) -> Result<()> {
        self.stop(Signal::SIGTERM)
    }

    /// Waits until the collector exits by itself.
    pub fn wait_for_exit(&mut self) -> Result<()> {
        let program = self.running.take();
        program.context("the collector does not run")?.wait()?;
        Ok(())
    }

    fn stop(&mut self, signal: Signal) -> Result<()> {
        let Some(program) = self.running.take() else {
            bail!("the collector does not run");
        };
        program.signal(signal)?;
        program.wait()?;
        Ok(())
    }

    /// Runs another subcommand in the collector's container and returns its output.
    pub fn command(&self, rack: &Rack, args: &[&str]) -> Result<String> {
        let binary = collector_binary()?;
        let command = rack.command(self.station, &binary.to_string_lossy())?;
        output(command, args)
    }

    /// Creates a join token with these options, and waits until the enrolment listener is open.
    pub fn token(&self, rack: &Rack, options: &[&str]) -> Result<Invitation> {
        let args: Vec<&str> = ["add", "token"].iter().chain(options).copied().collect();
        let output = self.command(rack, &args)?;
        let token = output
            .split(|letter: char| letter.is_whitespace() || letter == '"')
            .find(|word| word.starts_with(TOKEN_PREFIX))
            .with_context(|| format!("there is no token in: {output}"))?;
        self.wait_for_port(rack, ENROLMENT_PORT, self.program()?)?;
        Ok(Invitation {
            enrolment: format!("{}:{ENROLMENT_PORT}", rack.address(self.station, 0)?),
            token: token.to_owned(),
        })
    }

    /// Like `token`, with one token per cluster, separated by commas as `fleet` expects.
    pub fn tokens(&self, rack: &Rack, clusters: usize, options: &[&str]) -> Result<Invitation> {
        let mut invitation = self.token(rack, options)?;
        for _ in 1..clusters {
            invitation.token += ",";
            invitation.token += &self.token(rack, options)?.token;
        }
        Ok(invitation)
    }

    /// Returns the path of the operator's file in the container and on the host.
    pub fn operator(&self, rack: &Rack) -> Result<(&'static str, PathBuf)> {
        Ok((OPERATOR, rack.path(self.station, OPERATOR)?))
    }

    /// Waits until this many agents of the first cluster are connected.
    pub fn wait_for_agents(&self, rack: &Rack, agents: usize) -> Result<()> {
        let mut last = Value::Null;
        let all = wait_until("all agents to connect", TIMEOUT, || {
            last = self.status(rack)?;
            Ok((connected_agents(&last) == agents).then_some(()))
        });
        all.with_context(|| format!("last status: {last:#}"))
    }

    /// Returns the output of `quorate status --json` in the collector's container.
    pub fn status(&self, rack: &Rack) -> Result<Value> {
        let output = self.terminal(rack, &["status", "--json"])?;
        Ok(serde_json::from_str(&output)?)
    }

    /// Runs `quorate ARGS` as the operator in the collector's container, and returns its output.
    pub fn terminal(&self, rack: &Rack, args: &[&str]) -> Result<String> {
        let command = rack.command(self.station, &terminal_binary()?.to_string_lossy())?;
        output(command, &[args, &["--identity", OPERATOR]].concat())
    }

    /// Like `terminal`, but accepts and returns any exit code.
    pub fn cli_output(&self, rack: &Rack, args: &[&str]) -> Result<std::process::Output> {
        let mut command = self.cli_command(rack, args)?;
        command
            .output()
            .context("the terminal's program cannot be run")
    }

    /// Builds the command for `cli_output` without running it.
    pub fn cli_command(&self, rack: &Rack, args: &[&str]) -> Result<Command> {
        let mut command = rack.command(self.station, &terminal_binary()?.to_string_lossy())?;
        command.args(args).env("QUORATE_IDENTITY", OPERATOR);
        Ok(command)
    }

    /// Returns the status of the only cluster, over gRPC.
    pub fn cluster(&self, rack: &Rack, with_closed: bool) -> Result<v1::ClusterStatus> {
        let request = v1::GetStatusRequest {
            cluster: String::new(),
            with_closed_problems: with_closed,
            with_overview: false,
        };
        let clusters = self.ask(rack, async |channel| {
            let answer = QueryClient::new(channel).get_status(request).await?;
            Ok(answer.into_inner().clusters)
        })?;
        clusters
            .into_iter()
            .next()
            .context("the collector knows no cluster")
    }

    /// Asks what would happen if all these failures occurred together.
    pub fn what_if(&self, rack: &Rack, failures: Vec<v1::Failure>) -> Result<v1::WhatIfResponse> {
        let request = v1::WhatIfRequest {
            cluster: String::new(),
            failures,
        };
        self.ask(rack, async |channel| {
            Ok(QueryClient::new(channel)
                .what_if(request)
                .await?
                .into_inner())
        })
    }

    /// All events of a cluster, in the collector's order.
    pub fn events(&self, rack: &Rack, cluster: &str) -> Result<Vec<v1::StoredEvent>> {
        let request = v1::ListEventsRequest {
            cluster: cluster.to_owned(),
            ..Default::default()
        };
        self.ask(rack, async |channel| {
            let mut query = QueryClient::new(channel);
            let mut stream = query.list_events(request).await?.into_inner();
            let mut events = Vec::new();
            while let Some(event) = stream.message().await? {
                events.push(event);
            }
            Ok(events)
        })
    }

    /// Returns the saved problems of a cluster, open and closed. Waits while the ledger is slow or
    /// unread, because the collector then shows problems that are not saved.
    pub fn problems(&self, rack: &Rack, cluster: &str) -> Result<Vec<v1::Problem>> {
        let request = v1::GetStatusRequest {
            cluster: cluster.to_owned(),
            with_closed_problems: true,
            with_overview: false,
        };
        wait_until("the ledger to be written", TIMEOUT, || {
            let request = request.clone();
            let clusters = self.ask(rack, async |channel| {
                let answer = QueryClient::new(channel).get_status(request).await?;
                Ok(answer.into_inner().clusters)
            })?;
            let are_saved = clusters.iter().all(|one| one.ledger_error.is_none());
            let problems = clusters.into_iter().flat_map(|one| one.problems);
            Ok(are_saved.then(|| problems.collect()))
        })
    }

    /// The latest report of a node.
    pub fn report(&self, rack: &Rack, cluster: &str, node: &str) -> Result<Vec<v1::AgedFact>> {
        let request = v1::GetReportRequest {
            cluster: cluster.to_owned(),
            node: node.to_owned(),
        };
        self.ask(rack, async |channel| {
            let mut query = QueryClient::new(channel);
            Ok(query.get_report(request).await?.into_inner().facts)
        })
    }

    /// Makes a gRPC call as the operator, from the collector's container.
    fn ask<T: Send>(
        &self,
        rack: &Rack,
        ask: impl AsyncFnOnce(Channel) -> Result<T> + Send,
    ) -> Result<T> {
        let (_, path) = self.operator(rack)?;
        let file: Value = serde_json::from_slice(&std::fs::read(path)?)?;
        let pem = |field: &str| {
            let text = file.get(field).and_then(Value::as_str);
            text.with_context(|| format!("the operator's file has no {field}"))
        };
        let certificates = |field: &str| -> Result<Vec<CertificateDer<'static>>> {
            let all = CertificateDer::pem_slice_iter(pem(field)?.as_bytes());
            Ok(all.collect::<Result<_, _>>()?)
        };
        let key = PrivateKeyDer::from_pem_slice(pem("key_pem")?.as_bytes())?;
        let trust = certificates("trust_pem")?;
        let config = Arc::new(tls::client(certificates("certificate_pem")?, key, &trust)?);
        let address = format!("{}:{FLEET_PORT}", rack.address(self.station, 0)?);
        in_network_of(rack.init(self.station)?, || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(async {
                let channel = dial(&address, config).await?;
                ask(channel).await
            })
        })
    }

    fn wait_for_port(&self, rack: &Rack, port: u16, program: &Program) -> Result<()> {
        let address = format!("{}:{port}", rack.address(self.station, 0)?);
        let open = wait_until("the collector to listen", TIMEOUT, || {
            in_network_of(rack.init(self.station)?, || {
                Ok(TcpStream::connect(&address).ok().map(drop))
            })
        });
        open.with_context(|| format!("standard error: {}", program.stderr.rest()))
    }
}

/// The address and the token that a node joins with.
#[derive(Debug, Clone)]
pub struct Invitation {
    /// HOST:PORT of the enrolment listener.
    pub enrolment: String,
    pub token: String,
}

/// Counts the connected agents of the first cluster in the output of `quorate status --json`.
pub(crate) fn connected_agents(status: &Value) -> usize {
    let nodes = status
        .pointer("/clusters/0/nodes")
        .and_then(Value::as_array);
    nodes
        .into_iter()
        .flatten()
        .filter(|node| node.get("agent_state").and_then(Value::as_str) == Some("connected"))
        .count()
}

fn output(mut command: Command, args: &[&str]) -> Result<String> {
    let output = command.args(args).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{args:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}

fn write_config(rack: &Rack, station: &str, toml: &str) -> Result<()> {
    for dir in ["/etc/quorate", "/var/lib/quorate"] {
        std::fs::create_dir_all(rack.path(station, dir)?)?;
    }
    std::fs::write(rack.path(station, CONFIG)?, toml)
        .with_context(|| format!("cannot write {CONFIG} of {station}"))
}
