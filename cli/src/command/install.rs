//! `quorate install`: installs a collector and the agents of a whole cluster, and joins them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use facts::shell;
use facts::text::error_chain;
use proto::v1;

use super::login::{self, Link};
use super::status;
use crate::client::{Client, QueryClient};
use crate::render::terminal;
use crate::setup::{
    CollectorSettings, CollectorTarget, Executor, Machine, Plan, RunArgs, SetupError, Site, Source,
    print_line, read_file, report_result,
};

/// The exit code if Quorate runs, but its alerts reach nobody.
const NO_ALERT: u8 = 1;
/// Time for the last node's first readings, and for the rules.
const SETTLE: Duration = Duration::from_secs(3);

/// Install or upgrade Quorate on the whole cluster
///
/// Run it as root on a node. It shows its plan and asks. Then it sets up the collector, and installs and
/// joins one node after the other over the cluster's ssh. It stops at the first failure; run it again to
/// continue, or to join nodes that are new, reinstalled or revoked. With newer packages, it upgrades the
/// collector and then the nodes, without an alert.
///
/// If guests use VLANs or a bond has a standby port, it offers frame tests at the end. The default is no.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate install --collector quorate.example --dry-run
  quorate install --collector pi@192.0.2.10 --config collector.toml
  quorate install --collector pve-01 --heartbeat-url-file heartbeat.txt

Exit codes:
   0  installed, and a test alert was delivered; upgraded; or a dry run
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
    /// Also enable frame tests on each node; --yes alone never does. They add a MAC address to each port, which
    /// can trip port security, and have not been tried on real switches
    #[arg(long)]
    frame_tests: bool,
    #[command(flatten)]
    run: RunArgs,
}

fn read_heartbeat_url(path: &Path) -> Result<String, SetupError> {
    let text = String::from_utf8(read_file(path)?).unwrap_or_default();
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
    report_result(install(args))
}

fn install(args: &Args) -> Result<ExitCode, SetupError> {
    let source = Source::find(args.packages.as_deref())?;
    let heartbeat_file = args.heartbeat_url_file.as_deref();
    let settings = CollectorSettings {
        config: args.config.as_deref().map(read_file).transpose()?,
        heartbeat_url: heartbeat_file.map(read_heartbeat_url).transpose()?,
    };
    let address = args.address.as_deref();
    let site = Site::examine(
        Some(&args.collector),
        address,
        &args.run.skip,
        &source.version,
    )?;

    let mut plan = Plan::install(&site, &source, &settings)?;
    if args.frame_tests {
        plan.add_frame_tests(&site);
    }
    if !Executor::new(&site).run(&plan, &args.run)? {
        return Ok(ExitCode::SUCCESS);
    }

    let collector = site.collector_machine().ok_or(SetupError::NoCollector)?;
    let status = wait_for_first_status()?;
    let done = if plan.is_upgrade() {
        "upgraded"
    } else {
        "installed"
    };
    print_line(&format!("\nQuorate is {done}. It sees this:\n"));
    print_ignoring_errors(&status::render(&status, None));
    if plan.is_upgrade() {
        return Ok(ExitCode::SUCCESS);
    }

    print_line("");
    match collector.run_json::<Link>("quorate login --json", &[]) {
        Ok(link) => print_ignoring_errors(&login_instructions(&link, &site.login, &collector.name)),
        Err(error) => print_line(&format!("No link to the page: {}", error_chain(&error))),
    }

    print_line("");
    let is_delivered = send_test_alert(collector, &status);
    recommend_direct_receiver(&collector.name);

    if args.frame_tests || offer_frame_tests(&site, &args.run)? {
        print_line("\nStart the frame tests at a time when you can reach the switches:");
        print_line("  quorate network test");
    }
    Ok(ExitCode::from(if is_delivered { 0 } else { NO_ALERT }))
}

/// Waits for the first findings, and fetches the status through this node's agent.
fn wait_for_first_status() -> Result<v1::GetStatusResponse, SetupError> {
    std::thread::sleep(SETTLE);

    let status = Client::through_agent().get_status(&v1::GetStatusRequest {
        with_overview: true,
        ..v1::GetStatusRequest::default()
    });
    status.map_err(|error| SetupError::Silent {
        why: error_chain(&error),
    })
}

/// Prints the advice to add a receiver that does not depend on Proxmox VE's notifications.
fn recommend_direct_receiver(collector: &str) {
    print_line(
        "Alerts through Proxmox VE's notifications need a node that works and reaches the collector.",
    );
    print_line("If all nodes are down or cut off, only a direct receiver can tell you.");
    print_line(&format!(
        "To add a chat, push message or mail, run this as root on {collector}:"
    ));
    print_line("  quorate alerts add");
}

/// Offers frame tests if they can find something here. Returns whether they were enabled.
fn offer_frame_tests(site: &Site, run: &RunArgs) -> Result<bool, SetupError> {
    let mut plan = Plan::default();
    plan.add_frame_tests(site);
    if plan.is_empty() {
        return Ok(false);
    }

    let request = v1::GetNetworkRequest::default();
    let network = Client::through_agent().call(QueryClient::get_network, &request);
    if !network.is_ok_and(|network| needs_frame_tests(&network)) {
        return Ok(false);
    }

    print_line(
        "\nOptional: only frame tests can test this cluster's guest VLANs or standby ports.",
    );
    if run.is_interactive() && Executor::new(site).offer(&plan, "Enable frame tests?")? {
        return Ok(true);
    }

    print_line(
        "They stay off. To see their plan and their risk, run this command again with --frame-tests --dry-run.",
    );
    Ok(false)
}

/// Whether the cluster has paths that echo tests do not reach.
fn needs_frame_tests(network: &v1::GetNetworkResponse) -> bool {
    let has_vlan = network
        .guest_vlans
        .iter()
        .any(|vlan| vlan.cable_vlan.is_some());
    let has_standby = network
        .networks
        .iter()
        .flat_map(|network| &network.attachments)
        .flat_map(|attachment| &attachment.ports)
        .any(|port| port.is_standby);

    network.nodes.len() > 1 && (has_vlan || has_standby)
}

fn print_ignoring_errors(text: &str) {
    // Everything is installed, whether or not this can be read.
    let _ = terminal::print(text);
}

/// Sends a test to one receiver, so that not every channel of an existing collector is disturbed.
fn send_test_alert(collector: &Machine, status: &v1::GetStatusResponse) -> bool {
    let mut receivers = status
        .clusters
        .iter()
        .flat_map(|cluster| &cluster.receivers);
    let Some(receiver) = receivers.next() else {
        print_line("ALERTS GO NOWHERE: there is no receiver yet.");
        return false;
    };

    // The reason for a failure is expected on standard error.
    let sent = collector.run(r#"quorate alerts test -- "$1" >&2"#, &[&receiver.name]);
    let name = terminal::escape(&format!("{} ({})", receiver.name, receiver.kind));
    match &sent {
        Ok(_) => print_line(&format!(
            "A test alert was delivered to {name}. Check that it reached you."
        )),
        Err(error) => print_line(&format!("THE TEST ALERT FAILED: {}", error_chain(error))),
    }
    sent.is_ok()
}

/// Explains how to open the page from a workstation.
fn login_instructions(link: &Link, ssh_login: &str, collector: &str) -> String {
    let authority = link.url.split('/').nth(2).unwrap_or_default();
    let port = authority
        .rsplit(':')
        .next()
        .and_then(|port| port.parse::<u16>().ok());

    let advice = match (authority.parse::<SocketAddr>(), port) {
        (Ok(address), _) if address.ip().is_loopback() => format!(
            "The page listens only on {collector}, so your workstation needs a tunnel:\n  {}\n",
            shell!("ssh -N -L {}:{} {}", address.port(), address, ssh_login)
        ),
        (_, Some(port)) => format!(
            "If the page does not load, allow TCP port {port} from your workstation to {collector}.\n\
             In Proxmox VE: select that node or guest, then Firewall > Add.\n\
             Quorate never changes a firewall.\n"
        ),
        (_, None) => String::new(),
    };

    let link = login::render_link(link);
    format!(
        "Open the page, and choose your password:\n  {link}For a new link, run `quorate login` as root on {collector}.\n\n{advice}"
    )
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
            other_hosts: vec!["monitor".to_owned()],
        };
        login_instructions(&link, "pi@monitor", "monitor")
    }

    #[test]
    fn frame_tests_are_offered_for_vlans_and_standby_ports() {
        let mut plain = v1::GetNetworkResponse {
            nodes: vec![v1::NetworkNode::default(); 2],
            networks: vec![v1::Network::default()],
            guest_vlans: vec![v1::GuestVlan::default()],
            ..v1::GetNetworkResponse::default()
        };
        plain.networks[0].attachments.push(v1::Attachment {
            ports: vec![v1::NetworkPort::default()],
            ..v1::Attachment::default()
        });
        assert!(!needs_frame_tests(&plain));

        let mut tagged = plain.clone();
        tagged.guest_vlans[0].cable_vlan = Some(30);
        assert!(needs_frame_tests(&tagged));
        tagged.nodes.pop();
        assert!(!needs_frame_tests(&tagged));

        plain.networks[0].attachments[0].ports[0].is_standby = true;
        assert!(needs_frame_tests(&plain));
    }

    #[test]
    fn only_a_page_on_loopback_needs_a_tunnel() {
        expect![[r#"
            Open the page, and choose your password:
              https://192.0.2.1:7462/quorate/login/x

            The link works once, within 15 minutes.
            It also works with these hosts: monitor
            For a new link, run `quorate login` as root on monitor.

            If the page does not load, allow TCP port 7462 from your workstation to monitor.
            In Proxmox VE: select that node or guest, then Firewall > Add.
            Quorate never changes a firewall.
        "#]]
        .assert_eq(&page_at("https://192.0.2.1:7462/quorate/login/x"));

        let local = page_at("https://127.0.0.1:7462/quorate/login/x");
        assert!(local.contains("ssh -N -L 7462:127.0.0.1:7462 pi@monitor"));
    }
}
