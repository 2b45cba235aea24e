//! `cargo xtask bench` compares Quorate's cost and speed with similar Debian packages. Each
//! benchmark prints a table.

mod busy;
mod commands;
mod cost;
mod detect;
mod fleet;
mod footprint;
mod ingest;
mod page;
mod simulated;
mod sink;
mod uplink;
mod writes;

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;
use xtask::command::bench::{Bench, BenchPart};
use xtask::{record, shell};

const PAGE: &str = "docs/performance.md";

pub(crate) fn run(args: &Bench) -> Result<()> {
    shell::need(xtask::command::demo::PROGRAMS)?;
    let all = BenchPart::value_variants().iter();
    for part in all.filter(|part| args.parts.is_empty() || args.parts.contains(part)) {
        let name = format!("{part:?}").to_lowercase();
        println!("== {name}");
        let lines = match part {
            BenchPart::Detect => detect::run()?,
            BenchPart::Footprint => footprint::run(args)?,
            BenchPart::Busy => busy::run(args)?,
            BenchPart::Ingest => ingest::run()?,
            BenchPart::Fleet => fleet::run()?,
            BenchPart::Page => page::run()?,
            BenchPart::Writes => writes::run()?,
            BenchPart::Commands => {
                commands::run(args)?;
                continue;
            }
        };
        println!("\n{}", lines.join("\n"));
        if args.record {
            put_into_page(&name, &lines.join("\n"))?;
        }
    }
    Ok(())
}

/// Writes the table between the two `<!-- NAME -->` markers.
fn put_into_page(name: &str, table: &str) -> Result<()> {
    let (page, mark) = (std::fs::read_to_string(PAGE)?, format!("<!-- {name} -->"));
    let around = page.split_once(&mark).zip(page.rsplit_once(&mark));
    let ((before, _), (_, after)) = around.with_context(|| format!("{PAGE} has no {mark}"))?;
    let (when, cores) = (
        record::commit_and_date()?,
        std::thread::available_parallelism()?,
    );
    Ok(std::fs::write(
        PAGE,
        format!("{before}{mark}\n{table}\n\n*{cores} cores, {when}*\n{mark}{after}"),
    )?)
}
