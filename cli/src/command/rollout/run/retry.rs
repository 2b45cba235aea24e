//! Waits for a refusal to pass. A rollout asks right after its own migrations and reboots, when the
//! cluster is busiest.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::Stop;
use crate::command::maintenance::run::print_status;

/// Each verdict makes the nodes ask Ceph and test their logins.
const ASK_EVERY: Duration = Duration::from_secs(20);

pub(super) struct Retry {
    until: Instant,
    pause: Duration,
}

impl Retry {
    pub(super) fn new(wait_s: u32) -> Self {
        Self {
            until: Instant::now() + Duration::from_secs(wait_s.into()),
            pause: ASK_EVERY,
        }
    }

    /// Calls `begin` when there is no obstacle, and again if it is refused. When the time is over, it
    /// is called in any case, so that it reports the refusal.
    pub(super) fn run<T>(
        &self,
        mut obstacle: impl FnMut() -> Result<Option<String>, Stop>,
        mut begin: impl FnMut() -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        let mut printed = String::new();
        loop {
            let sentence = match obstacle()? {
                _ if Instant::now() >= self.until => return begin(),
                Some(sentence) => sentence,
                None => match begin() {
                    Err(Stop(outcome)) if outcome.is_refusal() => outcome.sentence,
                    result => return result,
                },
            };

            let left = self.until.saturating_duration_since(Instant::now());
            if sentence != printed {
                let minutes = left.as_secs() / 60 + 1;
                print_status(&format!("waiting up to {minutes} min: {sentence}"));
                printed = sentence;
            }
            sleep(self.pause.min(left));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::maintenance::run::{HELD, NOT_BACK, NOT_KNOWN};

    /// Returns whether the step succeeds, and how often it is begun. Only the first attempt fails.
    fn attempts(wait_s: u32, obstacles: usize, mut failure: Option<Stop>) -> (bool, usize) {
        let retry = Retry {
            pause: Duration::ZERO,
            ..Retry::new(wait_s)
        };
        let mut obstacles = std::iter::repeat_n("slow link".to_owned(), obstacles);
        let mut count = 0;
        let begin = || {
            count += 1;
            failure.take().map_or(Ok(()), Err)
        };

        let result = retry.run(|| Ok(obstacles.next()), begin);
        assert!(wait_s == 0 || obstacles.next().is_none());
        (result.is_ok(), count)
    }

    #[test]
    fn passing_refusal_is_waited_out() {
        assert_eq!(attempts(600, 3, None), (true, 1));
        assert_eq!(attempts(600, 0, Some(Stop::new(NOT_KNOWN, ""))), (true, 2));
    }

    #[test]
    fn lasting_refusal_stops() {
        assert_eq!(attempts(0, 3, Some(Stop::new(NOT_KNOWN, ""))), (false, 1));
    }

    #[test]
    fn other_failures_are_never_repeated() {
        let mut has_run = Stop::new(NOT_KNOWN, "");
        has_run.0.command_code = Some(NOT_KNOWN);
        for failure in [has_run, Stop::new(HELD, ""), Stop::new(NOT_BACK, "")] {
            assert_eq!(attempts(600, 0, Some(failure)), (false, 1));
        }
    }
}
