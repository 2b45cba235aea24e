//! Versions of the relevant packages, and unfinished dpkg operations, from dpkg's status file.
//! Waiting updates come from Proxmox VE's list, so the agent never runs apt.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read as _};

use facts::parse::dpkg_status::{DpkgParser, MAX_LINE_BYTES};
use facts::parse::pkgupdates::{self, OfferedUpdate};
use facts::proxmox::packages::Packages;
use facts::report::reading::Reading;
use jiff::Timestamp;

use crate::host::Host;
use crate::host::stream::read_line_limited;
use crate::source::reading_builder::ReadingBuilder;

const STATUS: &str = "var/lib/dpkg/status";
/// dpkg writes the status file only now and then. Until then, each new state of a package is a
/// numbered file here, and stays one if dpkg is killed.
const JOURNAL: &str = "var/lib/dpkg/updates";
const UPDATES: &str = "var/lib/pve-manager/pkgupdates";
pub(crate) const FILES: &[&str] = &[STATUS, UPDATES];

/// Reads the package versions. Returns `Absent` if dpkg is not installed or its status file was not
/// captured.
pub(crate) fn collect(host: &Host) -> Reading<Packages> {
    let mut builder = ReadingBuilder::default();
    let packages = read_installed(host, &mut builder);
    builder.finish(packages)
}

fn read_installed(host: &Host, builder: &mut ReadingBuilder) -> Option<Packages> {
    let mut opened = builder.or_record_error(STATUS, host.open(STATUS))?;
    let offered = builder.parse_file(host, UPDATES, pkgupdates::parse);
    let offered = offered.ok().flatten();
    let journal = read_journal(host);
    let mut lines = (&mut opened.lines).chain(journal.as_bytes());
    let mut packages = parse_status_file(&mut lines, opened.at, offered, builder)?;

    // The journal names a package once for each of its states.
    let mut named = BTreeSet::new();
    if let Some(unsettled) = &mut packages.unsettled {
        unsettled.retain(|entry| named.insert(entry.package.clone()));
    }

    for name in packages.versions.keys() {
        if let Some(at) = installed_at(host, name) {
            packages.installed_at.insert(name.clone(), at);
        }
    }
    Some(packages)
}

fn read_journal(host: &Host) -> String {
    let mut journal = String::new();
    for name in host.list(JOURNAL).ok().flatten().unwrap_or_default() {
        // A running dpkg can have removed it since.
        if name.bytes().all(|byte| byte.is_ascii_digit())
            && let Ok(Some(file)) = host.read(&format!("{JOURNAL}/{name}"))
        {
            journal += &file.text;
            journal.push('\n');
        }
    }
    journal
}

/// Returns when dpkg last unpacked a package, from the time of its list of files. Libraries have
/// the architecture in that file's name.
fn installed_at(host: &Host, package: &str) -> Option<Timestamp> {
    ["", ":amd64", ":arm64"]
        .into_iter()
        .find_map(|arch| host.written_at(&format!("var/lib/dpkg/info/{package}{arch}.list")))
}

/// Reads the status file line by line. A read error discards the whole result, because the state of
/// the remaining packages is unknown.
fn parse_status_file(
    lines: &mut impl BufRead,
    at: Timestamp,
    offered: Option<Vec<OfferedUpdate>>,
    builder: &mut ReadingBuilder,
) -> Option<Packages> {
    let mut reader = DpkgParser::with_updates(offered);
    if let Err(error) = feed_lines_to_parser(lines, &mut reader) {
        builder.record_problem(STATUS, format!("the read was aborted: {error}"));
        return None;
    }
    builder.accept_parsed_at(STATUS, at, reader.finish())
}

fn feed_lines_to_parser(lines: &mut impl BufRead, reader: &mut DpkgParser) -> io::Result<()> {
    let mut line = Vec::new();
    loop {
        let read = read_line_limited(lines, &mut line, MAX_LINE_BYTES)?;
        if read.is_too_long {
            reader.skip_long_line();
        } else {
            reader.line(&String::from_utf8_lossy(&line));
        }
        if read.is_last {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY_STATE: &str =
        include_str!("../../../../crates/facts/fixtures/dpkg_status/dpkg-1.21-every-state");

    #[track_caller]
    fn captured(files: &[(&str, &str)]) -> Packages {
        let dir = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let reading = collect(&Host::captured(dir.path()).unwrap());
        reading.known().unwrap().clone()
    }

    #[test]
    fn reads_versions_from_dpkg() {
        let packages = captured(&[(STATUS, EVERY_STATE)]);
        assert_eq!(packages.unsettled.as_ref().unwrap().len(), 5);
        assert_eq!(packages.versions["corosync"], "3.1.9-pve1");
    }

    #[test]
    fn killed_dpkg_shows_only_in_its_journal() {
        let record = "Package: labtest\nStatus: install reinstreq half-installed\nVersion: 1\n";
        let packages = captured(&[
            (STATUS, EVERY_STATE),
            ("var/lib/dpkg/updates/0000", record),
            ("var/lib/dpkg/updates/0001", record),
            ("var/lib/dpkg/updates/tmp.i", "#padding\n"),
        ]);
        assert_eq!(packages.unsettled.unwrap().len(), 6);
    }

    #[test]
    fn installation_time_comes_from_the_list_of_files() {
        let list = ("var/lib/dpkg/info/corosync.list", "");
        let packages = captured(&[(STATUS, EVERY_STATE), list]);
        assert_eq!(
            Vec::from_iter(packages.installed_at.into_keys()),
            ["corosync"]
        );
    }

    #[test]
    fn updates_are_unknown_without_a_readable_list() {
        let update = r#"[{"Package":"corosync","Version":"3.2","OldVersion":"3.1.9-pve1"}]"#;
        let status = "Package: corosync\nStatus: install ok installed\nVersion: 3.1.9-pve1\n";
        let updates = |list| captured(&[(STATUS, status), (UPDATES, list)]).updates;
        assert_eq!(updates(update).unwrap()["corosync"], "3.2");
        assert_eq!(updates("[{"), None);
        assert_eq!(captured(&[(STATUS, status)]).updates, None);
    }

    #[test]
    fn parsing_continues_after_an_overlong_line() {
        let long = "x".repeat(MAX_LINE_BYTES * 3);
        let text = format!(
            "Package: a\nConffiles: {long}\nStatus: install ok unpacked\n\nPackage: b\nStatus: install ok unpacked"
        );
        let packages = captured(&[(STATUS, &text)]);
        assert_eq!(packages.unsettled.unwrap().len(), 2);
    }

    #[test]
    fn read_error_discards_partial_list() {
        struct Broken;
        impl std::io::Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("a bad sector"))
            }
        }
        let begun = "Package: a\nStatus: install ok installed\n\n".as_bytes();
        let mut builder = ReadingBuilder::default();
        let mut whole = begun;
        let packages =
            parse_status_file(&mut whole, Timestamp::UNIX_EPOCH, None, &mut builder).unwrap();
        assert_eq!(packages.unsettled, Some(Vec::new()));
        let mut broken = io::BufReader::new(begun.chain(Broken));
        assert_eq!(
            parse_status_file(&mut broken, Timestamp::UNIX_EPOCH, None, &mut builder),
            None
        );
    }

    #[test]
    fn reads_local_packages() {
        // The tests run on Debian, like the agent.
        let reading = collect(&Host::here());
        let packages = reading.known().unwrap();
        assert!(packages.versions.contains_key("systemd") || packages.unsettled.is_some());
    }
}
