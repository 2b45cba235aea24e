//! How a page that is open stays true: server-sent events, which assets/page.js reads.
//!
//! Whoever opens the stream gets every region of the page, then [`ALIVE`] every [`ALIVE_EVERY_MS`], and a region again when its HTML
//! has changed. Where nothing comes for [`SILENT_MS`], the page shows no verdict any more until the stream was opened anew.

/// The event with a region: its data is [`crate::Region::html`].
pub const REGION: &str = "region";
/// The event that says that the collector lives; its data is its clock, in milliseconds since 1970.
pub const ALIVE: &str = "alive";
pub const ALIVE_EVERY_MS: u64 = 2_000;
/// The script is told by an attribute of the page.
pub const SILENT_MS: u64 = 4_600;
