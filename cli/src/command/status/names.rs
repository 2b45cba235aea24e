//! `quorate status --names`: the names that shell completion offers.

use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use proto::v1::ThingKind;

use crate::client::{Client, ClientArgs};
use crate::exit;
use crate::render::answer;

/// The longest time that a press of Tab waits, whatever hangs.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Prints the names of nodes and switches for shell completion, or nothing after `TIMEOUT`.
pub(super) fn run(client_args: ClientArgs, cluster: String) -> ExitCode {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let kinds = [ThingKind::Node, ThingKind::Switch];
        let targets =
            Client::for_cluster(&client_args, &cluster).and_then(|it| it.list_targets(&kinds));
        let _ = sender.send(targets);
    });
    let Ok(Ok(targets)) = receiver.recv_timeout(TIMEOUT) else {
        return ExitCode::from(exit::UNKNOWN);
    };

    let mut text = String::new();
    for target in targets.iter().filter(|target| is_shell_safe(&target.name)) {
        text += &target.name;
        text += "\n";
    }
    answer::print_with_code(0, &text)
}

/// Whether a name is safe to offer for completion. A switch chooses its own name, and bash expands
/// the words that it offers.
fn is_shell_safe(name: &str) -> bool {
    name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_code_is_not_offered() {
        assert!(is_shell_safe("pve-03"));
        for name in ["", "a$(reboot)", "a`b`", "a b", "a\nb", "--override", "a*"] {
            assert!(!is_shell_safe(name), "{name}");
        }
    }
}
