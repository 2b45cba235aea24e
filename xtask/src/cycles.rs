//! Finds dependency cycles between a crate's modules. A cycle forces a reader of one module to read
//! them all.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, ensure};

/// A crate's top-level modules, and the modules that each uses.
type Uses = BTreeMap<String, BTreeSet<String>>;

/// Checks read a maintenance's record, and the rest of its folder uses the checks. So the record counts
/// as a module of its own.
const RECORD_FOLDER: &str = "maintenance/record";
const RECORD_MODULE: &str = "maintenance::record";

/// Checks one crate. `files` holds its code without tests, with paths relative to `src`.
pub(crate) fn check(files: &[(&Path, impl AsRef<str>)]) -> Result<()> {
    let mut uses = Uses::new();
    for (path, text) in files {
        let top = path.iter().next().unwrap_or_default().to_string_lossy();
        let module = match path.starts_with(RECORD_FOLDER) {
            true => "record",
            false => top.trim_end_matches(".rs"),
        };
        if !["lib", "main"].contains(&module) {
            let entry = uses.entry(module.to_owned()).or_default();
            entry.extend(used(&text.as_ref().replace(RECORD_MODULE, "record")));
        }
    }
    let cycle = cycle(&uses).join(", ");
    ensure!(cycle.is_empty(), "these modules form a cycle: {cycle}");
    Ok(())
}

/// Returns the modules that `text` refers to with `crate::name` or `crate::{…}`.
fn used(text: &str) -> BTreeSet<String> {
    let code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let code: Vec<&str> = code.collect();
    let code = code.join(" ");
    let name = |text: &str| -> String {
        let is_letter =
            |letter: &char| letter.is_ascii_lowercase() || "_0123456789".contains(*letter);
        text.trim_start().chars().take_while(is_letter).collect()
    };
    let mut found = BTreeSet::new();
    for rest in code.split("crate::").skip(1) {
        match rest
            .strip_prefix('{')
            .and_then(|list| list.split('}').next())
        {
            Some(list) => found.extend(list.split(',').map(name)),
            None => {
                found.insert(name(rest));
            }
        }
    }
    found
}

/// Returns the modules that are part of a cycle.
fn cycle(uses: &Uses) -> Vec<String> {
    let leads_back = |from: &String| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(module) = next.pop() {
            for used in uses.get(module).into_iter().flatten() {
                if used == from && module != from {
                    return true;
                }
                if used != from && uses.contains_key(used) && seen.insert(used) {
                    next.push(used);
                }
            }
        }
        false
    };
    uses.keys()
        .filter(|module| leads_back(module))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cyclic_module_dependencies_are_rejected() {
        let down = [
            (Path::new("top.rs"), "use crate::{middle::X, low};"),
            (
                Path::new("middle/x.rs"),
                "use crate::low::Y;\n// crate::top",
            ),
            (Path::new("low.rs"), "use crate::low::own;"),
        ];
        check(&down).unwrap();
        let back = (Path::new("low.rs"), "let x = crate::top::x();");
        let error = check(&[&down[..], &[back]].concat()).unwrap_err();
        assert!(
            error.to_string().ends_with("cycle: low, middle, top"),
            "{error}"
        );
    }
}
