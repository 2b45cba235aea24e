//! Runs the real keeper, checks and alerts on a recording, in virtual time.
//!
//! The ledger answers at once, and every message reaches one receiver by the default route.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read as _};
use std::sync::Arc;

use alerts::alert::{AlertStep, Message, Policy};
use flate2::bufread::MultiGzDecoder;
use jiff::Timestamp;
use judge::check::{Request, ceph_questions};
use judge::finding::Severity;
use proto::v1;
use serde::Serialize;
use serde_json::Value;
use views::convert::IntoMessage as _;
use views::verdict::{COLUMNS, to_text};

use crate::api::judged_verdict::basis;
use crate::api::problems::problems;
use crate::api::what_if::what_if;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::hello::MAX_BOOTTIME_MS;
use crate::cluster::keeper::state::{
    Entry, Input, KeeperState, LedgerRequest, MaintenanceRequest, Output, Start,
};
use crate::cluster::keeper::view::ClusterView;
use crate::config::alerts::default_route;
use crate::store::ledger::AppendOutcome;
use crate::store::ledger::decision::Revision;
use crate::store::recording::{FORMAT, MAX_EXPORT_BYTES, SEGMENT_MS};

const RECEIVER: &str = "replay";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Anonymised names can be longer than the real ones.
const MAX_BYTES: u64 = 2 * MAX_EXPORT_BYTES;
const MAX_LINE_BYTES: u64 = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error("it is damaged or incomplete")]
    Read(#[from] io::Error),
    #[error("it is incomplete or too large: its last line is missing")]
    NoEnd,
    #[error("it is not a file of `quorate export`")]
    NoStart,
    #[error(
        "it has format {0}, and this version reads format {FORMAT}; use the version that wrote it"
    )]
    Format(u64),
    #[error("line {0} is invalid")]
    Entry(u64, #[source] serde_json::Error),
    #[error("line {0} has an impossible time")]
    Time(u64),
}

/// What this version makes of a recording at one moment.
#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// The recording begins, or continues after a gap.
    Start { version: String },
    /// All open and closed problems, whenever they change.
    Problems(Vec<v1::Problem>),
    Message {
        summary: String,
        /// All of it, as a plain receiver gets it.
        text: String,
        #[serde(flatten)]
        message: Box<Message>,
    },
    Verdict {
        /// As `quorate check` prints it on a standard terminal.
        text: String,
        #[serde(flatten)]
        verdict: Box<v1::Verdict>,
    },
    /// `None` if the question is declined.
    Forecast(Option<Box<v1::WhatIfResponse>>),
    End {
        /// The number of questions to Ceph for which the recording has no answer.
        unanswered: usize,
        faults: Vec<LastFault>,
    },
}

/// A fault at the end of the recording, however young. A recording of one moment has no other.
#[derive(Debug, Serialize)]
pub(crate) struct LastFault {
    rule: &'static str,
    subject: String,
    severity: Severity,
    guests: Vec<String>,
}

/// Replays a file, compressed or not, and reports each outcome with its time.
pub(crate) fn replay(
    file: &mut dyn BufRead,
    report: &mut dyn FnMut(Now, Outcome),
) -> Result<(), ReplayError> {
    replay_and_inspect(file, &mut |now, outcome, _| report(now, outcome))
}

/// Receives each outcome, and the keeper that it comes from once that has started.
type Report<'a> = dyn FnMut(Now, Outcome, Option<&ClusterView>) + 'a;

fn replay_and_inspect<'a>(
    file: &mut dyn BufRead,
    report: &'a mut Report<'a>,
) -> Result<(), ReplayError> {
    let text: Box<dyn BufRead> = if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
        Box::new(BufReader::new(MultiGzDecoder::new(file)))
    } else {
        Box::new(file)
    };
    let mut text = text.take(MAX_BYTES);

    let first = read_entry(&mut text, 1)?;
    let Input::Start(start) = first.input else {
        return Err(ReplayError::NoStart);
    };
    let mut replay = Replay::new(*start, None, first.at, report);

    for line in 2.. {
        let Entry { at, input } = read_entry(&mut text, line)?;
        let pause_ms = at.mono_ms.checked_sub(replay.now.mono_ms);
        let is_next = pause_ms.is_some_and(|pause_ms| pause_ms <= SEGMENT_MS);
        match input {
            Input::Start(start) if is_next && start.position == replay.position => {
                replay.advance_to(at)
            }
            Input::Start(start) => {
                // If no input is missing, all nodes were silent for long.
                if start.position == replay.position {
                    replay.advance_to(replay.time_at(replay.now.mono_ms + SEGMENT_MS));
                }
                let unanswered = replay.unanswered;
                replay = Replay::new(*start, Some(&replay.state), at, replay.report);
                replay.unanswered = unanswered;
            }
            Input::End => break,
            _ if !is_next => return Err(ReplayError::Time(line)),
            input => {
                replay.advance_to(at);
                replay.play(input);
            }
        }
    }

    // This makes gzip verify its checksum.
    io::copy(&mut text, &mut io::sink())?;
    replay.play(Input::Refresh);

    let mut faults = Vec::new();
    for found in replay.view.found.iter() {
        faults.push(LastFault {
            rule: found.rule.name,
            subject: found.subject.to_string(),
            severity: found.severity,
            guests: Vec::from_iter(found.news.hurt.iter().map(|hurt| hurt.guest.id.to_string())),
        });
    }
    replay.tell(Outcome::End {
        unanswered: replay.unanswered,
        faults,
    });
    Ok(())
}

fn read_entry(text: &mut impl BufRead, line: u64) -> Result<Entry, ReplayError> {
    let mut json = String::new();
    if text.take(MAX_LINE_BYTES).read_line(&mut json)? == 0 {
        return Err(ReplayError::NoEnd);
    }

    // A file in another format can fail to parse, and its number then explains that best.
    let entry = serde_json::from_str::<Entry>(&json);
    let format = match entry.as_ref().map(|entry| &entry.input) {
        Ok(Input::Start(start)) => Some(start.format),
        Ok(_) => None,
        Err(_) => {
            let json = json.parse::<Value>().unwrap_or_default();
            json.pointer("/input/start/format").and_then(Value::as_u64)
        }
    };
    if let Some(other) = format.filter(|format| *format != FORMAT) {
        return Err(ReplayError::Format(other));
    }

    let entry = entry.map_err(|error| ReplayError::Entry(line, error))?;
    if entry.at.mono_ms > MAX_BOOTTIME_MS || Timestamp::from_millisecond(entry.at.unix_ms).is_err()
    {
        return Err(ReplayError::Time(line));
    }
    Ok(entry)
}

/// Takes the place of the keeper's actor, the ledger and the delivery workers.
struct Replay<'a> {
    state: KeeperState,
    view: ClusterView,
    now: Now,
    position: u64,
    unanswered: usize,
    report: &'a mut Report<'a>,
}

impl<'a> Replay<'a> {
    fn new(
        start: Start,
        earlier: Option<&KeeperState>,
        now: Now,
        report: &'a mut Report<'a>,
    ) -> Self {
        let version = start.version.clone();
        report(now, Outcome::Start { version }, None);

        let position = start.position;
        let mut state = KeeperState::from_recording(start, earlier, now);
        let receivers = BTreeSet::from([RECEIVER.to_owned()]);
        state.set_policy(Arc::new(Policy {
            routes: vec![default_route(&receivers)],
            receivers,
            ..Policy::default()
        }));
        state.refresh(now);

        let view = state.current_view(now);
        let mut replay = Self {
            state,
            view,
            now,
            position,
            unanswered: 0,
            report,
        };
        replay.settle();
        replay
    }

    /// Runs the timers that are due before `until`.
    fn advance_to(&mut self, until: Now) {
        let mut earliest_ms = self.now.mono_ms;
        while let Some(due_ms) = self.state.deadline_ms()
            && due_ms.max(earliest_ms) < until.mono_ms
        {
            self.now = self.time_at(due_ms.max(earliest_ms));
            self.state.tick(self.now);
            self.settle();
            earliest_ms = self.now.mono_ms + 1;
        }
        self.now = until;
    }

    fn time_at(&self, mono_ms: u64) -> Now {
        let unix_ms = self
            .now
            .unix_ms
            .saturating_add_unsigned(mono_ms - self.now.mono_ms);
        Now { mono_ms, unix_ms }
    }

    fn play(&mut self, input: Input) {
        let now = self.now;
        self.position = self.position.wrapping_add(1);
        match input {
            Input::Check {
                request,
                asker,
                fresh_answers,
            } => {
                self.count_unanswered(&request, &fresh_answers);
                let basis = basis(&self.view, request, &asker, now, fresh_answers);
                self.tell_verdict(Some(basis.judge()));
            }
            Input::WhatIf(failures) => {
                let forecast = what_if(&self.view, failures, now);
                self.tell(Outcome::Forecast(forecast.ok().map(Box::new)));
            }
            Input::Maintenance(request) => {
                if let MaintenanceRequest::Begin(begin) = &*request {
                    self.count_unanswered(&begin.request, &begin.fresh_answers);
                }
                if let Err(answer) = self.state.maintenance(self.position, &request, now) {
                    self.tell_verdict(answer.verdict);
                }
            }
            Input::Mute(request) => {
                drop(self.state.request_mute_change(self.position, &request, now))
            }
            input => self.state.apply(input, now),
        }
        self.settle();
    }

    /// Counts the questions that this version would ask and the recorded one did not. The check
    /// treats their answers as unknown.
    fn count_unanswered(&mut self, request: &Request, answers: &FreshAnswers) {
        let scene = self.view.scene(self.now);
        let Some(wanted) = ceph_questions(&scene, request) else {
            return;
        };

        for question in wanted.questions {
            let is_answered = answers
                .ceph
                .iter()
                .any(|answer| answer.question == question);
            self.unanswered += usize::from(!is_answered);
        }
    }

    /// Answers the ledger's requests and delivers the alerts, until the keeper has nothing to do.
    fn settle(&mut self) {
        loop {
            while let Some(output) = self.state.next_output() {
                match output {
                    Output::Ledger(LedgerRequest::Append { expected, .. }) => {
                        let written = AppendOutcome::Ok(Revision(expected.0 + 1));
                        self.state.appended(written, self.now);
                    }
                    Output::Reserved { response, .. } => self.tell_verdict(response.verdict),
                    _ => {}
                }
            }

            let Some(view) = self.state.view(self.now) else {
                return;
            };
            let before = std::mem::replace(&mut self.view, view);
            if before.problems != self.view.problems
                || !Arc::ptr_eq(&before.found, &self.view.found)
            {
                self.tell(Outcome::Problems(problems(&self.view, true, self.now)));
            }

            let next = self.view.alerts.pending_for(RECEIVER).next().cloned();
            if let Some(pending) = next {
                self.tell(Outcome::Message {
                    summary: pending.message.summary(),
                    text: pending.message.text(),
                    message: Box::new(pending.message.clone()),
                });
                let delivered = AlertStep::Delivered {
                    id: pending.id,
                    receiver: RECEIVER.to_owned(),
                    receipt: None,
                };
                self.state.settled(delivered, self.now);
            }
        }
    }

    fn tell_verdict(&mut self, verdict: Option<judge::check::Verdict>) {
        if let Some(verdict) = verdict {
            let verdict: Box<v1::Verdict> = Box::new(verdict.into_message());
            let text = to_text(&verdict, false, Some(COLUMNS));
            self.tell(Outcome::Verdict { text, verdict });
        }
    }

    fn tell(&mut self, outcome: Outcome) {
        (self.report)(self.now, outcome, Some(&self.view));
    }
}

#[cfg(test)]
mod tests;
