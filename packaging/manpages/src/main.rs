//! Writes the manual pages and completions of all programs into a folder: `cargo run -p
//! quorate-manpages -- DIR`. Both are generated from the programs' own help, so there is no second
//! text to maintain.

mod completions;
mod configuration;
mod page;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Command, Parser};

/// Writes manual pages and completions
#[derive(Debug, Parser)]
struct Args {
    /// Gets `man` and a folder for each shell
    dir: PathBuf,
}

/// A program and its manual section.
struct ManualProgram {
    command: Command,
    section: &'static str,
    /// The entries of the page's FILES section: a path and its description.
    files: &'static [(&'static str, &'static str)],
    see_also: &'static str,
}

fn programs() -> [ManualProgram; 3] {
    [
        ManualProgram {
            command: quorate::command(),
            section: "1",
            files: &[],
            see_also: "quorate-agent(8), quorate-collector(8)",
        },
        ManualProgram {
            command: quorate_agent::command(),
            section: "8",
            files: &[
                (
                    "/etc/quorate/agent.toml",
                    "the configuration, see quorate-agent.toml(5)",
                ),
                (
                    "/var/lib/quorate/agent",
                    "certificates, and events that are not delivered yet",
                ),
                (
                    "/run/quorate/agent.sock",
                    "the socket through which root on this node reaches the collector",
                ),
            ],
            see_also: "quorate(1), quorate-agent.toml(5), quorate-collector(8)",
        },
        ManualProgram {
            command: quorate_collector::command(),
            section: "8",
            files: &[
                (
                    "/etc/quorate/collector.toml",
                    "the configuration, see quorate-collector.toml(5)",
                ),
                (
                    "/var/lib/quorate/collector",
                    "the CA and the ledger: keep it, and its copies, secret",
                ),
            ],
            see_also: "quorate(1), quorate-collector.toml(5), quorate-agent(8)",
        },
    ]
}

fn main() -> Result<()> {
    let args = Args::parse();
    for program in programs() {
        page::write_all(&program, &args.dir.join("man"))?;
        completions::write(&program.command, &args.dir)?;
    }
    configuration::write_all(&args.dir.join("man"))
}
