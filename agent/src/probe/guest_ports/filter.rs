//! The kernel's filters (classic BPF) that pick the frames to count. They look only at headers. A
//! socket's filter decides what that socket sees, and never what the guest gets.

use socket2::{SockFilter, Socket};

/// The operation, the instructions to skip if its condition holds and if it does not, and a value.
#[derive(Clone, Copy)]
pub(super) struct Op(u16, u8, u8, u32);

type Program = Vec<Op>;
pub(super) type Mac = [u8; 6];

const LOAD_WORD: u16 = 0x20;
const LOAD_HALF: u16 = 0x28;
const LOAD_BYTE: u16 = 0x30;
/// These add the register X, which has the length of the IP header, to their offset.
const LOAD_HALF_AFTER_IP: u16 = 0x48;
const LOAD_BYTE_AFTER_IP: u16 = 0x50;
const SET_X: u16 = 0x01;
const SET_X_TO_IPV4_LENGTH: u16 = 0xb1;
const COPY_TO_X: u16 = 0x07;
const AND: u16 = 0x54;
const SUBTRACT_X: u16 = 0x1c;
const SKIP: u16 = 0x05;
const IF_EQUAL: u16 = 0x15;
const IF_ABOVE: u16 = 0x25;
const LOAD_LENGTH: u16 = 0x80;
const RETURN: u16 = 0x06;

/// The value is the number of bytes that the socket gets. Zero would not be counted.
const COUNT: Op = op(RETURN, 1);
const IGNORE: Op = op(RETURN, 0);

/// SKF_AD_OFF plus SKF_AD_PKTTYPE. Seen from the node, the frames for a guest are outgoing.
const DIRECTION: Op = op(LOAD_WORD, 0xffff_f004);
const OUTGOING: u32 = 4;
/// SKF_AD_OFF plus SKF_AD_VLAN_TAG_PRESENT.
const IS_TAGGED: Op = op(LOAD_WORD, 0xffff_f030);

// Offsets in a frame. The kernel keeps a VLAN tag elsewhere.
const DESTINATION: u32 = 0;
const SOURCE: u32 = 6;
const PAYLOAD: u32 = 14;

const ETHER_TYPE: Op = op(LOAD_HALF, 12);
const ARP: u32 = 0x0806;
pub(super) const ARP_BYTES: u32 = PAYLOAD + 28;
const ARP_OPERATION: Op = op(LOAD_HALF, PAYLOAD + 6);
const ICMP_TYPE: Op = op(LOAD_BYTE_AFTER_IP, PAYLOAD);
const TCP_FLAGS: Op = op(LOAD_BYTE_AFTER_IP, PAYLOAD + 13);
const ICMP: u32 = 1;
const TCP: u32 = 6;
const UDP: u32 = 17;
const ICMP6: u32 = 58;
const PING: u32 = 8;
const PING6: u32 = 128;
const ROUTER_ADVERTISEMENT: u32 = 134;
const NEIGHBOUR_SOLICITATION: u32 = 135;
const NEIGHBOUR_ADVERTISEMENT: u32 = 136;
/// DNS, NTP and QUIC. Other UDP, such as syslog, may never be answered.
const ANSWERED_PORTS: [u32; 3] = [53, 123, 443];

pub(super) fn attach(socket: &Socket, program: &[Op]) -> std::io::Result<()> {
    let convert = |&Op(code, yes, no, value): &Op| SockFilter::new(code, yes, no, value);
    socket.attach_filter(&Vec::from_iter(program.iter().map(convert)))
}

/// Picks what the card sends beyond its node and expects an answer to. That includes the lookups with
/// which it checks a neighbour that it knows, because only those go to one address.
pub(super) fn questions(own: &[Mac], locals: &[Mac]) -> Program {
    // A reset ends a connection, or refuses one.
    const RESETS: [u32; 2] = [0x04, 0x14];
    let port = op(LOAD_HALF_AFTER_IP, PAYLOAD + 2);
    let protocols = [
        when(TCP, &count_except(TCP_FLAGS, &RESETS)),
        when(UDP, &count_only(port, &ANSWERED_PORTS)),
        when(ICMP, &count_only(ICMP_TYPE, &[PING])),
        when(
            ICMP6,
            &count_only(ICMP_TYPE, &[PING6, NEIGHBOUR_SOLICITATION]),
        ),
        vec![IGNORE],
    ];

    [
        from_card(own),
        // The lowest bit marks multicast.
        vec![op(LOAD_BYTE, DESTINATION), op(AND, 1)],
        require(0),
        ignore_addresses(DESTINATION, locals),
        by_ip_protocol(&protocols.concat()),
        require(ARP),
        count_only(ARP_OPERATION, &[1]),
    ]
    .concat()
}

/// Picks what the card gets from beyond its node. That leaves out the questions of others, which also
/// arrive if only the way out is cut, and ARP, which passes a firewall that drops all else.
pub(super) fn answers(own: &[Mac], locals: &[Mac]) -> Program {
    const SYN: u32 = 0x02;
    const SYN_WITH_ECN: u32 = 0xc2;
    let no_answers = [
        PING6,
        ROUTER_ADVERTISEMENT,
        NEIGHBOUR_SOLICITATION,
        NEIGHBOUR_ADVERTISEMENT,
    ];
    let protocols = [
        when(TCP, &count_except(TCP_FLAGS, &[SYN, SYN_WITH_ECN])),
        when(ICMP, &count_except(ICMP_TYPE, &[PING])),
        when(ICMP6, &count_except(ICMP_TYPE, &no_answers)),
        vec![COUNT],
    ];

    [
        to_card(own),
        ignore_addresses(SOURCE, locals),
        by_ip_protocol(&protocols.concat()),
        count_except(ETHER_TYPE, &[ARP]),
    ]
    .concat()
}

/// Picks the ARP requests by which every other node must learn the card's own address.
///
/// If they do not, the network gets the blame. So this leaves out all that a tenant could send to
/// feign that: frames with a tag or another source, and those that are too large to pass. It also
/// leaves out neighbour discovery, which switches need not flood.
///
/// A switch that inspects ARP drops the requests of a guest that takes another address (trial
/// `habit-tenant-takes-forbidden-address`). So the sender must be one of the `admitted`, if any is known.
pub(super) fn calls(card: Mac, admitted: &[u32]) -> Program {
    const ETHERNET_AND_IPV4: u32 = 0x0001_0800;
    const LENGTHS_AND_REQUEST: u32 = 0x0604_0001;
    const MAX_BYTES: u32 = 128;
    let [first, second, ..] = card;
    let (sender, target) = (op(LOAD_WORD, PAYLOAD + 14), op(LOAD_WORD, PAYLOAD + 24));

    [
        from_card(&[card]),
        vec![op(LOAD_HALF, SOURCE)],
        require(u16::from_be_bytes([first, second]).into()),
        vec![op(LOAD_LENGTH, 0), Op(IF_ABOVE, 0, 1, MAX_BYTES), IGNORE],
        broadcast_arp(),
        vec![op(LOAD_WORD, PAYLOAD)],
        require(ETHERNET_AND_IPV4),
        vec![op(LOAD_WORD, PAYLOAD + 4)],
        require(LENGTHS_AND_REQUEST),
        vec![op(LOAD_HALF, PAYLOAD + 8)],
        require(u16::from_be_bytes([first, second]).into()),
        require_address(PAYLOAD + 8, &[card]),
        vec![sender],
        if admitted.is_empty() {
            Vec::new()
        } else {
            require_one_of(admitted)
        },
        // Nobody answers a card that tests or announces its own address.
        when(0, &[IGNORE]),
        vec![op(COPY_TO_X, 0), target, op(SUBTRACT_X, 0)],
        when(0, &[IGNORE]),
        vec![COUNT],
    ]
    .concat()
}

/// Picks the replies to ARP and neighbour discovery that come from beyond the node. The socket gets
/// the header of an ARP reply, which ends with the address that asked.
pub(super) fn replies(own: &[Mac], locals: &[Mac]) -> Program {
    let discovery = [
        require(ICMP6),
        count_only(ICMP_TYPE, &[NEIGHBOUR_ADVERTISEMENT]),
    ];
    [
        to_card(own),
        ignore_addresses(SOURCE, locals),
        by_ip_protocol(&discovery.concat()),
        require(ARP),
        vec![ARP_OPERATION],
        require(2),
        vec![op(RETURN, ARP_BYTES)],
    ]
    .concat()
}

/// Picks the broadcast ARP frames from beyond the node. All guests of a network get the same ones.
pub(super) fn broadcasts(locals: &[Mac]) -> Program {
    [
        vec![DIRECTION],
        require(OUTGOING),
        broadcast_arp(),
        ignore_addresses(SOURCE, locals),
        vec![COUNT],
    ]
    .concat()
}

/// Picks the IPv4 packets that the card sends from another address than its own. A router with one card
/// looks like any other guest otherwise. It has to look its neighbours up, so its address is `admitted`.
pub(super) fn forwarded(card: Mac, admitted: &[u32]) -> Program {
    if admitted.is_empty() {
        return vec![IGNORE];
    }

    // A request for DHCP has no sender.
    let own = [admitted, &[0]].concat();
    [
        from_card(&[card]),
        vec![ETHER_TYPE],
        require(0x0800),
        count_except(op(LOAD_WORD, PAYLOAD + 12), &own),
    ]
    .concat()
}

/// Ignores the frame unless it is ARP for everybody, without a tag.
fn broadcast_arp() -> Program {
    [
        vec![ETHER_TYPE],
        require(ARP),
        vec![op(LOAD_HALF, DESTINATION)],
        require(u16::MAX.into()),
        vec![load_address(DESTINATION)],
        require(u32::MAX),
        vec![IS_TAGGED],
        require(0),
    ]
    .concat()
}

fn from_card(own: &[Mac]) -> Program {
    [
        vec![DIRECTION],
        when(OUTGOING, &[IGNORE]),
        require_address(SOURCE, own),
    ]
    .concat()
}

fn to_card(own: &[Mac]) -> Program {
    [
        vec![DIRECTION],
        require(OUTGOING),
        require_address(DESTINATION, own),
    ]
    .concat()
}

fn require_address(offset: u32, addresses: &[Mac]) -> Program {
    let tails = Vec::from_iter(addresses.iter().copied().map(tail));
    [vec![load_address(offset)], require_one_of(&tails)].concat()
}

fn require_one_of(values: &[u32]) -> Program {
    let mut program = Vec::new();
    for (value, to_end) in values.iter().zip(1..=u8::MAX).rev() {
        program.push(Op(IF_EQUAL, to_end, 0, *value));
    }
    program.push(IGNORE);
    program
}

fn ignore_addresses(offset: u32, addresses: &[Mac]) -> Program {
    let mut program = vec![load_address(offset)];
    // A condition can skip at most 255 instructions.
    for group in addresses.chunks(u8::MAX.into()) {
        for (address, to_end) in group.iter().zip(1..=u8::MAX).rev() {
            program.push(Op(IF_EQUAL, to_end, 0, tail(*address)));
        }
        program.extend([op(SKIP, 1), IGNORE]);
    }
    program
}

/// The last four bytes tell addresses apart well enough, and take one comparison.
fn tail([_, _, last @ ..]: Mac) -> u32 {
    u32::from_be_bytes(last)
}

fn load_address(offset: u32) -> Op {
    op(LOAD_WORD, offset + 2)
}

/// For an IP packet, ends with `block`, which starts with the protocol's number. For any other frame,
/// goes on with its EtherType.
fn by_ip_protocol(block: &[Op]) -> Program {
    let ipv4 = [
        op(SET_X_TO_IPV4_LENGTH, PAYLOAD),
        op(LOAD_BYTE, PAYLOAD + 9),
    ];
    let ipv6 = [op(SET_X, 40), op(LOAD_BYTE, PAYLOAD + 6)];
    [
        vec![ETHER_TYPE],
        when(0x0800, &[&ipv4, block].concat()),
        when(0x86dd, &[&ipv6, block].concat()),
    ]
    .concat()
}

fn count_only(load: Op, values: &[u32]) -> Program {
    let cases = values.iter().flat_map(|value| when(*value, &[COUNT]));
    [vec![load], cases.collect(), vec![IGNORE]].concat()
}

fn count_except(load: Op, values: &[u32]) -> Program {
    let cases = values.iter().flat_map(|value| when(*value, &[IGNORE]));
    [vec![load], cases.collect(), vec![COUNT]].concat()
}

/// Runs `block` if the loaded value is this one.
fn when(value: u32, block: &[Op]) -> Program {
    let length = u8::try_from(block.len()).unwrap_or(u8::MAX);
    [&[Op(IF_EQUAL, 0, length, value)], block].concat()
}

/// Ignores the frame unless the loaded value is this one.
fn require(value: u32) -> Program {
    vec![Op(IF_EQUAL, 1, 0, value), IGNORE]
}

const fn op(code: u16, value: u32) -> Op {
    Op(code, 0, 0, value)
}
