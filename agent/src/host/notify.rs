//! Sends alerts through Proxmox VE's notification system.
//!
//! The call needs more than the agent's sandbox allows. So systemd runs `packaging/notify.pl` for
//! each connection to a socket.

use std::io;
use std::path::Path;
use std::time::Duration;

use facts::proxmox::notification::{
    MAX_TEXT_BYTES, MAX_TITLE_BYTES, Notification, NotificationOutcome,
};
use facts::text::is_unprintable;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

const SOCKET: &str = "/run/quorate/notify.sock";
/// Longer than the unit's time limit, and shorter than the collector waits.
const TIMEOUT: Duration = Duration::from_secs(27);
const MAX_OUTPUT_BYTES: u64 = 16 * 1_024;

#[derive(Debug, thiserror::Error)]
pub(crate) enum NotifyError {
    #[error("the notification is too long")]
    TooLong,
    #[error("cannot use quorate-notify.socket")]
    Socket(#[from] io::Error),
    #[error("Proxmox VE's notification system hangs; check pve-cluster.service")]
    Hangs,
    #[error("Proxmox VE's notification system failed: {0}")]
    Died(String),
    #[error("{}", .0.join("; "))]
    Targets(Vec<String>),
}

pub(crate) async fn send(notification: &Notification) -> Result<NotificationOutcome, NotifyError> {
    let input = script_input(notification)?;
    let output = timeout(TIMEOUT, exchange(Path::new(SOCKET), &input)).await;
    parse_script_output(&output.map_err(|_| NotifyError::Hangs)??)
}

/// Builds the script's input.
fn script_input(notification: &Notification) -> Result<String, NotifyError> {
    if notification.title.len() > MAX_TITLE_BYTES || notification.text.len() > MAX_TEXT_BYTES {
        return Err(NotifyError::TooLong);
    }

    let mut lines = vec![
        notification.severity.name().to_owned(),
        notification.title.replace(is_unprintable, " "),
    ];
    for line in notification.text.split('\n') {
        lines.push(line.replace(is_unprintable, " "));
    }
    Ok(lines.join("\n"))
}

/// Writes `input` to the socket, and returns everything that the other end answers.
async fn exchange(socket: &Path, input: &str) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(input.as_bytes()).await?;
    stream.shutdown().await?;

    let mut output = Vec::new();
    let mut limited = stream.take(MAX_OUTPUT_BYTES);
    limited.read_to_end(&mut output).await?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// Interprets the script's output. `PVE::Notify` returns normally even if all targets fail, so only
/// its log shows a delivery.
fn parse_script_output(output: &str) -> Result<NotificationOutcome, NotifyError> {
    let (mut is_delivered, mut is_finished) = (false, false);
    let (mut failures, mut last_other) = (Vec::new(), None);
    for line in output.lines() {
        if line == "quorate: unsupported" {
            return Ok(NotificationOutcome::Unsupported);
        } else if line == "quorate: finished" {
            is_finished = true;
        } else if let Some(failure) = line.strip_prefix("ERROR: ") {
            failures.push(failure.to_owned());
        } else if line.starts_with("INFO: notified via target") {
            is_delivered = true;
        } else if !line.starts_with("INFO: ") {
            last_other = Some(line);
        }
    }

    // A script that was killed may have left out targets, so another node must try.
    if !is_finished {
        return Err(match last_other {
            Some(line) => NotifyError::Died(line.to_owned()),
            None => NotifyError::Hangs,
        });
    }
    if is_delivered {
        Ok(NotificationOutcome::Delivered { failures })
    } else if failures.is_empty() {
        Ok(NotificationOutcome::Unmatched)
    } else {
        Err(NotifyError::Targets(failures))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use facts::proxmox::notification::NotificationSeverity;

    use super::*;

    const SKIPPED: &str = "INFO: skipping disabled matcher 'default-matcher'\n";
    const SENT: &str = "INFO: notified via target `hook`\n";
    const FAILED: &str = "ERROR: could not notify via target `mail`: http status: 500\n";
    const FINISHED: &str = "quorate: finished\n";

    fn warning(title: &str, text: &str) -> Notification {
        Notification {
            severity: NotificationSeverity::Warning,
            title: title.to_owned(),
            text: text.to_owned(),
        }
    }

    #[test]
    fn only_a_logged_success_is_a_delivery() {
        let outcome = |lines: &[&str]| parse_script_output(&lines.concat());
        let failure = "could not notify via target `mail`: http status: 500".to_owned();

        assert_eq!(
            outcome(&[SKIPPED, SENT, FINISHED]).unwrap(),
            NotificationOutcome::Delivered { failures: vec![] }
        );
        assert_eq!(
            outcome(&[SENT, FAILED, FINISHED]).unwrap(),
            NotificationOutcome::Delivered {
                failures: vec![failure.clone()]
            }
        );
        assert_eq!(
            outcome(&[SKIPPED, FINISHED]).unwrap(),
            NotificationOutcome::Unmatched
        );
        assert_eq!(
            outcome(&[FAILED, FINISHED]).unwrap_err().to_string(),
            failure
        );
        assert!(matches!(outcome(&[]), Err(NotifyError::Hangs)));
        assert!(matches!(outcome(&[SENT]), Err(NotifyError::Hangs)));
        assert!(matches!(
            outcome(&["Connection refused\n"]),
            Err(NotifyError::Died(_))
        ));
    }

    #[test]
    fn notification_is_limited_and_printable() {
        let hostile = warning("a\nb", "c\u{1b}\nd");
        assert_eq!(script_input(&hostile).unwrap(), "warning\na b\nc \nd");

        let long = "x".repeat(MAX_TEXT_BYTES + 1);
        assert!(script_input(&warning("a", &long)).is_err());
        assert!(script_input(&warning(&long, "a")).is_err());
    }

    fn write(root: &Path, path: &str, text: &str) {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Runs the script, and returns its output.
    fn run_script(root: &Path) -> String {
        let input = script_input(&warning("{{title}} ä", "$(reboot)\nb")).unwrap();
        write(root, "input", &input);
        let output = Command::new("perl")
            .arg("-I")
            .arg(root)
            .args(["-e", include_str!("../../../packaging/notify.pl")])
            .env("QUORATE_ROOT", root)
            .stdin(fs::File::open(root.join("input")).unwrap())
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    #[test]
    fn script_passes_only_data_and_runs_alone() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        assert_eq!(
            parse_script_output(&run_script(root)).unwrap(),
            NotificationOutcome::Unsupported
        );

        let template = "usr/share/pve-manager/templates/default/test-subject.txt.hbs";
        write(root, template, "");
        write(root, "run/quorate/notify.lock", "");
        let inotify = "package PVE::INotify; sub nodename { 'pve-01' } 1;";
        write(root, "PVE/INotify.pm", inotify);
        let notify = r#"package PVE::Notify; sub read_config { 1 }
            sub notify {
                binmode(STDOUT, ':utf8');
                print join('|', @_[0, 1], @{$_[2]}{'title', 'text'}, @{$_[3]}{'type', 'hostname'}), "\n";
            } 1;"#;
        write(root, "PVE/Notify.pm", notify);
        assert_eq!(
            run_script(root),
            "warning|quorate|{{title}} ä|$(reboot)\nb|quorate|pve-01\nquorate: finished\n"
        );

        let lock = fs::File::open(root.join("run/quorate/notify.lock")).unwrap();
        lock.lock().unwrap();
        assert_eq!(
            run_script(root),
            "an earlier notification is still running\n"
        );
    }
}
