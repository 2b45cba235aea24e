//! Sends a sample alert to one receiver of a collector.toml.

use std::process::ExitCode;

fn main() -> ExitCode {
    quorate_collector::command::send_sample::main()
}
