//! `cargo xtask pictures`: takes screenshots of the pages in a real browser.

use std::path::PathBuf;

/// Take light, dark and phone-sized screenshots of every page with Chromium (needs root)
#[derive(Debug, clap::Args)]
pub struct Pictures {
    /// Output directory
    #[arg(default_value = "target/pictures")]
    pub out: PathBuf,
    /// The example cluster to show; see `crates/views/tests/pages`
    #[arg(long, value_name = "NAME", default_value = "dead-switch")]
    pub of: Vec<String>,
}
