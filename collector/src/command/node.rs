//! `quorate-collector node list|approve|revoke|rename-cluster`.

use facts::name::NodeName;
use facts::text::error_chain;
use jiff::Timestamp;
use model::lease::Lease;

use super::ConfigArg;
use super::table::table;
use crate::exit::{print, print_json};
use crate::identity::node::{KnownNode, NodeStanding};
use crate::identity::revocation::Revocation;
use crate::ledger::LedgerError;
use crate::ledger::current_lease::current_lease;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeCommand {
    List(ListNodes),
    Approve(Approve),
    Revoke(RevokeNode),
    RenameCluster(RenameCluster),
}

/// Lists the nodes, and when their certificates expire
#[derive(Debug, clap::Args)]
pub(crate) struct ListNodes {
    #[command(flatten)]
    place: ConfigArg,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// Revokes a node and its tokens at once; it can join again only after `node approve`
#[derive(Debug, clap::Args)]
pub(crate) struct RevokeNode {
    #[command(flatten)]
    named: NodeArgs,
}

/// Lets a node join that cannot prove its identity; revokes the previous node with that name
#[derive(Debug, clap::Args)]
pub(crate) struct Approve {
    #[command(flatten)]
    named: NodeArgs,
    /// The key that the joining node printed; needed if several machines ask for the name
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
}

/// Renames a cluster; alert routes match the new name
#[derive(Debug, clap::Args)]
pub(crate) struct RenameCluster {
    #[command(flatten)]
    place: ConfigArg,
    /// The cluster's id or current name
    cluster: String,
    /// The new name
    name: String,
}

#[derive(Debug, clap::Args)]
struct NodeArgs {
    #[command(flatten)]
    place: ConfigArg,
    name: String,
    /// The cluster's id or name; needed if several clusters have a node with this name
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
}

pub(crate) fn run(command: &NodeCommand) -> anyhow::Result<()> {
    let now = Timestamp::now();
    match command {
        NodeCommand::List(args) => list(args, now),
        NodeCommand::Revoke(RevokeNode { named }) => {
            let (config, identities) = named.place.open()?;
            let revoked = identities.revoke_node(&named.name, named.cluster.as_deref(), now)?;
            print(revocation_summary(&named.name, &revoked))?;
            let store = identities.membership().map(|(_, store)| &**store);
            let lease = current_lease(&config.state_dir, store, &revoked.cluster.id);
            lease_warning(&named.name, &revoked, lease).map_or(Ok(()), print)
        }
        NodeCommand::RenameCluster(args) => {
            let (_, identities) = args.place.open()?;
            let cluster = identities.rename_cluster(&args.cluster, &args.name, now)?;
            print(format!(
                "the cluster {} is called {} now",
                cluster.id, args.name
            ))
        }
        NodeCommand::Approve(Approve { named, key }) => {
            let (_, identities) = named.place.open()?;
            let cluster = named.cluster.as_deref();
            let approved = identities.approve(&named.name, cluster, key.as_deref(), now)?;
            print(format!(
                "{} can join the cluster {} with the key {}: run `quorate-agent join` there again, or wait a minute where it \
                 joins by itself",
                named.name, approved.cluster.name, approved.key
            ))
        }
    }
}

fn revocation_summary(name: &str, revoked: &Revocation) -> String {
    let mut lines = vec![format!(
        "revoked {name} of the cluster {}; it can join again only after `quorate-collector node approve {name}`",
        revoked.cluster.name
    )];
    let names = |names: &[NodeName]| {
        let names: Vec<&str> = names.iter().map(NodeName::as_str).collect();
        names.join(", ")
    };
    if !revoked.tokens.is_empty() {
        lines.push(format!(
            "Also revoked its tokens: {}. If other nodes still have to join, run `quorate-agent join ... \
             --cluster` on one node",
            revoked.tokens.join(", ")
        ));
    }
    if !revoked.with_it.is_empty() {
        lines.push(format!(
            "Also revoked these nodes, which joined with its tokens and are not in the nodelist: {}",
            names(&revoked.with_it)
        ));
    }
    if !revoked.staying.is_empty() {
        lines.push(format!(
            "Kept these nodes, which joined with its tokens but are in the nodelist: {}. If its key was stolen, \
             check that they are your machines",
            names(&revoked.staying)
        ));
    }
    lines.join("\n")
}

/// Returns a warning if a revoked node is in maintenance, or if that is unknown.
fn lease_warning(
    name: &str,
    revoked: &Revocation,
    lease: Result<Option<Lease>, LedgerError>,
) -> Option<String> {
    let is_revoked = |node: &NodeName| node.as_str() == name || revoked.with_it.contains(node);
    match lease {
        Ok(lease) => {
            let lease = lease.filter(|lease| lease.grant.nodes.iter().any(is_revoked))?;
            Some(format!(
                "Its maintenance still blocks all other maintenance: {}. {}",
                lease.sentence(),
                lease.break_advice()
            ))
        }
        Err(error) => Some(format!(
            "Cannot tell if it is in maintenance ({}): check `quorate maintenance list`",
            error_chain(&error)
        )),
    }
}

fn list(args: &ListNodes, now: Timestamp) -> anyhow::Result<()> {
    let (_, identities) = args.place.open()?;
    let nodes = identities.nodes(now)?;
    if args.json {
        return print_json(&nodes);
    }
    let rows: Vec<[String; 5]> = nodes.into_iter().map(row).collect();
    let heads = ["CLUSTER", "NODE", "STATE", "CERTIFIED UNTIL", "CLUSTER ID"];
    print(table(heads, &rows))
}

fn row(node: KnownNode) -> [String; 5] {
    let standing = match (node.standing, node.certified_until) {
        (NodeStanding::Enrolled, Some(_)) => "enrolled",
        (NodeStanding::Enrolled, None) => "expired",
        (NodeStanding::Left, _) => "not in the nodelist any more",
        (NodeStanding::Revoked, _) => "revoked",
        (NodeStanding::Removed, _) => "revoked: it left the nodelist",
    };
    [
        node.cluster.name,
        node.name.as_str().to_owned(),
        standing.to_owned(),
        node.certified_until
            .map_or("-".to_owned(), |until| format!("{until:.0}")),
        node.cluster.id.into(),
    ]
}
