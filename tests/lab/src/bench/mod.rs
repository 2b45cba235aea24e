//! `cargo xtask bench` compares Quorate's cost and speed with similar Debian packages. Each
//! benchmark prints a table.

mod answers;
mod busy;
mod cost;
mod detect;
mod fleet;
mod footprint;
mod ingest;
mod model;
mod page;
mod simulated;
mod sink;
mod uplink;
mod writes;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use xtask::command::bench::{Bench, BenchPart};
use xtask::{record, shell};

const PAGE: &str = "docs/performance.md";

/// The result of one benchmark, in Markdown.
struct Table {
    lines: Vec<String>,
    is_within_limits: bool,
}

impl Table {
    fn without_limits(lines: Vec<String>) -> Self {
        Self {
            lines,
            is_within_limits: true,
        }
    }
}

/// Runs the benchmarks. A missed limit fails the command, but only after all figures are recorded.
pub(crate) fn run(args: &Bench) -> Result<()> {
    shell::need(xtask::command::demo::PROGRAMS)?;

    let mut missed = Vec::new();
    for part in BenchPart::value_variants() {
        if !args.parts.is_empty() && !args.parts.contains(part) {
            continue;
        }

        let name = format!("{part:?}").to_lowercase();
        println!("== {name}");
        let table = measure(*part, args)?;

        let mut text = table.lines.join("\n");
        if !table.is_within_limits {
            text += "\n\nA limit is **missed**.";
            missed.push(name.clone());
        }
        println!("\n{text}");
        if args.record {
            put_into_page(&name, &text)?;
        }
    }

    ensure!(missed.is_empty(), "over a limit: {}", missed.join(", "));
    Ok(())
}

fn measure(part: BenchPart, args: &Bench) -> Result<Table> {
    match part {
        BenchPart::Detect => detect::run().map(Table::without_limits),
        BenchPart::Footprint => footprint::run(args).map(Table::without_limits),
        BenchPart::Busy => busy::run().map(Table::without_limits),
        BenchPart::Ingest => ingest::run().map(Table::without_limits),
        BenchPart::Fleet => fleet::run(),
        BenchPart::Page => page::run(),
        BenchPart::Writes => writes::run(),
        BenchPart::Answers => answers::run(),
        BenchPart::Model => model::run(),
    }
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
