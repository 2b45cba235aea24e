//! `cargo xtask deb`: builds the packages for Debian 12 and 13 (Proxmox VE 8 and 9) in one build on
//! Debian 12.
//!
//! Their contents are defined in `packaging/debian`, the units in `systemd/`, and the configuration files in
//! `packaging/`. This module builds the programs, and debhelper assembles the packages.

pub mod installed;
mod packed;
mod programs;
mod progress;
pub mod publish;
mod sbom;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::release::Release;
use crate::{record, shell};
use packed::Packed;
use programs::{Profile, Programs};

const OUT: &str = "target/deb";
/// A package version that sorts after the current one, for testing upgrades.
const NEXT: &str = concat!(env!("CARGO_PKG_VERSION"), "+next");
/// The directories that go into a package, besides the programs.
const SOURCES: [&str; 2] = ["packaging", "systemd"];
pub(crate) const TOOLS: &[(&str, &str)] = &[
    ("dpkg-buildpackage", "dpkg-dev"),
    ("dh", "debhelper"),
    ("gpg", "gpg"),
    ("gpg-agent", "gpg-agent"),
    ("gpgv", "gpgv"),
    ("lintian", "lintian"),
    ("pkg-config", "pkg-config"),
];

/// Build the Debian packages and check them with lintian
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Deb {
    /// Package the debug build, which is only good for tests
    #[arg(long)]
    debug: bool,
    /// Optimise as for a release, which takes longer
    #[arg(long, conflicts_with = "debug")]
    release: bool,
    /// The packages' version [default: the changelog's, with the commit unless --release is given]
    #[arg(long, value_name = "VERSION")]
    version: Option<String>,
    /// Test install, upgrade, removal and purge on Debian 12 and 13 (only 13 if built on 13)
    #[arg(long)]
    install: bool,
    /// Test the installation only on this Debian release, such as 13
    #[arg(
        long,
        value_name = "NUMBER",
        requires = "install",
        conflicts_with = "record"
    )]
    debian: Option<u32>,
    /// Also cross-compile packages for arm64, into target/deb/arm64
    #[arg(long)]
    arm64: bool,
    /// Compile for arm64 with this rustc, if rustup cannot add that target
    #[arg(long, value_name = "PATH", requires = "arm64")]
    arm64_rustc: Option<PathBuf>,
    /// Build twice in different directories, and check that the packages are identical
    #[arg(long, conflicts_with = "debug")]
    twice: bool,
    /// Write sizes and results to docs/measured
    #[arg(long, conflicts_with = "debug")]
    record: bool,
}

impl Deb {
    fn profile(&self) -> Profile {
        match (self.debug, self.release) {
            (true, _) => Profile::Debug,
            (false, false) => Profile::Quick,
            (false, true) => Profile::Release,
        }
    }

    /// Returns the command to store with a recorded result. Omits `--record`, which does not affect
    /// the result, and `--debug`, which conflicts with it.
    fn command(&self) -> String {
        let mut words = vec!["cargo xtask deb".to_owned()];
        words.extend(self.version.iter().map(|to| format!("--version {to}")));
        let flags = [
            ("--release", self.release),
            ("--install", self.install),
            ("--arm64", self.arm64),
            ("--twice", self.twice),
        ];
        let given = flags.iter().filter(|(_, is_given)| *is_given);
        words.extend(given.map(|(flag, _)| (*flag).to_owned()));
        words.join(" ")
    }
}

pub fn run(args: &Deb) -> Result<()> {
    let fits = Release::of_this_machine().fits()?;
    shell::need(TOOLS)?;
    let rustc = args.arm64_rustc.as_deref();
    if args.arm64 {
        programs::prepare_arm64(rustc)?;
    }
    println!("{fits}");
    let out = Path::new(OUT);
    let built = programs::build(args.profile(), &out.join("work"))?;
    let of_commit = version_of_commit().filter(|_| !args.release);
    let version = args.version.as_deref().or(of_commit.as_deref());
    let packed = pack(&built, version, out)?;
    let mut lines = packed.iter().map(ToString::to_string).collect::<Vec<_>>();
    lines.push(lintian(&packed)?);
    if args.arm64 {
        let out = out.join("arm64");
        let cross = programs::build_arm64(&built, args.profile(), rustc, &out.join("work"))?;
        let packed = pack(&cross, version, &out)?;
        lines.extend(packed.iter().map(ToString::to_string));
        lines.push(lintian(&packed)?);
    }
    lines.push(format!("built and checked in {} min", progress::elapsed()));
    if args.twice {
        let again = out.join("again");
        let built = programs::build(args.profile(), &again.join("work"))?;
        let again = pack(&built, version, &again)?;
        lines.push(packed::compare(&packed, &again)?);
    }
    if args.install {
        let next = out.join("next");
        pack(&built, Some(NEXT), &next)?;
        lines.push(installed::check(out, &next, args.debian)?);
    }
    let result = lines.join("\n");
    println!("{result}");
    if args.release {
        packed.iter().try_for_each(Packed::check_size)?;
    }
    if args.record {
        record::keep("deb", &args.command(), &result)?;
    }
    Ok(())
}

/// Returns a version that grows with each commit, so that `quorate install` upgrades to a later one. `None`
/// outside a git repository. A shallow clone has no count of commits, but it has their time.
fn version_of_commit() -> Option<String> {
    let mut git = Command::new("git");
    // Under sudo, the repository belongs to another user.
    git.args(["-c", "safe.directory=*", "log", "-1", "--format=%cd.%h"]);
    git.args(["--date=format-local:%Y%m%d%H%M%S"])
        .env("TZ", "UTC");
    let commit = shell::output(&mut git).ok()?;
    Some(format!(
        "{}+git{}",
        env!("CARGO_PKG_VERSION"),
        commit.trim()
    ))
}

/// Packages the debug build into `out`.
pub fn debug_packages(out: &Path) -> Result<()> {
    Release::of_this_machine().fits()?;
    shell::need(TOOLS)?;
    let built = programs::build(Profile::Debug, &out.join("work"))?;
    pack(&built, None, out).map(drop)
}

/// Builds the programs of a release, and returns their directory.
pub(crate) fn release_programs() -> Result<PathBuf> {
    let built = programs::build(Profile::Release, &Path::new(OUT).join("work"))?;
    Ok(built.dir)
}

/// Packs these programs into `out`. `version` overrides the changelog's version.
fn pack(built: &Programs, version: Option<&str>, out: &Path) -> Result<Vec<Packed>> {
    progress::step(&format!("packing into {}", out.display()));
    let work = out.join("work");
    let source = copy_sources(&work.join("source"))?;
    if let Some(version) = version {
        rename_version(&source.join("debian/changelog"), version)?;
    }
    let mut pack = Command::new("dpkg-buildpackage");
    // Skip the build dependency check, because Rust is not installed from Debian. Missing libraries
    // already cause a link error.
    pack.args(["--build=binary", "--no-sign", "--no-check-builddeps", "-tc"])
        .current_dir(&source)
        .env("DEB_BUILD_OPTIONS", "noautodbgsym nocheck")
        .env("QUORATE_BUILT", &built.dir)
        .env("QUORATE_MANUAL", &built.manual);
    if built.is_debug {
        pack.env("QUORATE_PACKED_BY", "-Zgzip -z1");
    }
    if built.is_cross {
        pack.arg("--host-arch=arm64");
    }
    shell::output(&mut pack)?;
    packed::take(&work, out)
}

fn copy_sources(to: &Path) -> Result<PathBuf> {
    if to.exists() {
        std::fs::remove_dir_all(to).with_context(|| format!("cannot empty {}", to.display()))?;
    }
    std::fs::create_dir_all(to)?;
    let mut copy = Command::new("cp");
    shell::run(copy.arg("-a").args(SOURCES).arg(to))?;
    // dpkg expects `debian/` at the top. The units in it are symlinks into `systemd/`.
    let mut copy = Command::new("cp");
    shell::run(copy.args(["-aL", "packaging/debian"]).arg(to))?;
    Ok(to.to_owned())
}

/// Sets the version in the changelog's first line, where dpkg reads it.
fn rename_version(changelog: &Path, version: &str) -> Result<()> {
    let text = std::fs::read_to_string(changelog)?;
    let (_, after) = text
        .split_once(") ")
        .context("debian/changelog has no version")?;
    Ok(std::fs::write(
        changelog,
        format!("quorate ({version}) {after}"),
    )?)
}

fn lintian(packed: &[Packed]) -> Result<String> {
    progress::step("running lintian");
    let mut lintian = Command::new("lintian");
    lintian
        .args(["--fail-on", "error,warning", "--tag-display-limit", "0"])
        .args(packed.iter().map(|one| &one.path));
    let output = lintian.output().context("cannot run lintian")?;
    let said = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "lintian finds:\n{said}");
    Ok("lintian: no errors, no warnings".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_command_includes_all_options() {
        let plain = Deb::default();
        assert_eq!(plain.command(), "cargo xtask deb");
        let all = Deb {
            install: true,
            twice: true,
            record: true,
            version: Some("0.2.0".to_owned()),
            ..plain
        };
        assert_eq!(
            all.command(),
            "cargo xtask deb --version 0.2.0 --install --twice"
        );
    }

    #[test]
    fn debian_changelog_version_matches_the_crate_version() {
        let changelog = include_str!("../../../packaging/debian/changelog");
        let expected = format!("quorate ({}) ", env!("CARGO_PKG_VERSION"));
        assert!(changelog.starts_with(&expected), "{changelog}");
    }
}
