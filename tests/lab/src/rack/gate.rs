//! `cargo xtask rack gate`: asks whether nodes of a real cluster are safe to stop, then stops them.

use anyhow::{Result, bail};
use quorate_tests::gate;
use xtask::command::rack::Gate;

pub(super) fn run(args: &Gate) -> Result<()> {
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..));
    println!("seed {seed}");
    let tally = gate::run(seed, args.situations, &|line| println!("{line}"))?;
    println!("{tally}");
    if !tally.wrong.is_empty() {
        bail!(
            "{} GO were false: {}",
            tally.wrong.len(),
            tally.wrong.join("; ")
        );
    }
    Ok(())
}
