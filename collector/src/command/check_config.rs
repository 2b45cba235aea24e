//! `quorate-collector check-config`: validates the configuration and its secrets, and prints a
//! summary.

use super::{ConfigArg, switch_to_state_dir_owner};
use crate::access::identity::Identities;
use crate::command::exit::{note, print};
use crate::config::Config;
use health::words::unmatched_route;

pub(crate) fn run(config_file: &ConfigArg) -> anyhow::Result<()> {
    let config = config_file.read_strictly()?;
    switch_to_state_dir_owner(&config)?;
    // Read the receivers' secrets, so that an unreadable one is found now and not when an alert is
    // due.
    let receivers = config.receivers.open()?;
    if let Some(heartbeat) = config.heartbeat() {
        heartbeat.reveal_url()?;
    }
    warn_about_routes(&config);

    let site = config.site();
    print(format!(
        "the configuration is valid: state in {}, agents and people on {}, enrolment on {}; declared: {}, {}; {}",
        config.state_dir.display(),
        config.listen,
        config.enrolment.listen,
        count_with_noun(site.switches.len(), "switch", "switches"),
        count_with_noun(site.dependencies.len(), "dependency", "dependencies"),
        count_with_noun(receivers.len(), "receiver of alerts", "receivers of alerts"),
    ))
}

/// Points out routes that match no cluster. That is not an error, because the cluster may join later.
fn warn_about_routes(config: &Config) {
    let policy = config.policy();
    if policy.routes.iter().all(|route| route.clusters.is_empty()) {
        return;
    }

    // Before `init`, no cluster is known.
    let clusters = Identities::open(&config.state_dir).and_then(|identities| identities.clusters());
    let clusters = clusters.unwrap_or_default();
    let names = clusters
        .iter()
        .flat_map(|cluster| [cluster.id.as_str(), &cluster.name]);
    for pattern in policy.unmatched_clusters(&Vec::from_iter(names)) {
        let news = unmatched_route(&pattern).news;
        note(format!("warning: {news}. {}", news.step_line()));
    }
}

fn count_with_noun(count: usize, singular: &str, plural: &str) -> String {
    let what = if count == 1 { singular } else { plural };
    format!("{count} {what}")
}
