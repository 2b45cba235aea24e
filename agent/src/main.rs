//! The `quorate-agent` binary. All code is in the library, so that tests can use it too.

use std::process::ExitCode;

fn main() -> ExitCode {
    quorate_agent::main()
}
