//! Saves the addresses of a collector's members in the operator's file, so that a file that is older
//! than a member still works when the first one is down.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use proto::redirect::MEMBERS_HEADER;
use serde_json::{Map, Value};
use tonic::metadata::MetadataMap;

const MAX_ADDRESSES: usize = 64;

/// Saves the member addresses from a response's metadata in the operator's file at `path`.
pub(super) fn update_from_metadata(path: &Path, metadata: &MetadataMap) {
    if let Some(Ok(addresses)) = metadata.get(MEMBERS_HEADER).map(|value| value.to_str()) {
        // The file may be read-only on purpose, and the command has its answer.
        let _ = save_members(path, addresses);
    }
}

/// Writes the space-separated `addresses` to the `members` field of the operator's file, if they
/// have changed.
fn save_members(path: &Path, addresses: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let mut fields: Map<String, Value> = serde_json::from_slice(&fs::read(&path)?)?;

    // `addresses` is left alone, because people edit it, for example to use a tunnel.
    let configured = fields.get("addresses").and_then(Value::as_array);
    let mut members = Vec::new();
    for address in addresses.split_whitespace().take(MAX_ADDRESSES) {
        let address = Value::from(address);
        if configured.is_none_or(|configured| !configured.contains(&address)) {
            members.push(address);
        }
    }

    let members = Value::Array(members);
    let before = fields.insert("members".to_owned(), members.clone());
    if before.unwrap_or_else(|| Value::Array(Vec::new())) == members {
        return Ok(());
    }
    replace_file(&path, &Value::Object(fields))
}

/// Replaces a file in one step and keeps its owner. A read-only file is left alone.
fn replace_file(path: &Path, content: &Value) -> io::Result<()> {
    let metadata = path.metadata()?;
    if metadata.permissions().readonly() {
        return Ok(());
    }

    let new = path.with_added_extension(format!("{}.new", std::process::id()));
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&new)?;
    let written = fchown(&file, Some(metadata.uid()), Some(metadata.gid()))
        .and_then(|()| writeln!(file, "{content:#}"))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&new, path));
    written.or_else(|_| fs::remove_file(&new))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use serde_json::json;

    use super::*;

    #[test]
    fn follows_the_members_and_keeps_the_rest() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("anna.json"), dir.path().join("link"));
        fs::write(&path, r#"{"addresses": ["a:1"], "key_pem": "key"}"#).unwrap();
        symlink(&path, &link).unwrap();
        let after = |addresses| {
            save_members(&link, addresses).unwrap();
            serde_json::from_slice::<Value>(&fs::read(&path).unwrap()).unwrap()
        };
        assert_eq!(
            after("a:1 b:1 c:1"),
            json!({"addresses": ["a:1"], "members": ["b:1", "c:1"], "key_pem": "key"})
        );
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        assert_eq!(after("c:1")["members"], json!(["c:1"]));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o400)).unwrap();
        assert_eq!(after("d:1")["members"], json!(["c:1"]));
    }
}
