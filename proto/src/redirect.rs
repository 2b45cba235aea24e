//! Redirects a client to another machine of a replicated collector. A redirect is the gRPC status
//! UNAVAILABLE with that machine's addresses in its metadata.

use std::collections::VecDeque;

use tonic::Status;

const HEADER: &str = "quorate-decider";
/// The header of every response that lists the addresses of all members, separated by spaces.
pub const MEMBERS_HEADER: &str = "quorate-members";
const MAX_REDIRECTS: usize = 3;
const MAX_ADDRESSES: usize = 4;

/// Creates a redirect to these addresses.
pub fn to(addresses: &[String], why: String) -> Status {
    let mut status = Status::unavailable(why);
    if let Ok(value) = addresses.join(" ").parse() {
        status.metadata_mut().insert(HEADER, value);
    }
    status
}

/// Returns the addresses to redirect to, or none if the status is not a redirect.
pub fn addresses(status: &Status) -> Vec<String> {
    let Some(value) = status.metadata().get(HEADER) else {
        return Vec::new();
    };

    value
        .to_str()
        .unwrap_or_default()
        .split_whitespace()
        .take(MAX_ADDRESSES)
        .map(str::to_owned)
        .collect()
}

/// The addresses to try in one round of attempts, in order.
#[derive(Debug)]
pub struct AddressQueue {
    remaining: VecDeque<String>,
    redirects: usize,
}

impl AddressQueue {
    /// Creates the queue. `failed` is the address that failed last, and is tried after the others.
    pub fn new(addresses: &[String], failed: Option<&String>) -> Self {
        let mut remaining = VecDeque::from(addresses.to_vec());
        if let Some(index) = addresses.iter().position(|address| Some(address) == failed) {
            remaining.rotate_left(index + 1);
        }
        Self {
            remaining,
            redirects: 0,
        }
    }

    /// Moves a redirect's addresses to the front. Returns false if the status is not a redirect or
    /// the redirect limit is reached.
    pub fn follow(&mut self, status: &Status) -> bool {
        let targets = addresses(status);
        if targets.is_empty() || self.redirects == MAX_REDIRECTS {
            return false;
        }

        self.redirects += 1;
        self.remaining.retain(|address| !targets.contains(address));
        for address in targets.into_iter().rev() {
            self.remaining.push_front(address);
        }
        true
    }
}

impl Iterator for AddressQueue {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.remaining.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_loops_are_bounded() {
        let all = ["a:1", "b:1", "c:1"].map(str::to_owned);
        let (mut queue, mut tried) = (AddressQueue::new(&all, all.first()), Vec::new());
        while let Some(address) = queue.next() {
            tried.push(address);
            queue.follow(&to(&["d:1".to_owned()], String::new()));
        }
        assert_eq!(tried, ["b:1", "d:1", "d:1", "d:1", "c:1", "a:1"]);
    }
}
