//! Detects breaking changes to the protocol.
//!
//! `proto/wire.txt` lists every field, enum value and method that the protocol has ever had.
//! `cargo xtask gen` only adds lines. So if the .proto files lack one of them, something was removed,
//! renumbered, retyped or renamed. Names count because they are the keys of the JSON output.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, MethodDescriptor};

pub(crate) const FILE: &str = "proto/wire.txt";
const HEADER: &str = "\
# Every field, enum value and method of the protocol. `cargo xtask gen` adds new ones, and fails if
# one changes or disappears. Delete a line only if no release has it.
";

/// Returns the new text of [`FILE`]. Fails if `pool` breaks anything that `listed` has.
pub(crate) fn updated(listed: &str, pool: &DescriptorPool) -> Result<String> {
    let lines = lines(pool);
    let is_broken = |line: &&str| !line.starts_with('#') && !lines.contains(*line);
    let broken = Vec::from_iter(listed.lines().filter(is_broken));
    ensure!(
        broken.is_empty(),
        "programs of other versions rely on these, but the .proto files changed or dropped them:\n{}\n\
         Keep them and add new ones instead. If no release has them, delete their lines from {FILE}.",
        broken.join("\n")
    );
    Ok(format!("{HEADER}{}\n", Vec::from_iter(lines).join("\n")))
}

/// Returns one line for each field, enum value and method.
fn lines(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for message in pool.all_messages() {
        lines.extend(message.fields().map(|field| field_line(&field)));
    }

    for enumeration in pool.all_enums() {
        let name = enumeration.full_name();
        for value in enumeration.values() {
            lines.insert(format!("{name}.{} = {}", value.name(), value.number()));
        }
    }

    for service in pool.services() {
        lines.extend(service.methods().map(|method| method_line(&method)));
    }
    lines
}

fn method_line(method: &MethodDescriptor) -> String {
    format!(
        "{}({}{}) returns ({}{})",
        method.full_name(),
        stream_prefix(method.is_client_streaming()),
        method.input().full_name(),
        stream_prefix(method.is_server_streaming()),
        method.output().full_name(),
    )
}

fn stream_prefix(is_stream: bool) -> &'static str {
    if is_stream { "stream " } else { "" }
}

fn field_line(field: &FieldDescriptor) -> String {
    let label = match field.containing_oneof() {
        Some(oneof) if oneof.is_synthetic() => "optional ".to_owned(),
        Some(oneof) => format!("oneof {} ", oneof.name()),
        None if field.is_list() => "repeated ".to_owned(),
        None => String::new(),
    };
    // `Kind` prints as the type's name in a .proto file.
    let (name, number, kind) = (field.full_name(), field.number(), field.kind());
    format!("{name} = {number}: {label}{kind:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = r#"syntax = "proto3";
        service S { rpc Get(M) returns (stream M); }
        message M { string a = 1; optional E b = 2; oneof c { M d = 3; } }
        enum E { E_NONE = 0; E_ONE = 1; }"#;

    fn pool(source: &str) -> DescriptorPool {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.proto"), source).unwrap();
        let files = protox::compile(["a.proto"], [dir.path()]).unwrap();
        DescriptorPool::from_file_descriptor_set(files).unwrap()
    }

    #[test]
    fn additions_are_listed() {
        let listed = updated("", &pool(OLD)).unwrap();
        let new = OLD.replace("a = 1;", "a = 1; repeated uint32 e = 4;");
        let listed = updated(&listed, &pool(&new)).unwrap();
        assert!(listed.contains("\nM.e = 4: repeated uint32\n"), "{listed}");
    }

    #[test]
    fn other_changes_are_refused() {
        let listed = updated("", &pool(OLD)).unwrap();
        for (from, to) in [
            ("string a = 1;", ""),
            ("a = 1", "a = 9"),
            ("a = 1", "z = 1"),
            ("string a", "uint32 a"),
            ("string a", "repeated string a"),
            ("optional E", "E"),
            ("oneof c { M d = 3; }", "M d = 3;"),
            ("E_ONE = 1", "E_ONE = 2"),
            ("stream M", "M"),
            ("rpc Get", "rpc Fetch"),
        ] {
            let changed = pool(&OLD.replace(from, to));
            assert!(updated(&listed, &changed).is_err(), "{from} to {to}");
        }
    }
}
