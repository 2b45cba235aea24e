//! `cargo xtask gen`: generates `proto/src/generated` from the .proto files, without `protoc`. With
//! `--check` it only compares. Both fail if a change breaks the protocol: see [`wire`].
//!
//! The generated code is checked in, so a normal build does not need this program. The test command
//! regenerates the code and compares it.

mod json;
mod openapi;
mod schema;
mod wire;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use prost::Message as _;
use protox::prost_reflect::DescriptorPool;

const SOURCES: &str = "proto/proto";
const GENERATED: &str = "proto/src/generated";
/// The name of the file with the protobuf descriptors, for gRPC reflection.
const DESCRIPTORS: &str = "quorate.v1.bin";
const OPENAPI: &str = "openapi.json";

fn main() -> Result<()> {
    match std::env::args().nth(1).as_deref() {
        None => Ok(std::fs::write(wire::FILE, generate(Path::new(GENERATED))?)?),
        Some("--check") => check(),
        Some(word) => bail!("unknown argument {word:?}; the only option is --check"),
    }
}

/// Checks that the committed code matches the .proto files.
fn check() -> Result<()> {
    let fresh = tempfile::tempdir()?;
    ensure!(
        generate(fresh.path())? == listed_wire()?,
        "{} lacks the latest additions: run `cargo xtask gen`",
        wire::FILE
    );
    for file in files_of(fresh.path())? {
        let name = file.file_name().unwrap_or_default();
        let checked_in = Path::new(GENERATED).join(name);
        let same = std::fs::read(&checked_in).ok() == Some(std::fs::read(&file)?);
        ensure!(
            same,
            "{} is not what the .proto files give: run `cargo xtask gen`",
            checked_in.display()
        );
    }
    Ok(())
}

/// Writes the code into this directory, and returns the new text of [`wire::FILE`].
fn generate(into: &Path) -> Result<String> {
    let mut sources: Vec<PathBuf> = files_of(&Path::new(SOURCES).join("quorate/v1"))?;
    sources.sort();
    let descriptors = protox::compile(&sources, [SOURCES])?;
    let server = r#"#[cfg(feature = "server")]"#;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    let listed = wire::updated(&listed_wire()?, &pool)?;
    json::derive(tonic_prost_build::configure(), &pool)
        .out_dir(into)
        .server_mod_attribute(".", server)
        .codec_path("crate::codec::BoundedCodec")
        .compile_fds(descriptors.clone())
        .context("the code cannot be generated")?;

    let document = serde_json::to_string_pretty(&openapi::document(&pool))?;
    std::fs::write(into.join(OPENAPI), document + "\n")?;

    // Strip comments: reflection clients do not need them.
    let mut descriptors = descriptors;
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    std::fs::write(into.join(DESCRIPTORS), descriptors.encode_to_vec())?;
    Ok(listed)
}

fn listed_wire() -> Result<String> {
    std::fs::read_to_string(wire::FILE).with_context(|| format!("cannot read {}", wire::FILE))
}

fn files_of(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries =
        std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    entries.map(|entry| Ok(entry?.path())).collect()
}
