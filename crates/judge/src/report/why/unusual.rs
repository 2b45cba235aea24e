//! Chooses the lines to quote: faults, and warnings that a node does not log on an ordinary day.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::past::{Boot, Detail, NodePast};
use facts::journal::{JournalEvent, Meaning};
use facts::name::is_guest_interface;
use facts::parse::past::detail;

use super::clock::{DAY, Ms};
use super::outage::{LEAD, Outage};
use super::timeline::{BOOTING, LEAVING};

/// syslog's level `warning`.
const WARNING: u8 = 4;
const CLUSTER_DAEMONS: [&str; 4] = ["corosync", "pmxcfs", "pve-ha-crm", "pve-ha-lrm"];
/// Further quotes of one kind come last, so that a long fault leaves room for others.
const MAX_OF_A_KIND: usize = 4;

/// Lines that differ only in their numbers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Quote<'a> {
    /// The first of them.
    pub(super) line: &'a JournalEvent,
    pub(super) at: Ms,
    pub(super) until: Ms,
    pub(super) count: u64,
    is_at_boot: bool,
}

impl Quote<'_> {
    fn extend(&mut self, later: &Self) {
        self.until = self.until.max(later.until);
        self.count += later.count;
        self.is_at_boot &= later.is_at_boot;
    }
}

/// Returns the unusual ones of the wanted lines, the most telling first. The lines before `from` show
/// what is usual.
pub(super) fn quotes<'a>(
    node: &'a NodePast,
    outages: &[Outage],
    from: Ms,
    is_wanted: impl Fn(&Quote<'_>) -> bool,
) -> Vec<Quote<'a>> {
    let mut quotes = Vec::new();
    for all in series_by_shape(node, outages) {
        let mut wanted = all.iter().filter(|series| is_wanted(series));
        let Some(mut quote) = wanted.next().copied() else {
            continue;
        };
        for series in wanted {
            quote.extend(series);
        }

        if is_serious(quote.line) || !is_usual(node, &quote, &all, from) {
            quotes.push(quote);
        }
    }
    most_telling_first(quotes)
}

/// Folds the quotable lines of each shape into series without a long pause.
fn series_by_shape<'a>(node: &'a NodePast, outages: &[Outage]) -> Vec<Vec<Quote<'a>>> {
    let mut by_shape: BTreeMap<_, Vec<Quote<'_>>> = BTreeMap::new();
    for boot in &node.boots {
        // Programs complain while the node takes their files and networks away.
        let mut is_shutting_down = false;
        for line in &boot.lines {
            is_shutting_down |= line.means(&Meaning::ShutdownAsked);
            let fold = node.fold_of(line);
            let at = line.time.unwrap_or(boot.first).as_millisecond();
            let until = at + fold.span_ms;
            let quote = Quote {
                line,
                at,
                until,
                count: fold.count,
                is_at_boot: until < boot.first.as_millisecond() + BOOTING,
            };
            if !is_serious(line)
                && (is_shutting_down || !is_warning(line) || is_routine(&quote, boot, outages))
            {
                continue;
            }

            let shape = (&line.identifier, &line.device, Vec::from_iter(line.shape()));
            let all = by_shape.entry(shape).or_default();
            match all.last_mut() {
                Some(series) if at - series.until <= LEAD => series.extend(&quote),
                _ => all.push(quote),
            }
        }
    }
    by_shape.into_values().collect()
}

/// Whether such lines came at an earlier boot too, or on most days before `from` and no less often.
fn is_usual(node: &NodePast, quote: &Quote<'_>, all: &[Quote<'_>], from: Ms) -> bool {
    let (mut days, mut count) = (BTreeSet::new(), 0);
    for series in all.iter().filter(|series| series.at < from) {
        if series.is_at_boot && quote.is_at_boot {
            return true;
        }
        days.extend((from - series.until).max(0) / DAY..=(from - series.at) / DAY);
        count += series.count;
    }

    let oldest = node.lines().find_map(|line| line.time);
    let known_days = oldest.map_or(0, |oldest| (from - oldest.as_millisecond()) / DAY);
    count >= quote.count && i64::try_from(2 * days.len()).is_ok_and(|days| days >= known_days)
}

fn is_serious(line: &JournalEvent) -> bool {
    let others = [
        Meaning::CrashDump,
        Meaning::PmxcfsFailed,
        Meaning::ProcessCrashed,
    ];
    line.is_fault() || others.iter().any(|meaning| line.means(meaning))
}

/// Whether a line is a warning, by its priority or its meaning.
fn is_warning(line: &JournalEvent) -> bool {
    if let Some(detail) = detail(line) {
        return detail == Detail::Retransmits;
    }

    match (&line.meaning, &line.card) {
        (Some(Meaning::CarrierLost), Some(card)) => !is_guest_interface(card.as_str()),
        (Some(Meaning::UsbRemoved | Meaning::PortLost | Meaning::NoActivePort), _) => true,
        (Some(Meaning::TokenLost | Meaning::PmxcfsRetries), _) => true,
        _ => line.priority.is_some_and(|level| level <= WARNING),
    }
}

/// Whether the kernel or the cluster's daemons log such lines at every boot, or in every outage. The
/// last words of a daemon that failed are never routine.
fn is_routine(quote: &Quote<'_>, boot: &Boot, outages: &[Outage]) -> bool {
    let sender = quote.line.identifier.as_deref().unwrap_or_default();
    if !CLUSTER_DAEMONS.contains(&sender) || detail(quote.line).is_some() {
        return quote.is_at_boot && quote.line.is_from_kernel();
    }

    let mut outages = outages.iter();
    let is_in_outage = outages.any(|outage| outage.is_near(quote.at, quote.at, LEAVING));
    (quote.is_at_boot || is_in_outage) && !has_failed_at(boot, sender, quote.at)
}

fn has_failed_at(boot: &Boot, sender: &str, at: Ms) -> bool {
    for line in boot.lines.iter().filter(|line| line.is_daemon_failure()) {
        if let (Some(daemon), Some(time)) = (line.daemon, line.time)
            && daemon.name() == sender
            && (time.as_millisecond() - at).abs() <= LEAVING
        {
            return true;
        }
    }
    false
}

/// Sorts faults before other known lines, and these before errors and warnings.
fn most_telling_first(mut quotes: Vec<Quote<'_>>) -> Vec<Quote<'_>> {
    quotes.sort_by_key(|quote| {
        let line = quote.line;
        (
            !is_serious(line),
            line.meaning.is_none(),
            !line.is_error(),
            -quote.until,
        )
    });

    let mut counts = BTreeMap::new();
    let (mut chosen, surplus): (Vec<_>, Vec<_>) = quotes.into_iter().partition(|quote| {
        let kind = (&quote.line.meaning, &quote.line.identifier);
        let count: &mut usize = counts.entry(kind).or_default();
        *count += 1;
        *count <= MAX_OF_A_KIND
    });
    chosen.extend(surplus);
    chosen
}
