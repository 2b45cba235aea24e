//! Runs `quorate check`, then stops real nodes: no GO may be wrong. `QUORATE_SITUATIONS` sets the
//! number of cases and `QUORATE_SEED` selects them; docs/testing.md names the full volume. Needs
//! root, corosync, iproute2 and util-linux.
use quorate_tests::gate;

use super::wanted;

const SITUATIONS: usize = 6;

#[test]
#[ignore = "needs root"]
fn stopping_a_node_after_a_go_verdict_never_loses_quorum() {
    let seed = wanted("QUORATE_SEED").unwrap_or_else(|| fastrand::u64(..));
    let situations =
        wanted("QUORATE_SITUATIONS").map_or(SITUATIONS, |many| many.try_into().unwrap());
    eprintln!("seed {seed}");
    let tally = gate::run(seed, situations, &|line| eprintln!("{line}")).unwrap();
    eprintln!("{tally}");
    assert_eq!(tally.wrong, Vec::<String>::new(), "seed {seed}");
}
