//! Parses driver messages about network cards. They start with the kernel's prefix (`netdev_info`:
//! `driver bus-id name: `), or with `driver: name ` before 3.x and in some drivers. The rest is
//! specific to the driver: tg3, igb, igc, ixgbe, i40e, ice, e1000, e1000e, bnx2, bnx2x, bnxt_en,
//! r8169 and all of phylib, mlx4_en, mlx5_core, be2net, qede, cxgb4, atlantic.

use super::phrase::{ERR, INFO, KernelLine, WARN};
use super::storage::MAX_NAME_BYTES;
use crate::journal::{Meaning, ReturnedFrame};
use crate::name::IfaceName;

/// The drivers of network cards. Without this list, `ata1: SATA link up` would match as a card.
const DRIVERS: [&str; 32] = [
    "e1000",
    "e1000e",
    "igb",
    "igc",
    "ixgbe",
    "i40e",
    "ice",
    "tg3",
    "bnx2",
    "bnx2x",
    "bnxt_en",
    "be2net",
    "mlx4_en",
    "mlx4_core",
    "mlx5_core",
    "r8169",
    "r8168",
    "r8125",
    "r8126",
    "r8152",
    "sky2",
    "atlantic",
    "qede",
    "qlcnic",
    "cxgb4",
    "sfc",
    "alx",
    "enic",
    "ax88179_178a",
    "cdc_ncm",
    "cdc_ether",
    "aqc111",
];

/// A message about a network card.
pub(super) struct CardLine {
    pub(super) meaning: Option<Meaning>,
    /// `None` if the message has only the driver and the bus address.
    pub(super) port: Option<IfaceName>,
    pub(super) bus_address: Option<String>,
}

/// Recognises a kernel message about a network card, and extracts its meaning, interface and bus
/// address.
pub(super) fn classify(line: KernelLine<'_>) -> Option<CardLine> {
    let message = line.text;
    if let Some(frame) = ReturnedFrame::parse(message).filter(|_| line.is(WARN)) {
        return Some(CardLine::new(Meaning::OwnFrameReturned, frame.port));
    }
    if !line.has_device {
        return classify_without_device(line);
    }

    let (head, _) = message.split_once(": ").unwrap_or_default();
    let words: Vec<&str> = head.split(' ').take(3).collect();
    let is_driver = words.first().is_some_and(|word| DRIVERS.contains(word));

    let known = Card::parse_with_bus_id(message).and_then(|card| card.classify());
    let mut card = match known {
        Some(known) => known,
        None if is_driver => CardLine {
            meaning: line.is(ERR).then_some(Meaning::CardError),
            port: words.get(2).and_then(|name| IfaceName::new(*name).ok()),
            bus_address: None,
        },
        None => return None,
    };

    card.bus_address = match words.get(1) {
        Some(word) if word.contains(':') => Some(word.chars().take(MAX_NAME_BYTES).collect()),
        _ => None,
    };
    Some(card)
}

impl CardLine {
    fn new(meaning: Meaning, port: IfaceName) -> Self {
        Self {
            meaning: Some(meaning),
            port: Some(port),
            bus_address: None,
        }
    }
}

/// Returns the meaning and the interface of a card's message in one of the formats that have no
/// device.
fn classify_without_device(line: KernelLine<'_>) -> Option<CardLine> {
    Card::parse_with_driver_prefix(line)
        .or_else(|| Card::parse_qede(line.text))
        .or_else(|| Card::parse_netdev_watchdog(line))?
        .classify()
}

/// A message split into the interface name and the driver's text.
struct Card<'a> {
    iface: &'a str,
    what: &'a str,
}

impl<'a> Card<'a> {
    fn classify(&self) -> Option<CardLine> {
        let meaning = self
            .classify_hang_or_reset()
            .or_else(|| self.classify_link_change())?;
        let port = IfaceName::new(self.iface.trim()).ok()?;
        Some(CardLine::new(meaning, port))
    }

    /// Parses a message with a bus id, such as `tg3 0000:02:00.0 eno3: Link is down` or
    /// `igb 0000:01:00.0 eno1: igb: eno1 NIC Link is Up …`.
    fn parse_with_bus_id(message: &'a str) -> Option<Self> {
        let (head, what) = message.split_once(": ")?;
        let mut words = head.split(' ');
        let (driver, bus_id) = (words.next()?, words.next()?);
        // Before 3.10 the name came after the colon: `tg3 0000:02:00.0: eth0: Link is down`.
        let (iface, what) = match words.next() {
            Some(iface) => (iface, what),
            None => what.split_once(": ")?,
        };
        if words.next().is_some_and(|more| !more.starts_with('('))
            || !bus_id.contains([':', '.', '-'])
        {
            return None;
        }

        // Some drivers repeat their name and the interface after the kernel's prefix.
        let what = what
            .strip_prefix(driver)
            .and_then(|rest| rest.strip_prefix(": "))
            .unwrap_or(what);
        let what = what
            .strip_prefix(iface)
            .and_then(|rest| rest.strip_prefix(' ').or(rest.strip_prefix(": ")))
            .unwrap_or(what);
        Some(Self { iface, what })
    }

    /// Parses a message that starts with only the driver's name, such as
    /// `e1000e: eno1 NIC Link is Up …` or `mlx4_en: ens1: Link Up`.
    fn parse_with_driver_prefix(line: KernelLine<'a>) -> Option<Self> {
        let forms = ["*: * NIC Link is ", "mlx4_en: *: ", "r81*: *: link "];
        if !forms.iter().any(|form| line.matches(INFO, form)) {
            return None;
        }

        let (driver, rest) = line.text.split_once(": ")?;
        let (iface, what) = rest.split_once(' ')?;
        let iface = iface.trim_end_matches(':');
        DRIVERS.contains(&driver).then_some(Self { iface, what })
    }

    /// Parses the format of the qede driver: `[qede_link_update:2451(eno1)]Link is up`.
    fn parse_qede(message: &'a str) -> Option<Self> {
        let (_, after_location) = message
            .strip_prefix("[qede_link_update:")?
            .split_once('(')?;
        let (iface, what) = after_location.split_once(")]")?;
        Some(Self { iface, what })
    }

    /// Parses the transmit timeout message of kernels before 6.5:
    /// `NETDEV WATCHDOG: eno1 (e1000e): transmit queue 0 timed out`.
    fn parse_netdev_watchdog(line: KernelLine<'a>) -> Option<Self> {
        let what = line.text;
        let (iface, _) = what.strip_prefix("NETDEV WATCHDOG: ")?.split_once(" (")?;
        line.matches(INFO, "NETDEV WATCHDOG: * (")
            .then_some(Self { iface, what })
    }

    fn classify_hang_or_reset(&self) -> Option<Meaning> {
        const HANGS: [&str; 8] = [
            "tx_timeout: ",
            "Tx timeout",
            "Detected Hardware Unit Hang",
            "Detected Tx Unit Hang",
            "tx hang ",
            "transmit timed out",
            "TX timeout detected",
            "NETDEV WATCHDOG: ",
        ];
        let what = self.what;
        if HANGS.iter().any(|beginning| what.starts_with(beginning)) {
            return Some(Meaning::CardHung);
        }
        let is_reset = what.starts_with("Reset adapter")
            || what.starts_with("initiating reset due to tx timeout");
        is_reset.then_some(Meaning::CardIsBack)
    }

    /// Parses `NIC Link is Up 1000 Mbps …`, `Link is down`, `link up, 10Gbps, …`, and atlantic's
    /// `link change old 0 new 10000`.
    fn classify_link_change(&self) -> Option<Meaning> {
        let lower = self.what.to_ascii_lowercase();
        if let Some(speeds) = lower.strip_prefix("link change old ") {
            let is_down = speeds.ends_with(" new 0");
            return Some(if is_down {
                Meaning::CarrierLost
            } else {
                Meaning::CardIsBack
            });
        }

        // bnx2 names the medium: `NIC Copper Link is Up`.
        let mut what = lower.as_str();
        for word in ["nic ", "remote ", "copper ", "serdes "] {
            what = what.strip_prefix(word).unwrap_or(what);
        }
        let what = what.strip_prefix("link ")?;
        let what = what.strip_prefix("is ").unwrap_or(what);

        // A line like "Link down for VF 3" is about another device.
        let end = what.find(|letter: char| !letter.is_alphanumeric());
        let (state, rest) = what.split_at_checked(end.unwrap_or(what.len()))?;
        match state {
            _ if rest.starts_with(" for ") => None,
            "down" => Some(Meaning::CarrierLost),
            "up" => Some(Meaning::CardIsBack),
            _ => None,
        }
    }
}
