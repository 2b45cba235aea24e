//! The `quorate` binary. All code is in the library, which the manual also uses.

use std::process::ExitCode;

fn main() -> ExitCode {
    quorate::main()
}
