//! Installs Debian packages, as root or through sudo.

use std::io::{Write as _, stderr};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

/// How long to wait for another package manager, such as unattended-upgrades after a boot.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const LOCK_RETRY: Duration = Duration::from_secs(2);

/// The apt option that sets PATH for package maintainer scripts. See `shim.sh` in its first
/// directory.
const SCRIPT_PATH: &str = concat!(
    "DPkg::Path=",
    env!("CARGO_MANIFEST_DIR"),
    "/no-services:/usr/sbin:/usr/bin:/sbin:/bin"
);

/// Installs packages without enabling or starting their services.
///
/// `as_root` returns a command that runs the given program as root.
pub(crate) fn install(packages: &[&str], as_root: impl Fn(&str) -> Command) -> Result<()> {
    let apt_get = |args: &[&str]| {
        // sudo clears the environment, so the variables go through env(1).
        let mut command = as_root("env");
        command.args(["LC_ALL=C", "DEBIAN_FRONTEND=noninteractive", "apt-get"]);
        command.args(["-qq", "-y", "-o", "Dpkg::Use-Pty=0", "-o", SCRIPT_PATH]);
        command.args(args);
        command
    };
    // Ignore errors from `update`: an unreachable package source might not be needed.
    let _ = run_when_unlocked(&mut apt_get(&["update"]));
    run_when_unlocked(apt_get(&["install", "--no-install-recommends"]).args(packages))
}

/// Runs apt-get, and retries while another process holds one of its locks.
///
/// `DPkg::Lock::Timeout` is not enough: it covers neither the package lists nor the download cache.
/// The exit code is 100 for every error, so only the message identifies a lock.
fn run_when_unlocked(command: &mut Command) -> Result<()> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    let mut announced = false;
    loop {
        let output = command.stdout(Stdio::inherit()).output();
        let output = output.context("cannot run apt-get")?;
        let is_locked = !output.status.success()
            && String::from_utf8_lossy(&output.stderr).contains("Could not get lock");
        if !is_locked || Instant::now() > deadline {
            stderr().write_all(&output.stderr)?;
            ensure!(output.status.success(), "apt-get failed: {}", output.status);
            return Ok(());
        }
        if !std::mem::replace(&mut announced, true) {
            println!("waiting for another package manager to finish");
        }
        sleep(LOCK_RETRY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apt_get_is_retried_while_another_process_holds_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let mut apt_get = Command::new("sh");
        apt_get.current_dir(&dir).args([
            "-c",
            "test -e tried && exit; touch tried; echo 'E: Could not get lock' >&2; exit 100",
        ]);
        run_when_unlocked(&mut apt_get).unwrap();
        assert!(run_when_unlocked(&mut Command::new("false")).is_err());
    }

    #[test]
    fn maintainer_scripts_do_not_enable_or_start_services() {
        let dir = tempfile::tempdir().unwrap();
        let script = "deb-systemd-helper enable a.service; update-rc.d a defaults; \
                      deb-systemd-invoke start a.service; invoke-rc.d a start; \
                      deb-systemd-helper unmask a.service";
        // A child writes the programs. If this process did, a fork in another test could inherit the
        // open file, and running it would fail with "Text file busy".
        let write =
            r#"for name; do printf '#!/bin/sh\necho "$@"\n' >"$name"; chmod +x "$name"; done"#;
        let names = script.split("; ").filter_map(|call| call.split(' ').next());
        let mut writer = Command::new("/bin/sh");
        writer
            .current_dir(&dir)
            .args(["-ec", write, "sh"])
            .args(names);
        assert!(writer.status().unwrap().success());
        let shims = concat!(env!("CARGO_MANIFEST_DIR"), "/no-services");
        let mut shell = Command::new("/bin/sh");
        shell.env("PATH", format!("{shims}:{}", dir.path().display()));
        let output = shell.args(["-ec", script]).output().unwrap();
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "update-state a.service\na defaults-disabled\nunmask a.service\n",
            "{output:?}"
        );
    }
}
