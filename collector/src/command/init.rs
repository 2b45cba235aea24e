//! `quorate-collector init`: creates the collector's identity, and prints the join command.

use jiff::Timestamp;

use super::{ConfigArg, add_permission_hint};
use crate::access::addresses::HostAddress;
use crate::access::identity::Identities;
use crate::access::identity::token::{JOIN_LIFETIME, JOIN_USES, NewToken};
use crate::command::exit::print;
use crate::config::Config;
use crate::process::machine::host_name;

/// Sets up a new collector: its CA, its id and a first token
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// Where the nodes reach this collector: HOST or HOST:PORT; can be repeated. Default: the host name
    #[arg(long = "address", value_name = "ADDRESS", value_parser = parse_address)]
    addresses: Vec<String>,
}

fn parse_address(text: &str) -> Result<String, String> {
    HostAddress::parse(text).map_err(|bad| bad.to_string())?;
    Ok(text.to_owned())
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let config = args.config_file.read_as_owner()?;
    let now = Timestamp::now();
    let addresses = match args.addresses.as_slice() {
        [] => host_name().into_iter().collect(),
        given => given.to_vec(),
    };

    let identities =
        Identities::init(&config.state_dir, &addresses, now).map_err(add_permission_hint)?;

    let token = identities.make_token(None, JOIN_USES, JOIN_LIFETIME, now)?;
    print(format!(
        "Created the collector {}. Its state is in {}: keep that directory and its copies secret.\n\nStart it \
         (`systemctl start quorate-collector`), then run this on every node of the cluster:\n\n    {}\n\nThe \
         token is valid until {:.0}, for {JOIN_USES} nodes.",
        identities.id(),
        config.state_dir.display(),
        join_command(&config, &identities, &token)?,
        token.not_after
    ))
}

/// Returns the `quorate-agent join` command for a token. `echo` is part of the shell, so `ps` does
/// not show the token.
pub(super) fn join_command(
    config: &Config,
    identities: &Identities,
    token: &NewToken,
) -> anyhow::Result<String> {
    Ok(format!(
        "echo {} | quorate-agent join {}",
        token.token.to_text(),
        join_address(config, identities)?
    ))
}

/// Returns the HOST:PORT at which nodes join.
pub(super) fn join_address(config: &Config, identities: &Identities) -> anyhow::Result<String> {
    let own_addresses = config.own_addresses(identities)?;
    let first = own_addresses.enrolment.into_iter().next();
    Ok(first.unwrap_or_else(|| "ADDRESS:7461".to_owned()))
}
