//! `quorate what-if`: simulates a failure.

use std::fmt::Write as _;
use std::process::ExitCode;

use proto::v1;
use proto::v1::failure::Part;

use crate::client::{Client, ClientArgs, ClientError, ClusterArg};
use crate::command::rank;
use crate::{answer, terminal};

/// Simulate a failure: what happens to guests, networks and quorum
///
/// Starts from the cluster as it is now, and touches nothing. Everything you name fails at once. Without options,
/// shows the current state. The exit code says only if the simulation ran.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate what-if --down pve-03
  quorate what-if --switch sw-a --mute
  quorate what-if --nic pve-03/eno1,pve-04/eno1 --json

Below the outcome, `-` marks a consequence and `?` marks missing information.

Exit codes:
   0  the failure was simulated
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster or thing, or facts are missing
  64  wrong usage")]
pub(crate) struct Args {
    /// Nodes that crash or lose power
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    down: Vec<String>,
    /// A switch, by its name or its chassis id
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    switch: Vec<String>,
    /// All switches with this LACP system id, such as both halves of an MLAG pair
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    lacp_system: Vec<String>,
    /// The link between two switches
    #[arg(long, value_name = "ID/ID", value_delimiter = ',', value_parser = switch_link)]
    switch_link: Vec<v1::SwitchLink>,
    /// A port, bond, bridge or VLAN interface that loses its carrier
    #[arg(long, value_name = "NODE/IFACE", value_delimiter = ',', value_parser = interface)]
    nic: Vec<v1::NodeInterface>,
    /// A corosync network: link N of all nodes
    #[arg(long, value_name = "LINK", value_delimiter = ',')]
    network: Vec<u32>,
    /// A VLAN that is gone everywhere
    #[arg(long, value_name = "VLAN", value_delimiter = ',')]
    vlan: Vec<u32>,
    /// A storage that all nodes lose
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    storage: Vec<String>,
    /// The qdevice
    #[arg(long)]
    qdevice: bool,
    /// All unknown switches at once
    #[arg(long)]
    unknown_switches: bool,
    /// The switches and interfaces hang: links stay up, but no traffic passes
    #[arg(long)]
    mute: bool,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

fn interface(text: &str) -> Result<v1::NodeInterface, &'static str> {
    v1::NodeInterface::parse(text).ok_or("an interface is NODE/IFACE, as in pve-03/eno1")
}

fn switch_link(text: &str) -> Result<v1::SwitchLink, &'static str> {
    v1::SwitchLink::parse(text).ok_or("a link between switches is ID/ID, as in sw-a/sw-b")
}

pub(crate) fn run(args: &Args) -> ExitCode {
    answer::give(ask(args), args.json)
}

fn ask(args: &Args) -> Result<String, ClientError> {
    let request = v1::WhatIfRequest {
        cluster: args.cluster.name.clone(),
        failures: failures(args),
    };
    let simulation = Client::new(&args.client_args)?.what_if(&request)?;
    Ok(if args.json {
        answer::to_line(&simulation)
    } else {
        render(&simulation, terminal::width())
    })
}

fn failures(args: &Args) -> Vec<v1::Failure> {
    let failure = |part, can_be_mute: bool| v1::Failure {
        part: Some(part),
        is_mute: can_be_mute && args.mute,
    };
    let mut all = Vec::new();
    let nodes = args.down.iter().cloned().map(Part::Node);
    all.extend(nodes.map(|part| failure(part, false)));
    let switches = args.switch.iter().cloned().map(Part::Switch);
    all.extend(switches.map(|part| failure(part, true)));
    let systems = args.lacp_system.iter().cloned().map(Part::LacpSystem);
    all.extend(systems.map(|part| failure(part, true)));
    let links = args.switch_link.iter().cloned().map(Part::SwitchLink);
    all.extend(links.map(|part| failure(part, false)));
    let nics = args.nic.iter().cloned().map(Part::Interface);
    all.extend(nics.map(|part| failure(part, true)));
    let networks = args.network.iter().copied().map(Part::Network);
    all.extend(networks.map(|part| failure(part, false)));
    let vlans = args.vlan.iter().copied().map(Part::Vlan);
    all.extend(vlans.map(|part| failure(part, false)));
    let storages = args.storage.iter().cloned().map(Part::Storage);
    all.extend(storages.map(|part| failure(part, false)));
    if args.qdevice {
        all.push(failure(Part::Qdevice(v1::Absent {}), false));
    }
    if args.unknown_switches {
        all.push(failure(Part::UnknownSwitches(v1::Absent {}), true));
    }
    all
}

fn render(simulation: &v1::WhatIfResponse, width: Option<usize>) -> String {
    let style = rank::style(simulation.worst());
    let mut text = terminal::wrap(
        &format!("Simulation: {}", terminal::foreign(&simulation.premise)),
        2,
        width,
    );
    let result = format!(
        "Result: {}",
        simulation.rank().label_with_worst(simulation.worst())
    );
    let _ = writeln!(
        text,
        "{style}{}{style:#}",
        terminal::wrap(&result, 2, width).trim_end()
    );
    for line in &simulation.explanation {
        text.push_str(&terminal::wrap(
            &format!("  - {}", terminal::foreign(line)),
            4,
            width,
        ));
    }
    for line in &simulation.unknowns {
        text.push_str(&terminal::wrap(
            &format!("  ? {}", terminal::foreign(line)),
            4,
            width,
        ));
    }
    text + &rank::not_checked(&simulation.not_checked, width)
}
