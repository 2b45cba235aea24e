//! "Ask another member": the status UNAVAILABLE, with that member's addresses in its metadata.

use std::collections::VecDeque;

use tonic::Status;

const HEADER: &str = "quorate-decider";
const MAX_REDIRECTS: usize = 3;
const MAX_ADDRESSES: usize = 4;

pub fn to(addresses: &[String], why: String) -> Status {
    let mut status = Status::unavailable(why);
    if let Ok(value) = addresses.join(" ").parse() {
        status.metadata_mut().insert(HEADER, value);
    }
    status
}

/// Where to ask instead; empty for any other status.
pub fn addresses(status: &Status) -> Vec<String> {
    let value = status
        .metadata()
        .get(HEADER)
        .and_then(|value| value.to_str().ok());
    value
        .unwrap_or_default()
        .split_whitespace()
        .take(MAX_ADDRESSES)
        .map(str::to_owned)
        .collect()
}

/// The addresses of one round of attempts, in their order.
#[derive(Debug)]
pub struct AddressQueue {
    left: VecDeque<String>,
    redirects: usize,
}

impl AddressQueue {
    /// One that `broke` is tried after the others.
    pub fn new(addresses: &[String], broke: Option<&String>) -> Self {
        let mut left = VecDeque::from(addresses.to_vec());
        left.rotate_left(
            addresses
                .iter()
                .position(|address| Some(address) == broke)
                .map_or(0, |at| at + 1),
        );
        Self { left, redirects: 0 }
    }

    /// Whether the status names another member, which is next then.
    pub fn follow(&mut self, status: &Status) -> bool {
        let named = addresses(status);
        if named.is_empty() || self.redirects == MAX_REDIRECTS {
            return false;
        }
        self.redirects += 1;
        self.left.retain(|address| !named.contains(address));
        named
            .into_iter()
            .rev()
            .for_each(|address| self.left.push_front(address));
        true
    }
}

impl Iterator for AddressQueue {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.left.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_name_each_other_do_not_keep_a_caller_for_ever() {
        let all = ["a:1", "b:1", "c:1"].map(str::to_owned);
        let (mut queue, mut tried) = (AddressQueue::new(&all, all.first()), Vec::new());
        while let Some(address) = queue.next() {
            tried.push(address);
            queue.follow(&to(&["d:1".to_owned()], String::new()));
        }
        assert_eq!(tried, ["b:1", "d:1", "d:1", "d:1", "c:1", "a:1"]);
    }
}
