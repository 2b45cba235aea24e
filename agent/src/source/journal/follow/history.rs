//! Reads the journal's past once, when the agent starts. Nothing of it is stored or sent as an event.

use std::time::Duration;

use facts::journal::{JournalEvent, LastEntries};
use facts::parse::journal::{MAX_LINE_BYTES, last_entries};

use super::{JournalSettings, parse_entry};
use crate::host::HostCommand;
use crate::host::stream::{CommandStream, StuckCommand, read_line_limited};
use crate::source::journal::{BOOTS, KERNEL_HISTORY, SERVICE_HISTORY};

/// How long journalctl may print nothing. New lines wait meanwhile.
const SILENCE: Duration = Duration::from_secs(10);

/// Reads the journal's past events, and the last entry of each boot. The latter are left out if
/// lines are missing, so that a shutdown does not look like a crash.
pub(super) fn read(
    settings: &JournalSettings,
    left_behind: &StuckCommand,
) -> (Vec<JournalEvent>, LastEntries) {
    let mut events = Vec::new();
    let mut ends = LastEntries::new();

    let mut keep = |line: &str| events.extend(parse_entry(line).ok().and_then(|entry| entry.event));
    let is_complete = run_journalctl(&SERVICE_HISTORY, settings, left_behind, &mut keep).is_some();
    run_journalctl(&KERNEL_HISTORY, settings, left_behind, &mut keep);

    if is_complete {
        run_journalctl(&BOOTS, settings, left_behind, &mut |line| {
            if let Ok(parsed) = last_entries(line) {
                ends = parsed.value;
            }
        });
    }
    (events, ends)
}

/// Runs journalctl, and passes each line of its output to `on_line`. Returns `None` if it fails.
fn run_journalctl(
    command: &HostCommand,
    settings: &JournalSettings,
    left_behind: &StuckCommand,
    on_line: &mut dyn FnMut(&str),
) -> Option<()> {
    let mut args = settings.args();
    args.extend(command.args.iter().map(|arg| (*arg).to_owned()));
    let mut stream = CommandStream::start(command.path, &args, SILENCE, left_behind).ok()??;

    let mut line = Vec::new();
    loop {
        let read = read_line_limited(&mut stream.lines, &mut line, MAX_LINE_BYTES).ok()?;
        if !read.is_too_long {
            on_line(&String::from_utf8_lossy(&line));
        }
        if read.is_last {
            return stream.finish().ok()?.is_success.then_some(());
        }
    }
}
