//! Simulates a node's boot state, if the plan asks for it. Containers have no systemd and share one
//! kernel.
//!
//! A fake `systemctl` reports that the node is up, a shutdown can be scheduled, every start gets a
//! new boot id, /etc/network/interfaces lists the cards, and a few unit files describe a healthy boot.
//! The clock is synchronised. This is the only fake in a rack.

use std::fmt::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};

use crate::container::{Container, MOUNT_SOURCE};
use crate::corosync::address;
use crate::plan::Plan;

const SYSTEMCTL: &str = r#"#!/bin/sh
case "$*" in
  # What mounts a directory: the node had all of its mounts when it started.
  show*SourcePath*)
    times='InactiveExitTimestampMonotonic=1\nActiveEnterTimestampMonotonic=1'
    printf 'FragmentPath=\n%b\n\n%b\n' "$times" "$times" ;;
  show*) printf 'Version=257 (rack)\nSystemState=running\nNFailedUnits=0\nNJobs=0\n' ;;
  list-jobs*) echo "No jobs running." ;;
  reboot*) : >/run/reboot-requested ;;
  *) exit 1 ;;
esac
"#;
const PATH: &str = "/run/systemctl";
/// Replaces this machine's `timedatectl`, which would find no bus.
const TIMEDATECTL: &str = "#!/bin/sh\necho NTPSynchronized=yes\n";
const TIMEDATECTL_PATH: &str = "/run/timedatectl";
/// The marker file that `systemctl reboot` creates.
const REBOOT_MARKER: &str = "/run/reboot-requested";
/// The directory of programs that overlay /usr/bin.
const BIN: &str = "/run/bin";
/// The file that systemd-logind writes for `shutdown +10`.
const SCHEDULED: &str = "/run/systemd/shutdown/scheduled";
const BOOT_ID: &str = "/run/boot-id";

/// Sets up the simulation for a node of a rack.
pub(crate) fn play(container: &Container, plan: &Plan, number: usize) -> Result<()> {
    simulate(container)?;
    replace_units(container)?;
    write(
        container,
        "/etc/network/interfaces",
        &interfaces(plan, number),
    )
}

/// Hides this machine's systemd units behind those of a healthy node.
fn replace_units(container: &Container) -> Result<()> {
    for dir in ["/usr/lib/systemd/system", "/etc/systemd/system"] {
        if container.path(dir).exists() {
            let tmpfs = ["-t", "tmpfs", MOUNT_SOURCE, dir];
            run(container.command("mount").args(tmpfs))?;
        }
    }
    let service = "[Service]\nExecStart=/bin/true\n";
    for (name, text) in [
        ("networking.service", service),
        ("corosync.service", service),
        (
            "default.target",
            "[Unit]\nWants=networking.service corosync.service\n",
        ),
    ] {
        write(container, &format!("/etc/systemd/system/{name}"), text)?;
    }
    Ok(())
}

/// Installs the fake programs and a new boot id. Must run before anything else in the container.
pub fn simulate(container: &Container) -> Result<()> {
    for (path, script) in [(PATH, SYSTEMCTL), (TIMEDATECTL_PATH, TIMEDATECTL)] {
        write(container, path, script)?;
        let executable = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(container.path(path), executable)?;
    }

    let id = std::fs::read_to_string("/proc/sys/kernel/random/uuid")?;
    write(container, BOOT_ID, &id)?;
    // This directory marks a system as booted with systemd: see sd_booted(3).
    std::fs::create_dir_all(container.path("/run/systemd/system"))?;
    std::fs::create_dir_all(container.path("/run/systemd/shutdown"))?;
    // As systemd does in a container. This machine's kernels are not the node's.
    write(container, "/run/systemd/container", "rack\n")?;
    mount(container, PATH, "/usr/bin/systemctl")?;
    if container.path("/usr/bin/timedatectl").exists() {
        mount(container, TIMEDATECTL_PATH, "/usr/bin/timedatectl")?;
    }
    mount(container, BOOT_ID, "/proc/sys/kernel/random/boot_id")
}

pub(crate) fn is_reboot_requested(container: &Container) -> bool {
    container.path(REBOOT_MARKER).exists()
}

/// Adds a program to the shared /usr/bin, through an overlay in this container only. The overlay
/// hides the fake programs, so they are linked again.
pub(crate) fn install(container: &Container, program: &Path) -> Result<()> {
    let bin = container.path(BIN);
    std::fs::create_dir_all(&bin)?;
    let name = program.file_name().context("a program has a name")?;
    symlink(program, bin.join(name))?;
    symlink(PATH, bin.join("systemctl"))?;
    symlink(TIMEDATECTL_PATH, bin.join("timedatectl"))?;
    let over = format!("lowerdir={BIN}:/usr/bin");
    run(container
        .command("mount")
        .args(["-t", "overlay", MOUNT_SOURCE, "-o", &over, "/usr/bin"]))
}

/// Schedules a reboot like `shutdown -r`. The reboot never happens.
pub fn schedule_reboot(container: &Container, in_s: u64) -> Result<()> {
    let at = SystemTime::now().duration_since(UNIX_EPOCH)? + Duration::from_secs(in_s);
    let text = format!("USEC={}\nWARN_WALL=1\nMODE=reboot\n", at.as_micros());
    write(container, SCHEDULED, &text)
}

/// Makes systemd report that the node is shutting down.
pub fn begin_shutdown(container: &Container) -> Result<()> {
    write(
        container,
        PATH,
        &SYSTEMCTL.replace("SystemState=running", "SystemState=stopping"),
    )?;
    // Write the scheduled-shutdown file, which makes the agent read the boot state again.
    schedule_reboot(container, 0)
}

fn interfaces(plan: &Plan, number: usize) -> String {
    let mut text = String::from("auto lo\niface lo inet loopback\n");
    for link in 0..plan.links {
        // Writing to a String cannot fail.
        let _ = write!(
            text,
            "\nauto eth{link}\niface eth{link} inet static\n    address {}/24\n",
            address(number, link)
        );
    }
    text
}

fn write(container: &Container, path: &str, text: &str) -> Result<()> {
    let path = container.path(path);
    // A Debian container might have no /etc/network.
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::write(&path, text).with_context(|| format!("{} cannot be written", path.display()))
}

fn mount(container: &Container, what: &str, over: &str) -> Result<()> {
    run(container.command("mount").args(["--bind", what, over]))
}

fn run(command: &mut Command) -> Result<()> {
    let done = command.output()?;
    let stderr = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{command:?}: {stderr}");
    Ok(())
}
