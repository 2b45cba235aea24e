//! Answers the echo tests of other nodes.
//!
//! Each socket is connected to one port of one node, so the kernel accepts packets from nobody else.
//! An answer is never larger than its request.

use std::collections::BTreeSet;
use std::io::{self, PipeReader, PipeWriter};
use std::net::UdpSocket;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::path::ID_BYTES;
use super::target::{Pair, RESPONDER_PORT, SENDER_PORTS};
use crate::probe::network_test::socket;

/// The limit for a flood with a forged sender. All tests of all callers together stay below it.
const MAX_READS_PER_SECOND: u32 = 10_000;

#[derive(Debug)]
struct Flow {
    socket: UdpSocket,
    /// Whether a packet has arrived since the last round.
    is_heard: AtomicBool,
}

/// A thread that answers, also while the tester waits for `/etc/pve`. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Responder {
    /// The callers for which all sockets are open.
    callers: BTreeSet<Pair>,
    flows: Arc<[Flow]>,
    running: Option<(PipeWriter, JoinHandle<()>)>,
}

impl Responder {
    pub(super) fn start(callers: &BTreeSet<Pair>) -> io::Result<Self> {
        let (mut served, mut flows) = (BTreeSet::new(), Vec::new());
        for pair in callers {
            match open_flows(pair) {
                Ok(opened) => {
                    served.insert(pair.clone());
                    flows.extend(opened);
                }
                Err(error) => tracing::debug!("cannot answer {}: {error}", pair.other),
            }
        }

        let flows: Arc<[Flow]> = flows.into();
        let mut running = None;
        if !flows.is_empty() {
            let ((stopped, stop), flows) = (io::pipe()?, Arc::clone(&flows));
            let thread = thread::Builder::new().name("network-tests".to_owned());
            running = Some((
                stop,
                thread.spawn(move || answer_until_stopped(&flows, &stopped))?,
            ));
        }
        Ok(Self {
            callers: served,
            flows,
            running,
        })
    }

    pub(super) fn serves(&self, callers: &BTreeSet<Pair>) -> bool {
        self.callers == *callers
    }

    /// Sends an empty packet to each caller that was not heard. A firewall that tracks connections, as
    /// that of Proxmox VE does, then accepts the caller's packets as replies.
    pub(super) fn greet(&self) {
        for flow in self.flows.iter() {
            if !flow.is_heard.swap(false, Ordering::Relaxed) {
                // The caller reports that it gets no answers.
                let _ = flow.socket.send(&[]);
            }
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}

/// Opens one socket for each port from which the other node sends.
fn open_flows(pair: &Pair) -> io::Result<Vec<Flow>> {
    let own = pair.socket_address(pair.own, RESPONDER_PORT);
    let mut flows = Vec::new();
    for port in SENDER_PORTS {
        flows.push(Flow {
            socket: socket::connect_udp(Some(own), pair.socket_address(pair.other, port))?,
            is_heard: AtomicBool::new(false),
        });
    }
    Ok(flows)
}

fn answer_until_stopped(flows: &[Flow], stopped: &PipeReader) {
    let sockets = flows.iter().map(|flow| flow.socket.as_fd());
    let all = sockets.chain([stopped.as_fd()]);
    let mut polled = Vec::from_iter(all.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
    let mut buffer = vec![0; u16::MAX.into()];
    let (mut second, mut reads) = (Instant::now(), 0);

    while polled.last().and_then(PollFd::any) != Some(true) {
        if poll(&mut polled, PollTimeout::NONE).is_err() {
            reads += 1;
        }
        for (flow, state) in flows.iter().zip(&polled) {
            if state.any() == Some(true) {
                flow.answer(&mut buffer);
                reads += 1;
            }
        }

        if reads >= MAX_READS_PER_SECOND {
            thread::sleep(Duration::from_secs(1).saturating_sub(second.elapsed()));
            (second, reads) = (Instant::now(), 0);
        }
    }
}

impl Flow {
    /// Receives one test packet, and sends it back.
    fn answer(&self, buffer: &mut [u8]) {
        // An error is the ICMP answer to an earlier packet.
        let Ok(length) = self.socket.recv(buffer) else {
            return;
        };
        let request = buffer.get(..length).unwrap_or_default();
        let Some(id) = request.get(..ID_BYTES) else {
            return;
        };

        self.is_heard.store(true, Ordering::Relaxed);
        // The way back can have a smaller MTU. That is no loss.
        if self.socket.send(request).is_err() {
            let _ = self.socket.send(id);
        }
    }
}
