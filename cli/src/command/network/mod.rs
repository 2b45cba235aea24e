//! `quorate network`: each network, and how each node is attached to it.

mod filter;
mod path;
mod test;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use proto::v1::{self, ThingKind};
use views::Symbol;
use views::layout::item::Item;
use views::layout::network;

use crate::client::{Client, ClientArgs, ClientError, ClusterArg, QueryClient};
use crate::render::answer::OutputArgs;
use crate::render::table::{render_line, render_table};
use crate::render::{answer, terminal};

/// Show ports, bonds, MTUs and VLANs, or trace a path
///
/// Nodes that are set up alike share one row, and `*` marks a value that differs from the other nodes. Further
/// tables show on which nodes each guest VLAN works, the loss, latency and packet size that the echo tests
/// measure, and the ports' errors. The exit code says only if the collector answered.
///
/// With two names or a guest, shows each hop, the smallest MTU, and what is redundant or broken. No packet is sent.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  quorate network
  quorate network pve-03
  quorate network pve-01 pve-03
  quorate network vm:102
  quorate network vm:102 nas
  quorate network test
  quorate network --json | jq '.networks[] | {name, state}'

Exit codes:
   0  the collector answered
   3  no answer: no operator's file, no collector that answers, an unknown
      cluster or thing
  64  wrong usage"
)]
#[command(mut_arg("json", |arg| arg.global(true)))]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<NetworkCommand>,
    /// Only the networks of this node, switch, port, VLAN, storage or corosync link. For a guest, its storages and networks
    #[arg(value_name = "THING")]
    target: Option<String>,
    /// Trace the path to this node or storage
    #[arg(value_name = "THING")]
    to: Option<String>,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, clap::Subcommand)]
enum NetworkCommand {
    Test(test::Args),
}

pub(crate) fn run(args: &Args) -> ExitCode {
    match &args.what {
        Some(NetworkCommand::Test(options)) => {
            let answer = test::run_tests(options, args);
            answer::print_verdict_or_error(answer, args.output.json)
        }
        None => answer::print(fetch_and_render(args), args.output.json),
    }
}

fn fetch_and_render(args: &Args) -> Result<String, ClientError> {
    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
    let mut request = v1::GetNetworkRequest {
        cluster: args.cluster.name.clone(),
        node: String::new(),
    };

    let mut only = None;
    if let Some(name) = &args.target {
        let mut kinds = vec![ThingKind::Node, ThingKind::Guest];
        if args.to.is_none() {
            kinds.extend(filter::KINDS);
        }

        let target = client.resolve(name, &kinds)?;
        match target.kind() {
            ThingKind::Node if args.to.is_none() => request.node = target.id,
            ThingKind::Node | ThingKind::Guest => {
                return path::fetch_and_render(args, &client, &target);
            }
            _ => only = Some(target),
        }
    }

    let mut network = client.call(QueryClient::get_network, &request)?;
    if let Some(target) = only {
        filter::narrow_to_target(&mut network, &target);
        if network.networks.is_empty() && !args.output.json {
            let words = format!(
                "No network lists {}. `quorate network NODE` shows all ports, and `quorate network NODE STORAGE` a storage's path.",
                target.label
            );
            return Ok(render_line(&Item::plain(words), "", terminal::width()));
        }
    }

    let width = Some(terminal::table_width());
    Ok(args
        .output
        .format(&network, || render_networks(&network, width)))
}

fn render_networks(network: &v1::GetNetworkResponse, width: Option<usize>) -> String {
    let mut text = render_line(&network::summary(network), "", width);
    for node in network.nodes.iter().filter(|node| !node.is_current) {
        let shown = node.last_read_unix_ms.map_or_else(String::new, |at| {
            format!("; its rows are from {}", terminal::exact_time(at))
        });
        let words = format!("{} does not report its network{shown}", node.node);
        text += &render_line(&Item::marked(words, Some(Symbol::Unknown)), "", width);
    }

    let tables = network::networks(network);
    for shown in tables.iter().chain(&network::guest_vlans(network)) {
        text += &render_table(shown, width);
    }
    if let [node] = network.nodes.as_slice()
        && let Some(unused) = network::unused_ports(node)
    {
        text += &render_table(&unused, width);
    }
    if tables
        .iter()
        .any(views::layout::table::Table::has_differences)
    {
        text += "\n* differs from the other nodes\n";
    }

    let mut figures = network::echo_test_tables(&network.measured, network.nodes.len() == 1);
    figures.extend(network::error_counters(network));
    for shown in &figures {
        text += &render_table(shown, width);
    }
    text
}
