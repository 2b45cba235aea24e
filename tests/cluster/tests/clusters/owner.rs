//! Collector commands run by root act as the user who owns the state directory.
//!
//! Needs root.
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Output};

use quorate_tests::collector_binary;

const NOBODY: u32 = 65_534;

fn collector(dir: &Path, words: &[&str]) -> Output {
    let mut collector = Command::new(collector_binary().unwrap());
    collector.args(words);
    collector.arg("--config").arg(dir.join("collector.toml"));
    collector.output().unwrap()
}

#[test]
#[ignore = "needs root"]
fn root_acts_as_the_state_directory_owner() {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let (state, token) = (dir.path().join("state"), dir.path().join("token"));
    fs::create_dir(&state).unwrap();
    chown(&state, Some(NOBODY), Some(NOBODY)).unwrap();
    let config = format!(
        "state_dir = '{}'\n[[receiver.slack]]\nname = 'ops'\ntoken = 'file:{}'\nchannel = '#ops'\n",
        state.display(),
        token.display()
    );
    fs::write(dir.path().join("collector.toml"), config).unwrap();

    let made = collector(dir.path(), &["init", "--address", "localhost"]);
    assert!(made.status.success(), "{made:?}");
    for name in ["collector.db", "identities.cache", "ca", "ca/key.pem"] {
        let owner = state.join(name).metadata().unwrap().uid();
        assert_eq!(owner, NOBODY, "{name}");
    }

    fs::write(&token, "xoxb-0123456789").unwrap();
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
    let unread = collector(dir.path(), &["check-config"]);
    let stderr = String::from_utf8_lossy(&unread.stderr).into_owned();
    assert_eq!(unread.status.code(), Some(3), "{stderr}");
    assert!(stderr.contains("Permission denied"), "{stderr}");
    chown(&token, None, Some(NOBODY)).unwrap();
    fs::set_permissions(&token, fs::Permissions::from_mode(0o640)).unwrap();
    assert!(collector(dir.path(), &["check-config"]).status.success());
}

/// A symlink attack as a shell script. It keeps replacing files in the temporary restore
/// directories below `$1` with links to the file `$2`.
const LEAD_ASTRAY: &str = "while :; do for dir in \"$1\"/.quorate-restore-*; do
    ln -sf \"$2\" \"$dir/ca/key.pem\"; ln -sf \"$2\" \"$dir/collector.db\"; done; done 2>/dev/null";

#[test]
#[ignore = "needs root"]
fn restore_by_root_resists_symlink_attacks() {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let path = |name: &str| dir.path().join(name);
    let config = |state: &str| {
        let text = format!("state_dir = '{}'\n", path(state).display());
        fs::write(path("collector.toml"), text).unwrap();
    };
    config("first");
    let (backup, secret) = (path("backup.tar"), path("shadow"));
    fs::write(&secret, "root's").unwrap();
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    let file = backup.to_str().unwrap();
    for words in [&["init", "--address", "localhost"][..], &["backup", file]] {
        let done = collector(dir.path(), words);
        assert!(done.status.success(), "{done:?}");
    }
    for turn in 0..10 {
        let state = format!("state-{turn}");
        fs::create_dir(path(&state)).unwrap();
        chown(path(&state), Some(NOBODY), Some(NOBODY)).unwrap();
        config(&state);
        let mut astray = Command::new("sh");
        astray.args(["-c", LEAD_ASTRAY, "sh"]);
        astray.arg(path(&state)).arg(&secret).uid(NOBODY);
        // The last round runs without the attack, and must succeed.
        let mut astray = (turn < 9).then(|| astray.spawn().unwrap());
        let restored = collector(dir.path(), &["restore", file]);
        if let Some(astray) = &mut astray {
            astray.kill().unwrap();
            astray.wait().unwrap();
        }
        assert_eq!(secret.metadata().unwrap().uid(), 0, "{restored:?}");
        assert_eq!(fs::read_to_string(&secret).unwrap(), "root's");
        assert!(
            astray.is_some() || restored.status.success(),
            "{restored:?}"
        );
    }
    let key = path("state-9/ca/key.pem").metadata().unwrap();
    assert_eq!((key.uid(), key.mode() & 0o777), (NOBODY, 0o600));
}
