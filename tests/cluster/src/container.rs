//! A container: a set of kernel namespaces, held open by its own init process.
//!
//! The rack's container is a PID namespace with its own network, mounts, host name and IPC. Its
//! init reads a pipe from the process that built the rack. When that process ends for any reason,
//! the pipe closes and init exits. The kernel then kills all processes in the container and frees
//! the namespaces, with every bridge, cable, mount and file. (A rack's files are on a tmpfs mounted
//! only in the container.) Nothing has a name outside, so nothing can collide or needs cleaning up.
//!
//! A node is a nested container, so that it can lose power on its own.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};

/// The source name of the test cluster's mounts, as the mount table shows it.
pub(crate) const MOUNT_SOURCE: &str = "quorate-rack";

/// The init script of the outer container, which holds the switches and all nodes. It keeps the
/// host's `/proc`, from which a node's init learns its pid on the host.
const FABRIC: &str = r#"
set -e
cd /
read -r pid rest </proc/self/stat
mount -t tmpfs "$1" /run
ip link set lo up
echo "$pid"
cat >/dev/null
exit
"#;

/// A node's init script: sets up its own host name, /etc, /var, /run and /dev/shm. Writes to /etc
/// and /var go to a directory in the outer container and survive a simulated power loss.
const NODE: &str = r#"
set -e
cd /
read -r pid rest </proc/self/stat
source=$1 name=$2 disk=/run/disk/$2
echo "$name" >/proc/sys/kernel/hostname
mkdir -p "$disk/log"
for dir in etc var; do
  mkdir -p "$disk/$dir" "$disk/$dir.work"
  mount -t overlay "$source" -o "lowerdir=/$dir,upperdir=$disk/$dir,workdir=$disk/$dir.work" "/$dir"
done
mount --bind "$disk/log" /var/log
mount -t tmpfs "$source" /dev/shm
mount -t tmpfs "$source" /run
mount -t sysfs sysfs /sys
mount -t proc proc /proc
# All nodes share this machine, whose load must not decide a verdict.
[ ! -d /proc/pressure ] || mount -t tmpfs "$source" /proc/pressure
ip link set lo up
# A card answers for its own address alone. Linux lets each answer for all, and after half a minute a node whose cables are
# swapped is reached over the wrong network.
echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore
mkdir -p /etc/corosync /var/lib/corosync /var/log/corosync
rm -f /etc/machine-id
printf '%s' "$name" | md5sum | cut -d' ' -f1 >/etc/machine-id
echo "$name" >/etc/hostname
echo "$pid"
cat >/dev/null
exit
"#;

/// Namespaces, and the init process that holds them.
#[derive(Debug)]
pub struct Container {
    /// The `unshare` process, possibly wrapped in `nsenter`. It exits after the container's init.
    holder: Child,
    /// Init runs as long as this pipe is open.
    pipe: Option<ChildStdin>,
    /// The pid of init, as seen from this process.
    init: Pid,
}

impl Container {
    /// Creates the outer container, which holds all switches and nodes of a test cluster.
    pub fn fabric() -> Result<Self> {
        ensure!(
            geteuid().is_root(),
            "a rack is made of network namespaces and mounts: only root can build one"
        );
        let mut unshare = Command::new("unshare");
        unshare.args(["--fork", "--kill-child", "--propagation", "private"]);
        unshare.args(["--pid", "--mount", "--net", "--uts", "--ipc"]);
        unshare.args(["sh", "-c", FABRIC, "fabric", MOUNT_SOURCE]);
        Self::open(&mut unshare, "the fabric")
    }

    /// Creates a node's container, nested in this one.
    pub fn node(&self, name: &str) -> Result<Self> {
        let mut enter = self.entered(&["--mount", "--root", "--pid"]);
        enter.args(["unshare", "--fork", "--kill-child"]);
        enter.args(["--propagation", "private"]);
        enter.args(["--pid", "--mount", "--net", "--uts", "--ipc"]);
        enter.args(["sh", "-c", NODE, "node", MOUNT_SOURCE, name]);
        Self::open(&mut enter, name)
    }

    fn open(command: &mut Command, name: &str) -> Result<Self> {
        let mut holder = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("unshare and nsenter (Debian package util-linux) cannot be run")?;
        let pipe = holder.stdin.take().context("init has no standard input")?;
        let stdout = holder
            .stdout
            .take()
            .context("init has no standard output")?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        match line.trim().parse() {
            Ok(init) => Ok(Self {
                holder,
                pipe: Some(pipe),
                init: Pid::from_raw(init),
            }),
            Err(_) => {
                drop(pipe);
                let mut output = String::new();
                if let Some(mut stderr) = holder.stderr.take() {
                    stderr.read_to_string(&mut output)?;
                }
                let status = holder.wait()?;
                bail!("{name} could not be set up ({status}): {}", output.trim())
            }
        }
    }

    /// Returns the host pid of the container's init process.
    pub fn init(&self) -> Pid {
        self.init
    }

    /// Converts a path in this container to a host path.
    pub fn path(&self, path: &str) -> PathBuf {
        Path::new("/proc")
            .join(self.init.to_string())
            .join("root")
            .join(path.trim_start_matches('/'))
    }

    /// Builds a command that runs inside this container.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.entered(&[
            "--mount", "--root", "--wd", "--uts", "--ipc", "--net", "--pid",
        ]);
        command.arg(program);
        command
    }

    /// Builds an `ip` command that enters only this container's network namespace.
    pub fn ip(&self) -> Command {
        self.tool("ip")
    }

    /// Like `ip`, for another iproute2 tool.
    pub fn tool(&self, name: &str) -> Command {
        let mut command = self.entered(&["--net"]);
        command.arg(name);
        command
    }

    /// Builds an `nsenter` command for these namespaces. Pass `--root` with `--mount`: if the tests
    /// run in a chroot, the mount namespace's root is outside of it.
    fn entered(&self, namespaces: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.arg("--target").arg(self.init.to_string());
        command.args(namespaces).arg("--");
        command
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        // When init exits, every process in the container is killed, and then the holder exits.
        // Closing the pipe also ends init, whatever its pid is.
        drop(self.pipe.take());
        let _ = kill(self.init, Signal::SIGKILL);
        let _ = self.holder.wait();
    }
}
