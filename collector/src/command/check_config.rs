//! `quorate-collector check-config`: validates the configuration and its secrets, and prints a
//! summary.

use super::ConfigArg;
use crate::exit::print;

/// Checks the configuration
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    place: ConfigArg,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let config = args.place.read_as_owner()?;
    // Find unreadable secrets now, not when an alert is due.
    let receivers = config.receivers.open()?;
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

fn counted(count: usize, one: &str, several: &str) -> String {
    let what = if count == 1 { one } else { several };
    format!("{count} {what}")
}
