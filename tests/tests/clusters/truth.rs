//! Compares `what-if` with real corosync: predicts a failure, injects it, and checks every node's
//! membership and quorum.
//!
//! `QUORATE_FAILURES` sets the number of failures and `QUORATE_SEED` the seed; docs/testing.md has
//! the numbers for a full run. Needs root, corosync, iproute2 and util-linux.
use quorate_tests::truth;

use super::wanted;

const FAILURES: usize = 6;
/// The number of test clusters that run concurrently.
const AT_ONCE: usize = 2;

#[test]
#[ignore = "needs root"]
fn what_if_predicts_real_failures() {
    let seed = wanted("QUORATE_SEED").unwrap_or_else(|| fastrand::u64(..));
    let failures = wanted("QUORATE_FAILURES").map_or(FAILURES, |many| many.try_into().unwrap());
    let at_once = wanted("QUORATE_RACKS").map_or(AT_ONCE, |many| many.try_into().unwrap());
    eprintln!("seed {seed}");
    let tally = truth::run(seed, failures, at_once, &|line| eprintln!("{line}")).unwrap();
    eprintln!("{tally}");
    assert_eq!(tally.disagreements, Vec::<String>::new(), "seed {seed}");
    assert_eq!(tally.agreed + tally.unpredicted, failures);
}
