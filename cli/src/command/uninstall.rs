//! `quorate uninstall`: removes Quorate from all nodes, and from the collector's machine.

use std::process::ExitCode;

use crate::setup::{
    CollectorTarget, Executor, Plan, RunArgs, SetupError, Site, print_line, report_result,
};

/// Remove Quorate from the whole cluster
///
/// Run it as root on a node. It shows its plan, asks once, and purges the packages with their configuration
/// and data. It refuses to remove a collector that monitors another cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate uninstall --collector quorate.example
  quorate uninstall --dry-run

Exit codes:
   0  removed, or a dry run
   3  refused, declined, or stopped at a failure
  64  wrong usage")]
pub(crate) struct Args {
    /// Also remove the collector from this machine, named as for `quorate install`
    #[arg(long, value_name = "[USER@]HOST", value_parser = CollectorTarget::parse)]
    collector: Option<CollectorTarget>,
    #[command(flatten)]
    run: RunArgs,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    report_result(uninstall(args))
}

fn uninstall(args: &Args) -> Result<ExitCode, SetupError> {
    let site = Site::examine(args.collector.as_ref(), None, &args.run.skip, "")?;
    let plan = Plan::uninstall(&site)?;
    if plan.is_empty() {
        print_line("There is nothing to remove.");
    } else if Executor::new(&site).run(&plan, &args.run)? {
        print_line("Done.");
    }
    Ok(ExitCode::SUCCESS)
}
