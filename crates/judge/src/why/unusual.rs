//! Chooses the lines to quote: faults, and warnings that a node does not log on an ordinary day.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{JournalEvent, Meaning};
use facts::parse::past::detail;
use facts::past::{Detail, NodePast};

use super::clock::{DAY, MINUTE, Ms};
use super::outage::{Outage, PAUSE};
use super::timeline::{BOOTING, LEAVING, is_in_timeline};

/// How long before an outage a line can be related to it.
pub(super) const LEAD: Ms = 30 * MINUTE;
/// syslog's level `warning`.
const WARNING: u8 = 4;

const CLUSTER_DAEMONS: [&str; 4] = ["corosync", "pmxcfs", "pve-ha-crm", "pve-ha-lrm"];
/// Further quotes of one kind come last, so that a long fault leaves room for others.
const MAX_OF_A_KIND: usize = 4;

/// The first of the lines that differ only in their numbers.
#[derive(Debug)]
pub(super) struct Quote<'a> {
    pub(super) at: Ms,
    pub(super) line: &'a JournalEvent,
    pub(super) count: usize,
}

type Shape<'a> = (Option<&'a str>, Option<&'a str>, Vec<&'a str>);

/// Returns a key that is equal for journal lines which differ only in their numbers.
fn line_shape(line: &JournalEvent) -> Shape<'_> {
    let (sender, device) = (line.identifier.as_deref(), line.device.as_deref());
    (sender, device, line.shape().collect())
}

/// Returns at most `limit` quotes, oldest first. `all` are all outages: a line that comes before
/// each of them is not ordinary.
pub(super) fn quotes<'a>(
    node: &'a NodePast,
    outage: &Outage,
    all: &[Outage],
    limit: usize,
) -> Vec<Quote<'a>> {
    let is_planned = outage.is_planned();
    let mut ordinary = BTreeSet::new();
    let mut by_shape = BTreeMap::new();
    for boot in &node.boots {
        let booted = boot.first.as_millisecond();
        let is_next = (outage.at..=outage.until()).contains(&booted);
        let faults_until = outage.last_case_at() + MINUTE;

        for line in boot.lines.iter().filter(|line| is_quotable(line)) {
            let at = line.time.map_or(booted, |time| time.as_millisecond());
            let is_at_boot = at < booted + BOOTING;
            let is_after_reboot = is_next && is_at_boot;
            // A boot's complaints matter only if the node failed right then.
            let is_boot_noise = is_at_boot && (is_next || booted + BOOTING < outage.at);
            let is_wanted = if is_serious(line) {
                is_after_reboot || (outage.at - DAY..=faults_until).contains(&at)
            } else if is_planned {
                line.is_from_kernel() && (outage.at - LEAD..outage.at).contains(&at)
            } else {
                is_near_outage(outage, at)
                    && !is_boot_noise
                    && !is_routine_complaint(line, at, booted, all)
            };

            if is_wanted {
                let first = Quote { at, line, count: 0 };
                by_shape.entry(line_shape(line)).or_insert(first).count += 1;
            } else if is_boot_noise || !all.iter().any(|other| is_near_outage(other, at)) {
                ordinary.insert(line_shape(line));
            }
        }
    }

    by_shape.retain(|shape, quote| is_serious(quote.line) || !ordinary.contains(shape));
    most_relevant(by_shape.into_values().collect(), outage, limit)
}

fn is_near_outage(outage: &Outage, at: Ms) -> bool {
    (outage.at - LEAD..=outage.last_case_at() + MINUTE).contains(&at)
}

fn is_serious(line: &JournalEvent) -> bool {
    let others = [
        Meaning::CrashDump,
        Meaning::PmxcfsFailed,
        Meaning::ProcessCrashed,
    ];
    line.is_fault() || others.iter().any(|meaning| line.means(meaning))
}

/// Whether a journal line is a fault, or a warning that the timeline does not show already.
fn is_quotable(line: &JournalEvent) -> bool {
    if is_serious(line) {
        return true;
    }
    if let Some(detail) = detail(line) {
        return detail == Detail::Retransmits;
    }

    let is_warning = line.priority.is_some_and(|level| level <= WARNING);
    let is_notable = matches!(line.meaning, Some(Meaning::UsbRemoved | Meaning::PortLost));
    (is_warning || is_notable) && !is_in_timeline(line)
}

/// Whether the line is one that the cluster's daemons log whenever they start, and throughout every
/// outage.
fn is_routine_complaint(line: &JournalEvent, at: Ms, booted: Ms, all: &[Outage]) -> bool {
    let sender = line.identifier.as_deref().unwrap_or_default();
    if !CLUSTER_DAEMONS.contains(&sender) || detail(line).is_some() {
        return false;
    }

    let is_during_outage = all
        .iter()
        .any(|outage| (outage.at - LEAVING..outage.last_case_at() + PAUSE).contains(&at));
    at < booted + BOOTING || line.meaning.is_some() || is_during_outage
}

/// Keeps the `limit` most relevant quotes, oldest first: faults, then the kernel's errors, then
/// those nearest to the outage.
fn most_relevant<'a>(mut quotes: Vec<Quote<'a>>, outage: &Outage, limit: usize) -> Vec<Quote<'a>> {
    quotes.sort_by_key(|quote| {
        let line = quote.line;
        let distance = (quote.at - outage.at).abs() / PAUSE;
        let rank = (!is_serious(line), !line.is_from_kernel(), !line.is_error());
        (rank, distance, quote.at)
    });

    let (mut chosen, mut surplus) = (Vec::new(), Vec::new());
    let mut counts = BTreeMap::new();
    for quote in quotes {
        let count: &mut usize = counts.entry(&quote.line.meaning).or_default();
        *count += 1;
        if *count <= MAX_OF_A_KIND {
            chosen.push(quote);
        } else {
            surplus.push(quote);
        }
    }

    chosen.extend(surplus);
    chosen.truncate(limit);
    chosen.sort_by_key(|quote| quote.at);
    chosen
}
