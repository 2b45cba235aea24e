//! Keeps secrets out of captures and reports.
//!
//! Files that hold secrets are never copied, and the values of secret options are redacted. Logs
//! are reduced to the lines of the programs that affect quorum.

use std::borrow::Cow;

use facts::parse::{guests, ha_config, storage};

/// The placeholder for a redacted secret.
pub(crate) const LEFT_OUT: &str = "(left-out)";

/// A description of the data that is never read, for `capture.json`.
pub(crate) const NEVER_READ: &[&str] = &[
    "files below /etc/pve/priv, /etc/corosync/authkey, *.key, *.pem, *keyring*, *shadow*, *secret*",
    "the value of any key, password or secret in /etc/network, corosync.conf, ceph.conf and corosync's map",
    "storage mounted from the network",
    "lines of guests' files, storage.cfg, datacenter.cfg and pmxcfs' statistics that no source reads, descriptions and comments",
    "entries of all programs but those that decide about quorum",
];

/// Returns whether the file holds secrets that must not leave the node.
pub(crate) fn is_secret_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path).to_ascii_lowercase();
    path.starts_with("etc/pve/priv")
        || [".pem", ".key", "authkey"]
            .iter()
            .any(|end| name.ends_with(end))
        || ["keyring", "shadow", "secret"]
            .iter()
            .any(|word| name.contains(word))
}

/// Returns whether the word names a secret: `key`, `wpa-psk`, `wireless-key1`, `PrivateKey`,
/// `totem.key`.
pub(crate) fn names_a_secret(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    let word = word.trim_end_matches(|character: char| character.is_ascii_digit());
    let last_part = word.rsplit(['-', '_', '.', '#']).next().unwrap_or_default();

    let is_key = matches!(
        last_part,
        "key" | "psk" | "privatekey" | "presharedkey" | "publickey"
    );
    is_key || word.contains("passw") || word.contains("passphrase") || word.contains("secret")
}

/// Returns the redacted text and the number of changed or dropped lines.
pub(crate) fn redact_file<'a>(path: &str, text: &'a str) -> (Cow<'a, str>, usize) {
    if path.starts_with("var/log/pve/tasks/") {
        return keep_lines(text, |line| line.starts_with("UPID:"));
    }
    if path == "var/lib/dpkg/status" {
        return keep_lines(text, is_package_line);
    }
    if path == "proc/mounts" {
        return keep_lines(text, is_local_mount);
    }
    if is_guests_file(path) {
        return keep_lines(text, is_used_guest_setting);
    }
    if let Some(keep) = proxmox_line_filter(path) {
        return keep_lines(text, keep);
    }

    let holds_options = path.starts_with("etc/network/")
        || path.contains("corosync.conf")
        || path.ends_with("ceph.conf")
        || path.starts_with("commands/corosync-cmapctl");
    if holds_options {
        without_secrets(text)
    } else {
        (Cow::Borrowed(text), 0)
    }
}

/// Returns the line filter for a Proxmox VE file. Only lines that a source reads are kept; others
/// can hold a password, a key, a name or free text.
fn proxmox_line_filter(path: &str) -> Option<fn(&str) -> bool> {
    let below = path.strip_prefix("etc/pve/")?;
    match below.rsplit('/').next().unwrap_or(below) {
        "storage.cfg" => Some(|line| is_section_or(line, storage::READ_OPTIONS)),
        "datacenter.cfg" => Some(|line| {
            let key = line.split_once(':').map(|(key, _)| key);
            key.is_some_and(|key| ha_config::DATACENTER_KEYS.contains(&key))
        }),
        "pci.cfg" | "usb.cfg" | "directory.cfg" => {
            Some(|line| is_section_or(line, ha_config::MAPPING_OPTIONS))
        }
        ".rrd" => Some(storage::is_of_storage),
        "replication.cfg" | "resources.cfg" | "groups.cfg" | "rules.cfg" => Some(|line| {
            !line.starts_with('#') && line.split_ascii_whitespace().next() != Some("comment")
        }),
        _ => None,
    }
}

/// Returns whether the path is the configuration file of a VM or container.
fn is_guests_file(path: &str) -> bool {
    let dirs = ["/qemu-server/", "/lxc/"];
    path.starts_with("etc/pve/") && dirs.iter().any(|dir| path.contains(dir))
}

/// Returns whether a source reads this line of a guest's file.
fn is_used_guest_setting(line: &str) -> bool {
    let key = line.split_once(':').map_or("", |(key, _)| key);
    line.starts_with('[')
        || guests::config::is_read(key)
        || guests::config::bound_path(line).is_some()
}

/// Matches a section header, the blank line that ends a section, or one of `options`.
fn is_section_or(line: &str, options: &[&str]) -> bool {
    let indented = line.starts_with([' ', '\t']);
    let word = line.split_ascii_whitespace().next();
    word.is_none_or(|word| (!indented && !word.starts_with('#')) || options.contains(&word))
}

/// Redacts the rest of the line after a word that names a secret.
fn without_secrets(text: &str) -> (Cow<'_, str>, usize) {
    let mut changed = 0;
    let mut clean = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let content = line.trim_end();
        match secret_offset(content).and_then(|at| content.get(..at)) {
            Some(kept) => {
                changed += 1;
                clean.push_str(kept);
                clean.push_str(LEFT_OUT);
                clean.push('\n');
            }
            None => clean.push_str(line),
        }
    }

    if changed == 0 {
        return (Cow::Borrowed(text), 0);
    }
    (Cow::Owned(clean), changed)
}

/// Returns the offset at which a secret's value starts in `line`. In these examples `|` marks it:
/// `wpa-psk |topsecret`, `key: |…`, `psk=|…`, `totem.key (str) = |…`.
fn secret_offset(line: &str) -> Option<usize> {
    let mut offset = 0;
    for piece in line.split_inclusive(is_separator) {
        offset += piece.len();
        let word = piece.trim_end_matches(is_separator);
        if !names_a_secret(word) {
            continue;
        }

        let tail = line.get(offset..)?;
        // Keep the type annotation in corosync's map output, such as `(str) = `. It is not secret.
        let value = match tail.split_once(" = ") {
            Some((kind, value)) if kind.starts_with('(') => value,
            _ => tail.trim_start_matches(is_separator),
        };
        return (!value.is_empty()).then(|| line.len() - value.len());
    }
    None
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || character == '=' || character == ':'
}

fn keep_lines(text: &str, keep: impl Fn(&str) -> bool) -> (Cow<'_, str>, usize) {
    let mut dropped = 0;
    let mut kept = String::new();
    for line in text.split_inclusive('\n') {
        if keep(line) {
            kept.push_str(line);
        } else {
            dropped += 1;
        }
    }
    (Cow::Owned(kept), dropped)
}

/// Returns whether to keep a line of dpkg's status file: a package's name, status or version, or a
/// blank separator.
fn is_package_line(line: &str) -> bool {
    let fields = ["Package:", "Status:", "Version:"];
    line.trim().is_empty() || fields.iter().any(|field| line.starts_with(field))
}

/// Returns whether to keep a line of the mount table. Network mounts are dropped, because they
/// reveal the server, share and user.
fn is_local_mount(line: &str) -> bool {
    let device = line.split_ascii_whitespace().next().unwrap_or_default();
    let options = ["password=", "secret=", "username=", "user="];
    let is_remote = device.contains(':') || device.starts_with("//");
    !is_remote && !options.iter().any(|option| line.contains(option))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(path: &str, text: &str, expect: &str) {
        assert_eq!(redact_file(path, text).0, expect);
    }

    #[test]
    fn redacts_wireless_and_wireguard_keys() {
        check(
            "etc/network/interfaces",
            "iface wlan0 inet dhcp\n\twpa-ssid cafe\n\twpa-psk top secret\n\tmtu 1500\n",
            "iface wlan0 inet dhcp\n\twpa-ssid cafe\n\twpa-psk (left-out)\n\tmtu 1500\n",
        );
        check(
            "etc/network/interfaces",
            "\tpost-up wg set wg0 private-key /etc/wg peer x\n#wpa-psk=abc\n",
            "\tpost-up wg set wg0 private-key (left-out)\n#wpa-psk=(left-out)\n",
        );
        check(
            "etc/network/interfaces.d/wg",
            "PrivateKey = aGVsbG8=\r\n",
            "PrivateKey = (left-out)\n",
        );
    }

    #[test]
    fn keeps_words_that_only_resemble_secrets() {
        for line in [
            "\tovs_options bond_mode=balance-tcp lacp=passive tag=5\n",
            "auto turkey0 eno1\n",
            "\twpa-key-mgmt WPA-PSK\n",
        ] {
            check("etc/network/interfaces", line, line);
        }
    }

    #[test]
    fn redacts_corosync_key_in_config_and_map() {
        check(
            "etc/corosync/corosync.conf",
            "  key: abc\n  token: 1\n",
            "  key: (left-out)\n  token: 1\n",
        );
        check(
            "commands/corosync-cmapctl",
            "totem.key (str) = abc\ntotem.token (u32) = 1000\n",
            "totem.key (str) = (left-out)\ntotem.token (u32) = 1000\n",
        );
    }

    #[test]
    fn keeps_only_used_lines_of_proxmox_files() {
        check(
            "etc/pve/qemu-server/100.conf",
            "#hunter2\nargs: -x hunter2\ncipassword: hunter2\nname: a\nsshkeys: hunter2\nscsi0: b:c\n\n[snap]\n#hunter2\nname: d\n",
            "name: a\nscsi0: b:c\n[snap]\nname: d\n",
        );
        check(
            "etc/pve/lxc/101.conf",
            "hostname: a\nlxc.environment: T=hunter2\nrootfs: b:c\n",
            "hostname: a\nrootfs: b:c\n",
        );
        check(
            "etc/pve/storage.cfg",
            "#hunter2\npbs: a\n\tserver x\n\tusername hunter2\n\tpassword hunter2\n\nnfs: b\n\tpath /x\n",
            "pbs: a\n\tserver x\n\nnfs: b\n\tpath /x\n",
        );
        check(
            "etc/pve/datacenter.cfg",
            "http_proxy: http://a:hunter2@b\nha: shutdown_policy=freeze\n",
            "ha: shutdown_policy=freeze\n",
        );
        check(
            "etc/pve/.rrd",
            "pve2.3-vm/100:web\npve2-storage/a/b:1:2:3\n",
            "pve2-storage/a/b:1:2:3\n",
        );
        check(
            "etc/pve/ha/resources.cfg",
            "vm: 100\n\tcomment hunter2\n\tstate started\n",
            "vm: 100\n\tstate started\n",
        );
        check("var/log/pve/tasks/index", "UPID:a\nx\n", "UPID:a\n");
        check("etc/pve/.vmlist", "{}", "{}");
    }

    #[test]
    fn recognises_secret_files() {
        for path in [
            "etc/pve/priv/lock",
            "etc/corosync/authkey",
            "etc/network/interfaces.d/wg.key",
            "etc/pve/nodes/pve1/pve-ssl.pem",
            "etc/ceph/ceph.client.admin.keyring",
        ] {
            assert!(is_secret_file(path), "{path}");
        }
        assert!(!is_secret_file("etc/pve/corosync.conf"));
    }

    #[test]
    fn keeps_only_package_name_status_and_version() {
        let text =
            "Package: a\nStatus: install ok installed\nMaintainer: x\nVersion: 1\n Version: 2\n\n";
        let kept = "Package: a\nStatus: install ok installed\nVersion: 1\n\n";
        check("var/lib/dpkg/status", text, kept);
    }

    #[test]
    fn network_mounts_are_removed_from_the_mount_table() {
        let kept = "/dev/mapper/pve-root / ext4 rw 0 0\nrpool/ROOT / zfs rw 0 0\n";
        let dropped = "192.0.2.1:/x /mnt nfs rw 0 0\n//nas/x /mnt cifs rw,username=me 0 0\n\
                       [2001:db8::1]:/x /mnt ceph rw,name=admin,secret=<hidden> 0 0\n";
        check("proc/mounts", &format!("{dropped}{kept}"), kept);
    }
}
