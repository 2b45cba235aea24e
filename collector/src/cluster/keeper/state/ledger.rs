//! Requests to the ledger, and handling of its responses.

use facts::name::NodeName;

use super::{KeeperState, LedgerRequest, Output};
use crate::cluster::keeper::Now;
use crate::cluster::keeper::refusal::StreamRefusal;
use crate::store::ledger::decision::{LedgerRecord, SpoolId};
use crate::store::ledger::{AppendOutcome, Snapshot};

impl KeeperState {
    /// Records that the initial read failed. Until a read succeeds, problems and alerts start from
    /// an empty state in memory, maintenances are unknown, and nothing is written.
    pub fn ledger_is_unread(&mut self, why: &str, now: Now) {
        self.events.record_failed_first_read(why, now);
    }

    /// Returns the reason why the ledger cannot be written now, if any.
    pub fn ledger_error(&self, now: Now) -> Option<String> {
        self.events.write_error(now)
    }

    /// Handles the ledger's response to an append.
    pub fn appended(&mut self, appended: AppendOutcome, now: Now) {
        let rows = self.events.handle_append_outcome(appended, now);
        self.after_ledger_response(rows, now);
    }

    /// Handles the response to a read: the records after the requested revision, and a snapshot
    /// taken afterwards.
    pub fn read(&mut self, read: Result<(Vec<LedgerRecord>, Snapshot), String>, now: Now) {
        if read.is_ok() && self.events.is_unread() {
            self.rules.schedule_baseline_restore();
        }
        let rows = self.events.handle_read_result(read, now);
        self.rules.schedule.stay_awake(now.mono_ms);
        self.after_ledger_response(rows, now);
    }

    /// Answers the requests that waited for the ledger, and acknowledges the new events of `rows`.
    fn after_ledger_response(&mut self, rows: Vec<(NodeName, SpoolId)>, now: Now) {
        self.has_changed = true;
        self.answer_finished_maintenance_requests();
        self.answer_mute_requests();

        for (name, spool) in rows {
            if let Some(open) = self.open_stream(&name)
                && open.spool == spool
            {
                let stream = open.id;
                let up_to = self.events.persisted_spool(&name, spool).up_to;
                self.acknowledge_events(stream, spool.0, up_to);
            }
            self.mark_changed(&name);
        }

        for stream in self.events.streams_to_restart(now) {
            self.end_stream(stream, StreamRefusal::EventsNotTaken);
        }
        self.ask_ledger(now);
    }

    /// Outputs the next append or read for the ledger, if one is due.
    pub(super) fn ask_ledger(&mut self, now: Now) {
        let Some(request) = self.events.next_request(now) else {
            return;
        };

        if matches!(&request, LedgerRequest::Append { decision, .. } if decision.has_steps()) {
            self.rules.schedule.stay_awake(now.mono_ms);
        }
        self.outputs.push_back(Output::Ledger(request));
    }
}
