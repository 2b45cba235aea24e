//! Finds types that share a name within the workspace. A search for such a name finds the wrong
//! type.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};

/// Names that each crate or command can have for itself.
const EVERYWHERE: &[&str] = &["Args", "Error", "Config"];

/// Checks for shared names. `files` holds all workspace files except tests.
pub(crate) fn check(files: &[(&Path, &str)]) -> Result<()> {
    let shared = shared(files);
    let list = shared.iter().map(|(name, paths)| {
        let paths: Vec<String> = paths
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        format!("{name} in {}", paths.join(", "))
    });
    ensure!(
        shared.is_empty(),
        "these types share their name; give the new one the word that it lacks:\n{}",
        list.collect::<Vec<_>>().join("\n")
    );
    Ok(())
}

fn shared<'a>(files: &[(&'a Path, &'a str)]) -> BTreeMap<&'a str, Vec<&'a Path>> {
    let mut found: BTreeMap<&str, Vec<&Path>> = BTreeMap::new();
    for (path, text) in files.iter().filter(|(path, _)| is_product(path)) {
        for name in text.lines().filter_map(type_name) {
            found.entry(name).or_default().push(path);
        }
    }
    found.retain(|name, paths| paths.len() > 1 && !EVERYWHERE.contains(name));
    found
}

fn is_product(path: &Path) -> bool {
    let is_tool = |part: &str| ["xtask", "fuzz", "benches", "generated"].contains(&part);
    !path.iter().any(|part| part.to_str().is_some_and(is_tool))
}

/// Returns the name of the struct, enum or trait that a line declares.
fn type_name(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    let is_visibility = |word: &&str| word.starts_with("pub") || word.ends_with(')');
    let keyword = words.find(|word| !is_visibility(word) && *word != "in")?;
    let name = words.next()?;
    let end = name.find(|letter: char| !letter.is_alphanumeric());
    let name = name.get(..end.unwrap_or(name.len()))?;
    (["struct", "enum", "trait"].contains(&keyword) && !name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_duplicate_name_with_both_paths() {
        let one = Path::new("agent/src/one.rs");
        let other = Path::new("crates/model/src/other.rs");
        let files = [
            (one, "pub(crate) struct Answer<T> {\n}\nstruct Args;\n"),
            (
                other,
                "    pub(in crate::a) enum Answer {\nenum Args {\n// a struct Answer\n",
            ),
        ];
        assert_eq!(
            shared(&files),
            BTreeMap::from([("Answer", vec![one, other])])
        );
        assert!(check(&files).is_err());
        assert!(check(&files[..1]).is_ok());
    }
}
