//! Remembers a keeper's latest inputs, and saves those around problems and verdicts.
//!
//! Inputs are kept in two segments, the current one and the one before. Each begins with a
//! [`Start`](super::state::Start). A quiet cluster is never serialised, and writes nothing.

use std::collections::BTreeSet;

use alerts::problem::{Problems, RecordId};
use facts::name::identity::ClusterId;
use judge::finding::Severity;
use prost::Message as _;

use super::Now;
use super::decoder::DecodedMessage;
use super::state::{Entry, Input, KeeperState};
use crate::store::recording::{AFTERMATH_MS, ChunkName, Occasion, Recordings, SEGMENT_MS};

/// The interval of writes in the minutes after a problem.
const WRITE_EVERY_MS: u64 = 30_000;
/// The estimated memory use of an entry, a fact or an event without its content.
const ENTRY_BYTES: usize = 512;

struct Segment {
    /// The name that `unsaved` will get.
    next_chunk: ChunkName,
    unsaved: Vec<Entry>,
    began_ms: u64,
    bytes: usize,
}

pub(super) struct Recorder {
    store: Recordings,
    cluster: ClusterId,
    /// The number of inputs so far.
    position: u64,
    previous: Option<Segment>,
    current: Option<Segment>,
    /// Why inputs are being saved, and until when.
    saving: Option<(Occasion, u64)>,
    next_write_ms: u64,
    open_faults: BTreeSet<(RecordId, Severity)>,
}

impl Recorder {
    pub(super) fn new(store: Recordings, cluster: ClusterId) -> Self {
        Self {
            store,
            cluster,
            position: 0,
            previous: None,
            current: None,
            saving: None,
            next_write_ms: 0,
            open_faults: BTreeSet::new(),
        }
    }

    /// Records an input that `state` is about to get.
    pub(super) fn record(&mut self, mut input: Input, state: &mut KeeperState, now: Now) {
        match &mut input {
            Input::Check { .. } => self.save_until(Occasion::Check, now.mono_ms),
            Input::Maintenance(_) => self.save_until(Occasion::Change, now.mono_ms),
            // An answer is recorded in decoded form: as facts, or with its request.
            Input::Message { message, .. }
                if matches!(message.decoded, DecodedMessage::Answer { .. }) =>
            {
                message.decoded = DecodedMessage::Nothing;
            }
            _ => {}
        }

        let segment = self.segment_with_room(state, now);
        segment.bytes += memory_bytes(&input);
        segment.unsaved.push(Entry { at: now, input });
        self.position += 1;
    }

    fn segment_with_room(&mut self, state: &mut KeeperState, now: Now) -> &mut Segment {
        let is_full = self.current.as_ref().is_some_and(|segment| {
            segment.bytes >= self.store.segment_bytes()
                || now.mono_ms >= segment.began_ms + SEGMENT_MS
        });
        if is_full {
            self.write_what_is_wanted(now);
            self.previous = self.current.take();
        }

        self.current.get_or_insert_with(|| {
            let input = Input::Start(Box::new(state.start_of_recording(self.position, now)));
            Segment {
                next_chunk: ChunkName {
                    began_unix_ms: now.unix_ms,
                    position: self.position,
                    part: 0,
                },
                unsaved: vec![Entry { at: now, input }],
                began_ms: now.mono_ms,
                bytes: 0,
            }
        })
    }

    /// Saves the inputs around a warning or a critical fault that opens, changes its severity or ends.
    pub(super) fn watch(&mut self, problems: &Problems, now: Now) {
        let mut open_faults = BTreeSet::new();
        for fault in problems.open() {
            if fault.details.severity > Severity::Info {
                open_faults.insert((fault.id, fault.details.severity));
            }
        }

        if open_faults != self.open_faults {
            self.open_faults = open_faults;
            self.save_until(Occasion::Change, now.mono_ms + AFTERMATH_MS);
        }
    }

    fn save_until(&mut self, occasion: Occasion, until_ms: u64) {
        let (earlier, earlier_until_ms) = self.saving.unwrap_or((occasion, until_ms));
        self.saving = Some((occasion.max(earlier), until_ms.max(earlier_until_ms)));

        // The next thing to happen can be the reboot of this machine.
        self.next_write_ms = 0;
    }

    pub(super) fn write_if_due(&mut self, now: Now) {
        if now.mono_ms < self.next_write_ms {
            return;
        }

        self.write_what_is_wanted(now);
        if self
            .current
            .as_ref()
            .is_none_or(|segment| segment.unsaved.is_empty())
        {
            self.saving
                .take_if(|(_, until_ms)| now.mono_ms >= *until_ms);
        }
    }

    pub(super) fn write_what_is_wanted(&mut self, now: Now) {
        if let Some((occasion, _)) = self.saving {
            self.write(occasion, now);
        }
    }

    /// Hands all unsaved inputs to the store. They stay in memory if it takes no more now.
    pub(super) fn write(&mut self, occasion: Occasion, now: Now) {
        self.next_write_ms = now.mono_ms + WRITE_EVERY_MS;
        for segment in [&mut self.previous, &mut self.current]
            .into_iter()
            .flatten()
        {
            if !segment.unsaved.is_empty() && self.store.accepts(occasion, now.unix_ms) {
                let entries = std::mem::take(&mut segment.unsaved);
                self.store
                    .save(self.cluster.clone(), segment.next_chunk, entries);
                segment.next_chunk.part += 1;
            }
        }
    }
}

/// Estimates the memory use of an input. Its sender chooses the size, so every part counts.
fn memory_bytes(input: &Input) -> usize {
    let Input::Message { message, .. } = input else {
        // These are rare. Short items need several times the size of their text.
        return ENTRY_BYTES + 4 * format!("{input:?}").len();
    };

    let content = match &message.decoded {
        DecodedMessage::Facts(report) => report
            .facts
            .iter()
            .map(|fact| ENTRY_BYTES + fact.bytes)
            .sum(),
        DecodedMessage::Events(events) => events
            .iter()
            .map(|new| ENTRY_BYTES + new.event.encoded_len())
            .sum(),
        DecodedMessage::Heartbeat(heartbeat) => size_of_val(heartbeat.ages_s.as_slice()),
        DecodedMessage::Answer { .. } | DecodedMessage::Nothing => 0,
    };
    ENTRY_BYTES + content
}

#[cfg(test)]
mod tests {
    use alerts::problem::{Assignment, ProblemDetails, ProblemStep, ProblemTransition};
    use health::element::Element;

    use super::*;
    use crate::cluster::keeper::CollectorRole;
    use crate::replay::{Outcome, replay};
    use crate::store::ledger::Snapshot;
    use crate::store::recording::Names;

    /// Records two hours in which a fault opens in minute 44. Returns the minutes at which the
    /// saved recording starts and ends.
    async fn saved_minutes(severity: Severity) -> Vec<u64> {
        let dir = tempfile::tempdir().unwrap();
        let store = Recordings::open(dir.path().into());
        let cluster = ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap();
        let own = CollectorRole {
            collector: String::new(),
            epoch: 1,
            member_epoch: None,
        };
        let mut state = KeeperState::new(cluster.clone(), own, "0.1.0", 1, Snapshot::default());
        let mut recorder = Recorder::new(store.clone(), cluster.clone());

        let mut problems = Problems::default();
        for minute in 0..120_u64 {
            let mono_ms = minute * 60_000;
            let now = Now {
                mono_ms,
                unix_ms: mono_ms.cast_signed(),
            };
            if minute == 44 {
                problems.apply(&ProblemTransition {
                    record: 1,
                    assignment: Assignment::first(1),
                    at_unix_ms: now.unix_ms,
                    step: ProblemStep::Opened {
                        rule: judge::rule::names::QUORUM_LOST,
                        subject: Element::Cluster,
                        details: ProblemDetails::new(severity, "trouble"),
                    },
                });
            }
            recorder.record(Input::Refresh, &mut state, now);
            recorder.watch(&problems, now);
            recorder.write_if_due(now);
        }

        let mut minutes = Vec::new();
        if let Ok(file) = store.export(cluster, 0..=i64::MAX, Names::Replaced).await {
            replay(&mut &*file, &mut |now, outcome| {
                if matches!(outcome, Outcome::Start { .. } | Outcome::End { .. }) {
                    minutes.push(now.mono_ms / 60_000);
                }
            })
            .unwrap();
        }
        minutes
    }

    #[tokio::test]
    async fn saves_only_the_time_around_a_problem() {
        assert_eq!(saved_minutes(Severity::Warning).await, [30, 49]);
        assert!(saved_minutes(Severity::Info).await.is_empty());
    }
}
