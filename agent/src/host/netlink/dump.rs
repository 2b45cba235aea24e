//! One request to the kernel and its complete answer (a "dump"), with a deadline and limited
//! retries.
//!
//! The kernel answers in several datagrams while the network keeps changing. If it changed
//! meanwhile, the kernel sets `NLM_F_DUMP_INTR` and the request is repeated. Each attempt has its
//! own socket, so that an abandoned answer cannot leak into the next. After the last attempt the
//! result is kept and marked as possibly inconsistent.

use std::io;
use std::time::{Duration, Instant};

use netlink_packet_core::{NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST, NetlinkBuffer, parse_i32};
use netlink_sys::{Socket, SocketAddr};
use nix::errno::Errno;
use nix::libc;
use socket2::SockRef;

use super::attribute::ParseProblems;
use super::header::{
    NLMSG_DONE, NLMSG_ERROR, NLMSG_OVERRUN, push_attribute, request_header, with_header,
};

/// The time limit for one dump. It takes milliseconds unless the kernel's lock is held.
const DEADLINE: Duration = Duration::from_secs(5);
/// Number of attempts before an interrupted dump is accepted as it is.
const TRIES: u32 = 4;
/// Initial receive buffer size: the most that the kernel normally puts into one datagram.
const BUFFER_BYTES: usize = 32 << 10;
/// Maximum receive buffer size. An interface with hundreds of virtual functions needs a large
/// datagram, but none exceeds this.
const MAX_BUFFER_BYTES: usize = 4 << 20;
const SEQUENCE: u32 = 1;

#[derive(Debug, thiserror::Error)]
pub(crate) enum NetlinkError {
    #[error("cannot open a netlink socket")]
    Open { source: io::Error },
    #[error("cannot ask the kernel for {what}")]
    Ask {
        what: &'static str,
        source: io::Error,
    },
    #[error("the kernel refused to list {what}")]
    Refused {
        what: &'static str,
        source: io::Error,
    },
    #[error("the kernel did not list {what} within {} s", DEADLINE.as_secs())]
    Deadline { what: &'static str },
    #[error("the list of {what} was lost {TRIES} times: the socket's buffer overflowed")]
    Overrun { what: &'static str },
    #[error("one piece of the list of {what} is larger than {} MiB", MAX_BUFFER_BYTES >> 20)]
    TooLarge { what: &'static str },
}

/// A dump request to the kernel.
#[derive(Debug)]
pub(super) struct DumpRequest {
    what: &'static str,
    message_type: u16,
    family: u8,
    /// Length of the request's fixed header. It is all zeros, except for `family` and `port`.
    fixed_bytes: usize,
    /// The index of the only interface to list, or zero for all.
    port: u32,
    /// `RTEXT_FILTER_*` flags that request extra link data.
    filter: Option<u32>,
    /// The dump ends early once it has this many messages.
    max_messages: usize,
}

const RTEXT_FILTER_VF: u32 = 1;
const RTEXT_FILTER_BRVLAN_COMPRESSED: u32 = 4;
const RTEXT_FILTER_SKIP_STATS: u32 = 8;
/// Sizes of the kernel's `struct ifinfomsg`, `struct ifaddrmsg` and `struct ndmsg`.
const LINK_BYTES: usize = 16;
const ADDRESS_BYTES: usize = 8;
const NEIGHBOUR_BYTES: usize = 12;

impl DumpRequest {
    pub(super) const LINKS: Self = Self {
        what: "links",
        message_type: libc::RTM_GETLINK,
        family: libc::AF_UNSPEC as u8,
        fixed_bytes: LINK_BYTES,
        port: 0,
        filter: Some(RTEXT_FILTER_VF),
        max_messages: usize::MAX,
    };
    /// The kernel adds up each counter of each link over all processors, unless it is told not to.
    pub(super) const LINKS_WITHOUT_COUNTERS: Self = Self {
        filter: Some(RTEXT_FILTER_SKIP_STATS),
        ..Self::LINKS
    };
    pub(super) const ADDRESSES: Self = Self {
        what: "addresses",
        message_type: libc::RTM_GETADDR,
        fixed_bytes: ADDRESS_BYTES,
        ..Self::NEIGHBOURS
    };
    pub(super) const BRIDGE_VLANS: Self = Self {
        what: "VLANs of bridges",
        family: libc::AF_BRIDGE as u8,
        filter: Some(RTEXT_FILTER_BRVLAN_COMPRESSED),
        ..Self::LINKS
    };
    pub(super) const NEIGHBOURS: Self = Self {
        what: "neighbours",
        message_type: libc::RTM_GETNEIGH,
        family: libc::AF_UNSPEC as u8,
        fixed_bytes: NEIGHBOUR_BYTES,
        port: 0,
        filter: None,
        max_messages: usize::MAX,
    };
    pub(super) const ROUTES: Self = Self {
        what: "routes",
        message_type: libc::RTM_GETROUTE,
        // `struct rtmsg` has the size of `struct ndmsg`.
        ..Self::NEIGHBOURS
    };

    /// The forwarding entries of one bridge port. The kernel applies this filter only if the
    /// request has the header of a link message.
    pub(super) const fn forwarding(port: u32, max_messages: usize) -> Self {
        Self {
            what: "learnt addresses",
            message_type: libc::RTM_GETNEIGH,
            family: libc::AF_BRIDGE as u8,
            fixed_bytes: LINK_BYTES,
            port,
            filter: None,
            max_messages,
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut body = request_header(self.family, self.port, self.fixed_bytes);
        if let Some(filter) = self.filter {
            push_attribute(&mut body, libc::IFLA_EXT_MASK, &filter.to_ne_bytes());
        }
        let flags = NLM_F_REQUEST | NLM_F_DUMP;
        with_header(self.message_type, flags, SEQUENCE, &body)
    }
}

/// The kernel's answer, with the parts that could not be read or may be inconsistent.
#[derive(Debug)]
pub(crate) struct KernelAnswer<T> {
    pub(crate) value: T,
    pub(crate) problems: ParseProblems,
}

/// How one attempt to read a netlink dump ended.
enum DumpEnd {
    Done,
    /// The answer is complete, but the network changed meanwhile.
    Changed,
    /// Part of the answer was lost.
    Lost,
}

/// Sends the request and passes each message to `take`. Each attempt gets a fresh value from
/// `start`.
pub(super) fn request_dump<T>(
    request: &DumpRequest,
    start: impl Fn() -> T,
    mut take: impl FnMut(&mut T, &[u8], &mut ParseProblems),
) -> Result<KernelAnswer<T>, NetlinkError> {
    let what = request.what;
    let end = Instant::now() + DEADLINE;
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut inconsistent = None;
    for _ in 0..TRIES {
        let (mut value, mut problems) = (start(), ParseProblems::default());
        let add = |message: &[u8]| take(&mut value, message, &mut problems);
        match try_once(request, end, &mut buffer, add)? {
            DumpEnd::Done => return Ok(KernelAnswer { value, problems }),
            DumpEnd::Changed => inconsistent = Some(KernelAnswer { value, problems }),
            DumpEnd::Lost => {}
        }
    }

    let mut answer = inconsistent.ok_or(NetlinkError::Overrun { what })?;
    let why =
        format!("{what} changed during each of {TRIES} reads; the list might be inconsistent");
    answer.problems.add(why);
    Ok(answer)
}

/// Sends the dump request on a new socket, and passes each message of the answer to `take`.
fn try_once(
    request: &DumpRequest,
    end: Instant,
    buffer: &mut Vec<u8>,
    mut take: impl FnMut(&[u8]),
) -> Result<DumpEnd, NetlinkError> {
    let what = request.what;
    let failed = |source| NetlinkError::Ask { what, source };
    let socket = open_socket_with_deadline(end)?;
    socket
        .send_to(&request.to_bytes(), &SocketAddr::new(0, 0), 0)
        .map_err(failed)?;

    let mut reader = DumpReader {
        request,
        changed: false,
        taken: 0,
    };
    while Instant::now() < end {
        let (length, from) = match socket.recv_from(buffer, libc::MSG_TRUNC) {
            Ok(received) => received,
            Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                Some(Errno::EINTR) => continue,
                Some(Errno::EAGAIN) => break,
                Some(Errno::ENOBUFS) => return Ok(DumpEnd::Lost),
                _ => return Err(failed(error)),
            },
        };

        if from.port_number() != 0 {
            // Accept messages only from the kernel.
            continue;
        }
        let Some(datagram) = buffer.get(..length) else {
            if length > MAX_BUFFER_BYTES {
                return Err(NetlinkError::TooLarge { what });
            }
            buffer.resize(length, 0);
            return Ok(DumpEnd::Lost);
        };

        if let Some(ended) = reader.read_datagram(datagram, &mut take)? {
            return Ok(ended);
        }
    }
    Err(NetlinkError::Deadline { what })
}

fn open_socket_with_deadline(end: Instant) -> Result<Socket, NetlinkError> {
    let failed = |source| NetlinkError::Open { source };
    let socket = Socket::new(libc::NETLINK_ROUTE).map_err(failed)?;
    socket.bind_auto().map_err(failed)?;

    let left = end.saturating_duration_since(Instant::now());
    let left = left.max(Duration::from_millis(1));
    SockRef::from(&socket)
        .set_read_timeout(Some(left))
        .map_err(failed)?;
    Ok(socket)
}

struct DumpReader<'a> {
    request: &'a DumpRequest,
    changed: bool,
    taken: usize,
}

impl DumpReader<'_> {
    /// Processes one datagram of the dump. If the dump ends with it, returns how it ended.
    fn read_datagram(
        &mut self,
        mut rest: &[u8],
        take: &mut impl FnMut(&[u8]),
    ) -> Result<Option<DumpEnd>, NetlinkError> {
        while !rest.is_empty() {
            let Ok(message) = NetlinkBuffer::new(rest) else {
                return Ok(Some(DumpEnd::Lost));
            };
            let length = (message.length() as usize).next_multiple_of(4);
            rest = rest.get(length..).unwrap_or_default();
            if message.sequence_number() != SEQUENCE {
                continue;
            }

            self.changed |= message.flags() & NLM_F_DUMP_INTR != 0;
            match message.message_type() {
                NLMSG_DONE => {
                    self.check_error(message.payload())?;
                    let ended = if self.changed {
                        DumpEnd::Changed
                    } else {
                        DumpEnd::Done
                    };
                    return Ok(Some(ended));
                }
                NLMSG_ERROR => self.check_error(message.payload())?,
                NLMSG_OVERRUN => return Ok(Some(DumpEnd::Lost)),
                // The kernel numbers the types of each object as NEW, DEL, GET, and answers with NEW.
                message_type if message_type == self.request.message_type - 2 => {
                    take(message.payload());
                    self.taken += 1;
                    if self.taken >= self.request.max_messages {
                        return Ok(Some(DumpEnd::Done));
                    }
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Returns an error if the payload of `NLMSG_DONE` or `NLMSG_ERROR` starts with a negative
    /// error number. Zero means success.
    fn check_error(&self, payload: &[u8]) -> Result<(), NetlinkError> {
        let number = payload.get(..4).and_then(|bytes| parse_i32(bytes).ok());
        match number {
            None | Some(0..) => Ok(()),
            Some(number) => Err(NetlinkError::Refused {
                what: self.request.what,
                source: io::Error::from_raw_os_error(number.saturating_neg()),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a netlink message as the kernel would send it in reply to our request.
    fn message(message_type: u16, flags: u16, payload: &[u8]) -> Vec<u8> {
        let mut bytes = with_header(message_type, flags, SEQUENCE, payload);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    #[track_caller]
    fn check(piece: &[u8], expect: &str) {
        let mut reader = DumpReader {
            request: &DumpRequest::LINKS,
            changed: false,
            taken: 0,
        };
        let mut taken = 0;
        let ended = match reader.read_datagram(piece, &mut |_| taken += 1) {
            Ok(None) => "more".to_owned(),
            Ok(Some(DumpEnd::Done)) => "done".to_owned(),
            Ok(Some(DumpEnd::Changed)) => "changed".to_owned(),
            Ok(Some(DumpEnd::Lost)) => "lost".to_owned(),
            Err(error) => facts::text::error_chain(&error),
        };
        assert_eq!(format!("{taken} {ended}"), expect);
    }

    #[test]
    fn dump_is_classified_as_complete_interrupted_lost_or_refused() {
        let link = message(libc::RTM_NEWLINK, 0, &[0; 17]);
        let done = message(NLMSG_DONE, 0, &0_i32.to_ne_bytes());
        check(&[link.clone(), link.clone()].concat(), "2 more");
        check(&[link.clone(), done.clone()].concat(), "1 done");
        let changed = message(libc::RTM_NEWLINK, NLM_F_DUMP_INTR, &[]);
        check(&[changed, done].concat(), "1 changed");
        let interrupted = message(NLMSG_DONE, NLM_F_DUMP_INTR, &0_i32.to_ne_bytes());
        check(&[link.clone(), interrupted].concat(), "1 changed");
        check(
            &[link.clone(), message(NLMSG_OVERRUN, 0, &[])].concat(),
            "1 lost",
        );
        let denied = message(NLMSG_ERROR, 0, &(-1_i32).to_ne_bytes());
        let expected = "0 the kernel refused to list links: Operation not permitted (os error 1)";
        check(&denied, expected);
        check(&message(NLMSG_DONE, 0, &(-1_i32).to_ne_bytes()), expected);
        check(&link[..20], "0 lost");
        check(&[1, 2, 3], "0 lost");
    }

    #[test]
    fn answer_to_another_request_is_ignored() {
        let mut stale = message(libc::RTM_NEWLINK, 0, &[]);
        stale[8] = 9;
        check(&stale, "0 more");
        check(&message(libc::RTM_NEWADDR, 0, &[]), "0 more");
    }
}
