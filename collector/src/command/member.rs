//! `quorate-collector add member`: one more machine for the same collector.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use facts::name::NodeName;
use facts::shell;
use jiff::Timestamp;

use super::ConfigArg;
use crate::access::identity::Identities;
use crate::access::identity::member::CollectorMember;
use crate::command::backup::archive;
use crate::command::exit::print;

/// Adds a member, and writes the file that sets it up. The file holds the CA's key: keep it secret
#[derive(Debug, clap::Args)]
pub(crate) struct AddMember {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The new member's name, such as its host name
    #[arg(value_parser = |name: &str| NodeName::new(name))]
    name: NodeName,
    /// Where the nodes reach it: HOST or HOST:PORT; can be repeated
    #[arg(long = "address", value_name = "ADDRESS", required = true)]
    addresses: Vec<String>,
    /// The file to create; it must not exist
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Registers a new member, and writes the backup file from which its machine is set up.
pub(super) fn add(args: &AddMember) -> Result<()> {
    let (config, now) = (args.config_file.read()?, Timestamp::now());
    let member = CollectorMember {
        name: args.name.to_string(),
        addresses: config.agent_addresses(&args.addresses)?.fleet,
    };
    ensure!(
        Identities::has_store(&config.state_dir),
        "members need PostgreSQL: stop this collector, and run `quorate-collector move --to postgres://…` first"
    );
    // Write the file before dropping root. The new member finds its own entry in the store.
    archive::write(&config.state_dir, &args.out, None, now, |_| {})?;
    args.config_file.open()?.1.add_member(&member)?;
    let (name, file) = (&member.name, args.out.display());
    print(format!(
        "{name} is a member. Copy {file} and collector.toml to it, and run there:\n\n    {}\n    \
         systemctl start quorate-collector\n\nThen delete {file} on both machines: it holds the CA's \
         key.",
        shell!("quorate-collector restore {} --member {}", file, name)
    ))
}
