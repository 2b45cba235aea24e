//! Live updates for open pages: server-sent events, read by `assets/page.js`.
//!
//! A new stream sends every region of the page. After that it sends [`ALIVE`] every
//! [`ALIVE_EVERY_MS`], and a region whenever its HTML changes. If nothing arrives for
//! [`SILENT_MS`], the page hides its verdicts until the stream has reconnected.

/// The name of the event that carries an updated part of the page. Its data is
/// [`crate::Region::html`].
pub const REGION: &str = "region";
/// The heartbeat event. Its data is the collector's clock, in Unix milliseconds.
pub const ALIVE: &str = "alive";
pub const ALIVE_EVERY_MS: u64 = 2_000;
/// How long the stream may be silent before the page treats it as broken. The script reads this
/// value from an attribute of the page.
pub const SILENT_MS: u64 = 4_600;
