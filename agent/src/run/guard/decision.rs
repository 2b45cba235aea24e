//! Decides whether to block a reboot of this node. When in doubt, the reboot is allowed.

use std::time::{Duration, Instant};

use facts::text::is_unprintable;
use model::gate::ReasonKind;
use proto::v1;

/// Maximum age of a collector's verdict that can still block a reboot, even if the verdict claims a
/// longer validity.
const VALID: Duration = Duration::from_secs(30);
/// Maximum length of the reason, which `systemd-inhibit --list` and the shell show on one line.
const MAX_WHY_CHARS: usize = 160;
const OVERRIDE_HINT: &str = "to reboot anyway: systemctl reboot -i";
/// The reasons that only say that the cluster's votes are unknown. They do not show that a reboot
/// is harmful.
const VOTES_UNKNOWN: [ReasonKind; 2] = [ReasonKind::VotesUnknown, ReasonKind::VotesUnconfirmed];

/// The collector's latest answer to whether this node is safe to reboot.
#[derive(Debug, Clone)]
pub(super) struct LastVerdict {
    pub(super) verdict: v1::Verdict,
    /// Whether someone has put this node into maintenance, which allows a reboot.
    pub(super) has_lease: bool,
    pub(super) at: Instant,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum GuardDecision {
    /// Block reboots. Holds the message shown to whoever tries to reboot.
    Hold(String),
    /// Allow reboots. Holds the reason why they are allowed.
    LetGo(String),
}

/// Decides whether to block reboots. `last` is the collector's latest verdict, or the reason why
/// there is none.
pub(super) fn decide(last: Result<&LastVerdict, &str>, now: Instant) -> GuardDecision {
    let release = |why: &str| GuardDecision::LetGo(why.to_owned());
    let last = match last {
        Ok(last) => last,
        Err(why) => {
            return GuardDecision::LetGo(format!(
                "the collector that decides does not answer: {why}"
            ));
        }
    };
    let valid = Duration::from_millis(u64::from(last.verdict.valid_ms)).min(VALID);
    if now.saturating_duration_since(last.at) >= valid {
        return release("the last verdict is too old");
    }
    if last.has_lease {
        return release("this node is in maintenance");
    }
    match last.verdict.answer() {
        v1::Answer::NoGo => {}
        v1::Answer::Go => return release("a reboot would be GO"),
        v1::Answer::Warn => return release("a reboot would be WARN"),
        v1::Answer::Unknown | v1::Answer::Unspecified => {
            return release("a reboot would be UNKNOWN");
        }
    }
    let reasons = &last.verdict.reasons;
    let is_doubtful = |reason: &v1::Reason| VOTES_UNKNOWN.iter().any(|kind| reason.is(*kind));
    if reasons.iter().any(is_doubtful) {
        return release("the votes are unknown");
    }
    let blocks = |reason: &&v1::Reason| reason.weight() == v1::Weight::Blocker;
    match reasons.iter().find(blocks) {
        Some(first) => GuardDecision::Hold(format!(
            "{}; {OVERRIDE_HINT}",
            shortened(&first.text().attributed())
        )),
        // Do not block anyone without a reason to show.
        None => release("the verdict does not say why"),
    }
}

/// Sanitises and shortens a collector's text for display.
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

    fn last_verdict(answer: v1::Answer, kinds: &[(&str, v1::Weight)]) -> LastVerdict {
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
    fn check_lets_go(last: &LastVerdict, age_s: u64, expect: &Expect) {
        match decide(Ok(last), last.at + Duration::from_secs(age_s)) {
            GuardDecision::LetGo(why) => expect.assert_eq(&why),
            GuardDecision::Hold(why) => panic!("it holds: {why}"),
        }
    }

    #[track_caller]
    fn why_held(last: &LastVerdict, age_s: u64) -> String {
        match decide(Ok(last), last.at + Duration::from_secs(age_s)) {
            GuardDecision::Hold(why) => why,
            GuardDecision::LetGo(why) => panic!("it lets go: {why}"),
        }
    }

    const DOWN: (&str, v1::Weight) = ("node-down", v1::Weight::Blocker);

    #[test]
    fn recent_no_go_verdict_blocks_reboot_and_shows_its_reason() {
        let note = ("guests-stop", v1::Weight::Note);
        let no_go = last_verdict(v1::Answer::NoGo, &[note, DOWN]);
        expect!["this is node-down; to reboot anyway: systemctl reboot -i"]
            .assert_eq(&why_held(&no_go, 29));
    }

    #[test]
    fn reboot_is_allowed_when_the_verdict_is_uncertain() {
        let no_go = last_verdict(v1::Answer::NoGo, &[DOWN]);
        check_lets_go(&no_go, 30, &expect!["the last verdict is too old"]);
        let mut short = no_go.clone();
        short.verdict.valid_ms = 5_000;
        check_lets_go(&short, 5, &expect!["the last verdict is too old"]);
        let mut leased = no_go.clone();
        leased.has_lease = true;
        check_lets_go(&leased, 0, &expect!["this node is in maintenance"]);
        let go = last_verdict(v1::Answer::Go, &[]);
        check_lets_go(&go, 0, &expect!["a reboot would be GO"]);
        let warn = last_verdict(v1::Answer::Warn, &[]);
        check_lets_go(&warn, 0, &expect!["a reboot would be WARN"]);
        check_lets_go(
            &last_verdict(v1::Answer::Unknown, &[]),
            0,
            &expect!["a reboot would be UNKNOWN"],
        );
        check_lets_go(
            &last_verdict(v1::Answer::Unspecified, &[]),
            0,
            &expect!["a reboot would be UNKNOWN"],
        );
        let doubtful = |kind| last_verdict(v1::Answer::NoGo, &[DOWN, (kind, v1::Weight::Missing)]);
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
        let mute = last_verdict(v1::Answer::NoGo, &[]);
        check_lets_go(&mute, 0, &expect!["the verdict does not say why"]);
        let gone = decide(Err("refused"), Instant::now());
        assert!(matches!(gone, GuardDecision::LetGo(why) if why.contains("refused")));
    }

    #[test]
    fn control_characters_in_reason_are_blanked() {
        let mut hostile = last_verdict(v1::Answer::NoGo, &[DOWN]);
        hostile.verdict.reasons[0].headline = "sw-1\u{202e}\u{1b}is down".to_owned();
        assert_eq!(
            why_held(&hostile, 0),
            format!("sw-1  is down; {OVERRIDE_HINT}")
        );
    }

    #[test]
    fn long_reason_is_shortened() {
        let mut long = last_verdict(v1::Answer::NoGo, &[DOWN]);
        long.verdict.reasons[0].headline = "ä".repeat(500);
        let why = why_held(&long, 0);
        assert!(why.chars().count() < 210, "{why}");
        assert!(why.ends_with(OVERRIDE_HINT), "{why}");
    }
}
