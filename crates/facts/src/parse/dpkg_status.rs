//! `/var/lib/dpkg/status` (dpkg(1), deb822(5)): one paragraph per package, each followed by a blank
//! line. The file is a megabyte or more, so it is read line by line. For cleanly installed packages
//! only the version is kept, and only for the relevant ones.

use std::collections::BTreeMap;

use super::pkgupdates::OfferedUpdate;
use crate::proxmox::packages::{DpkgState, Packages, UnsettledPackage};
use crate::text::{BadLine, BadLines, Parsed, Unreadable};

/// The longest line that is read into memory. All needed fields are shorter.
pub const MAX_LINE_BYTES: usize = 4 << 10;
/// The maximum number of half-installed packages to list. During an upgrade there can be hundreds.
const MAX_UNSETTLED: usize = 100;
/// The maximum number of relevant packages.
const MAX_VERSIONS: usize = 1000;

/// The packages that are relevant to quorum, the network, storage and reboots. `*` matches any suffix.
pub const RELEVANT_PACKAGES: &[&str] = &[
    "proxmox-ve",
    "pve-manager",
    "pve-cluster",
    "libpve-cluster-perl",
    "pve-ha-manager",
    "pve-ha-simulator",
    "pve-firewall",
    "proxmox-firewall",
    "pve-container",
    "qemu-server",
    "pve-qemu-kvm",
    "corosync*",
    "libknet1*",
    "libqb*",
    "libcfg7",
    "libcmap4",
    "libcpg4",
    "libquorum5",
    "libvotequorum8",
    "proxmox-kernel-*",
    "pve-kernel-*",
    "proxmox-default-kernel",
    "linux-image-*",
    "proxmox-boot-tool",
    "proxmox-network-interface-pinning",
    "pve-firmware",
    "intel-microcode",
    "amd64-microcode",
    "grub-*",
    "shim-signed",
    "initramfs-tools",
    "systemd*",
    "udev",
    "ifupdown*",
    "ifenslave",
    "bridge-utils",
    "openvswitch-*",
    "frr*",
    "lldpd",
    "dnsmasq",
    "libpve-network-perl",
    "ceph*",
    "librados2",
    "zfsutils-linux",
    "libpve-storage-perl",
    "lvm2",
    "open-iscsi",
    "multipath-tools",
    "nfs-common",
    "cifs-utils",
    "chrony",
    "systemd-timesyncd",
    "ntpsec",
    "watchdog",
    "quorate*",
];

/// A line-by-line parser for the file.
#[derive(Debug, Default)]
pub struct DpkgParser {
    paragraph: Paragraph,
    packages: Packages,
    unsettled: Vec<UnsettledPackage>,
    /// The offered updates that dpkg's list has not ruled out so far, by package.
    updates: Option<BTreeMap<String, OfferedUpdate>>,
    /// Whether an installed package still has the version that an update replaces.
    is_outdated: bool,
    bad_lines: BadLines,
    line_number: usize,
    has_package: bool,
    first_line: Option<String>,
}

#[derive(Debug, Default)]
struct Paragraph {
    package: String,
    status: Option<(usize, String)>,
    version: Option<String>,
}

/// Returns the MD5 sum that each configuration file has in its package. The paths lack their first slash.
pub fn conffiles(text: &str) -> BTreeMap<String, String> {
    let mut sums = BTreeMap::new();
    for line in text.lines() {
        let mut words = line.strip_prefix(" /").unwrap_or_default().split(' ');
        if let (Some(path), Some(sum)) = (words.next(), words.next()) {
            sums.insert(path.to_owned(), sum.to_owned());
        }
    }
    sums
}

/// Parses a complete text.
pub fn parse(text: &str) -> Result<Parsed<Packages>, Unreadable> {
    let mut reader = DpkgParser::default();
    for line in text.lines() {
        if line.len() > MAX_LINE_BYTES {
            reader.skip_long_line();
        } else {
            reader.line(line);
        }
    }
    reader.finish()
}

impl DpkgParser {
    /// Creates a parser that also finds out which of these updates are still waiting.
    pub fn with_updates(offered: Option<Vec<OfferedUpdate>>) -> Self {
        let keyed = |update: OfferedUpdate| (update.package.clone(), update);
        Self {
            updates: offered.map(|all| all.into_iter().map(keyed).collect()),
            ..Self::default()
        }
    }

    /// Reads the next line of dpkg's status file.
    pub fn line(&mut self, text: &str) {
        self.line_number += 1;
        if self.first_line.is_some() && can_skip(text) {
            return;
        }
        let text = text.trim_end();
        if text.is_empty() {
            self.end_paragraph();
            return;
        }
        if self.first_line.is_none() {
            self.first_line = Some(text.to_owned());
        }

        let Some((field, value)) = text.split_once(':') else {
            return;
        };
        let value = value.trim();
        match field {
            "Package" => value.clone_into(&mut self.paragraph.package),
            "Status" => self.paragraph.status = Some((self.line_number, value.to_owned())),
            "Version" => self.paragraph.version = Some(value.to_owned()),
            _ => {}
        }
    }

    /// Counts a line that is longer than [`MAX_LINE_BYTES`].
    pub fn skip_long_line(&mut self) {
        self.line_number += 1;
    }

    /// Returns the result. Fails if the text had no package.
    pub fn finish(mut self) -> Result<Parsed<Packages>, Unreadable> {
        self.end_paragraph();
        if !self.has_package {
            return Err(Unreadable::foreign(&self.first_line.unwrap_or_default()));
        }

        self.packages.manager_version = self.packages.versions.get("pve-manager").cloned();
        self.packages.unsettled = Some(self.unsettled);

        // A new package only comes with an update that depends on it.
        let is_outdated = self.is_outdated;
        self.packages.updates = self.updates.map(|all| {
            let waiting = all.into_iter().filter(|_| is_outdated);
            waiting
                .map(|(name, update)| (name, update.version))
                .collect()
        });
        Ok(self.bad_lines.with(self.packages))
    }

    /// Records the package whose paragraph has just ended: its version, waiting update and
    /// unfinished state.
    fn end_paragraph(&mut self) {
        let Paragraph {
            package,
            status,
            version,
        } = std::mem::take(&mut self.paragraph);
        let Some((number, status)) = status.filter(|_| !package.is_empty()) else {
            return;
        };
        self.has_package = true;

        let mut words = status.split_whitespace();
        let (Some(want), Some(flag), Some(state), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            let text = format!("Status: {status}");
            let why = "expected three words: selection, flag and state";
            self.bad_lines.push(BadLine::at(number, &text, why));
            return;
        };

        let state = DpkgState::from_word(state);
        let reinstall_required = flag != "ok";
        self.add_if_relevant(&package, want, &state, version.as_deref());
        if !matches!(state, DpkgState::ConfigFiles | DpkgState::NotInstalled) {
            self.drop_update_if_stale(&package, version.as_deref().filter(|_| want == "install"));
        }
        if reinstall_required || !state.is_settled() {
            self.add_unsettled(UnsettledPackage {
                package,
                version,
                state,
                reinstall_required,
            });
        }
    }

    /// Records the version and hold state of a package in [`RELEVANT_PACKAGES`]. `want` is dpkg's
    /// selection state, such as `install` or `hold`.
    fn add_if_relevant(
        &mut self,
        package: &str,
        want: &str,
        state: &DpkgState,
        version: Option<&str>,
    ) {
        if !is_relevant(package) {
            return;
        }
        if want == "hold" {
            self.packages.on_hold.insert(package.to_owned());
        }

        match (state, version) {
            (DpkgState::ConfigFiles | DpkgState::NotInstalled, _) => {}
            (_, Some(version)) if self.packages.versions.len() < MAX_VERSIONS => {
                let versions = &mut self.packages.versions;
                versions.insert(package.to_owned(), version.to_owned());
            }
            (_, Some(_)) => {
                let why = format!("more than {MAX_VERSIONS} relevant packages");
                self.bad_lines
                    .push(BadLine::at(self.line_number, package, why));
            }
            (_, None) => {}
        }
    }

    /// Drops the offered update of an installed package, unless it replaces exactly the version
    /// `upgradable`.
    fn drop_update_if_stale(&mut self, package: &str, upgradable: Option<&str>) {
        let Some(updates) = &mut self.updates else {
            return;
        };

        let old = updates
            .get(package)
            .and_then(|update| update.old_version.as_deref());
        if old.is_some() && old == upgradable {
            self.is_outdated = true;
        } else {
            updates.remove(package);
        }
    }

    fn add_unsettled(&mut self, unsettled: UnsettledPackage) {
        if self.unsettled.len() < MAX_UNSETTLED {
            self.unsettled.push(unsettled);
        } else {
            self.packages.unsettled_not_kept = self.packages.unsettled_not_kept.saturating_add(1);
        }
    }
}

/// Whether the line is an unneeded field or a continuation line, judged by its first two bytes.
/// This shortcut skips nine of ten lines.
fn can_skip(line: &str) -> bool {
    match line.as_bytes() {
        [b' ' | b'\t', second, ..] => !second.is_ascii_whitespace(),
        [first, ..] => first.is_ascii_alphabetic() && !matches!(first, b'P' | b'S' | b'V'),
        [] => false,
    }
}

fn is_relevant(package: &str) -> bool {
    RELEVANT_PACKAGES
        .iter()
        .any(|known| match known.strip_suffix('*') {
            Some(begin) => package.starts_with(begin),
            None => package == *known,
        })
}

#[cfg(test)]
mod tests {
    //! The fixture `dpkg-1.21-every-state` was written by dpkg itself, from packages made to fail.

    use super::*;

    const EVERY_STATE: &str = include_str!("../../fixtures/dpkg_status/dpkg-1.21-every-state");
    const LAB: &str = include_str!("../../fixtures/dpkg_status/lab-some-packages");

    #[test]
    fn keeps_versions_of_relevant_packages() {
        let parsed = parse(LAB).unwrap();
        assert_eq!(parsed.bad_lines, []);
        let packages = parsed.value;
        assert_eq!(packages.versions["corosync"], "3.1.9-2+deb13u1");
        assert!(packages.versions.contains_key("libknet1t64"));
        assert!(!packages.versions.contains_key("zlib1g"));
        assert_eq!(packages.unsettled, Some(Vec::new()));
    }

    #[test]
    fn lists_every_unfinished_package() {
        let packages = parse(EVERY_STATE).unwrap().value;
        let actual: Vec<_> = packages
            .unsettled
            .iter()
            .flatten()
            .map(|one| {
                (
                    one.package.as_str(),
                    one.state.as_str(),
                    one.reinstall_required,
                )
            })
            .collect();
        assert_eq!(
            actual,
            [
                ("ifupdown2", "half-configured", false),
                ("lldpd", "unpacked", false),
                ("pve-manager", "triggers-pending", false),
                ("qemu-server", "triggers-awaited", false),
                ("vim", "half-installed", true),
            ]
        );
        assert!(packages.on_hold.contains("corosync"));
        assert!(!packages.versions.contains_key("pve-cluster"));
        assert!(!packages.versions.contains_key("pve-cluster"));
        assert_eq!(packages.manager_version.as_deref(), Some("9.0.3"));
    }

    #[test]
    fn packages_beyond_the_limit_are_only_counted() {
        let text: String = (0..MAX_UNSETTLED + 7)
            .map(|number| format!("Package: p{number}\nStatus: install ok unpacked\n\n"))
            .collect();
        let packages = parse(&text).unwrap().value;
        assert_eq!(packages.unsettled.unwrap().len(), MAX_UNSETTLED);
        assert_eq!(packages.unsettled_not_kept, 7);
    }

    #[test]
    fn handles_unknown_and_malformed_status() {
        let text =
            "Package: a\nStatus: install ok half\n\nPackage: b\nStatus: install\n\nPackage: c\n";
        let parsed = parse(text).unwrap();
        assert_eq!(parsed.bad_lines.len(), 1);
        assert_eq!(parsed.bad_lines[0].line_number, 5);
        let unsettled = parsed.value.unsettled.unwrap();
        assert_eq!(unsettled[0].state, DpkgState::Other("half".to_owned()));
    }

    #[test]
    fn text_without_packages_is_an_error() {
        assert_eq!(parse(""), Err(Unreadable::Empty));
        assert!(matches!(parse("<html>\n"), Err(Unreadable::Foreign { .. })));
    }
}
