//! The agent's log, written to standard error. If that is the journal, each line starts with its
//! level (sd-daemon(3)) and the unit identifies the program. Elsewhere each line starts with the
//! program's name.

use std::fmt::{Debug, Write as _};

use systemd_service as systemd;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Installs the logger as the global `tracing` subscriber.
pub(crate) fn init() {
    let log = Log {
        is_journal: systemd::is_journal(),
    };
    // Ignore the error: it only means that a subscriber is already installed.
    let _ = tracing::subscriber::set_global_default(log);
}

struct Log {
    is_journal: bool,
}

impl Subscriber for Log {
    /// Accepts only this crate's events at level INFO or more severe. Events of libraries are
    /// dropped.
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        *about.level() <= Level::INFO && about.target().starts_with(env!("CARGO_CRATE_NAME"))
    }

    #[allow(clippy::print_stderr)]
    fn event(&self, event: &Event<'_>) {
        let mut line = LogLine::default();
        event.record(&mut line);
        let level = match *event.metadata().level() {
            Level::ERROR => systemd::Level::Error,
            Level::WARN => systemd::Level::Warning,
            _ => systemd::Level::Info,
        };
        if self.is_journal {
            eprintln!("{}", systemd::with_level(level, &line.0));
        } else {
            eprintln!("quorate-agent: {}", line.0);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[derive(Default)]
struct LogLine(String);

impl Visit for LogLine {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            // Writing to a `String` cannot fail.
            let _ = write!(self.0, "{value:?}");
        }
    }
}
