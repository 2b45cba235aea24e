//! LLDP neighbours, from lldpd where it runs. Its socket is open only to root and the group `_lldpd`.

use facts::network::lldp::Neighbour;
use facts::parse::lldpcli;
use facts::report::reading::Reading;
use facts::text::Parsed;

use crate::host::{Host, HostCommand};
use crate::source::reading_builder::ReadingBuilder;

pub(crate) const COMMANDS: &[HostCommand] = &[NEIGHBOURS];

const NEIGHBOURS: HostCommand = HostCommand {
    path: "/usr/sbin/lldpcli",
    args: &["-f", "json0", "show", "neighbors", "details"],
    words: &[],
};

pub(crate) const SOCKET: &str = "run/lldpd.socket";

/// Reads the LLDP neighbours. Returns `Absent` if lldpd is not running, and an empty list if it
/// sees none.
pub(crate) fn collect(host: &Host) -> Reading<Vec<Neighbour>> {
    let mut builder = ReadingBuilder::default();
    // Without the socket, every run of lldpcli would fail.
    if !host.is_captured() && !host.exists(SOCKET) {
        return builder.finish(None);
    }
    let neighbours = builder.parse_command(host, &NEIGHBOURS, |text| {
        lldpcli::parse(text).map(Parsed::whole)
    });
    builder.finish(neighbours)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn reading(captures: &[(&str, &str)]) -> Reading<Vec<Neighbour>> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("commands")).unwrap();
        for (name, text) in captures {
            std::fs::write(dir.path().join("commands").join(name), text).unwrap();
        }
        collect(&Host::captured(dir.path()).unwrap())
    }

    #[test]
    fn missing_lldpd_is_distinguished_from_an_empty_neighbour_list() {
        assert_eq!(reading(&[]), Reading::Absent);
        let nobody = reading(&[("lldpcli_-f_json0_show_neighbors", r#"{"lldp":[{}]}"#)]);
        assert_eq!(nobody.known(), Some(&Vec::new()));
    }

    #[test]
    fn lldpcli_error_is_not_reported_as_an_empty_list() {
        let printed = "2026-01-01T00:00:00 [WARN/control] unable to connect to socket \
                    /run/lldpd.socket: No such file or directory\n";
        let Reading::Failed(error) =
            reading(&[("lldpcli_-f_json0_show_neighbors_details", printed)])
        else {
            panic!("it has not failed");
        };
        assert!(error.detail.contains("unable to connect"), "{error}");
    }
}
