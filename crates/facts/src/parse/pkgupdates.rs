//! `/var/lib/pve-manager/pkgupdates`: the available updates, as a JSON list (pve-manager 9.3.1,
//! PVE/API2/APT.pm). `pveupdate` writes it once a day.
//!
//! An upgrade does not rewrite the file, so [`super::dpkg_status`] decides what is still waiting.

use serde::Deserialize;

use crate::text::{BadLines, Parsed, Unreadable};

/// The maximum number of updates. A major upgrade has fewer than a thousand.
const MAX_UPDATES: usize = 2_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OfferedUpdate {
    pub package: String,
    pub version: String,
    /// `None` for a new package that an update depends on.
    pub old_version: Option<String>,
}

/// Parses the list. One unreadable entry fails it, because the rest could look like no update.
pub fn parse(text: &str) -> Result<Parsed<Vec<OfferedUpdate>>, Unreadable> {
    let mut updates: Vec<OfferedUpdate> = Unreadable::unless_json(text)?;
    updates.truncate(MAX_UPDATES);
    Ok(BadLines::default().with(updates))
}

#[cfg(test)]
mod tests {
    //! `bookworm` is the start of a list that pve-manager wrote on Debian 12. `written-pve8` is
    //! hand-written, because it needs Proxmox's repository.

    use super::*;
    use crate::parse::dpkg_status::DpkgParser;

    const THREE: &str = include_str!("../../fixtures/pkgupdates/written-pve8");

    /// Returns the waiting packages of a node with these selections and versions.
    fn waiting(kernel: (&str, &str), tzdata: (&str, &str)) -> Vec<String> {
        let mut parser = DpkgParser::with_updates(Some(parse(THREE).unwrap().value));
        for (package, (want, version)) in [("proxmox-kernel-6.8", kernel), ("tzdata", tzdata)] {
            let text =
                format!("Package: {package}\nStatus: {want} ok installed\nVersion: {version}\n\n");
            text.lines().for_each(|line| parser.line(line));
        }
        let updates = parser.finish().unwrap().value.updates.unwrap();
        updates.into_keys().collect()
    }

    #[test]
    fn only_updates_of_the_installed_versions_are_waiting() {
        let (old, new) = (("install", "6.8.12-9"), ("install", "6.8.12-10"));
        assert_eq!(waiting(old, ("install", "2025a-0+deb12u1")).len(), 3);
        assert_eq!(waiting(old, ("install", "2025b-0+deb12u1")).len(), 2);
        assert_eq!(waiting(new, ("install", "2025b-0+deb12u1")), [""; 0]);
        assert_eq!(waiting(new, ("hold", "2025a-0+deb12u1")), [""; 0]);
    }

    #[test]
    fn reads_a_captured_list() {
        let text = include_str!("../../fixtures/pkgupdates/bookworm");
        let updates = parse(text).unwrap().value;
        assert_eq!(updates.len(), 3);
        let dpkg = OfferedUpdate {
            package: "dpkg".to_owned(),
            version: "1.21.23".to_owned(),
            old_version: Some("1.21.22".to_owned()),
        };
        assert_eq!(updates[0], dpkg);
    }

    #[test]
    fn broken_list_is_an_error() {
        assert!(parse("[]").unwrap().value.is_empty());
        for text in ["", "{}", r#"[{"Package":"a"}]"#, &THREE[..200]] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
