//! `cargo xtask rack truth`: predicts failures, injects them into real clusters, and compares every
//! node.

use anyhow::{Result, bail};
use quorate_tests::truth;
use xtask::command::rack::Truth;

pub(super) fn run(args: &Truth) -> Result<()> {
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..));
    println!("seed {seed}");
    let tally = truth::run(seed, args.failures, args.racks, &|line| println!("{line}"))?;
    println!("{tally}");
    if !tally.disagreements.is_empty() {
        bail!(
            "{} failures were predicted wrongly: {}",
            tally.disagreements.len(),
            tally.disagreements.join("; ")
        );
    }
    Ok(())
}
