//! `quorate-collector add operator`, `unbind` and `root-identity`: the certificates of people.

use std::fs::File;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use facts::name::identity::{Identity, IdentityName, Role};
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use serde::Serialize;

use super::{ConfigArg, ScopeArg, add_permission_hint, switch_to_state_dir_owner};
use crate::store::files;

use crate::access::addresses::AgentAddresses;
use crate::access::identity::ca::pem;
use crate::access::identity::{Identities, IdentityError};
use crate::command::exit::{note, print, print_json};
use crate::config::Config;

/// Makes a certificate for a person, as a file for `quorate`; revokes the person's files with other rights
#[derive(Debug, clap::Args)]
pub(crate) struct AddOperator {
    #[command(flatten)]
    config_file: ConfigArg,
    /// A name or a mail address. For single sign-on: the value of the claim that `oidc.user` names
    #[arg(value_parser = IdentityName::new, allow_hyphen_values = true)]
    name: IdentityName,
    /// An operator can make changes, a viewer can only read
    #[arg(long, default_value = "operator", value_enum)]
    role: OperatorRole,
    #[command(flatten)]
    scope: ScopeArg,
    /// The file to create; it must not exist. Default: standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum OperatorRole {
    Operator,
    Viewer,
}

/// Detaches an account from its user at the OpenID provider; the next login under its name binds it again
#[derive(Debug, clap::Args)]
pub(crate) struct UnbindOperator {
    #[command(flatten)]
    config_file: ConfigArg,
    #[arg(value_parser = IdentityName::new, allow_hyphen_values = true)]
    name: IdentityName,
}

pub(crate) fn unbind(UnbindOperator { config_file, name }: &UnbindOperator) -> anyhow::Result<()> {
    let (_, identities) = config_file.open()?;
    if !identities.unbind(name)? {
        bail!("{name} is not bound to a user of the provider");
    }
    print(format!(
        "unbound {name}. Its sessions stay open: to end them, run `{}`",
        shell!("quorate-collector remove operator").exact_arg(name.as_str())
    ))
}

pub(crate) fn print_root_identity(config_file: &ConfigArg) -> anyhow::Result<()> {
    print_json(&root_credentials(config_file)?)
}

/// The credentials file that `quorate` reads.
#[derive(Serialize)]
struct Credentials {
    /// The collector's id.
    collector: String,
    addresses: Vec<String>,
    certificate_pem: String,
    key_pem: String,
    trust_pem: String,
}

impl Credentials {
    fn new(
        identities: &Identities,
        own: &AgentAddresses,
        certificate_pem: String,
        key_pem: String,
    ) -> Self {
        Self {
            collector: identities.id().to_owned(),
            addresses: identities.all_member_addresses(own),
            certificate_pem,
            key_pem,
            trust_pem: pem(identities.ca()),
        }
    }
}

/// Returns the credentials of root on this machine, or `None` before `init`. This runs before each
/// of root's `quorate` commands, so it does not sync with other members.
fn root_credentials(config_file: &ConfigArg) -> anyhow::Result<Option<Credentials>> {
    let config = Config::read(config_file.config.as_deref())?;
    switch_to_state_dir_owner(&config)?;
    let identities = match Identities::open(&config.state_dir) {
        Err(IdentityError::NotMade { .. }) => return Ok(None),
        opened => opened.map_err(add_permission_hint)?,
    };

    // The addresses for nodes may not lead here from this machine.
    let mut address: SocketAddr = config.listen;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let own = AgentAddresses {
        fleet: vec![address.to_string()],
        enrolment: Vec::new(),
    };
    let both = identities.root_pem(Timestamp::now())?;
    Ok(Some(Credentials::new(
        &identities,
        &own,
        both.clone(),
        both,
    )))
}

/// Issues a certificate for a person, and writes the credentials to a file or to standard output.
pub(super) fn add(args: &AddOperator) -> anyhow::Result<()> {
    // Create the file first, as the calling user, so that no certificate is issued and then lost.
    let file = args.out.as_deref().map(create_private_file).transpose()?;
    let (config, identities) = args.config_file.open()?;
    let role = match args.role {
        OperatorRole::Operator => Role::Operator,
        OperatorRole::Viewer => Role::Viewer,
    };
    let identity = Identity::person(args.scope.cluster_id(&identities)?, role, args.name.clone())?;
    let own = config.own_addresses(&identities)?;
    let overridden = identities.overridden_by(&identity)?;
    let (issued, key) = identities.add_person(&identity, Timestamp::now())?;
    for older in overridden {
        note(format!("revoked the files and sessions of {older}"));
    }

    let credentials = Credentials::new(&identities, &own, pem(&issued.der), key.serialize_pem());
    let text = serde_json::to_string_pretty(&credentials)?;
    // If no login link can be created, only report that: the credentials are useful without one.
    let login = login_instructions(&config, &identities, &issued.serial)
        .unwrap_or_else(|error| format!("no link to the page: {}", error_chain(error.as_ref())));
    match file {
        None => {
            // Print the login link to standard error, because the credentials go to standard
            // output.
            note(login);
            print(text)
        }
        Some((path, mut file)) => {
            let written = writeln!(file, "{text}").and_then(|()| file.sync_all());
            written.with_context(|| format!("cannot write {}", path.display()))?;
            print(format!(
                "{identity} is valid until {:.0}: {} holds its key, keep it secret\n{login}",
                issued.not_after,
                path.display()
            ))
        }
    }
}

/// Returns login instructions for the web UI, or an empty string if it is disabled.
fn login_instructions(
    config: &Config,
    identities: &Identities,
    serial: &str,
) -> anyhow::Result<String> {
    let Some(page) = config.page(identities)? else {
        return Ok(String::new());
    };
    let link = page.login_link(&config.state_dir, identities, serial, Timestamp::now())?;
    let known_by = match link.fingerprint.as_str() {
        "" => String::new(),
        fingerprint => format!(
            "\nThe browser will warn about the collector's own certificate. Accept it if its SHA-256 is\n{fingerprint}"
        ),
    };
    let minutes = link.valid_s / 60;
    Ok(format!(
        "\nLog in to the page with this link. It works once, within {minutes} minutes (`quorate login` makes \
         another):\n{}{known_by}",
        link.url
    ))
}

fn create_private_file(path: &Path) -> anyhow::Result<(&Path, File)> {
    let made = files::create_private_file(path);
    let cannot = || format!("cannot create {}, which must be a new file", path.display());
    Ok((path, made.with_context(cannot)?))
}
