//! Turns the counts of one card into its [`Answers`]. All times are rounds of five seconds.

use std::collections::VecDeque;

use facts::network::guest_ports::Answers;

use super::counter::Counts;

/// For how long an answer is reported.
const RECENT_ROUNDS: u64 = 24;
/// A steady talker is answered in this many recent rounds.
const STEADY_ROUNDS: usize = 3;
/// It also asks in vain in at most a quarter of these last rounds with any talk. A guest that keeps
/// trying a retired server says nothing about its network.
const REMEMBERED_ROUNDS: usize = 120;
/// Answers are missing after this many rounds of asking, with no longer pauses than these. TCP, which
/// repeats itself to every client that has left, backs off sooner.
const UNANSWERED_ROUNDS: u32 = 5;
const MAX_PAUSE_ROUNDS: u64 = 2;
/// Fewer frames can be the end of a conversation.
const MIN_FRAMES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct History {
    /// The last rounds with an answer, the newest first.
    answered_in: VecDeque<u64>,
    /// Whether each round with any talk had an answer, the newest first.
    outcomes: VecDeque<bool>,
    /// By how many the questions outnumbered the answers in the last two rounds that had any.
    left_open: [u32; 2],
    has_had_contact: bool,
    wait: Option<Wait>,
}

/// The time since the first question that is still unanswered.
#[derive(Debug, Default)]
struct Wait {
    first_round: u64,
    last_round: u64,
    rounds: u32,
    questions: u32,
    /// The lookups since the last reply.
    lookups: u32,
    was_steady: bool,
    is_confirmed: bool,
}

impl History {
    pub(super) fn record(
        &mut self,
        round: u64,
        mut counts: Counts,
        has_firewall: impl FnOnce() -> bool,
    ) {
        // A reply settles the check of a neighbour, but does not show that anything else passes.
        counts.questions = counts.questions.saturating_sub(counts.replies);

        self.has_had_contact |= counts.answers > 0 || counts.replies > 0;
        if counts.answers > 0 {
            self.wait = None;
            let [_, before] = self.left_open;
            self.left_open = [before, counts.questions.saturating_sub(counts.answers)];
            self.answered_in.push_front(round);
            self.answered_in.truncate(STEADY_ROUNDS);
            return self.add_outcome(true);
        }

        self.wait.take_if(|wait| {
            let has_paused = !wait.is_confirmed && round - wait.last_round > MAX_PAUSE_ROUNDS;
            has_paused || (wait.questions == 0 && counts.replies > 0)
        });
        if counts.questions == 0 && (counts.lookups == 0 || counts.replies > 0) {
            return;
        }

        let mut wait = self.wait.take().unwrap_or_else(|| Wait {
            first_round: round,
            was_steady: self.is_steady(round),
            ..Wait::default()
        });
        wait.add(round, counts);
        if !wait.was_steady && counts.questions > 0 {
            self.add_outcome(false);
        }

        // A cut that comes as the guest checks its neighbour leaves it only seconds for questions,
        // and those can fall into the rounds of its last answers.
        let mut questions = wait.questions;
        if self.answered_in.front().map(|last| last + 1) == Some(wait.first_round) {
            questions = self
                .left_open
                .into_iter()
                .fold(questions, u32::saturating_add);
        }

        // Many guests look for some machine that is off, so lookups alone rarely count.
        let is_in_vain = questions >= MIN_FRAMES || !self.has_had_contact;
        if !wait.is_confirmed && wait.rounds >= UNANSWERED_ROUNDS && is_in_vain {
            // The guest's own firewall may drop anything but lookups.
            wait.is_confirmed = wait.lookups >= MIN_FRAMES || !has_firewall();
        }
        self.wait = Some(wait);
    }

    fn add_outcome(&mut self, is_answered: bool) {
        self.outcomes.push_front(is_answered);
        self.outcomes.truncate(REMEMBERED_ROUNDS);
    }

    fn is_steady(&self, round: u64) -> bool {
        let oldest = self.answered_in.get(STEADY_ROUNDS - 1);
        let in_vain = self.outcomes.iter().filter(|is_answered| !**is_answered);
        oldest.is_some_and(|oldest| round - oldest <= RECENT_ROUNDS)
            && 4 * in_vain.count() <= self.outcomes.len()
    }

    /// Returns the round since which answers are missing, if they are.
    pub(super) fn unanswered_since(&self) -> Option<u64> {
        let wait = self.wait.as_ref().filter(|wait| wait.is_confirmed)?;
        Some(wait.first_round)
    }

    /// Answers up to `doubted_round` do not count, because the network may have changed then.
    pub(super) fn answers(&self, round: u64, doubted_round: u64) -> Answers {
        if let Some(wait) = self.wait.as_ref().filter(|wait| wait.is_confirmed) {
            return match round - wait.last_round {
                ..MAX_PAUSE_ROUNDS => Answers::Missing,
                _ => Answers::GivenUp,
            };
        }

        let last = self.answered_in.front();
        if last.is_none_or(|last| *last <= doubted_round || round - last > RECENT_ROUNDS) {
            Answers::Idle
        } else if self.is_steady(round) {
            Answers::Steady
        } else {
            Answers::Occasional
        }
    }
}

impl Wait {
    fn add(&mut self, round: u64, counts: Counts) {
        self.last_round = round;
        self.rounds += 1;
        self.questions = self.questions.saturating_add(counts.questions);
        self.lookups = match counts.replies {
            0 => self.lookups.saturating_add(counts.lookups),
            _ => 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Answers::{GivenUp, Idle, Missing, Occasional, Steady};

    /// Plays a round for each letter: `a` is answered, `A` only at first, `q` asks in vain, `Q` does
    /// so with a working lookup, `l` looks up in vain, and `r` with a reply. `c` is answered, except
    /// for its checks of a known neighbour, and `k` only checks one that replies.
    fn play(rounds: &str, has_firewall: bool) -> Answers {
        let mut history = History::default();
        for (round, letter) in (1..).zip(rounds.chars()) {
            let count = |letters: &str| 2 * u32::from(letters.contains(letter));
            let counts = Counts {
                questions: count("aqk") + 2 * count("Qc") + 3 * count("A"),
                answers: count("aAc"),
                lookups: count("Qlrck"),
                replies: count("Qrk"),
            };
            history.record(round, counts, || has_firewall);
        }
        history.answers(rounds.len() as u64, 0)
    }

    #[test]
    fn tells_cut_off_guests_from_quiet_ones() {
        for (guest, rounds, expected) in [
            ("idle", "............", Idle),
            ("talking", "aaa", Steady),
            ("paused", "aaa.........................", Idle),
            ("booting", "...lllr.a", Occasional),
            ("only sending", "r.....r.....r.....r.....r", Idle),
            (
                "looking for a machine that is off",
                "aaallllllllllll",
                Steady,
            ),
            ("left by its client", "aaaqqq..q....q", Steady),
            ("trying a retired server", "qqqqqqqqaaaa", Occasional),
            ("cut off", "aaaqqlll", Missing),
            ("cut off as it checks its router", "aaAlllll", Missing),
            ("losing only the replies to ARP", "aacclllll", Missing),
            ("checking its router", "akkkkkkkk", Occasional),
            ("uploading, and looking later", "AAA.llllllll", Steady),
            ("asking every ten seconds", "aaaq.q.q.q.q", Missing),
            ("filtered, except for ARP", "aaaqQqqQ", Missing),
            ("started without a network", "lllll", Missing),
            (
                "cut off, then idle",
                "aaaqqqqq.............................",
                GivenUp,
            ),
            ("repaired", "aaaqqlllllllllllllllllllllllllaaa", Steady),
            ("only sending, and repaired", "lllllr", Idle),
        ] {
            assert_eq!(play(rounds, false), expected, "{guest}");
        }
    }

    #[test]
    fn own_firewall_excuses_all_but_lookups() {
        assert_eq!(play("aaaqqQqqqqQqqq", true), Steady);
        assert_eq!(play("aaaqqqqll", true), Missing);
    }
}
