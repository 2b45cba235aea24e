//! `/proc/net/bonding/<bond>`, as kernels 3.x to 6.x print it (drivers/net/bonding/bond_procfs.c,
//! compared with Linux 6.12).
//!
//! The file has a header, an LACP section in mode 802.3ad, and one block per port. The LACP
//! addresses, the active aggregator and the ports' PDUs are shown only with CAP_NET_ADMIN. Without
//! it those fields are unknown, which does not mean "no partner".

use crate::name::IfaceName;
use crate::name::hardware_address::HardwareAddress;
use crate::network::bond::{
    Bond, BondMode, BondPort, Churn, Duplex, HashPolicy, LacpRate, MiiStatus,
};
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, lines};

/// Parses one bond. Fails only if no line is recognised.
pub fn parse(name: IfaceName, text: &str) -> Result<Parsed<Bond>, Unreadable> {
    let mut bad_lines = BadLines::default();
    let mut reader = BondParser::parse_lines(name.clone(), lines(text), &mut bad_lines);

    if let Some(cut) = reader.truncated_last_line(text) {
        bad_lines = BadLines::default();
        let before = lines(text).take_while(|line| line.number < cut.number);
        reader = BondParser::parse_lines(name, before, &mut bad_lines);
        bad_lines.push(BadLine::new(cut, "the text is cut off here"));
    }

    if reader.known_lines == 0 {
        return Err(Unreadable::foreign(text));
    }
    Ok(bad_lines.with(reader.bond))
}

/// The section of the file that is being read: the same key means different things in different
/// ones.
enum BondSection {
    Header,
    Lacp,
    ActiveAggregator,
    Port,
    ActorPdu,
    PartnerPdu,
    /// After a `Slave Interface:` line with an unreadable name. The port's lines are ignored.
    NamelessPort,
}

struct BondParser<'a> {
    bond: Bond,
    section: BondSection,
    known_lines: usize,
    last_known: Option<Line<'a>>,
    /// The key of the last line in the first port's block, set once a second port follows. Used to
    /// detect a truncated last block.
    end_of_first_port: Option<&'a str>,
}

/// The keys that can end a port's block, from kernel 2.6 to 6.x.
const PORT_ENDS: [&str; 6] = [
    "Link Failure Count",
    "Permanent HW addr",
    "Slave queue ID",
    "Aggregator ID",
    "Partner Churned Count",
    "port state",
];

/// The keys that can end the header, in any mode.
const HEAD_ENDS: [&str; 6] = [
    "Down Delay",
    "Peer Notification Delay",
    "ARP IP target/s",
    "NS IPv6 target/s",
    "Aggregator selection policy",
    "Partner Mac Address",
];

impl<'a> BondParser<'a> {
    fn parse_lines(
        name: IfaceName,
        lines: impl Iterator<Item = Line<'a>>,
        bad_lines: &mut BadLines,
    ) -> Self {
        let mut reader = BondParser {
            bond: empty_bond(name),
            section: BondSection::Header,
            known_lines: 0,
            last_known: None,
            end_of_first_port: None,
        };
        for line in lines {
            let known_before = reader.known_lines;
            bad_lines.keep(reader.read_line(line));
            if reader.known_lines > known_before {
                reader.last_known = Some(line);
            }
        }
        reader
    }

    /// Returns the last line if it looks truncated: it has no newline, and no header or port block
    /// ends with such a line. A truncated number or name would otherwise parse as a valid one.
    fn truncated_last_line(&self, text: &str) -> Option<Line<'a>> {
        let last = self.last_known.filter(|_| !text.ends_with('\n'))?;
        let (key, value) = last.key_value().unwrap_or((last.text.trim(), ""));

        let no_ports = self.bond.slaves.is_empty();
        let is_whole = match self.end_of_first_port {
            // No port was read yet. A single line counts as an excerpt, not as a truncated file.
            None if no_ports => {
                let is_end = HEAD_ENDS.iter().any(|end| key.starts_with(end));
                is_end || self.known_lines < 2 || key.ends_with("has no active aggregator")
            }
            Some(end) => key == end || value == "N/A",
            None => PORT_ENDS.contains(&key),
        };
        let is_last = text.lines().count() == last.number;
        (is_last && !is_whole).then_some(last)
    }

    /// Applies one line to the current section, and counts it if it is recognised.
    fn read_line(&mut self, line: Line<'a>) -> Result<(), BadLine> {
        if self.begin_section(line)? {
            self.known_lines += 1;
            return Ok(());
        }
        let Some((key, value)) = line.key_value() else {
            return Ok(());
        };

        let known = match self.section {
            BondSection::Header => self.read_header(line, key, value),
            BondSection::Lacp => self.read_lacp(line, key, value),
            BondSection::ActiveAggregator => self.read_aggregator(line, key, value),
            BondSection::Port => self.read_port(line, key, value),
            BondSection::ActorPdu | BondSection::PartnerPdu => self.read_pdu(line, key, value),
            BondSection::NamelessPort => Ok(false),
        };
        self.known_lines += usize::from(known.as_ref().copied().unwrap_or(true));
        known.map(|_| ())
    }

    /// Handles a line that starts a new section. Returns false for other lines.
    fn begin_section(&mut self, line: Line<'a>) -> Result<bool, BadLine> {
        let text = line.text.trim();
        if let Some(name) = text.strip_prefix("Slave Interface:") {
            return self.begin_port(line, name.trim()).map(|()| true);
        }
        match text {
            "802.3ad info" => {
                self.bond.lacp.get_or_insert_default();
                self.section = BondSection::Lacp;
            }
            "Active Aggregator Info:" => self.section = BondSection::ActiveAggregator,
            "details actor lacp pdu:" => return self.begin_pdu(line, BondSection::ActorPdu),
            "details partner lacp pdu:" => return self.begin_pdu(line, BondSection::PartnerPdu),
            _ if text.starts_with("bond ") && text.ends_with(" has no active aggregator") => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Starts the block of a new port at its `Slave Interface:` line.
    fn begin_port(&mut self, line: Line<'a>, name: &str) -> Result<(), BadLine> {
        // All blocks end with the same key. The first one shows which, so that truncation is noticed.
        if self.bond.slaves.len() == 1 {
            let end = self.last_known.and_then(Line::key_value);
            self.end_of_first_port = self.end_of_first_port.or(end.map(|(key, _)| key));
        }

        // If this port is refused, its lines must not be applied to the previous one.
        self.section = BondSection::NamelessPort;
        if self.bond.slaves.len() >= MAX_PORTS {
            return Err(BadLine::new(
                line,
                format!("a bond has at most {MAX_PORTS} ports here"),
            ));
        }

        let name = IfaceName::new(name).map_err(|bad| BadLine::new(line, bad.to_string()))?;
        self.bond.slaves.push(BondPort::new(name));
        self.section = BondSection::Port;
        Ok(())
    }

    /// Starts the actor's or partner's LACP details of the current port.
    fn begin_pdu(&mut self, line: Line<'_>, section: BondSection) -> Result<bool, BadLine> {
        if self.bond.slaves.is_empty() {
            return Err(BadLine::new(line, ORPHAN));
        }
        if !matches!(self.section, BondSection::NamelessPort) {
            self.section = section;
        }
        Ok(true)
    }

    /// Applies a line of the bond's header, and returns whether its key is known.
    fn read_header(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<bool, BadLine> {
        let bond = &mut self.bond;
        match key {
            "Bonding Mode" => {
                // Strip the option that can follow the mode:
                // `fault-tolerance (active-backup) (fail_over_mac active)`.
                let mode = value.split(" (fail_over_mac ").next().unwrap_or(value);
                bond.mode = Some(BondMode::from_word(line.word(mode)?));
            }
            "Transmit Hash Policy" => {
                // The policy's number follows: `layer3+4 (1)`.
                let policy = value.split(" (").next().unwrap_or(value);
                bond.hash_policy = Some(HashPolicy::from_word(line.word(policy)?));
            }
            "Currently Active Slave" => bond.active_slave = parse_port_name(line, value)?,
            "MII Status" => bond.mii_status = Some(MiiStatus::from_word(line.word(value)?)),
            "MII Polling Interval (ms)" => bond.mii_polling_ms = Some(line.number(value, "it")?),
            "ARP Polling Interval (ms)" => bond.arp_polling_ms = Some(line.number(value, "it")?),
            "Ethernet Channel Bonding Driver"
            | "Primary Slave"
            | "Up Delay (ms)"
            | "Down Delay (ms)"
            | "Peer Notification Delay (ms)"
            | "ARP Missed Max" => {}
            _ if key.starts_with("ARP IP target/s") || key.starts_with("NS IPv6 target/s") => {}
            _ if is_port_key(key) => {
                // Without a mode the header is missing, so the status read earlier belonged to a
                // port.
                if bond.mode.is_none() {
                    bond.mii_status = None;
                }
                return Err(BadLine::new(line, ORPHAN));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Applies a line of the `802.3ad info` section, and returns whether its key is known.
    fn read_lacp(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<bool, BadLine> {
        let lacp = self.bond.lacp.get_or_insert_default();
        match key {
            "LACP rate" => lacp.rate = Some(LacpRate::from_word(line.word(value)?)),
            "Min links" => lacp.min_links = Some(line.number(value, "the number of links")?),
            "LACP active"
            | "Aggregator selection policy (ad_select)"
            | "System priority"
            | "System MAC address" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Applies a line about the active aggregator, and returns whether its key is known.
    fn read_aggregator(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<bool, BadLine> {
        let lacp = self.bond.lacp.get_or_insert_default();
        match key {
            "Aggregator ID" => {
                lacp.active_aggregator = Some(line.number(value, "the aggregator")?);
            }
            "Partner Mac Address" => self.bond.partner_mac = Some(parse_mac_address(line, value)?),
            "Number of ports" | "Actor Key" | "Partner Key" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Applies a line to the current port, and returns whether its key is known.
    fn read_port(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<bool, BadLine> {
        let Some(port) = self.bond.slaves.last_mut() else {
            return Ok(false);
        };
        match key {
            "MII Status" => port.mii_status = Some(MiiStatus::from_word(line.word(value)?)),
            "Speed" => port.speed_mbps = parse_speed_mbps(line, value)?,
            "Duplex" => port.duplex = Some(Duplex::from_word(line.word(value)?)),
            "Link Failure Count" => port.failures = Some(line.number(value, "the count")?),
            "Aggregator ID" if value == "N/A" => port.aggregator_id = None,
            "Aggregator ID" => port.aggregator_id = Some(line.number(value, "the aggregator")?),
            "Actor Churn State" => port.actor_churn = Some(Churn::from_word(line.word(value)?)),
            "Partner Churn State" => {
                port.partner_churn = Some(Churn::from_word(line.word(value)?));
            }
            "Permanent HW addr"
            | "Slave queue ID"
            | "Actor Churned Count"
            | "Partner Churned Count" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Applies a line of the current port's LACP details, and returns whether its key is known.
    fn read_pdu(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<bool, BadLine> {
        let Some(port) = self.bond.slaves.last_mut() else {
            return Ok(false);
        };
        let of_partner = matches!(self.section, BondSection::PartnerPdu);
        match key {
            "system mac address" if of_partner => {
                port.partner_mac = Some(parse_mac_address(line, value)?)
            }
            "port state" => {
                let state = Some(line.number(value, "the port state")?);
                if of_partner {
                    port.partner_port_state = state;
                } else {
                    port.actor_port_state = state;
                }
            }
            "system mac address" | "system priority" | "port key" | "oper key"
            | "port priority" | "port number" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The maximum number of ports parsed per bond, more than any real machine has.
const MAX_PORTS: usize = 256;
const ORPHAN: &str = "it belongs to a port, but no `Slave Interface:` line comes before it";

/// Whether only ports have this key. If it comes before any port, the header is missing.
fn is_port_key(key: &str) -> bool {
    let keys = [
        "Speed",
        "Duplex",
        "Link Failure Count",
        "Permanent HW addr",
        "Slave queue ID",
        "Aggregator ID",
    ];
    keys.contains(&key)
}

/// Parses a port's name. The kernel prints `None` if there is no such port.
fn parse_port_name(line: Line<'_>, value: &str) -> Result<Option<IfaceName>, BadLine> {
    match value.trim() {
        "None" => Ok(None),
        name => IfaceName::new(name)
            .map(Some)
            .map_err(|bad| BadLine::new(line, bad.to_string())),
    }
}

/// Returns `None` for an unknown speed. The driver reports -1, which kernels before 3.x printed as
/// an unsigned 16-bit or 32-bit number.
fn parse_speed_mbps(line: Line<'_>, value: &str) -> Result<Option<u32>, BadLine> {
    if value.eq_ignore_ascii_case("unknown") {
        return Ok(None);
    }
    let Some(mbps) = value.strip_suffix("Mbps").map(str::trim) else {
        return Err(BadLine::new(line, "the speed is not in Mbps"));
    };
    if ["-1", "65535", "4294967295"].contains(&mbps) {
        return Ok(None);
    }
    line.number(mbps, "the speed").map(Some)
}

/// Parses a 6-byte address. LACP runs over Ethernet, so any other length is a fragment.
fn parse_mac_address(line: Line<'_>, value: &str) -> Result<HardwareAddress, BadLine> {
    let address = value.parse().ok();
    let address = address.filter(|_| value.split(':').count() == 6);
    address.ok_or_else(|| BadLine::new(line, "it is not a hardware address of 6 bytes"))
}

fn empty_bond(name: IfaceName) -> Bond {
    Bond {
        name,
        mode: None,
        hash_policy: None,
        active_slave: None,
        mii_status: None,
        mii_polling_ms: None,
        arp_polling_ms: None,
        lacp: None,
        partner_mac: None,
        slaves: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn name() -> IfaceName {
        IfaceName::new("bond0").unwrap()
    }

    fn bond(text: &str) -> Bond {
        let parsed = parse(name(), text).unwrap();
        assert_eq!(parsed.bad_lines, [], "{text}");
        parsed.value
    }

    #[test]
    fn bad_line_does_not_affect_other_values() {
        let text = "Bonding Mode: fault-tolerance (active-backup)\nSlave Interface: eno1\n\
                    MII Status: up\nLink Failure Count: many\nSlave Interface: eno2\nMII Status: down\n";
        let parsed = parse(name(), text).unwrap();
        assert_eq!(parsed.bad_lines.len(), 1);
        assert_eq!(parsed.bad_lines[0].line_number, 4);
        assert_eq!(parsed.bad_lines[0].line, "Link Failure Count: many");
        assert_eq!(parsed.value.slaves[0].failures, None);
        assert_eq!(parsed.value.slaves[0].mii_status, Some(MiiStatus::Up));
        assert_eq!(parsed.value.slaves[1].mii_status, Some(MiiStatus::Down));
    }

    #[test]
    fn port_with_invalid_name_is_ignored() {
        let text = "Slave Interface: eno1\nMII Status: up\nSlave Interface: not a name at all\nMII Status: down\n";
        let parsed = parse(name(), text).unwrap();
        assert_eq!(parsed.value.slaves.len(), 1);
        assert_eq!(parsed.value.slaves[0].mii_status, Some(MiiStatus::Up));
        assert_eq!(parsed.bad_lines[0].line_number, 3);
    }

    #[test]
    fn lacp_details_of_an_ignored_port_are_ignored() {
        let text = "Slave Interface: eno1\nSlave Interface: not a name at all\n\
                    details actor lacp pdu:\n    port state: 63\n";
        let bond = parse(name(), text).unwrap().value;
        assert_eq!(bond.slaves[0].actor_port_state, None);
    }

    #[test]
    fn unknown_mode_is_preserved() {
        let mode = bond("Bonding Mode: reverse proximity hash\n").mode;
        assert_eq!(mode, Some(BondMode::Other("reverse proximity hash".into())));
    }

    #[track_caller]
    fn check_speed(value: &str, mbps: Option<u32>, bad_lines: usize) {
        let text = format!("Slave Interface: ens5\nSpeed: {value}\n");
        let parsed = parse(name(), &text).unwrap();
        let port = &parsed.value.slaves[0];
        assert_eq!(port.speed_mbps, mbps);
        assert_eq!(parsed.bad_lines.len(), bad_lines);
    }

    #[test]
    fn signed_or_unsigned_minus_one_means_unknown_speed() {
        check_speed("Unknown", None, 0);
        check_speed("-1 Mbps", None, 0);
        check_speed("65535 Mbps", None, 0);
        check_speed("4294967295 Mbps", None, 0);
        check_speed("400000 Mbps", Some(400_000), 0);
        check_speed("18446744073709551615 Mbps", None, 1);
        check_speed("-7 Mbps", None, 1);
        check_speed("100", None, 1);
    }

    #[test]
    fn truncated_mac_address_is_rejected() {
        let text = "802.3ad info\nActive Aggregator Info:\nPartner Mac Address: 0a:1b:2c:3d:4e\n";
        let parsed = parse(name(), text).unwrap();
        assert_eq!(parsed.value.partner_mac, None);
        assert_eq!(parsed.bad_lines[0].line_number, 3);
    }

    /// Parses a bond of two ports, with the second truncated after `tail`.
    fn cut(tail: &str) -> Parsed<Bond> {
        let text = format!(
            "Bonding Mode: load balancing (xor)\n\nSlave Interface: ens5\nMII Status: up\n\
             Link Failure Count: 31\nSlave queue ID: 0\n\nSlave Interface: ens6\n{tail}"
        );
        parse(name(), &text).unwrap()
    }

    #[test]
    fn truncated_last_line_is_discarded() {
        let parsed = cut("MII Status: up\nLink Failure Count: 3");
        assert_eq!(parsed.value.slaves[1].mii_status, Some(MiiStatus::Up));
        assert_eq!(parsed.value.slaves[1].failures, None);
        assert_eq!(parsed.bad_lines[0].line_number, 10);
        assert_eq!(parsed.bad_lines[0].line, "Link Failure Count: 3");
        assert_eq!(parsed.value.slaves[0].failures, Some(31));

        let text = "Bonding Mode: load balancing (xor)\nMII Polling Interval (ms): 10";
        let parsed = parse(name(), text).unwrap();
        assert_eq!(parsed.value.mii_polling_ms, None);
        assert_eq!(parsed.bad_lines[0].line, "MII Polling Interval (ms): 10");

        let text = "Bonding Mode: load balancing (xor)\nSlave Interface: ens5\nSlave queue ID: 0\n\nSlave Interface: en";
        let parsed = parse(name(), text).unwrap();
        assert_eq!(parsed.value.slaves.len(), 1);
        assert_eq!(parsed.bad_lines[0].line, "Slave Interface: en");
    }

    #[test]
    fn complete_file_needs_no_final_newline() {
        let parsed = cut("MII Status: up\nLink Failure Count: 3\nSlave queue ID: 9");
        assert_eq!(parsed.value.slaves[1].failures, Some(3));
        assert_eq!(parsed.bad_lines, []);
    }

    #[test]
    fn strips_options_from_the_mode() {
        let text = "Bonding Mode: fault-tolerance (active-backup) (fail_over_mac active)\n\
                    Primary Slave: eth2 (primary_reselect always)\nCurrently Active Slave: None\n\
                    NS IPv6 target/s (xx::xx form): fe80::1, fe80::2\n";
        let bond = bond(text);
        assert_eq!(bond.mode, Some(BondMode::ActiveBackup));
        assert_eq!(bond.active_slave, None);
    }

    #[test]
    fn missing_header_is_reported() {
        let parsed = parse(name(), "Link Failure Count: 0\nAggregator ID:\n").unwrap();
        assert!(parsed.value.slaves.is_empty());
        assert_eq!(parsed.bad_lines.len(), 2);
    }

    #[test]
    fn port_status_without_a_header_is_not_used_for_the_bond() {
        let parsed = parse(name(), "MII Status: up\nSpeed: 1000 Mbps\n").unwrap();
        assert_eq!(parsed.value.mii_status, None);
        assert_eq!(parsed.bad_lines.len(), 1);
    }

    #[test]
    fn excess_ports_are_dropped_and_reported() {
        let parsed = parse(name(), &"Slave Interface: a\n".repeat(10_000)).unwrap();
        assert_eq!(parsed.value.slaves.len(), MAX_PORTS);
        expect!["a bond has at most 256 ports here"].assert_eq(&parsed.bad_lines[0].why);
    }

    #[test]
    fn empty_file_is_an_error() {
        assert_eq!(parse(name(), "\r\n"), Err(Unreadable::Empty));
    }
}
