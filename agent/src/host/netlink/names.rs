//! iproute2's names for kernel constants that neither the model nor netlink-packet-route names.

use nix::libc;

/// Returns the RFC 2863 name of an operational state.
pub(super) fn operstate(number: u8) -> String {
    const WORDS: &[&str] = &[
        "UNKNOWN",
        "NOTPRESENT",
        "DOWN",
        "LOWERLAYERDOWN",
        "TESTING",
        "DORMANT",
        "UP",
    ];
    name_or_number(WORDS, number.into())
}

/// Returns `words[number]`, or the number itself if it is out of range.
fn name_or_number(words: &[&str], number: u32) -> String {
    let place = usize::try_from(number).unwrap_or(usize::MAX);
    words
        .get(place)
        .map_or_else(|| number.to_string(), |word| (*word).to_owned())
}

/// Names the `ARPHRD_*` types that a Linux server can have, as in iproute2's `lib/ll_types.c`.
/// Other types appear as a number in brackets, as they do there.
pub(super) fn link_type(number: u16) -> String {
    let word = match number {
        libc::ARPHRD_ETHER => "ether",
        libc::ARPHRD_IEEE1394 => "ieee1394",
        libc::ARPHRD_INFINIBAND => "infiniband",
        libc::ARPHRD_SLIP => "slip",
        libc::ARPHRD_CAN => "can",
        libc::ARPHRD_PPP => "ppp",
        libc::ARPHRD_HDLC => "hdlc",
        libc::ARPHRD_TUNNEL => "ipip",
        libc::ARPHRD_TUNNEL6 => "tunnel6",
        libc::ARPHRD_LOOPBACK => "loopback",
        libc::ARPHRD_FDDI => "fddi",
        libc::ARPHRD_SIT => "sit",
        libc::ARPHRD_IPGRE => "gre",
        libc::ARPHRD_IEEE80211 => "ieee802.11",
        libc::ARPHRD_IEEE80211_PRISM => "ieee802.11/prism",
        libc::ARPHRD_IEEE80211_RADIOTAP => "ieee802.11/radiotap",
        libc::ARPHRD_IEEE802154 => "ieee802.15.4",
        ARPHRD_IP6GRE => "gre6",
        libc::ARPHRD_NONE => "none",
        libc::ARPHRD_VOID => "void",
        _ => return format!("[{number}]"),
    };
    word.to_owned()
}

pub(super) const ARPHRD_IP6GRE: u16 = 823;

/// Returns whether this link type has an IP address in place of a hardware address.
pub(super) fn has_ip_for_mac(number: u16) -> bool {
    matches!(
        number,
        libc::ARPHRD_TUNNEL
            | libc::ARPHRD_TUNNEL6
            | libc::ARPHRD_SIT
            | libc::ARPHRD_IPGRE
            | ARPHRD_IP6GRE
    )
}

/// Names an `RT_SCOPE_*` value.
pub(super) fn scope(number: u8) -> String {
    match number {
        0 => "global".to_owned(),
        200 => "site".to_owned(),
        253 => "link".to_owned(),
        254 => "host".to_owned(),
        255 => "nowhere".to_owned(),
        number => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_constant_is_formatted_as_its_number() {
        assert_eq!((operstate(6), operstate(7)), ("UP".into(), "7".into()));
        assert_eq!(
            (link_type(1), link_type(9999)),
            ("ether".into(), "[9999]".into())
        );
        assert_eq!((scope(254), scope(9)), ("host".into(), "9".into()));
    }
}
