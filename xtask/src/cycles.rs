//! Finds dependency cycles between a crate's modules. A cycle forces a reader of one module to read
//! them all.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

/// A crate's top-level modules, and the modules that each uses.
type Uses = BTreeMap<String, BTreeSet<String>>;

/// Checks for cycles. `files` holds all workspace files except tests.
pub(crate) fn check(files: &[(&Path, &str)]) -> Result<()> {
    let mut crates: BTreeMap<&Path, Uses> = BTreeMap::new();
    for (path, text) in files {
        let mut parts = path.iter().map(|part| part.to_string_lossy());
        let (Some(_), Some(src), Some(top)) = (parts.next(), parts.next(), parts.next()) else {
            continue;
        };
        let module = top.trim_end_matches(".rs").to_owned();
        if src == "src" && !["lib", "main"].contains(&module.as_str()) {
            let name = path
                .iter()
                .next()
                .map(Path::new)
                .context("a path without a crate")?;
            let uses = crates.entry(name).or_default().entry(module).or_default();
            uses.extend(used(text));
        }
    }
    for (name, uses) in &crates {
        let circle = circle(uses);
        ensure!(
            circle.is_empty(),
            "{}: these modules use each other in a circle: {}",
            name.display(),
            circle.join(", ")
        );
    }
    Ok(())
}

/// Returns the modules named after `crate::`, alone or in a list.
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
    for behind in code.split("crate::").skip(1) {
        match behind
            .strip_prefix('{')
            .and_then(|list| list.split('}').next())
        {
            Some(list) => found.extend(list.split(',').map(name)),
            None => {
                found.insert(name(behind));
            }
        }
    }
    found
}

/// Returns the modules that are part of a cycle.
fn circle(uses: &Uses) -> Vec<String> {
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
    fn reports_cycles_and_accepts_layers() {
        let down = [
            (Path::new("a/src/top.rs"), "use crate::{middle::X, low};"),
            (
                Path::new("a/src/middle/x.rs"),
                "use crate::low::Y;\n// crate::top",
            ),
            (Path::new("a/src/low.rs"), "use crate::low::own;"),
        ];
        check(&down).unwrap();
        let back = (Path::new("a/src/low.rs"), "let x = crate::top::x();");
        let error = check(&[&down[..], &[back]].concat()).unwrap_err();
        assert!(
            error.to_string().ends_with("circle: low, middle, top"),
            "{error}"
        );
    }
}
