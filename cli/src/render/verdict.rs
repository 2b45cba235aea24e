//! The text and the exit code of a verdict.

use proto::v1;

use crate::exit;
use crate::render::terminal::{self, BAD, DOUBTFUL, GOOD};

/// Returns the exit code for a verdict. An unrecognised answer counts as UNKNOWN.
pub(crate) fn exit_code(verdict: &v1::Verdict) -> u8 {
    match verdict.answer() {
        v1::Answer::Go => 0,
        v1::Answer::Warn => 1,
        v1::Answer::NoGo => 2,
        v1::Answer::Unknown | v1::Answer::Unspecified => exit::UNKNOWN,
    }
}

/// Whether the answer is GO or WARN.
pub(crate) fn allows_action(verdict: &v1::Verdict) -> bool {
    matches!(verdict.answer(), v1::Answer::Go | v1::Answer::Warn)
}

/// Formats a verdict, with its first line in the colour of the answer.
pub(crate) fn render(verdict: &v1::Verdict, is_verbose: bool, width: Option<usize>) -> String {
    let style = match verdict.answer() {
        v1::Answer::Go => GOOD,
        v1::Answer::Warn => DOUBTFUL,
        v1::Answer::NoGo | v1::Answer::Unknown | v1::Answer::Unspecified => BAD,
    };

    let prefix = terminal::status_prefix(style);
    let width = width.map(|width| width - prefix.chars().count());
    let text = views::verdict::to_text(verdict, is_verbose, width);
    let (first, others) = text.split_once('\n').unwrap_or_default();
    format!("{style}{prefix}{first}{style:#}\n{others}")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::name::NodeName;
    use judge::check::{Action, ReasonKind, Request, Unavailable, Verdict};
    use views::convert::IntoMessage;

    use super::*;

    const HEALTHY: &str =
        include_str!("../../../crates/judge/testdata/verdicts/healthy-without-boot-facts.jsonl");
    const MIGRATING: &str = include_str!("../../../crates/judge/testdata/verdicts/migrating.jsonl");

    fn judged(saved: &str) -> v1::Verdict {
        judge::testing::recorded::basis(saved)
            .unwrap()
            .judge()
            .into_message()
    }

    fn plain(text: &str) -> String {
        anstream::adapter::strip_str(text).to_string()
    }

    #[test]
    fn go_has_one_line_for_each_promise() {
        expect![[r#"
            GO - safe to reboot pve-02
              quorum    2 of 3 votes remain, 2 needed
                        if another node fails meanwhile, quorum is lost
              network   no other node depends on pve-02
              guests    1 stays down until its node is back: VM 100 "guest100"
              return    not checked: too little is known about the kernel, changes since the boot and corosync files
              note  the clock is not synchronised on pve-01..03
              this answer is valid for 30 s
        "#]]
        .assert_eq(&plain(&render(&judged(HEALTHY), false, None)));
    }

    #[test]
    fn verbose_adds_the_background_notes() {
        expect![[r#"
            GO - safe to reboot pve-02
              quorum    2 of 3 votes remain, 2 needed
                        if another node fails meanwhile, quorum is lost
              network   no other node depends on pve-02
              guests    1 stays down until its node is back: VM 100 "guest100"
              return    not checked: too little is known about the kernel, changes since the boot and corosync files
              note  the clock is not synchronised on pve-01..03
              note  some guests have no recent backup
                    Add them to a backup job. Quorate does not see backups made by other tools.
              note  1 stays down until its node is back: VM 100 "guest100"
                    To keep them running, first run `ha-manager crm-command node-maintenance enable NODE`.
              note  not checked: whether quorate-collector depends on pve-02
              seen  pve-02: VM 100 "guest100" (12 s ago)
              this answer is valid for 30 s
        "#]].assert_eq(&plain(&render(&judged(HEALTHY), true, None)));
    }

    #[test]
    fn broken_promise_comes_first() {
        expect![[r#"
            NO-GO - do not reboot pve-02: a migration would break off
              why   HA is moving vm:100 to pve-01
              do    Wait until `ha-manager status` shows that it is done. The other nodes
                    contradict pve-02: if that lasts, check its agent.
        "#]]
        .assert_eq(&plain(&render(&judged(MIGRATING), false, Some(80))));
    }

    #[test]
    fn step_is_said_once_and_its_caution_is_kept() {
        let (none, step) = (("", ""), ("Check that cable.", ""));
        let (caution, careful) = (("", "Do not reboot."), (step.0, "Do not reboot."));
        let doubtful = (step.0, "It can also be the card.");
        for (steps, last) in [
            (vec![step, step], "do    As above.\n"),
            (vec![careful, step], "do    As above.\n"),
            (vec![step, careful], "do    As above. Do not reboot.\n"),
            (vec![doubtful, careful], "do    As above. Do not reboot.\n"),
            (vec![step, careful, careful], "do    As above.\n"),
            (vec![caution, caution], "do    As above.\n"),
            (vec![none, caution], "do    Do not reboot.\n"),
            (vec![none, step], "do    Check that cable.\n"),
            (vec![none, none], "HA is moving vm:100 to pve-01\n"),
        ] {
            let mut verdict = judged(MIGRATING);
            let block = views::verdict::blocks(&verdict).next().unwrap().clone();
            verdict.reasons.clear();
            for (step, caution) in steps {
                verdict.reasons.push(v1::Reason {
                    step: step.to_owned(),
                    caution: caution.to_owned(),
                    ..block.clone()
                });
            }
            let text = plain(&render(&verdict, false, None));
            assert!(text.ends_with(last), "{text}");
        }
    }

    #[test]
    fn collector_that_cannot_judge_promises_nothing() {
        let request = Request::of_nodes([NodeName::new("pve-01").unwrap()], Action::Reboot);
        let why = "another collector claims this cluster".to_owned();
        let why = Unavailable::new(ReasonKind::AuthorityUnsettled, why, "Stop one.".to_owned());
        let verdict = Verdict::unknown(&request, why).into_message();
        expect![[r#"
            UNKNOWN - cannot tell if it is safe to reboot pve-01: another collector claims this cluster
              do    Stop one.
        "#]]
        .assert_eq(&plain(&render(&verdict, false, None)));
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        let verdict = judged(MIGRATING);
        for width in 20..100 {
            let text = plain(&render(&verdict, true, Some(width)));
            assert!(text.lines().all(|it| it.chars().count() <= width), "{text}");
        }
    }
}
