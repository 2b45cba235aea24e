//! `cargo xtask pictures`: takes screenshots of the pages in a real browser.

use std::path::PathBuf;

/// Takes a picture of every page in Debian's Chromium: light, dark, and as wide as a phone. Needs root
#[derive(Debug, clap::Args)]
pub struct Pictures {
    /// The folder they are written to
    #[arg(default_value = "target/pictures")]
    pub out: PathBuf,
    /// The made-up cluster whose pages are shown; `crates/web-ui/tests/pages` has all
    #[arg(long, value_name = "NAME", default_value = "dead-switch")]
    pub of: Vec<String>,
}
