//! Parses a node's uptime, processor and sockets (proc(5)), and the size of ZFS's cache.

use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeSet;

use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, lines};

/// Parses the seconds since boot, the first number in `/proc/uptime`: `12954.63 15377.91`.
pub fn uptime(text: &str) -> Result<Parsed<f64>, Unreadable> {
    let line = first_line(text)?;
    let word = line.text.split_ascii_whitespace().next();
    let seconds = parse_non_negative(line, word.unwrap_or_default(), "the uptime")?;
    Ok(BadLines::default().with(seconds))
}

/// Parses `/proc/1/stat` (`1 (systemd) S 0 1 1 …`) and returns the process's start time in seconds
/// since the kernel started.
pub fn started_s(text: &str) -> Result<Parsed<f64>, Unreadable> {
    /// Clock ticks per second on every Linux (`USER_HZ`).
    const TICKS: f64 = 100.0;
    let line = first_line(text)?;
    // The process name can contain parentheses, so split at the last one.
    let after_name = line.text.rsplit_once(')').map(|(_, rest)| rest);
    let ticks = after_name.and_then(|rest| rest.split_ascii_whitespace().nth(19));
    let ticks = parse_non_negative(line, ticks.unwrap_or_default(), "the time of its start")?;
    Ok(BadLines::default().with(ticks / TICKS))
}

/// Returns the local addresses of the unconnected sockets in `/proc/net/udp` or `udp6`.
pub fn udp_listeners(text: &str) -> Vec<SocketAddr> {
    text.lines().filter_map(parse_udp_listener).collect()
}

/// Returns the local address in one line of `/proc/net/udp` or `udp6`, unless the socket is
/// connected.
fn parse_udp_listener(line: &str) -> Option<SocketAddr> {
    let mut words = line.split_ascii_whitespace().skip(1);
    let local = parse_socket_address(words.next()?)?;
    words.next()?.ends_with(":0000").then_some(local)
}

/// An established TCP connection that the node has opened itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpConnection {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    /// Whether the kernel repeats data or probes that got no answer.
    pub is_stalled: bool,
}

/// Returns the outgoing connections in `/proc/net/tcp` and `tcp6`, which must be in one text.
pub fn tcp_connections(text: &str) -> Vec<TcpConnection> {
    const ESTABLISHED: &str = "01";
    const LISTENING: &str = "0A";

    let (mut connections, mut own_ports) = (Vec::new(), BTreeSet::new());
    for line in text.lines() {
        let words = Vec::from_iter(line.split_ascii_whitespace());
        let [_, local, remote, state, _, _, retransmits, _, probes, ..] = words[..] else {
            continue;
        };
        let Some((local, remote)) = parse_socket_address(local).zip(parse_socket_address(remote))
        else {
            continue;
        };

        if state == LISTENING {
            own_ports.insert(local.port());
        } else if state == ESTABLISHED {
            connections.push(TcpConnection {
                local: SocketAddr::new(local.ip().to_canonical(), local.port()),
                remote: SocketAddr::new(remote.ip().to_canonical(), remote.port()),
                is_stalled: retransmits != "00000000" || probes != "0",
            });
        }
    }

    connections.retain(|connection| !own_ports.contains(&connection.local.port()));
    connections
}

fn parse_socket_address(word: &str) -> Option<SocketAddr> {
    let (address, port) = word.split_once(':')?;

    // The kernel prints each four bytes as a number in the machine's byte order.
    let mut bytes = Vec::new();
    for at in (0..address.len()).step_by(8) {
        let number = u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?;
        bytes.extend(number.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes.as_slice()).ok()?),
    };
    Some(SocketAddr::new(
        address,
        u16::from_str_radix(port, 16).ok()?,
    ))
}

/// Parses `/proc/cpuinfo`, and returns the number of threads and the processor's generation.
pub fn processor(text: &str) -> (Option<u32>, Option<String>) {
    let count = cpuinfo_values(text, "processor").count();
    let threads = u32::try_from(count).ok().filter(|count| *count > 0);
    (threads, processor_generation(text))
}

fn processor_generation(text: &str) -> Option<String> {
    let vendor = cpuinfo_values(text, "vendor_id").next()?;
    let family = cpuinfo_values(text, "cpu family").next()?;
    let model = cpuinfo_values(text, "model").next()?;
    Some(format!("{vendor} {family} {model}"))
}

/// Returns the values of `key`, which `/proc/cpuinfo` repeats for each thread.
fn cpuinfo_values<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines()
        .filter_map(|line| line.split_once(':'))
        .filter(move |(name, _)| name.trim() == key)
        .map(|(_, value)| value.trim())
}

/// Parses `/proc/spl/kstat/zfs/arcstats`, and returns the bytes that ZFS's cache can give back.
pub fn reclaimable_arc_bytes(text: &str) -> Option<u64> {
    Some(arc_statistic(text, "size")?.saturating_sub(arc_statistic(text, "c_min")?))
}

/// Returns the value in the row `NAME TYPE VALUE` that has this name.
fn arc_statistic(text: &str, name: &str) -> Option<u64> {
    for line in text.lines() {
        let mut words = line.split_whitespace();
        if words.next() == Some(name) {
            return words.nth(1)?.parse().ok();
        }
    }
    None
}

fn first_line(text: &str) -> Result<Line<'_>, Unreadable> {
    let first = lines(text).find(|line| !line.is_blank());
    first.ok_or(Unreadable::Empty)
}

/// Parses a finite, non-negative number. JSON cannot represent infinity.
fn parse_non_negative(line: Line<'_>, word: &str, what: &str) -> Result<f64, BadLine> {
    let number: f64 = line.number(word, what)?;
    if number.is_finite() && number >= 0.0 {
        Ok(number)
    } else {
        Err(BadLine::new(line, format!("{what} is not a number")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connected_sockets_are_no_listeners() {
        let text = "   sl  local_address rem_address   st\n\
            12260: 0100007F:AFBC 0100007F:3C2D 01\n\
            15445: 0100007F:3C2D 00000000:0000 07\n\
            15446: 00000000000000000000000001000000:3C2E 00000000000000000000000000000000:0000 07\n";
        let expected: [SocketAddr; 2] =
            ["127.0.0.1:15405", "[::1]:15406"].map(|it| it.parse().unwrap());
        assert_eq!(udp_listeners(text), expected);
    }

    #[test]
    fn parses_uptime_and_rejects_invalid_numbers() {
        assert_eq!(uptime("12954.63 15377.91\n").unwrap().value, 12954.63);
        for bad in ["", "x", "NaN 0", "-1 0", "inf 0"] {
            assert!(uptime(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn counts_the_threads_of_the_processor() {
        let thread = "processor\t: 0\nvendor_id\t: GenuineIntel\ncpu family\t: 6\nmodel\t\t: 85\n\
                      model name\t: Intel(R) Xeon(R) Processor\n\n";
        let generation = Some("GenuineIntel 6 85".to_owned());
        assert_eq!(processor(&thread.repeat(2)), (Some(2), generation));
        assert_eq!(processor(""), (None, None));
    }

    #[test]
    fn arc_can_shrink_to_its_minimum() {
        let text = "name    type data\nc_min   4    1000\nsize    4    9000\nhdr_size 4   7\n";
        assert_eq!(reclaimable_arc_bytes(text), Some(8000));
        assert_eq!(reclaimable_arc_bytes(&text.replace("9000", "5")), Some(0));
        assert_eq!(reclaimable_arc_bytes(""), None);
    }

    #[test]
    fn parses_start_time_after_any_process_name() {
        let text =
            "1 (a ) R 1) S 0 1 1 0 -1 4194560 21 40 0 0 7 9 3 1 20 0 1 0 1673900831 24 9 18\n";
        assert_eq!(started_s(text).unwrap().value, 16_739_008.31);
        assert!(started_s("1 (init) S 0 1\n").is_err());
    }
}
