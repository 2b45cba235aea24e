//! `quorate-agent frame-tests`: lets root allow or forbid frame tests on this node.

use std::process::ExitCode;
use std::{fs, io};

use anyhow::Context as _;
use clap::Subcommand;
use facts::name::{IfaceName, enumerated};

use crate::host::state_file::StateFile as _;
use crate::identity::node_paths::{NodePaths, PathArgs};
use crate::probe::network_test::setting::{Record, Setting};
use crate::process::exit::print_result;

const DROP_IN_DIR: &str = "etc/systemd/system/quorate-agent.service.d";
const DROP_IN_FILE: &str = "60-quorate-frame-tests.conf";
/// systemd adds these values to those of the packaged unit.
const DROP_IN: &str = "\
# Written by `quorate-agent frame-tests enable`, and removed by `quorate-agent frame-tests disable`.
[Service]
CapabilityBoundingSet=CAP_NET_RAW
RestrictAddressFamilies=AF_PACKET
";

const WARNING: &str = "\
Each port gets one more MAC address in every VLAN in use. That can trip port security or a hoster's
filter, and takes room in the switches' tables. Frame tests have not been tried on real switches yet.
Frames are sent only when you run `quorate network test`. To see the addresses, add --dry-run.";

/// Allows test frames on each port and VLAN, standby ports included; off by default
///
/// They find a VLAN that is missing on a switch port, and dropped jumbo frames, before a failover
/// does. Enable them on every node, and then run `quorate network test`. Without a command, shows if
/// they are on.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<FrameAction>,
    #[command(flatten)]
    place: PathArgs,
}

#[derive(Debug, Subcommand)]
enum FrameAction {
    /// Turns frame tests on, also after they have stopped, and restarts the agent
    Enable {
        /// Test this port although its loss would cost quorum, a storage or a network
        #[arg(long = "port", value_name = "NAME", value_delimiter = ',')]
        ports: Vec<String>,
    },
    /// Turns frame tests off, and restarts the agent
    Disable,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let place = args.place.open("frame-tests");
    print_result(place.and_then(|place| match &args.what {
        None => Ok(status_lines(&place)),
        Some(FrameAction::Enable { ports }) => enable(&place, ports),
        Some(FrameAction::Disable) => disable(&place),
    }))
}

/// Grants the agent `CAP_NET_RAW`, saves the setting with a new key, and restarts the agent.
/// Returns the lines to print.
fn enable(place: &NodePaths, ports: &[String]) -> anyhow::Result<Vec<String>> {
    let named = ports.iter().map(|port| IfaceName::new(port.as_str()));
    let setting = Setting {
        key: proto::random::bytes().context("cannot get random numbers")?,
        named_ports: named.collect::<Result<_, _>>()?,
    };

    let dir = place.root.join(DROP_IN_DIR);
    let path = dir.join(DROP_IN_FILE);
    fs::create_dir_all(&dir)
        .and_then(|()| fs::write(&path, DROP_IN))
        .with_context(|| format!("cannot write {}", path.display()))?;

    fs::create_dir_all(&place.state_dir)
        .with_context(|| format!("cannot create {}", place.state_dir.display()))?;
    setting.save(&place.host(), &place.state_dir)?;

    let mut lines = status_lines(place);
    lines.push(WARNING.to_owned());
    lines.extend(restart_agent_or_hint(place));
    Ok(lines)
}

/// Removes all files of frame tests, and restarts the agent. Returns the lines to print.
fn disable(place: &NodePaths) -> anyhow::Result<Vec<String>> {
    Setting::remove(&place.host(), &place.state_dir)?;
    Record::remove(&place.host(), &place.state_dir)?;
    let path = place.root.join(DROP_IN_DIR).join(DROP_IN_FILE);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        removed => removed.with_context(|| format!("cannot remove {}", path.display()))?,
    }
    let mut lines = status_lines(place);
    lines.extend(restart_agent_or_hint(place));
    Ok(lines)
}

/// Restarts the agent through systemd. If that fails, returns a line that asks the user to do it.
fn restart_agent_or_hint(place: &NodePaths) -> Option<String> {
    let is_restarted = place.reload_units() && place.restart_agent();
    (!is_restarted).then(|| "Restart the agent, so that it gets or loses CAP_NET_RAW.".to_owned())
}

fn status_lines(place: &NodePaths) -> Vec<String> {
    let host = place.host();
    let Some(setting) = Setting::load(&host, &place.state_dir) else {
        return vec!["Frame tests are off on this node.".to_owned()];
    };

    let record = Record::load(&host, &place.state_dir).filter(|record| record.key == setting.key);
    let state = match record.and_then(|record| record.stopped) {
        Some(stop) => format!(
            "Frame tests have stopped, because {stop}. To go on: quorate-agent frame-tests enable"
        ),
        None => "Frame tests are on for this node.".to_owned(),
    };

    let mut lines = vec![state];
    if !setting.named_ports.is_empty() {
        let ports = enumerated(&setting.named_ports);
        lines.push(format!(
            "Tested even if the cluster cannot spare them: {ports}."
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use facts::network::active_tests::Stop;

    use super::*;

    #[derive(Parser)]
    struct Place {
        #[command(flatten)]
        place: PathArgs,
    }

    #[test]
    fn enabling_again_ends_a_stop_and_disabling_leaves_nothing() {
        let root = tempfile::tempdir().unwrap();
        let args = Place::parse_from(["test", "--root", root.path().to_str().unwrap()]);
        let place = args.place.open("test").unwrap();
        let drop_in = root.path().join(DROP_IN_DIR).join(DROP_IN_FILE);
        let said = enable(&place, &[]).unwrap().join("\n");
        assert!(said.contains("port security") && drop_in.exists(), "{said}");

        let record = Record {
            key: Setting::load(&place.host(), &place.state_dir).unwrap().key,
            stopped: Some(Stop::Corosync(1)),
            ..Record::default()
        };
        record.save(&place.host(), &place.state_dir).unwrap();
        assert!(status_lines(&place)[0].contains("stopped"));
        enable(&place, &["eno4".to_owned()]).unwrap();
        assert!(status_lines(&place)[0].contains("are on"));

        disable(&place).unwrap();
        assert!(!drop_in.exists());
        assert_eq!(fs::read_dir(&place.state_dir).unwrap().count(), 0);
    }
}
