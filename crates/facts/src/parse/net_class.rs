//! Parses the files `speed`, `duplex` and `device/uevent` in `/sys/class/net/<interface>`.
//!
//! The kernel answers `speed` with an error (EINVAL) while the interface is down or its driver
//! knows no speed, and some drivers with -1 or, before kernel 4.19, with 4294967295. All of these
//! mean "unknown now", and are no error.

use crate::network::bond::Duplex;
use crate::text::{BadLine, Parsed, Unreadable};

/// Speeds from this value up are negative in the kernel, which uses -1 for SPEED_UNKNOWN.
const UNKNOWN_FROM: u32 = 0x8000_0000;

/// Parses the `speed` file, in Mb/s.
pub fn speed(text: &str) -> Result<Parsed<Option<u32>>, Unreadable> {
    let mbps = match only_word(text)?.parse::<i64>() {
        Ok(..=0) => return Ok(Parsed::whole(None)),
        Ok(mbps) => u32::try_from(mbps).ok(),
        Err(_) => None,
    };

    let mbps =
        mbps.ok_or_else(|| BadLine::at(1, text.trim(), "the speed is not a number of Mb/s"))?;
    Ok(Parsed::whole((mbps < UNKNOWN_FROM).then_some(mbps)))
}

/// Parses the `duplex` file: `full` or `half`. `unknown` becomes `None`.
pub fn duplex(text: &str) -> Result<Parsed<Option<Duplex>>, Unreadable> {
    let duplex = Duplex::from_word(only_word(text)?);
    Ok(Parsed::whole((duplex != Duplex::Unknown).then_some(duplex)))
}

/// Parses `DRIVER` from the `KEY=value` lines of `device/uevent`. A device without a driver has no
/// such line.
pub fn driver(text: &str) -> Result<Parsed<Option<String>>, Unreadable> {
    if !text.trim().is_empty() && !text.contains('=') {
        return Err(Unreadable::foreign(text));
    }
    let mut names = text
        .lines()
        .filter_map(|line| line.trim().strip_prefix("DRIVER="));
    let name = names.next().filter(|name| !name.is_empty());
    Ok(Parsed::whole(
        name.map(|name| name.chars().take(MAX_NAME_CHARS).collect()),
    ))
}

/// How much of a driver's name is kept.
const MAX_NAME_CHARS: usize = 100;

/// Returns the single word in a sysfs file, and fails if there are none or several.
fn only_word(text: &str) -> Result<&str, Unreadable> {
    let mut words = text.split_whitespace();
    match (words.next(), words.next()) {
        (None, _) => Err(Unreadable::Empty),
        (Some(word), None) if word.len() <= MAX_NAME_CHARS => Ok(word),
        (Some(_), _) => Err(Unreadable::foreign(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_known_and_unknown_speeds() {
        for (text, expect) in [
            ("10000\n", Some(10_000)),
            ("10", Some(10)),
            ("-1\n", None),
            ("0\n", None),
            ("4294967295\n", None),
            ("2147483648\n", None),
        ] {
            assert_eq!(speed(text).unwrap().value, expect, "{text}");
        }
        for text in ["fast\n", "4294967296\n", "", "1 2\n"] {
            assert!(speed(text).is_err(), "{text}");
        }
    }

    #[test]
    fn parses_known_and_unknown_duplex() {
        assert_eq!(duplex("full\n").unwrap().value, Some(Duplex::Full));
        assert_eq!(duplex("half\n").unwrap().value, Some(Duplex::Half));
        assert_eq!(duplex("unknown\n").unwrap().value, None);
        let other = Duplex::Other("mauve".into());
        assert_eq!(duplex("mauve\n").unwrap().value, Some(other));
        assert!(duplex("").is_err());
    }

    #[test]
    fn parses_driver_from_uevent() {
        let text = "DRIVER=ixgbe\nPCI_CLASS=20000\nPCI_ID=8086:10FB\nPCI_SLOT_NAME=0000:01:00.0\n";
        assert_eq!(driver(text).unwrap().value.as_deref(), Some("ixgbe"));
        for text in ["", "MODALIAS=virtio:d00000001v00001AF4\n", "DRIVER=\n"] {
            assert_eq!(driver(text).unwrap().value, None, "{text}");
        }
        assert!(driver("No such file\n").is_err());
    }
}
