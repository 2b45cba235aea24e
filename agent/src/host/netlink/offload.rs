//! Reads a card's offloading over generic netlink, as `ethtool -k` does. This needs no privileges.
//! The reference is the kernel's `ethtool_netlink.h`.

use std::io;

use netlink_packet_core::{NLA_F_NESTED, parse_u16};
use nix::errno::Errno;
use nix::libc;

use super::attribute::{attribute_payloads, find_attribute};
use super::header::push_attribute;
use super::routing::Kernel;

/// Size of the kernel's `struct genlmsghdr`: command, version and padding.
const HEADER_BYTES: usize = 4;
const ETHTOOL_MSG_FEATURES_GET: u8 = 11;
const ETHTOOL_A_FEATURES_HEADER: u16 = 1;
const ETHTOOL_A_FEATURES_ACTIVE: u16 = 4;
const ETHTOOL_A_HEADER_DEV_INDEX: u16 = 1;
const ETHTOOL_A_BITSET_BITS: u16 = 3;
const ETHTOOL_A_BITSET_BITS_BIT: u16 = 1;
const ETHTOOL_A_BITSET_BIT_NAME: u16 = 2;
const TSO: [&[u8]; 2] = [b"tx-tcp-segmentation\0", b"tx-tcp6-segmentation\0"];

/// Returns whether the interface has TCP segmentation offload on. `None` if the interface is gone,
/// or the kernel does not tell.
pub(crate) fn has_tso(index: u32) -> io::Result<Option<bool>> {
    let mut kernel = Kernel::open_protocol(libc::NETLINK_GENERIC)?;
    let Some(family) = ethtool_family(&mut kernel)? else {
        return Ok(None);
    };

    let mut device = Vec::new();
    push_attribute(
        &mut device,
        ETHTOOL_A_HEADER_DEV_INDEX,
        &index.to_ne_bytes(),
    );
    let mut request = vec![ETHTOOL_MSG_FEATURES_GET, 1, 0, 0];
    push_attribute(
        &mut request,
        ETHTOOL_A_FEATURES_HEADER | NLA_F_NESTED,
        &device,
    );
    let answer = kernel.get(family, &request, &[Errno::ENODEV])?;

    // This set lists only the features that are on.
    let Some(active) = find_in_answer(answer, ETHTOOL_A_FEATURES_ACTIVE) else {
        return Ok(None);
    };
    let mut names = attribute_payloads(active, ETHTOOL_A_BITSET_BITS)
        .flat_map(|bits| attribute_payloads(bits, ETHTOOL_A_BITSET_BITS_BIT))
        .flat_map(|bit| attribute_payloads(bit, ETHTOOL_A_BITSET_BIT_NAME));
    Ok(Some(names.any(|name| TSO.contains(&name))))
}

/// Asks the kernel for the message type of ethtool requests, which it assigns at run time.
fn ethtool_family(kernel: &mut Kernel) -> io::Result<Option<u16>> {
    let mut request = vec![libc::CTRL_CMD_GETFAMILY as u8, 1, 0, 0];
    push_attribute(
        &mut request,
        libc::CTRL_ATTR_FAMILY_NAME as u16,
        b"ethtool\0",
    );
    let answer = kernel.get(libc::GENL_ID_CTRL as u16, &request, &[Errno::ENOENT])?;
    let family = find_in_answer(answer, libc::CTRL_ATTR_FAMILY_ID as u16);
    Ok(family.and_then(|bytes| parse_u16(bytes).ok()))
}

fn find_in_answer(answer: Option<&[u8]>, kind: u16) -> Option<&[u8]> {
    find_attribute(answer?.get(HEADER_BYTES..)?, kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_has_tso_and_a_missing_interface_is_unknown() {
        assert_eq!(has_tso(1).unwrap(), Some(true));
        assert_eq!(has_tso(0x7fff_fff0).unwrap(), None);
    }
}
