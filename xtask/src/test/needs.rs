//! Every program that the tests run, with its Debian package. This is the only list;
//! `cargo xtask test --plain` verifies it in a plain Debian.

use anyhow::Result;

use crate::shell;

/// For `cargo xtask test`: program, Debian package, and the tests that need it.
const PROGRAMS: &[(&str, &str, &str)] = &[
    ("dbus-daemon", "dbus-daemon", "logind"),
    ("openssl", "openssl", "tls_1_2"),
    ("age", "age", "encrypted_backup"),
    ("ovs-vswitchd", "openvswitch-switch", "source::ovs::"),
];
/// The packages that link against corosync's libraries.
const LINKED: &[&str] = &["quorate-agent", "quorate-manpages", "quorate-tests"];

/// Additional programs for `--all`: the real counterparts of the product, and the packaging tools.
const PROGRAMS_OF_ALL: &[(&str, &str)] = &[
    ("git", "git"),
    ("ps", "procps"),
    ("systemd-analyze", "systemd"),
    ("corosync", "corosync"),
    ("corosync-qdevice", "corosync-qdevice"),
    ("corosync-vqsim", "corosync-vqsim"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("mkfs.ext4", "e2fsprogs"),
    ("lldpd", "lldpd"),
    ("chromium", "chromium"),
    ("chromedriver", "chromium-driver"),
    ("python3", "python3"),
    ("curl", "curl"),
    ("socat", "socat"),
    ("prometheus-alertmanager", "prometheus-alertmanager"),
    ("prometheus", "prometheus"),
    ("promtool", "prometheus"),
    (
        "/lib/systemd/systemd-journal-remote",
        "systemd-journal-remote",
    ),
    ("g++", "g++"),
    ("pg_createcluster", "postgresql"),
    ("mmdebstrap", "mmdebstrap"),
    ("qemu-system-x86_64", "qemu-system-x86"),
];

/// The modules needed to install the Python tools (a client, Ansible, a mail server, a homeserver).
const PYTHON_MODULES: &[(&str, &str)] = &[("venv", "python3-venv"), ("ensurepip", "python3-venv")];

/// The packages and tests that are skipped because only root can install their requirements.
#[derive(Default)]
pub(super) struct LeftOut {
    pub(super) packages: &'static [&'static str],
    pub(super) tests: Vec<&'static str>,
    pub(super) why: Vec<String>,
}

pub(super) fn for_quick() -> Result<LeftOut> {
    let mut left_out = LeftOut::default();
    if let Err(error) = shell::need_libraries(shell::LIBRARIES) {
        left_out.packages = LINKED;
        left_out.leave(&LINKED.join(", "), error)?;
    }
    for (program, package, tests) in PROGRAMS {
        if let Err(error) = shell::need(&[(program, package)]) {
            left_out.tests.push(tests);
            left_out.leave(&format!("the tests {tests}"), error)?;
        }
    }
    Ok(left_out)
}

impl LeftOut {
    /// Records a skipped item. For root this is an error, because the installation should have
    /// worked.
    fn leave(&mut self, what: &str, error: anyhow::Error) -> Result<()> {
        if shell::is_root() {
            return Err(error);
        }
        self.why.push(format!("{what}: {error}"));
        Ok(())
    }
}

pub(super) fn for_all() -> Result<()> {
    for_quick()?;
    shell::need(PROGRAMS_OF_ALL)?;
    shell::need(crate::deb::TOOLS)?;
    shell::need_python_modules(PYTHON_MODULES)
}
