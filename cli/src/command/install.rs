//! `quorate install`: installs a collector and the agents of a whole cluster, and joins them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use facts::shell;
use facts::text::error_chain;
use proto::v1;
use serde::Deserialize;

use super::{incidents, login};
use crate::client::Client;
use crate::setup::{
    CollectorSettings, CollectorTarget, Executor, Machine, Plan, RunArgs, SetupError, Site, Source,
    finish, read, say,
};
use crate::terminal;

/// The exit code if Quorate runs, but its alerts reach nobody.
const NO_ALERT: u8 = 1;
/// Time for the last node's first readings, and for the rules.
const SETTLE: Duration = Duration::from_secs(3);

/// Install Quorate on the whole cluster
///
/// Run it as root on a node. It shows its plan and asks once. Then it sets up the collector, and installs and
/// joins one node after the other over the cluster's ssh. It stops at the first failure; run it again to
/// continue, or to join nodes that are new, reinstalled or revoked. It upgrades nothing.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate install --collector quorate.example --dry-run
  quorate install --collector pi@192.0.2.10 --config collector.toml
  quorate install --collector pve-01 --heartbeat-url-file heartbeat.txt

Exit codes:
   0  installed, and a test alert was delivered; or a dry run
   1  installed, but no test alert was delivered
   3  refused, declined, or stopped at a failure
  64  wrong usage")]
pub(crate) struct Args {
    /// The collector's machine: best a Debian outside the cluster, or else a node's name. A USER needs sudo
    /// without a password
    #[arg(long, value_name = "[USER@]HOST", value_parser = CollectorTarget::parse)]
    collector: CollectorTarget,
    /// Where the nodes reach a new collector [default: HOST, or the node's address]
    #[arg(long, value_name = "ADDRESS")]
    address: Option<String>,
    /// Install the packages in DIR, and add no apt repository [default: those of the release archive, or this
    /// node's repository]
    #[arg(long, value_name = "DIR")]
    packages: Option<PathBuf>,
    /// Use FILE as the collector's collector.toml, for example to name receivers of alerts
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A file with the secret URL of an outside dead man's switch, which the collector calls every minute while it
    /// can send alerts
    #[arg(long, value_name = "FILE")]
    heartbeat_url_file: Option<PathBuf>,
    #[command(flatten)]
    run: RunArgs,
}

fn read_url(path: &Path) -> Result<String, SetupError> {
    let text = String::from_utf8(read(path)?).unwrap_or_default();
    let url = text.trim();
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    if !has_scheme || url.contains(char::is_whitespace) {
        return Err(SetupError::BadUrl {
            path: path.to_owned(),
        });
    }
    Ok(url.to_owned())
}

pub(crate) fn run(args: &Args) -> ExitCode {
    finish(install(args))
}

fn install(args: &Args) -> Result<ExitCode, SetupError> {
    let source = Source::find(args.packages.as_deref())?;
    let settings = CollectorSettings {
        config: args.config.as_deref().map(read).transpose()?,
        heartbeat_url: args
            .heartbeat_url_file
            .as_deref()
            .map(read_url)
            .transpose()?,
    };
    let address = args.address.as_deref();
    let site = Site::examine(Some(&args.collector), address, &args.run.skip)?;
    let plan = Plan::install(&site, &source, &settings)?;
    if !Executor::new(&site).run(&plan, &args.run)? {
        return Ok(ExitCode::SUCCESS);
    }
    let collector = site.collector_machine().ok_or(SetupError::NoCollector)?;
    std::thread::sleep(SETTLE);
    let status = Client::through_agent().status(None, false);
    let status = status.map_err(|error| SetupError::Silent {
        why: error_chain(&error),
    })?;
    say("\nQuorate is installed. Its first findings:\n");
    print(&incidents::render(&status));
    say("");
    let is_delivered = test_alert(collector, &status);
    say("");
    match collector.json("quorate login --json", &[]) {
        Ok(link) => print(&page(link, &site.login, &collector.name)),
        Err(error) => say(&format!("No link to the page: {}", error_chain(&error))),
    }
    Ok(ExitCode::from(if is_delivered { 0 } else { NO_ALERT }))
}

fn print(text: &str) {
    // Everything is installed, whether or not this can be read.
    let _ = terminal::print(text);
}

/// Sends a test to one receiver, so that not every channel of an existing collector is disturbed.
fn test_alert(collector: &Machine, status: &v1::GetStatusResponse) -> bool {
    let mut receivers = status.clusters.iter().flat_map(|it| &it.receivers);
    let host = &collector.name;
    let Some(receiver) = receivers.next() else {
        say(&format!(
            "NOBODY GETS ALERTS: no receiver is configured, and {host} has no mail server. Write a receiver into a \
             file (examples: /etc/quorate/collector.toml on {host}), and run this command again with --config FILE."
        ));
        return false;
    };
    let name = terminal::foreign(&format!("{} ({})", receiver.name, receiver.kind));
    let sent = collector.run(r#"quorate alerts test -- "$1""#, &[&receiver.name]);
    say(&match &sent {
        Ok(_) => format!("A test alert was delivered to {name}. Check that it reached you."),
        Err(error) => format!(
            "THE TEST ALERT TO {name} FAILED: {}. Fix the receiver in /etc/quorate/collector.toml on {host}, and \
             test it there with `quorate alerts test`.",
            error_chain(error)
        ),
    });
    sent.is_ok()
}

/// The output of `quorate login --json`.
#[derive(Deserialize)]
struct Link {
    url: String,
    valid_s: u32,
    fingerprint: Option<String>,
}

/// Explains how to open the page from a workstation. By default it listens only on the collector.
fn page(link: Link, ssh_login: &str, collector: &str) -> String {
    let address = link.url.split('/').nth(2);
    let address = address.and_then(|text| text.parse::<SocketAddr>().ok());
    let start = match address.filter(|address| address.ip().is_loopback()) {
        Some(address) => format!(
            "To open the page, run this on your workstation:\n  {}\nand then open",
            shell!("ssh -N -L {}:{} {}", address.port(), address, ssh_login)
        ),
        None => "To see the page, open".to_owned(),
    };
    let link = login::text(&v1::LoginLink {
        url: link.url,
        valid_s: link.valid_s,
        fingerprint: link.fingerprint.unwrap_or_default(),
    });
    format!("{start}\n  {link}For a new link, run `quorate login` as root on {collector}.\n")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn page_at(url: &str) -> String {
        let link = Link {
            url: url.to_owned(),
            valid_s: 900,
            fingerprint: None,
        };
        page(link, "pi@monitor", "monitor")
    }

    #[test]
    fn only_a_page_on_loopback_needs_a_tunnel() {
        expect![[r#"
            To open the page, run this on your workstation:
              ssh -N -L 7462:127.0.0.1:7462 pi@monitor
            and then open
              https://127.0.0.1:7462/quorate/login/x

            The link works once, within 15 minutes.
            For a new link, run `quorate login` as root on monitor.
        "#]]
        .assert_eq(&page_at("https://127.0.0.1:7462/quorate/login/x"));
        assert!(!page_at("https://192.0.2.1:7462/quorate/login/x").contains("ssh"));
    }
}
