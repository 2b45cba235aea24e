//! Bonds, as the kernel prints them in `/proc/net/bonding/<bond>`.
//!
//! The kernel shows LACP partners only to readers with CAP_NET_ADMIN. Without it, a problem is
//! reported.

use facts::name::IfaceName;
use facts::network::bond::{Bond, BondMode};
use facts::parse::bonding;
use facts::report::reading::Reading;
use facts::text::{BadLine, Line, Unreadable};

use crate::host::{Host, RawText};
use crate::process::privilege;
use crate::source::reading_builder::ReadingBuilder;

const DIR: &str = "proc/net/bonding";
pub(crate) const FILES: &[&str] = &["proc/net/bonding/"];

const HIDDEN: &str = "cannot read this bond's LACP partners: quorate-agent lacks CAP_NET_ADMIN";

/// Reads all bonds. Returns `Absent` if there are none. An unreadable bond does not affect the
/// others.
pub(crate) fn collect(host: &Host) -> Reading<Vec<Bond>> {
    let mut builder = ReadingBuilder::default();
    let mut bonds = Vec::new();
    let sees_lacp = host.is_captured() || privilege::may_see_lacp();
    for name in builder
        .or_record_error(DIR, host.list(DIR))
        .unwrap_or_default()
    {
        let path = format!("{DIR}/{name}");
        if let Some(text) = builder.or_record_error(&path, host.read(&path)) {
            let bond = builder.accept_parsed(&text, parse(name, &text));
            if !sees_lacp && bond.as_ref().is_some_and(speaks_lacp) {
                builder.record_problem(&path, HIDDEN);
            }
            bonds.extend(bond);
        }
    }
    let value = (!bonds.is_empty()).then_some(bonds);
    builder.finish(value)
}

fn parse(name: String, text: &RawText) -> Result<facts::text::Parsed<Bond>, Unreadable> {
    let line = Line {
        number: 1,
        text: &text.source,
    };
    let name = IfaceName::new(name).map_err(|bad| BadLine::new(line, bad.to_string()))?;
    bonding::parse(name, &text.text)
}

fn speaks_lacp(bond: &Bond) -> bool {
    bond.mode == Some(BondMode::Ieee8023ad)
}
