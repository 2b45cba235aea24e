//! The real state of the cluster: reachability from the injected faults, and each corosync's view
//! once it has settled.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::clock::TIMEOUT;
use crate::corosync::{Membership, node_name};
use crate::rack::Rack;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A state that is stable for this many token timeouts has settled.
const TOKENS_OF_QUIET: u32 = 4;
/// corosync's default token timeout.
const DEFAULT_TOKEN_MS: u32 = 3_000;

pub(crate) type Names = BTreeSet<String>;

/// The membership that each running node reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Real {
    pub(crate) of: BTreeMap<String, Membership>,
}

impl Real {
    /// Returns the members that a node reports.
    pub(crate) fn members(&self, node: &str) -> Names {
        let membership = self
            .of
            .get(node)
            .map(|membership| membership.members.as_slice());
        let ids = membership.into_iter().flatten();
        ids.map(|id| node_name(usize::try_from(*id).unwrap_or_default()))
            .collect()
    }

    pub(crate) fn is_quorate(&self, node: &str) -> Option<bool> {
        self.of.get(node).map(|membership| membership.quorate)
    }
}

/// Returns the nodes connected to `node`, directly or indirectly, including itself.
pub(crate) fn component(rack: &Rack, node: &str) -> Result<Names> {
    let running: Vec<&str> = rack.running().collect();
    let mut found = Names::from([node.to_owned()]);
    let mut to_do = vec![node.to_owned()];
    while let Some(one) = to_do.pop() {
        for other in &running {
            if !found.contains(*other) && rack.reaches(&one, other)? {
                found.insert((*other).to_owned());
                to_do.push((*other).to_owned());
            }
        }
    }
    Ok(found)
}

/// Returns whether all nodes reach each other directly.
pub(crate) fn is_clique(rack: &Rack, nodes: &Names) -> Result<bool> {
    for one in nodes {
        for other in
            nodes.range::<String, _>((std::ops::Bound::Excluded(one), std::ops::Bound::Unbounded))
        {
            if !rack.reaches(one, other)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// How long to observe nodes that do not all reach each other directly. Such nodes can form new
/// memberships endlessly.
const NO_CLIQUE: Duration = Duration::from_secs(30);

/// Waits until the memberships are plausible and stable: no node lists a member that it cannot
/// reach, or one that disagrees. Nodes that are not a clique do not have to agree.
pub(crate) fn settle(rack: &Rack) -> Result<Real> {
    let token_ms = rack.plan().token_ms.unwrap_or(DEFAULT_TOKEN_MS);
    let quiet = Duration::from_millis(u64::from(TOKENS_OF_QUIET * token_ms));
    let is_clear = all_are_cliques(rack)?;
    let begun = Instant::now();
    let (mut last, mut since) = (look(rack)?, Instant::now());
    loop {
        thread::sleep(POLL_INTERVAL);
        let now = look(rack)?;
        let stands = match &now {
            Some(real) => may_stay(rack, real)?,
            None => false,
        };
        if now != last || !stands {
            (last, since) = (now, Instant::now());
        } else if since.elapsed() >= quiet
            && let Some(real) = now
        {
            return Ok(real);
        }
        if begun.elapsed() > NO_CLIQUE
            && !is_clear
            && let Some(real) = &last
        {
            return Ok(real.clone());
        }
        if begun.elapsed() > TIMEOUT {
            bail!("the memberships did not settle: {last:?}");
        }
    }
}

fn all_are_cliques(rack: &Rack) -> Result<bool> {
    for node in rack.running() {
        if !is_clique(rack, &component(rack, node)?)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns all memberships, or `None` if a node does not answer.
fn look(rack: &Rack) -> Result<Option<Real>> {
    let mut of = BTreeMap::new();
    for node in rack.running() {
        let Some(membership) = rack.membership(node)? else {
            return Ok(None);
        };
        of.insert(node.to_owned(), membership);
    }
    Ok(Some(Real { of }))
}

fn may_stay(rack: &Rack, real: &Real) -> Result<bool> {
    for (node, membership) in &real.of {
        let with_it = component(rack, node)?;
        let members = real.members(node);
        if !members.is_subset(&with_it) {
            return Ok(false);
        }
        if is_clique(rack, &with_it)? {
            let agree = |other: &String| {
                real.of.get(other).is_some_and(|of| {
                    of.ring == membership.ring && of.members == membership.members
                })
            };
            if !members.iter().all(agree) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
