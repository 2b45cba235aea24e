//! Sets up logging.
//!
//! The log goes to standard error as readable lines. If standard error is the journal, the
//! collector uses its native protocol (<https://systemd.io/JOURNAL_NATIVE_PROTOCOL/>) instead, so
//! each line has a level and fields (`journalctl QUORATE_NODE=pve-03`, `-p warning`).
//!
//! The crate tracing-journald is not used because it omits the fields from the message: `journalctl
//! -u quorate-collector` would show "stream ended" without the node. A level prefix on each line
//! (sd-daemon(3)) cannot carry fields.

use std::fmt;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use facts::text::escape_unprintable;
use systemd_service::is_journal;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FormatFields, MakeWriter};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry;
use tracing_subscriber::util::SubscriberInitExt as _;

const JOURNAL: &str = "/run/systemd/journal/socket";
const NAME: &str = "quorate-collector";
/// The most verbose level that is logged. Lower levels are only for debugging the collector.
const MAX_LEVEL: Level = Level::INFO;
/// The maximum length of a journal field; longer values are truncated. Real log lines are much
/// shorter, and this size fits in one datagram.
const MAX_BYTES: usize = 48 << 10;

/// Installs the global log subscriber.
pub(crate) fn init() {
    match JournalSocket::open() {
        Some(journal) => registry().with(journal).init(),
        None => line_subscriber(io::stderr).init(),
    }
}

/// Sends the log of a command to the journal, if there is one, so that it shows who changed what.
/// The terminal gets only the command's own output.
pub(crate) fn init_for_command() {
    if let Ok(journal) = JournalSocket::connect(Path::new(JOURNAL)) {
        registry().with(journal).init();
    }
}

/// Builds a subscriber that writes one line per event.
fn line_subscriber<W>(writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::fmt()
        .with_writer(writer)
        .with_ansi(false)
        .with_target(false)
        .fmt_fields(EscapedFields)
        .finish()
}

/// Formats an event's fields as one line. They can quote clients, which must not be able to forge a
/// line or control a terminal.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut line = String::new();
        let formatted = DefaultFields::new().format_fields(Writer::new(&mut line), fields);
        writer.write_str(&escape_unprintable(&line))?;
        formatted
    }
}

#[derive(Debug)]
struct JournalSocket {
    socket: UnixDatagram,
    path: PathBuf,
}

impl JournalSocket {
    /// Opens a socket to the systemd journal. Returns `None` if standard error is not the journal,
    /// or if the journal is not listening.
    fn open() -> Option<Self> {
        if !is_journal() {
            return None;
        }
        Self::connect(Path::new(JOURNAL)).ok()
    }

    fn connect(path: &Path) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        // Test whether the journal is listening by sending an empty entry, which it ignores.
        socket.send_to(b"", path)?;
        // A stalled journal must not block the collector. Entries that it does not accept are lost.
        socket.set_nonblocking(true)?;
        let path = path.to_owned();
        Ok(Self { socket, path })
    }
}

impl<S: Subscriber> Layer<S> for JournalSocket {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        *metadata.level() <= MAX_LEVEL
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::from_level(MAX_LEVEL))
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = String::new();
        // Log the line even if a field cannot be formatted.
        let _ = EscapedFields.format_fields(Writer::new(&mut line), event);

        let mut entry = JournalEntry::default();
        entry.add("PRIORITY", syslog_priority(*event.metadata().level()));
        entry.add("SYSLOG_IDENTIFIER", NAME);
        entry.add("MESSAGE", truncate_field(&line));
        event.record(&mut entry);
        // If the journal rejects the entry, there is nowhere to report that.
        let _ = self.socket.send_to(&entry.bytes, &self.path);
    }
}

/// Maps a level to its syslog(3) priority.
fn syslog_priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "3",
        Level::WARN => "4",
        Level::INFO => "6",
        _ => "7",
    }
}

fn truncate_field(text: &str) -> &str {
    let end = text.floor_char_boundary(MAX_BYTES);
    text.get(..end).unwrap_or_default()
}

/// An entry in the journal's binary format: a name, a length and a value for each field.
#[derive(Debug, Default)]
struct JournalEntry {
    bytes: Vec<u8>,
}

impl JournalEntry {
    fn add(&mut self, name: &str, value: &str) {
        self.bytes.extend_from_slice(name.as_bytes());
        self.bytes.push(b'\n');
        let length = u64::try_from(value.len()).unwrap_or_default();
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(value.as_bytes());
        self.bytes.push(b'\n');
    }
}

impl Visit for JournalEntry {
    fn record_str(&mut self, field: &Field, value: &str) {
        // `MESSAGE` already contains the message, with all fields.
        if field.name() != "message" {
            let name = format!("QUORATE_{}", field.name().to_ascii_uppercase());
            self.add(&name, truncate_field(&escape_unprintable(value)));
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use facts::name::identity::Identity;
    use facts::text::is_unprintable;
    use tracing::subscriber::with_default;

    use super::*;
    use crate::access::identity::Identities;
    use crate::access::identity::audit::AuditActor;
    use crate::access::identity::login_binding::ProviderUser;

    /// Returns the lines that `work` logs.
    fn log_of(work: impl FnOnce()) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        with_default(line_subscriber(file.reopen().unwrap()), work);
        std::fs::read_to_string(file.path()).unwrap()
    }

    /// Parses an entry into fields, as journald does.
    fn fields(mut bytes: &[u8]) -> Vec<(String, String)> {
        let mut fields = Vec::new();
        while let Some(end) = bytes.iter().position(|byte| *byte == b'\n') {
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let name = text(&bytes[..end]);
            let length: [u8; 8] = bytes[end + 1..end + 9].try_into().unwrap();
            let value = &bytes[end + 9..][..usize::try_from(u64::from_le_bytes(length)).unwrap()];
            fields.push((name, text(value)));
            bytes = &bytes[end + 9 + value.len() + 1..];
        }
        fields
    }

    #[test]
    fn journal_entry_contains_level_and_fields_and_full_message() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let journald = UnixDatagram::bind(&path).unwrap();
        let journal = JournalSocket::connect(&path).unwrap();
        with_default(registry().with(journal), || {
            tracing::debug!("nobody asked for it");
            tracing::warn!(cluster = %"lab\nnewline", node = "pve-03", "stream ended: {}", "gone");
        });
        let mut bytes = vec![0; 65536];
        assert_eq!(journald.recv(&mut bytes).unwrap(), 0, "the first look");
        let length = journald.recv(&mut bytes).unwrap();
        let expect = [
            ("PRIORITY", "4"),
            ("SYSLOG_IDENTIFIER", NAME),
            (
                "MESSAGE",
                "stream ended: gone cluster=lab\\nnewline node=\"pve-03\"",
            ),
            ("QUORATE_CLUSTER", "lab\\nnewline"),
            ("QUORATE_NODE", "pve-03"),
        ];
        let expect = expect.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(fields(&bytes[..length]), expect);
    }

    #[test]
    fn untrusted_text_cannot_add_a_log_line() {
        let log = log_of(|| {
            tracing::warn!(node = %"a\r\nb", "refused: {}", "x\nINFO root\u{202e}\u{2028}");
        });
        let (_, line) = log.split_once("WARN ").unwrap();
        assert_eq!(
            line,
            "refused: x\\nINFO root\\u{202e}\\u{2028} node=a\\r\\nb\n"
        );
    }

    #[test]
    fn text_cannot_forge_an_audit_line() {
        let forged = "x\nroot at the terminal revoked FORGED\r\u{1b}[2K\u{202e}\u{85}";
        let actor = AuditActor::remote(forged.to_owned(), ([192, 0, 2, 1], 1).into());
        let log = log_of(|| actor.log(forged));
        assert_eq!(log.lines().count(), 1, "{log}");
        assert!(!log.trim_end().contains(is_unprintable), "{log}");
    }

    #[test]
    fn only_a_real_change_is_audited() {
        let dir = tempfile::tempdir().unwrap();
        let identities = Identities::init(dir.path(), &[], jiff::Timestamp::now()).unwrap();
        let anna = Identity::parse("quorate://all/viewer/anna").unwrap();
        let user = ProviderUser {
            issuer: "https://login.example".into(),
            subject: "1".into(),
        };
        identities
            .bind(&anna, &user, ([192, 0, 2, 1], 1).into())
            .unwrap();

        let log = log_of(|| assert!(identities.unbind(anna.name()).unwrap()));
        let line = format!("{} unbound the account anna", AuditActor::terminal());
        assert!(log.contains(&line), "{log}");

        let log = log_of(|| assert!(!identities.unbind(anna.name()).unwrap()));
        assert_eq!(log, "");
    }

    #[test]
    fn truncates_at_a_character_boundary() {
        assert_eq!(truncate_field("short"), "short");
        let long = format!("x{}", "ü".repeat(MAX_BYTES));
        let cut = truncate_field(&long);
        assert!(cut.len() <= MAX_BYTES && cut.len() > MAX_BYTES - 2);
    }
}
