//! A small file from a stranger must not take the machine that replays it.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::Write as _;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;

fn gzip(text: &str) -> Vec<u8> {
    let mut file = GzEncoder::new(Vec::new(), Compression::default());
    file.write_all(text.as_bytes()).unwrap();
    file.finish().unwrap()
}

#[test]
fn small_file_cannot_take_gigabytes() {
    let zeros = gzip(&"0,".repeat(500_000)).repeat(50);
    let path = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&path, [gzip("["), zeros].concat()).unwrap();

    let mut replay = Command::new(env!("CARGO_BIN_EXE_quorate-collector"));
    let output = replay.arg("replay").arg(path.path()).output().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("the replay needs over"),
        "{error}"
    );
}
