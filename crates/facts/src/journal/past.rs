//! What the nodes' own logs say about the last weeks: the input of a post-mortem.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::journal::JournalEvent;
use crate::name::NodeName;
use crate::proxmox::tasks::Task;

#[derive(Debug, Clone, Default)]
pub struct Past {
    pub nodes: BTreeMap<NodeName, NodePast>,
    /// The node of each corosync id.
    pub ids: BTreeMap<u32, NodeName>,
}

#[derive(Debug, Clone, Default)]
pub struct NodePast {
    /// Oldest first.
    pub boots: Vec<Boot>,
    pub packages: Vec<PackageChange>,
    pub tasks: Vec<PastTask>,
    /// The reasons in the kernel's crash dumps, each with the time at which the next boot saved it.
    pub panics: Vec<(Timestamp, String)>,
    /// The lines that stand for several, by their cursor.
    pub folds: BTreeMap<String, Fold>,
    /// How far the node's clock is ahead of ours now.
    pub skew_ms: i64,
    /// Whether the node itself answered. If not, all lines are from a collector.
    pub is_read: bool,
    /// Why reading the node failed, or stopped early.
    pub error: Option<String>,
    /// The time of the present boot, if the journal is kept only in memory.
    pub volatile_since: Option<Timestamp>,
    /// Set if there were too many lines, and some before this time were not read.
    pub cut_before: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Boot {
    pub id: String,
    /// The times of the first and the last entry of any program.
    pub first: Timestamp,
    pub last: Timestamp,
    /// A selection of its lines, oldest first.
    pub lines: Vec<JournalEvent>,
}

/// Lines of one shape, of which the node sent only the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fold {
    pub count: u64,
    /// The time from the first line to the last.
    pub span_ms: i64,
}

/// A package that dpkg installed, upgraded or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackageChange {
    pub at: Timestamp,
    pub package: String,
    pub from: Option<String>,
    pub to: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PastTask {
    pub task: Task,
    /// `None` if it still runs, or was killed.
    pub ended: Option<Timestamp>,
}

/// What a line of corosync, HA or the kernel says beyond its meaning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Detail<'a> {
    /// All members log the same `ring` at the same moment.
    Membership {
        ring: &'a str,
        joined: Vec<u32>,
        left: Vec<u32>,
    },
    /// This node's corosync was stopped, and said so.
    Leaves(u32),
    Link {
        peer: u32,
        link: u32,
        is_up: bool,
    },
    /// corosync had to send messages again.
    Retransmits,
    /// Part of the kernel's stack trace, which says little to most readers.
    Trace,
    /// An HA daemon opened or closed its watchdog.
    Armed(bool),
    /// HA took over the lock of this node. It does so however the node went down.
    LockTaken(NodeName),
    Recovered {
        service: &'a str,
        to: NodeName,
    },
    Kernel {
        release: &'a str,
    },
}

impl NodePast {
    /// Adds lines to their boots. Lines that are already there are skipped.
    pub fn add(&mut self, lines: impl IntoIterator<Item = JournalEvent>) {
        for line in lines {
            if let Some(boot) = self.get_or_add_boot(&line) {
                boot.lines.push(line);
            }
        }

        for boot in &mut self.boots {
            let mut cursors = BTreeSet::new();
            let lines = &mut boot.lines;
            lines.retain(|line| line.cursor.clone().is_none_or(|id| cursors.insert(id)));
            lines.sort_by_key(|line| (line.uptime_ms, line.time));
        }
    }

    /// Returns the line's boot, with its time span extended to the line. A missing boot is added,
    /// because a collector can have whole boots that never reached the node's disk.
    fn get_or_add_boot(&mut self, line: &JournalEvent) -> Option<&mut Boot> {
        let (id, time) = (line.boot_id.as_ref()?, line.time?);
        let known = self.boots.iter().rposition(|boot| boot.id == *id);
        let index = known.unwrap_or_else(|| {
            let index = self.boots.partition_point(|boot| boot.first <= time);
            let boot = Boot {
                id: id.clone(),
                first: time,
                last: time,
                lines: Vec::new(),
            };
            self.boots.insert(index, boot);
            index
        });

        let boot = self.boots.get_mut(index)?;
        boot.first = boot.first.min(time);
        boot.last = boot.last.max(time);
        Some(boot)
    }

    /// Returns the lines that `line` stands for, itself included.
    pub fn fold_of(&self, line: &JournalEvent) -> Fold {
        let fold = line.cursor.as_ref().and_then(|id| self.folds.get(id));
        fold.copied().unwrap_or(Fold {
            count: 1,
            span_ms: 0,
        })
    }

    pub fn lines(&self) -> impl Iterator<Item = &JournalEvent> {
        self.boots.iter().flat_map(|boot| &boot.lines)
    }
}
