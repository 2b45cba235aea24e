//! `quorate-collector add key`: keys that give programs read access to the JSON API.

use anyhow::bail;
use facts::name::NodeName;
use facts::name::identity::{Identity, Role};
use jiff::Timestamp;

use super::{ConfigArg, ScopeArg};
use crate::access::identity::access_token::AccessTokenKind;
use crate::access::identity::audit::AuditActor;
use crate::access::identity::node::KnownCluster;
use crate::command::exit::print;

/// Creates a key with which a program reads all that a viewer sees; it is shown only once
#[derive(Debug, clap::Args)]
pub(crate) struct AddKey {
    #[command(flatten)]
    config_file: ConfigArg,
    /// A name for the key: letters, digits, '-', '_' and '.'
    #[arg(value_parser = parse_name)]
    name: NodeName,
    #[command(flatten)]
    scope: ScopeArg,
}

fn parse_name(text: &str) -> Result<NodeName, String> {
    // A key's name follows the rules for node names. Replace the error message, which mentions
    // nodes.
    NodeName::new(text).map_err(|_| "expected 1 to 63 letters, digits, '-', '_' or '.'".to_owned())
}

/// Creates an API key, and prints how to use it.
pub(super) fn add(args: &AddKey) -> anyhow::Result<()> {
    let (config, identities) = args.config_file.open()?;
    let Some(page) = config.page(&identities)? else {
        bail!("keys need the page, which is off: set `web.listen` in the configuration");
    };

    let holder = Identity::person(
        args.scope.cluster_id(&identities)?,
        Role::Viewer,
        args.name.clone(),
    )?;
    let address = page.address();
    let mut clusters = identities.clusters()?;
    clusters.retain(|cluster| holder.belongs_to(&cluster.id));

    let key = identities.make_access_token(
        AccessTokenKind::Api,
        &holder.to_string(),
        Timestamp::now(),
    )?;
    let uses = examples_per_cluster(&clusters, |cluster| {
        format!("curl --header 'Authorization: Bearer {key}' '{address}/api/v1/status?{cluster}'")
    });

    let did = format!("made an API key for {holder}");
    AuditActor::terminal().log(&did);
    print(format!(
        "{uses}\n\nCopy this now: keys are shown only once."
    ))
}

/// Formats a key's usage examples once per cluster, by calling `uses` with `cluster=ID`. Each URL
/// names its cluster, so it stays correct when another cluster joins.
fn examples_per_cluster(clusters: &[KnownCluster], uses: impl Fn(&str) -> String) -> String {
    match clusters {
        [] => uses("cluster="),
        [only] => uses(&format!("cluster={}", only.id)),
        several => {
            let mut paragraphs = Vec::new();
            for cluster in several {
                let examples = uses(&format!("cluster={}", cluster.id));
                paragraphs.push(format!("The cluster {cluster}:\n{examples}"));
            }
            paragraphs.join("\n\n")
        }
    }
}
