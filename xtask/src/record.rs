//! Stores the latest result of a measurement in docs/measured, with the command, the commit and the
//! machine.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::shell;

/// The files that no measured program is built from: results, prose and the cluster tests. Neither
/// writing nor committing them changes which commit is measured, so a run of several days survives
/// such changes. `docs/problems` is not among them, because it is compiled in.
const UNMEASURED: [&str; 12] = [
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "README.md",
    "docs/README.md",
    "docs/development",
    "docs/guide",
    "docs/limits.md",
    "docs/measured",
    "docs/performance.md",
    "docs/reference",
    "docs/scoreboard.md",
    "tests/cluster/tests",
];

pub fn keep(name: &str, command: &str, result: &str) -> Result<()> {
    let compiler = shell::output(Command::new("rustc").arg("--version"))?;
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let text = format!(
        "$ {command}\n{result}\n\n{}, {}, {cores} cores\n",
        commit_and_date()?,
        compiler.trim()
    );
    let path = PathBuf::from("docs/measured").join(format!("{name}.txt"));
    std::fs::create_dir_all("docs/measured")?;
    std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    println!("saved to {}", path.display());
    Ok(())
}

pub fn commit_and_date() -> Result<String> {
    let root = Path::new(".");
    let commit = measured_commit(root)?;
    let changed = git(root, "status --porcelain -uno", &UNMEASURED)?;
    let state = if changed.trim().is_empty() {
        ""
    } else {
        " with uncommitted changes"
    };
    let date = shell::output(Command::new("date").args(["-u", "+%Y-%m-%d"]))?;
    Ok(format!("commit {commit}{state}, {}", date.trim()))
}

/// Returns the commit that the repository at `root` is a clean copy of, apart from [`UNMEASURED`].
pub fn clean_commit(root: &Path) -> Result<String> {
    let changed = git(
        root,
        "status --porcelain --untracked-files=all",
        &UNMEASURED,
    )?;
    ensure!(
        changed.is_empty(),
        "cannot record with uncommitted changes; commit or remove them:\n{changed}"
    );

    measured_commit(root)
}

/// Returns the last commit that changed more than [`UNMEASURED`].
fn measured_commit(root: &Path) -> Result<String> {
    let commit = git(root, "log -1 --abbrev=12 --format=%h", &UNMEASURED)?;
    Ok(commit.trim().to_owned())
}

/// Runs a git command on all files except the `ignored` ones.
fn git(root: &Path, words: &str, ignored: &[&str]) -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(root).args(words.split(' '));
    git.args(["--", "."]);
    for path in ignored {
        git.arg(format!(":(exclude){path}"));
    }
    shell::output(&mut git)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn commit_all(root: &Path) {
        let commit = "-c user.name=a -c user.email=a@b -c commit.gpgsign=false commit -m test";
        git(root, "add", &[]).unwrap();
        git(root, commit, &[]).unwrap();
    }

    #[test]
    fn only_measured_files_change_the_commit() {
        // A plain Debian has no git.
        if !shell::have("git") {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        git(root, "init", &[]).unwrap();
        fs::write(root.join("code"), "1").unwrap();
        commit_all(root);
        let first = clean_commit(root).unwrap();

        for dir in ["docs/guide", "docs/measured", "docs/problems"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        for page in [
            "docs/performance.md",
            "docs/measured/trials.json",
            "docs/guide/alerts.md",
        ] {
            fs::write(root.join(page), "1").unwrap();
        }
        assert_eq!(clean_commit(root).unwrap(), first);
        commit_all(root);
        assert_eq!(clean_commit(root).unwrap(), first);

        for file in ["code", "untracked", "docs/problems/port.md"] {
            fs::write(root.join(file), "2").unwrap();
            assert!(clean_commit(root).is_err());
            commit_all(root);
            assert_ne!(clean_commit(root).unwrap(), first);
        }
    }
}
