//! `quorate-agent guard-reboot`: controls whether the running agent blocks a reboot of its own node
//! while the collector judges a reboot unsafe (NO-GO).

mod setting;
mod ups;

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use serde::Deserialize;

use crate::exit::finish;
use crate::identity::node_paths::{NodePaths, PathArgs};
use crate::source::systemd_version;

pub(crate) use setting::is_enabled;

/// The first systemd version in which block inhibitors apply to root. In older ones, `reboot`
/// ignores them.
const FIRST_VERSION: u32 = 257;
/// The request that asks the running agent, over its socket, for the state of the reboot guard.
pub(crate) const QUESTION: &str = "guard-reboot";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Blocks reboots of this node while the verdict is NO-GO; off by default
///
/// On a fresh NO-GO the agent holds a block inhibitor of systemd-logind. Then `reboot`, `shutdown` and the GUI's
/// buttons fail, and show the reason. The agent does not block during this node's maintenance, on UNKNOWN, or if the
/// collector does not answer. To reboot anyway: `systemctl reboot -i`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: GuardAction,
}

#[derive(Debug, Subcommand)]
enum GuardAction {
    /// Turns the guard on; the agent needs no restart
    Enable {
        /// Enable it on a node with a UPS service, although it can block the UPS shutdown
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        place: PathArgs,
    },
    /// Turns the guard off; a block ends within seconds
    Disable {
        #[command(flatten)]
        place: PathArgs,
    },
    /// Shows if the guard is on, if it blocks reboots now, and why
    Status {
        #[command(flatten)]
        place: PathArgs,
    },
}

pub(crate) fn run(args: &Args) -> ExitCode {
    finish(match &args.what {
        GuardAction::Enable { i_know, place } => enable(place, *i_know),
        GuardAction::Disable { place } => disable(place),
        GuardAction::Status { place } => status(place),
    })
}

fn enable(place: &PathArgs, i_know: bool) -> anyhow::Result<Vec<String>> {
    let place = place.open("guard-reboot enable")?;
    let host = place.host();
    let version = systemd_version(&host);
    if let Some(why) = too_old(version.as_deref()) {
        bail!(why);
    }
    let ups = ups::services(&host)?;
    ensure!(
        ups.is_empty() || i_know,
        "not enabled: this node has {}, and the guard would also block the UPS shutdown on low battery. To \
         enable it anyway, add --i-know",
        ups.join(" and ")
    );
    setting::enable(&place.state_dir)?;
    Ok(vec![
        "Enabled: the agent blocks reboots of this node while the verdict is NO-GO.".to_owned(),
        "It does not block during this node's maintenance, on UNKNOWN, or if the collector does not answer.".to_owned(),
        "To reboot anyway: systemctl reboot -i (or poweroff -i). To turn it off: quorate-agent guard-reboot disable".to_owned(),
    ])
}

/// Returns the reason if this systemd is too old for the guard, or its version is unknown.
fn too_old(version: Option<&str>) -> Option<String> {
    let Some(version) = version else {
        return Some(
            "systemd does not report its version: a block inhibitor might not stop root".to_owned(),
        );
    };
    let digits = version.split(|c: char| !c.is_ascii_digit()).next();
    let number = digits.and_then(|digits| digits.parse::<u32>().ok());
    match number {
        Some(number) if number >= FIRST_VERSION => None,
        _ => Some(format!(
            "the guard needs systemd {FIRST_VERSION} or later, and this node has {version}: it cannot block a reboot by root"
        )),
    }
}

fn disable(place: &PathArgs) -> anyhow::Result<Vec<String>> {
    let place = place.open("guard-reboot disable")?;
    let was = setting::disable(&place.state_dir)?;
    Ok(vec![if was {
        "Disabled: the agent does not block reboots of this node.".to_owned()
    } else {
        "The reboot guard is already off.".to_owned()
    }])
}

fn status(place: &PathArgs) -> anyhow::Result<Vec<String>> {
    let place = place.open("guard-reboot status")?;
    if !is_enabled(&place.state_dir) {
        return Ok(vec!["The reboot guard is off.".to_owned()]);
    }
    Ok(vec![
        "The reboot guard is on: the agent blocks reboots of this node while the verdict is NO-GO."
            .to_owned(),
        match ask(&place) {
            Ok(standing) if standing.is_held => {
                format!("Reboots are blocked now: {}", standing.why)
            }
            Ok(standing) => format!("Reboots are not blocked now: {}", standing.why),
            Err(error) => format!(
                "Cannot reach the agent, and only a running agent blocks reboots: {error:#}"
            ),
        },
    ])
}

/// The running agent's answer about its inhibitor lock.
#[derive(Debug, Deserialize)]
struct GuardAnswer {
    is_held: bool,
    why: String,
}

fn ask(place: &NodePaths) -> anyhow::Result<GuardAnswer> {
    let line = answer(&place.socket)
        .with_context(|| format!("{} does not answer", place.socket.display()))?;
    serde_json::from_str(&line).with_context(|| format!("invalid answer: {}", line.trim()))
}

fn answer(socket: &Path) -> std::io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("{QUESTION}\n").as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn old_systemd_is_rejected_with_a_reason() {
        assert_eq!(too_old(Some("257.13-1~deb13u1")), None);
        assert_eq!(too_old(Some("260")), None);
        let why = too_old(Some("252.36-1~deb12u1")).unwrap();
        expect!["the guard needs systemd 257 or later, and this node has 252.36-1~deb12u1: it cannot block a reboot by root"].assert_eq(&why);
        assert!(too_old(Some("rolling")).is_some());
        assert!(too_old(None).unwrap().contains("version"));
    }
}
