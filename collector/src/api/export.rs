//! Finds the recording of a problem or a verdict.

use std::ops::RangeInclusive;

use facts::text::error_chain;
use proto::v1::{self, export_request::Around};
use tonic::Status;

use crate::cluster::keeper::Now;
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::registry::keepers::Keepers;
use crate::store::recording::{AFTERMATH_MS, ExportError, Names, Occasion};

/// How long a request can wait for a busy keeper before it is recorded.
const REQUEST_DELAY_MS: i64 = 10_000;
/// How much of a long problem is exported.
const MAX_PROBLEM_MS: i64 = 3_600_000;

/// Returns the id of a verdict, which is the time at which to look for it in the recordings.
/// `None` if it will not be saved.
pub(super) fn verdict_id(keepers: &Keepers, occasion: Occasion, now: Now) -> Option<String> {
    let has_room = keepers.recordings()?.accepts(occasion, now.unix_ms);
    has_room.then(|| format!("v{:x}", now.unix_ms))
}

pub(super) async fn export(
    keepers: &Keepers,
    keeper: &Keeper,
    request: v1::ExportRequest,
) -> Result<v1::ExportResponse, Status> {
    let Some(recordings) = keepers.recordings() else {
        return Err(Status::not_found("this collector records nothing"));
    };
    let times = times_around(keeper, request.around)?;
    let names = if request.keeps_names {
        Names::Real
    } else {
        Names::Replaced
    };

    keeper.save_recording().await;
    let cluster = keeper.view().cluster.clone();
    match recordings.export(cluster, times, names).await {
        Ok(recording) => Ok(v1::ExportResponse { recording }),
        Err(error @ ExportError::NotRecorded) => Err(Status::not_found(error.to_string())),
        Err(error) => Err(Status::failed_precondition(error_chain(&error))),
    }
}

fn times_around(keeper: &Keeper, around: Option<Around>) -> Result<RangeInclusive<i64>, Status> {
    match around {
        Some(Around::Problem(number)) => {
            let view = keeper.view();
            let Some(problem) = view.problems.problem(number) else {
                return Err(Status::not_found(format!(
                    "there is no recent problem #{number}; `quorate status` and `quorate why` list them"
                )));
            };

            let opened = problem.opened_unix_ms();
            let closed = problem.closed_unix_ms().unwrap_or(i64::MAX);
            Ok(opened
                ..=closed
                    .min(opened + MAX_PROBLEM_MS)
                    .saturating_add_unsigned(AFTERMATH_MS))
        }
        Some(Around::Verdict(id)) => {
            let digits = id.strip_prefix('v').unwrap_or_default();
            let asked = i64::from_str_radix(digits, 16).map_err(|_| {
                Status::invalid_argument("verdict: that is not an id that `quorate check` printed")
            })?;
            Ok(asked..=asked.saturating_add(REQUEST_DELAY_MS))
        }
        Some(Around::LastS(seconds)) => {
            let now = keeper.now().unix_ms;
            Ok(now - i64::from(seconds) * 1_000..=now + REQUEST_DELAY_MS)
        }
        None => Err(Status::invalid_argument(
            "around: name a problem, a verdict or a time",
        )),
    }
}
