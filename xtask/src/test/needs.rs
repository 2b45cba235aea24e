//! The programs that ignored tests run, with their Debian packages. This is the only list;
//! `cargo xtask test --plain` verifies what `--all` needs in a plain Debian.

use anyhow::Result;

use super::Tier;
use crate::shell;

/// The external programs that the tests run, as (program, Debian package).
const PROGRAMS: &[(&str, &str)] = &[
    ("age", "age"),
    ("openssl", "openssl"),
    ("ovs-vswitchd", "openvswitch-switch"),
    ("shellcheck", "shellcheck"),
    ("git", "git"),
    ("xzcat", "xz-utils"),
    ("ps", "procps"),
    ("systemd-analyze", "systemd"),
    ("corosync", "corosync"),
    ("corosync-qdevice", "corosync-qdevice"),
    ("corosync-vqsim", "corosync-vqsim"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("nsenter", "util-linux"),
    ("mkfs.ext4", "e2fsprogs"),
    ("faketime", "faketime"),
    ("lldpd", "lldpd"),
    ("chromium", "chromium"),
    ("chromedriver", "chromium-driver"),
    ("python3", "python3"),
    ("/usr/sbin/sshd", "openssh-server"),
    ("curl", "curl"),
    ("socat", "socat"),
    ("prometheus-alertmanager", "prometheus-alertmanager"),
    ("prometheus", "prometheus"),
    ("promtool", "prometheus"),
    (
        "/lib/systemd/systemd-journal-remote",
        "systemd-journal-remote",
    ),
    ("pg_createcluster", "postgresql"),
    ("mmdebstrap", "mmdebstrap"),
];

/// The programs that only long tests run.
const LONG_PROGRAMS: &[(&str, &str)] = &[("g++", "g++"), ("nginx", "nginx-light")];

/// The modules needed to install the Python tools (a client, Ansible, a mail server, a homeserver).
const PYTHON_MODULES: &[(&str, &str)] = &[("venv", "python3-venv"), ("ensurepip", "python3-venv")];

/// Installs everything that a tier needs.
pub(super) fn install(tier: Tier) -> Result<()> {
    if tier != Tier::Quick {
        shell::need(&[PROGRAMS, crate::deb::TOOLS].concat())?;
        shell::need_python_modules(PYTHON_MODULES)?;
    }
    if tier == Tier::Long {
        shell::need(LONG_PROGRAMS)?;
    }
    shell::need_libraries(shell::LIBRARIES)
}
