//! Builds the programs and their manual.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::sbom;
use crate::{programs, shell};

const DEBUG: &str = "target/debug";
/// Each package and its build profile. The agent has its own profile, which keeps it small.
const SHIPPED: [(&str, &str); 3] = [
    ("quorate-agent", "agent"),
    ("quorate-collector", "release"),
    ("quorate", "release"),
];

/// The built programs: the directory of the binaries, and that of their manual pages, completions
/// and dependency lists.
#[derive(Debug)]
pub(super) struct Programs {
    pub(super) is_debug: bool,
    pub(super) dir: PathBuf,
    pub(super) manual: PathBuf,
}

/// Builds the programs once. They can then be packed under any version.
pub(super) fn build(is_debug: bool, work: &Path) -> Result<Programs> {
    programs::build_workspace()?;
    let dir = if is_debug {
        PathBuf::from(DEBUG)
    } else {
        shipped(&work.join("target"))?
    };
    let manual = work.join("manual");
    write_manual(&manual)?;
    sbom::write(&manual.join("sbom"), SHIPPED.iter().map(|(name, _)| *name))?;
    Ok(Programs {
        is_debug,
        dir: dir.canonicalize()?,
        manual: manual.canonicalize()?,
    })
}

/// Builds the release programs with remapped paths. Otherwise every panic message would contain
/// this machine's source paths.
fn shipped(target: &Path) -> Result<PathBuf> {
    let here = std::env::current_dir()?;
    let cargo_home = cargo_home()?;
    let remap = [
        (here.as_path(), "/usr/src/quorate"),
        (cargo_home.as_path(), "/usr/src/cargo"),
    ];
    let rust: Vec<String> = remap
        .iter()
        .map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display()))
        .collect();
    let c: Vec<String> = remap
        .iter()
        .map(|(from, to)| format!("-ffile-prefix-map={}={to}", from.display()))
        .collect();
    let programs = target.join("programs");
    std::fs::create_dir_all(&programs)?;
    for (package, profile) in SHIPPED {
        println!("building {package} for release");
        let mut build = Command::new("cargo");
        build
            .args([
                "build",
                "--locked",
                "--quiet",
                "-p",
                package,
                "--profile",
                profile,
            ])
            .env("CARGO_TARGET_DIR", target)
            .env("CARGO_ENCODED_RUSTFLAGS", rust.join("\u{1f}"))
            .env("CFLAGS", c.join(" "));
        shell::run(&mut build)?;
        let built = target.join(profile).join(package);
        std::fs::copy(&built, programs.join(package))
            .with_context(|| format!("cannot find {}", built.display()))?;
    }
    Ok(programs)
}

fn cargo_home() -> Result<PathBuf> {
    if let Some(home) = std::env::var_os("CARGO_HOME") {
        return Ok(PathBuf::from(home));
    }
    let home = std::env::var_os("HOME").context("neither CARGO_HOME nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cargo"))
}

/// Writes the manual pages and completions. They do not depend on the build profile.
fn write_manual(dir: &Path) -> Result<()> {
    if dir.exists() {
        std::fs::remove_dir_all(dir)?;
    }
    std::fs::create_dir_all(dir)?;
    shell::run(Command::new(format!("{DEBUG}/quorate-manpages")).arg(dir))
}
