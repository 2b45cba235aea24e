//! `cargo xtask rack messages`: the alerts for each kind of failure, on real clusters.

use anyhow::{Result, bail};
use quorate_tests::messages::{self, Outcome, Trouble, random_troubles};
use xtask::command::rack::Messages;
use xtask::record;

const HEAD: &str = "| what fails | first event | first message | messages | words |\n| --- | --- | --- | --- | --- |\n";

pub(super) fn run(args: &Messages) -> Result<()> {
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..));
    let troubles = match args.drawn {
        0 => Trouble::each(),
        count => {
            println!("seed {seed}");
            random_troubles(seed, count)
        }
    };
    println!(
        "{} failures, {} at once, two minutes each",
        troubles.len(),
        args.racks
    );
    let all = messages::run(&troubles, args.racks, &|outcome| println!("{outcome}"))?;
    let wrong: Vec<String> = all
        .iter()
        .filter(|outcome| !outcome.is_right())
        .map(Outcome::to_string)
        .collect();
    let right = all.len() - wrong.len();
    println!(
        "{right} of {} failures were one message, and the right one",
        all.len()
    );
    if args.record {
        let lines: Vec<String> = all.iter().map(Outcome::to_string).collect();
        let table = format!("{HEAD}{}", lines.join("\n"));
        record::keep("messages", "cargo xtask rack messages --record", &table)?;
    }
    if !wrong.is_empty() {
        bail!("wrong alerts:\n{}", wrong.join("\n"));
    }
    Ok(())
}
