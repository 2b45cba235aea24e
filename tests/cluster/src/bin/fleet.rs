//! Runs simulated agents against a running collector. See `fleet --help`.

use anyhow::Result;
use clap::Parser as _;
use quorate_tests::fleet::{self, Options};

fn main() -> Result<()> {
    fleet::run(&Options::parse())
}
