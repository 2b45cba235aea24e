//! Random values for secrets and ids. `None` means that the system has no random numbers.

use ring::rand::{SecureRandom as _, SystemRandom};

/// Bit positions of the version and variant fields of a UUID.
const VERSION_BIT: u32 = 76;
const VARIANT_BIT: u32 = 60;

pub fn bytes<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).ok()?;
    Some(bytes)
}

/// Generates a version 4 UUID (RFC 9562): all but six bits are random.
pub fn uuid() -> Option<String> {
    let number = u128::from_be_bytes(bytes()?);
    let number = number & !(0xf << VERSION_BIT | 0xc << VARIANT_BIT);
    let number = number | 0x4 << VERSION_BIT | 0x8 << VARIANT_BIT;

    let mut text = format!("{number:032x}");
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    Some(text)
}
