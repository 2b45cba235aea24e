//! Echo tests: UDP packets to other nodes, storage servers and gateways, and their answers.
//!
//! They need no capability and no sysctl. Another node's agent answers each packet. A server's kernel
//! answers with ICMP, because the packets go to a closed port.

mod forgery;
mod history;
mod path;
mod responder;
mod target;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use facts::network::active_tests::{Delivery, Echo};
use nix::poll::{PollFd, PollFlags};

use forgery::Forgeries;
use path::Path;
use responder::Responder;

use crate::process::wait::poll_until;
pub(super) use target::{Own, Plan};

/// The number of steps in a round that measures loss. A round without any has only the first.
const STEPS: usize = 8;
/// The time in which a healthy network answers.
const HEALTHY_ROUND_TRIP: Duration = Duration::from_millis(2);
/// The pause after the first and the last step, and after the others. Later answers still count.
const LONG_WAIT: Duration = Duration::from_millis(250);
const SHORT_WAIT: Duration = Duration::from_millis(40);

/// The paths under test, with their recent results.
#[derive(Debug, Default)]
pub(super) struct Echoes {
    paths: Vec<Path>,
    responder: Option<Responder>,
    forgeries: Forgeries,
}

impl Echoes {
    pub(super) fn results(&self) -> Vec<Echo> {
        let all = self.paths.iter().filter_map(Path::result);
        all.filter(|echo| !self.forgeries.spoil(echo)).collect()
    }

    pub(super) fn has_failure(&self) -> bool {
        self.results()
            .into_iter()
            .filter_map(|echo| echo.delivery)
            .any(|delivery| delivery != Delivery::Passed)
    }

    /// Whether a node has lately fallen silent and answered again. That may happen once more.
    pub(super) fn had_outage(&self) -> bool {
        self.paths.iter().any(Path::had_outage)
    }

    /// Returns whether some target has just stopped answering.
    pub(super) fn has_new_silence(&self) -> bool {
        self.paths.iter().any(Path::has_just_fallen_silent)
    }

    /// Whether some path needs further rounds before its result is certain.
    pub(super) fn is_undecided(&self) -> bool {
        self.paths.iter().any(Path::is_undecided)
    }

    /// Runs one round. It takes milliseconds if all packets are answered, and a second at most.
    pub(super) fn run(&mut self, plan: Plan) {
        self.update_responder(&plan);
        let pairs = plan.pairs();
        self.forgeries.look(&pairs);
        self.update_paths(plan);

        for path in &mut self.paths {
            path.begin();
            // One path after the other, so that sending does not count as latency.
            path.send_packets();
            receive_answers(std::slice::from_mut(path), HEALTHY_ROUND_TRIP);
        }
        receive_answers(&mut self.paths, LONG_WAIT);

        if self.measure_losses() {
            receive_answers(&mut self.paths, LONG_WAIT);
        }
        for path in &mut self.paths {
            path.finish();
        }
        self.forgeries.look(&pairs);
    }

    /// Sends more packets on all paths from an address that has lost some. Those that lose none then
    /// show that the fault is at the other end. Returns whether anything was sent.
    fn measure_losses(&mut self) -> bool {
        let lossy = self.paths.iter().filter(|path| path.has_recent_loss());
        let sources = BTreeSet::from_iter(lossy.filter_map(Path::source));

        let mut has_sent = false;
        for step in 1..STEPS {
            let mut is_busy = false;
            for path in &mut self.paths {
                let is_suspect = path.source().is_some_and(|own| sources.contains(&own));
                is_busy |= path.send_more(step, is_suspect);
            }
            if !is_busy {
                break;
            }

            has_sent = true;
            receive_answers(&mut self.paths, SHORT_WAIT);
        }
        has_sent
    }

    /// Lets the responder serve the nodes that test with this one.
    fn update_responder(&mut self, plan: &Plan) {
        let responder = self.responder.as_ref();
        if responder.is_none_or(|responder| !responder.serves(&plan.callers)) {
            // The old sockets must close before the new ones open.
            self.responder = None;
            match Responder::start(&plan.callers) {
                Ok(responder) => self.responder = Some(responder),
                Err(error) => tracing::debug!("cannot answer echo tests: {error}"),
            }
        }

        if let Some(responder) = &self.responder {
            responder.greet();
        }
    }

    /// Keeps the paths to the plan's targets, and adds the new ones.
    fn update_paths(&mut self, plan: Plan) {
        self.paths.retain(|path| {
            let is_kept = plan.kept.contains(&path.target) && path.is_answered();
            is_kept || plan.targets.contains(&path.target)
        });

        for target in plan.targets {
            if self.paths.iter().all(|path| path.target != target) {
                self.paths.push(Path::new(target));
            }
        }
        self.paths
            .sort_by(|first, second| first.target.cmp(&second.target));
    }
}

/// Receives answers until none is missing, or until the time is up.
fn receive_answers(paths: &mut [Path], limit: Duration) {
    let end = Instant::now() + limit;
    loop {
        for path in paths.iter_mut().filter(|path| path.is_waiting()) {
            path.receive();
        }

        let mut sockets = Vec::new();
        for path in paths.iter().filter(|path| path.is_waiting()) {
            sockets.extend(path.sockets().map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
        }

        if sockets.is_empty() || Instant::now() > end {
            return;
        }
        // After an interruption, the loop goes on.
        let _ = poll_until(&mut sockets, end);
    }
}
