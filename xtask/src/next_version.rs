//! Builds a future version of Quorate, so that a test can upgrade between programs that really differ.
//!
//! It is a copy of the sources with the changes that hurt in an upgrade: renamed keys in stored rows,
//! with their migration, and a renamed key in a fact, with its new format number.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::shell;

const VERSION: &str = concat!("\nversion = \"", env!("CARGO_PKG_VERSION"), "\"");

/// Each file, a text in it, and what replaces that.
const EDITS: &[(&str, &str, &str)] = &[
    ("Cargo.toml", VERSION, "\nversion = \"99.0.0\""),
    (
        "crates/alerts/src/problem/mod.rs",
        "#[serde(rename = \"said\")]\n    pub details: ProblemDetails,",
        "pub details: ProblemDetails,",
    ),
    (
        "crates/judge/src/maintenance/record/mod.rs",
        "pub owner: String,",
        r#"#[serde(rename = "holder")] pub owner: String,"#,
    ),
    (
        "collector/src/store/sql/schema.rs",
        r#".sql")];"#,
        r##".sql"), r#"
            UPDATE fault SET body = replace(body, '"said":', '"details":');
            UPDATE maintenance SET body = replace(body, '"owner":', '"holder":');
        "#];"##,
    ),
    (
        "crates/facts/src/system/boot.rs",
        "pub network_pending:",
        r#"#[serde(rename = "has_pending_network")] pub network_pending:"#,
    ),
    (
        "crates/facts/src/report/mod.rs",
        "Boot(Boot) every 300 s format ",
        "Boot(Boot) every 300 s format 99",
    ),
];

/// Builds the agent and the collector, and returns their directory. It takes minutes.
pub fn build() -> Result<PathBuf> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let target = workspace.join("target");
    let source = target.join("next/source");

    if source.exists() {
        fs::remove_dir_all(&source)?;
    }
    fs::create_dir_all(&source)?;
    let mut copy = Command::new("sh");
    copy.args([
        "-c",
        r#"tar -c --exclude=target --exclude=.git . | tar -x -C "$0""#,
    ]);
    shell::run(copy.arg(&source).current_dir(&workspace))?;

    for (file, old, new) in EDITS {
        let path = source.join(file);
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {file}"))?;
        ensure!(
            text.contains(old),
            "{file} has no {old:?}: adapt {}",
            file!()
        );
        fs::write(&path, text.replacen(old, new, 1))?;

        // Cargo then builds again only if the file or these edits have changed.
        let modified = |file| fs::metadata(workspace.join(file))?.modified();
        fs::File::open(path)?.set_modified(modified(*file)?.max(modified(file!())?))?;
    }

    // The other version number keeps our crates apart, while their dependencies are shared.
    let mut build = shell::cargo();
    build.args(["build", "--offline", "--workspace", "--all-features"]);
    build.args(["--bin", "quorate-agent", "--bin", "quorate-collector"]);
    build.env("CARGO_BUILD_BUILD_DIR", &target);
    build.env("CARGO_TARGET_DIR", target.join("next"));
    shell::run(build.env("CARGO_INCREMENTAL", "0").current_dir(&source))?;
    Ok(target.join("next/debug").canonicalize()?)
}
