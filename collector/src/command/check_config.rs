//! `quorate-collector check-config`: validates the configuration and its secrets, and prints a
//! summary.

use super::ConfigArg;
use crate::config::Config;
use crate::exit::{note, print};
use crate::identity::Identities;
use judge::rule::quorate::collector_config::unmatched_route;

/// Checks the configuration
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    place: ConfigArg,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let config = args.place.read_as_owner()?;
    // Read the receivers' secrets, so that an unreadable one is found now and not when an alert is
    // due.
    let receivers = config.receivers.open()?;
    if let Some(heartbeat) = config.heartbeat() {
        heartbeat.reveal_url()?;
    }
    warn_about_routes(&config);
    let site = config.site();
    print(format!(
        "the configuration is valid: state in {}, agents and people on {}, enrolment on {}; declared: {}, {}; {}; {}",
        config.state_dir.display(),
        config.listen,
        config.enrolment_listen,
        counted(site.switches.len(), "switch", "switches"),
        counted(site.dependencies.len(), "dependency", "dependencies"),
        counted(
            config.thresholds().overrides.len(),
            "override of thresholds",
            "overrides of thresholds"
        ),
        counted(receivers.len(), "receiver of alerts", "receivers of alerts"),
    ))
}

/// Points out routes that match no cluster. That is not an error, because the cluster may join later.
fn warn_about_routes(config: &Config) {
    let policy = config.policy();
    if policy.routes.iter().all(|route| route.clusters.is_empty()) {
        return;
    }
    // Before `init`, no cluster is known.
    let clusters = Identities::open(&config.state_dir).and_then(|known| known.clusters());
    let clusters = clusters.unwrap_or_default();
    let names = clusters.iter().flat_map(|it| [it.id.as_str(), &it.name]);
    for pattern in policy.unmatched_clusters(&Vec::from_iter(names)) {
        let found = unmatched_route(&pattern);
        note(format!(
            "warning: {}. {}",
            found.text,
            found.remedy.join(" ")
        ));
    }
}

fn counted(count: usize, one: &str, several: &str) -> String {
    let what = if count == 1 { one } else { several };
    format!("{count} {what}")
}
