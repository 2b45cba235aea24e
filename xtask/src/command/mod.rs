//! Defines the command line of `cargo xtask`. The programs that it hands over to use it to parse the same
//! arguments.

pub mod bench;
pub mod demo;
pub mod lab;
pub mod oracle;
pub mod pictures;
pub mod trial;

use crate::{deb, fuzz, gather, test};

/// Development commands for Quorate
#[derive(Debug, clap::Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Demo(demo::Demo),
    Test(test::Test),
    /// Run the static checks, such as rustfmt, clippy and shellcheck
    Lint,
    Deb(deb::Deb),
    Release(deb::publish::Publish),
    Fuzz(fuzz::Fuzz),
    /// Generate the Rust code for the .proto files
    Gen,
    Oracle(oracle::Oracle),
    Trial(trial::Trial),
    Lab(lab::Lab),
    Bench(bench::Bench),
    Pictures(pictures::Pictures),
    Gather(gather::Gather),
}
