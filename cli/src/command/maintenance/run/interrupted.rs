//! Handles an interruption of a job: Ctrl-C, a lost terminal or SIGTERM. The maintenance
//! stays held, because the node could be going down. A note on the maintenance tells other operators why.

use std::future::poll_fn;
use std::io;
use std::process::{Command, ExitStatus, exit};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::thread;

use facts::shell;
use facts::text::error_chain;
use nix::sys::signal::{SIGTERM, kill};
use nix::unistd::Pid;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{GuardOutcome, Job, NOT_BACK, print_outcome};
use crate::client::Client;
use crate::render::terminal;

/// The current phase of the job, and the number and node of the maintenance that it holds.
#[derive(Debug, Clone, Default)]
struct GuardStage {
    maintenance: Option<u64>,
    node: String,
    activity: &'static str,
    /// The command that runs now.
    child: Option<Pid>,
    has_run_command: bool,
    /// Whether this process goes down with the node.
    is_own_host: bool,
}

/// The current stage, shared with the signal handler.
#[derive(Debug, Clone, Default)]
pub(super) struct GuardProgress(Arc<Mutex<GuardStage>>);

impl GuardProgress {
    pub(super) fn set_maintenance(&self, number: u64, job: &Job) {
        let mut stage = self.lock();
        stage.maintenance = Some(number);
        stage.node.clone_from(&job.node);
        stage.is_own_host = job.is_own_host;
    }

    pub(super) fn begin_work(&self) {
        let mut stage = self.lock();
        (stage.activity, stage.has_run_command) = ("its command ran", true);
    }

    pub(super) fn clear(&self) {
        *self.lock() = GuardStage::default();
    }

    /// Records what the process is doing. After an interruption, the maintenance's note has `activity` after
    /// the word "while".
    pub(super) fn set_activity(&self, activity: &'static str) {
        self.lock().activity = activity;
    }

    /// Runs a command that an interruption stops.
    pub(super) fn run(&self, command: &mut Command) -> io::Result<ExitStatus> {
        let mut stage = self.lock();
        let mut child = command.spawn()?;
        stage.child = Some(Pid::from_raw(child.id().cast_signed()));
        drop(stage);

        let status = child.wait();
        self.lock().child = None;
        status
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, GuardStage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The lines that say what the process has changed and not undone, shared with the signal handler.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leftovers(Arc<Mutex<Vec<String>>>);

impl Leftovers {
    pub(crate) fn set(&self, lines: Vec<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = lines;
    }

    pub(crate) fn get(&self) -> Vec<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

/// Starts a thread that reports an interrupting signal and exits the process. Returns the handle
/// through which the caller tells it the current stage.
pub(super) fn spawn_signal_watcher(
    client: Client,
    is_json: bool,
    leftovers: Leftovers,
) -> GuardProgress {
    let progress = GuardProgress::default();
    let shared_progress = progress.clone();

    thread::spawn(move || {
        let Ok(runtime) = crate::new_runtime() else {
            return;
        };
        let name = runtime.block_on(wait_for_signal());
        // Drop this runtime first, because the client creates its own.
        drop(runtime);

        if let Some(name) = name {
            // The lock is held until the exit, so that no other command starts.
            let stage = shared_progress.lock();
            report_and_exit(&client, is_json, &stage, name, &leftovers);
        }
    });
    progress
}

/// Waits for the first signal and returns its name. `None` if no handler can be installed.
async fn wait_for_signal() -> Option<&'static str> {
    let mut kinds = vec![
        ("SIGINT", SignalKind::interrupt()),
        ("SIGTERM", SignalKind::terminate()),
    ];
    if !is_hangup_ignored() {
        kinds.push(("SIGHUP", SignalKind::hangup()));
    }

    let mut handlers: Vec<(&'static str, Signal)> = Vec::new();
    for (name, kind) in kinds {
        // If the handler cannot be installed, the signal keeps its default action.
        if let Ok(handler) = signal(kind) {
            handlers.push((name, handler));
        }
    }
    if handlers.is_empty() {
        return None;
    }

    poll_fn(|context| {
        for (name, handler) in &mut handlers {
            if handler.poll_recv(context).is_ready() {
                return Poll::Ready(Some(*name));
            }
        }
        Poll::Pending
    })
    .await
}

/// Whether SIGHUP is ignored, as under nohup(1).
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 != 0)
}

/// Stops the command, reports the interruption by the signal `name`, and exits.
fn report_and_exit(
    client: &Client,
    is_json: bool,
    stage: &GuardStage,
    name: &str,
    leftovers: &Leftovers,
) -> ! {
    // These signals belong to the planned shutdown. A note would send a warning.
    if stage.is_own_host && stage.has_run_command && name != "SIGINT" {
        exit(NOT_BACK.into());
    }

    // The terminal sends Ctrl-C to the command itself.
    if let Some(child) = stage.child
        && name != "SIGINT"
    {
        // This fails only if the command has ended, or runs as another user.
        let _ = kill(child, SIGTERM);
    }

    let mut outcome = GuardOutcome {
        code: NOT_BACK,
        maintenance: stage.maintenance,
        leftovers: leftovers.get(),
        ..GuardOutcome::default()
    };
    if stage.maintenance.is_some() {
        outcome.is_maintenance_held = Some(true);
        outcome.sentence = note_interruption(client, stage, name);
    } else if stage.activity.is_empty() {
        outcome.sentence = format!(
            "interrupted by {name} before the command was run; `quorate maintenance` shows if the maintenance began"
        );
    } else {
        outcome.sentence = format!("interrupted by {name} while {}", stage.activity);
    }

    let _ = print_outcome(is_json, &outcome);
    exit(NOT_BACK.into())
}

/// Adds a note to the maintenance that stays held, and returns the sentence for the operator.
fn note_interruption(client: &Client, stage: &GuardStage, name: &str) -> String {
    let (node, activity) = (&stage.node, stage.activity);
    let note = format!("its run was interrupted by {name} while {activity}");
    let not_noted = match client.add_note(node, &note) {
        Ok(answer) if answer.is_done() => String::new(),
        Ok(_) => "; the collector did not record that".to_owned(),
        Err(error) => format!(
            "; the collector was not told: {}",
            terminal::escape(&error_chain(&error))
        ),
    };

    let mut sentence = format!(
        "interrupted by {name} while {activity}: the maintenance stays open and blocks other \
         maintenance{not_noted}. `quorate maintenance` shows why {node} is not ready; `{}` \
         ends it",
        shell!("quorate maintenance end {}", node)
    );
    if stage.has_run_command {
        sentence += &format!(
            ". Look at {node} first: what the command has started can go on, and a reboot can still follow"
        );
    }
    sentence
}
