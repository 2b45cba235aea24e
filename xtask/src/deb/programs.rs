//! Builds the programs and their manual.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{progress, sbom};
use crate::{programs, shell};

const DEBUG: &str = "target/debug";
const AGENT: &str = "quorate-agent";
/// The programs that need none of corosync's libraries.
const PORTABLE: [&str; 2] = ["quorate-collector", "quorate"];
const MANPAGES: &str = "quorate-manpages";
const ARM64: &str = "aarch64-unknown-linux-gnu";
const ARM64_GCC: &str = "aarch64-linux-gnu-gcc";
const ARM64_TOOLS: &[(&str, &str)] = &[
    (ARM64_GCC, "gcc-aarch64-linux-gnu"),
    (
        "/usr/aarch64-linux-gnu/include/stdio.h",
        "libc6-dev-arm64-cross",
    ),
];
const ARM64_PKG_CONFIG: &str = "/usr/lib/aarch64-linux-gnu/pkgconfig";

/// The built programs: the directory of the binaries, and that of their manual pages, completions
/// and dependency lists.
#[derive(Debug)]
pub(super) struct Programs {
    pub(super) is_debug: bool,
    /// Whether they are cross-compiled for arm64.
    pub(super) is_cross: bool,
    pub(super) dir: PathBuf,
    pub(super) manual: PathBuf,
}

/// How much the programs are optimised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Profile {
    /// The workspace's debug build, for tests.
    Debug,
    /// One lightly optimised build of all programs.
    Quick,
    /// The smallest agent and the fastest collector, in two builds.
    Release,
}

/// Builds the programs once. They can then be packed under any version.
pub(super) fn build(profile: Profile, work: &Path) -> Result<Programs> {
    shell::need_libraries(shell::LIBRARIES)?;
    let target = work.join("target");
    // One build for all that has the same profile compiles each dependency once.
    let mut together = [PORTABLE.as_slice(), &[MANPAGES]].concat();
    let mut with_agent = vec![AGENT];
    let dir = match profile {
        Profile::Debug => {
            progress::step("building the workspace");
            programs::build_all("dev")?;
            PathBuf::from(DEBUG)
        }
        Profile::Quick => {
            together.push(AGENT);
            with_agent.clone_from(&together);
            let build = cargo_build(&target, "quick", &together)?;
            progress::run_builds(vec![("the programs", build)])?;
            target.join("quick")
        }
        Profile::Release => build_release(&target, &together)?,
    };
    let manual = write_manual(&dir, work)?;
    let bills = manual.join("sbom");
    sbom::write(&bills, &[AGENT], &with_agent, None)?;
    sbom::write(&bills, &PORTABLE, &together, None)?;
    Ok(Programs {
        is_debug: profile == Profile::Debug,
        is_cross: false,
        dir: dir.canonicalize()?,
        manual,
    })
}

/// Builds the agent beside the `others`, and returns a directory with all of them.
fn build_release(target: &Path, others: &[&str]) -> Result<PathBuf> {
    let mut build = cargo_build(target, "release", others)?;
    // This build needs the agent's code only for its manual page.
    let unoptimised = format!("profile.release.package.{AGENT}.opt-level=0");
    build.args(["--config", &unoptimised]);
    let agent = cargo_build(target, "agent", &[AGENT])?;
    progress::run_builds(vec![("collector and quorate", build), ("agent", agent)])?;
    let dir = target.join("programs");
    copy_programs(&target.join("release"), others, &dir)?;
    copy_programs(&target.join("agent"), &[AGENT], &dir)?;
    Ok(dir)
}

/// Installs the tools for [`build_arm64`]. `rustc` replaces the default compiler.
pub(super) fn prepare_arm64(rustc: Option<&Path>) -> Result<()> {
    shell::need(ARM64_TOOLS)?;
    for (name, package) in shell::LIBRARIES {
        let file = format!("{ARM64_PKG_CONFIG}/{name}.pc");
        if !Path::new(&file).exists() {
            shell::run(shell::as_root("dpkg").args(["--add-architecture", "arm64"]))?;
            shell::need(&[(&file, &format!("{package}:arm64"))])?;
        }
    }

    let mut ask = Command::new(rustc.unwrap_or(Path::new("rustc")));
    let library = shell::output(ask.args(["--print", "target-libdir", "--target", ARM64]))?;
    if Path::new(library.trim()).is_dir() {
        return Ok(());
    }
    let missing = "Rust's standard library for arm64 is missing: name a compiler that has it with --arm64-rustc";
    ensure!(rustc.is_none(), missing);
    shell::run(Command::new("rustup").args(["target", "add", ARM64])).context(missing)
}

/// Cross-compiles all programs. The `native` build writes their manual.
pub(super) fn build_arm64(
    native: &Programs,
    profile: Profile,
    rustc: Option<&Path>,
    work: &Path,
) -> Result<Programs> {
    let target = work.join("target");
    let name = match profile {
        Profile::Debug | Profile::Quick => "quick",
        Profile::Release => "release",
    };
    let all = [PORTABLE.as_slice(), &[AGENT]].concat();
    let mut build = cargo_build(&target, name, &all)?;
    build.env("PKG_CONFIG_ALLOW_CROSS", "1");
    build.env("PKG_CONFIG_LIBDIR", ARM64_PKG_CONFIG);
    build.args(["--target", ARM64]);
    build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", ARM64_GCC);
    build.envs(rustc.map(|rustc| ("RUSTC", rustc)));
    progress::run_builds(vec![("the programs for arm64", build)])?;
    let manual = write_manual(&native.dir, work)?;
    sbom::write(&manual.join("sbom"), &all, &all, Some(ARM64))?;
    Ok(Programs {
        is_debug: false,
        is_cross: true,
        dir: target.join(ARM64).join(name).canonicalize()?,
        manual,
    })
}

/// Returns a build with remapped paths. Otherwise every panic message would contain this machine's
/// source paths.
fn cargo_build(target: &Path, profile: &str, packages: &[&str]) -> Result<Command> {
    let remap = [
        (std::env::current_dir()?, "/usr/src/quorate"),
        (shell::cargo_home()?, "/usr/src/cargo"),
    ];
    let flags = |option: &str| {
        let flag = |(from, to): &(PathBuf, &str)| format!("{option}={}={to}", from.display());
        Vec::from_iter(remap.iter().map(flag))
    };
    let mut build = shell::cargo();
    build.args(["build", "--locked", "--profile", profile]);
    build.args(programs::select(packages));
    build
        .env("CARGO_TARGET_DIR", target)
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            flags("--remap-path-prefix").join("\u{1f}"),
        )
        .env("CFLAGS", flags("-ffile-prefix-map").join(" "));
    Ok(build)
}

fn copy_programs(from: &Path, names: &[&str], to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for name in names {
        let built = from.join(name);
        fs::copy(&built, to.join(name))
            .with_context(|| format!("cannot find {}", built.display()))?;
    }
    Ok(())
}

/// Writes the manual pages and completions with the generator in `programs`, and returns their
/// directory.
fn write_manual(programs: &Path, work: &Path) -> Result<PathBuf> {
    let dir = work.join("manual");
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    shell::run(Command::new(programs.join(MANPAGES)).arg(&dir))?;
    Ok(dir.canonicalize()?)
}
