//! Is a reboot of this node to be blocked? Only while it is certain that it should not be: in every doubt it is not.

use std::time::{Duration, Instant};

use facts::text::is_unprintable;
use model::gate::ReasonKind;
use proto::v1;

/// A verdict is acted on for so long at most, whatever it says of itself.
const VALID: Duration = Duration::from_secs(30);
/// Of the sentence that says why: `systemd-inhibit --list` and the shell show it in one line.
const MAX_WHY_CHARS: usize = 160;
const WAY_ROUND: &str = "to reboot anyway: systemctl reboot -i";
/// Where the votes are unknown, nobody knows that it would be wrong.
const VOTES_UNKNOWN: [ReasonKind; 2] = [ReasonKind::VotesUnknown, ReasonKind::VotesUnconfirmed];

/// The last verdict of the collector that decides.
#[derive(Debug, Clone)]
pub(super) struct LastVerdict {
    pub(super) verdict: v1::Verdict,
    /// Whether somebody holds the lease for this node: then it may go.
    pub(super) has_lease: bool,
    pub(super) at: Instant,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum GuardDecision {
    /// With the words that whoever is stopped reads.
    Hold(String),
    /// With a sentence for whoever asks why not.
    LetGo(String),
}

/// `said`: or why nothing is known.
pub(super) fn decide(said: Result<&LastVerdict, &str>, now: Instant) -> GuardDecision {
    let let_go = |why: &str| GuardDecision::LetGo(why.to_owned());
    let said = match said {
        Ok(said) => said,
        Err(why) => {
            return GuardDecision::LetGo(format!(
                "the collector that decides does not answer: {why}"
            ));
        }
    };
    let valid = Duration::from_millis(u64::from(said.verdict.valid_ms)).min(VALID);
    if now.saturating_duration_since(said.at) >= valid {
        return let_go("the last verdict is too old");
    }
    if said.has_lease {
        return let_go("this node is in maintenance");
    }
    match said.verdict.answer() {
        v1::Answer::NoGo => {}
        v1::Answer::Go => return let_go("a reboot would be GO"),
        v1::Answer::Warn => return let_go("a reboot would be WARN"),
        v1::Answer::Unknown | v1::Answer::Unspecified => {
            return let_go("a reboot would be UNKNOWN");
        }
    }
    let reasons = &said.verdict.reasons;
    let is_doubtful = |reason: &v1::Reason| VOTES_UNKNOWN.iter().any(|kind| reason.is(*kind));
    if reasons.iter().any(is_doubtful) {
        return let_go("the votes are unknown");
    }
    let blocks = |reason: &&v1::Reason| reason.weight() == v1::Weight::Blocker;
    match reasons.iter().find(blocks) {
        Some(first) => GuardDecision::Hold(format!(
            "{}; {WAY_ROUND}",
            shortened(&first.text().attributed())
        )),
        // A NO-GO that does not say why is none that somebody could be stopped with.
        None => let_go("the verdict does not say why"),
    }
}

/// What a collector said, as a screen may show it.
fn shortened(sentence: &str) -> String {
    let sentence = sentence.replace(is_unprintable, " ");
    if sentence.chars().count() <= MAX_WHY_CHARS {
        return sentence;
    }
    let mut short: String = sentence.chars().take(MAX_WHY_CHARS).collect();
    short.push('…');
    short
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn said(answer: v1::Answer, kinds: &[(&str, v1::Weight)]) -> LastVerdict {
        let reason = |(kind, weight): &(&str, v1::Weight)| v1::Reason {
            kind: (*kind).to_owned(),
            headline: format!("this is {kind}"),
            weight: (*weight).into(),
            ..v1::Reason::default()
        };
        LastVerdict {
            verdict: v1::Verdict {
                answer: answer.into(),
                reasons: kinds.iter().map(reason).collect(),
                valid_ms: 30_000,
                ..v1::Verdict::default()
            },
            has_lease: false,
            at: Instant::now(),
        }
    }

    #[track_caller]
    fn check_lets_go(said: &LastVerdict, age_s: u64, expect: &Expect) {
        match decide(Ok(said), said.at + Duration::from_secs(age_s)) {
            GuardDecision::LetGo(why) => expect.assert_eq(&why),
            GuardDecision::Hold(why) => panic!("it holds: {why}"),
        }
    }

    #[track_caller]
    fn why_held(said: &LastVerdict, age_s: u64) -> String {
        match decide(Ok(said), said.at + Duration::from_secs(age_s)) {
            GuardDecision::Hold(why) => why,
            GuardDecision::LetGo(why) => panic!("it lets go: {why}"),
        }
    }

    const DOWN: (&str, v1::Weight) = ("node-down", v1::Weight::Blocker);

    #[test]
    fn it_holds_while_a_young_verdict_says_no_go_and_why() {
        let note = ("guests-stop", v1::Weight::Note);
        let no_go = said(v1::Answer::NoGo, &[note, DOWN]);
        expect!["this is node-down; to reboot anyway: systemctl reboot -i"]
            .assert_eq(&why_held(&no_go, 29));
    }

    #[test]
    fn in_every_doubt_it_lets_go() {
        let no_go = said(v1::Answer::NoGo, &[DOWN]);
        check_lets_go(&no_go, 30, &expect!["the last verdict is too old"]);
        let mut short = no_go.clone();
        short.verdict.valid_ms = 5_000;
        check_lets_go(&short, 5, &expect!["the last verdict is too old"]);
        let mut leased = no_go.clone();
        leased.has_lease = true;
        check_lets_go(&leased, 0, &expect!["this node is in maintenance"]);
        let go = said(v1::Answer::Go, &[]);
        check_lets_go(&go, 0, &expect!["a reboot would be GO"]);
        let warn = said(v1::Answer::Warn, &[]);
        check_lets_go(&warn, 0, &expect!["a reboot would be WARN"]);
        check_lets_go(
            &said(v1::Answer::Unknown, &[]),
            0,
            &expect!["a reboot would be UNKNOWN"],
        );
        check_lets_go(
            &said(v1::Answer::Unspecified, &[]),
            0,
            &expect!["a reboot would be UNKNOWN"],
        );
        let doubtful = |kind| said(v1::Answer::NoGo, &[DOWN, (kind, v1::Weight::Missing)]);
        check_lets_go(
            &doubtful("votes-unknown"),
            0,
            &expect!["the votes are unknown"],
        );
        check_lets_go(
            &doubtful("votes-unconfirmed"),
            0,
            &expect!["the votes are unknown"],
        );
        let mute = said(v1::Answer::NoGo, &[]);
        check_lets_go(&mute, 0, &expect!["the verdict does not say why"]);
        let gone = decide(Err("refused"), Instant::now());
        assert!(matches!(gone, GuardDecision::LetGo(why) if why.contains("refused")));
    }

    #[test]
    fn a_reason_that_would_turn_the_screen_around_is_blanked() {
        let mut hostile = said(v1::Answer::NoGo, &[DOWN]);
        hostile.verdict.reasons[0].headline = "sw-1\u{202e}\u{1b}is down".to_owned();
        assert_eq!(why_held(&hostile, 0), format!("sw-1  is down; {WAY_ROUND}"));
    }

    #[test]
    fn a_long_reason_is_shortened() {
        let mut long = said(v1::Answer::NoGo, &[DOWN]);
        long.verdict.reasons[0].headline = "ä".repeat(500);
        let why = why_held(&long, 0);
        assert!(why.chars().count() < 210, "{why}");
        assert!(why.ends_with(WAY_ROUND), "{why}");
    }
}
