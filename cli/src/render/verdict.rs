//! The text and the exit code of a verdict.

use facts::shell;
use proto::v1;
use views::convert::HasText;
use views::verdict::VerdictLayout;
use views::verdict::{Row, Section};

use crate::exit;
use crate::render::terminal;
use crate::render::terminal::{BAD, DOUBTFUL, GOOD, PLAIN, styled};

/// The width of the column with the names of the promises.
const NAME_COLUMN: usize = 10;
/// On a narrower terminal, the name of a promise stands above its lines.
const NARROW: usize = 50;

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

/// Formats a verdict, without its background notes.
pub(crate) fn render(verdict: &v1::Verdict, width: Option<usize>) -> String {
    render_verdict(verdict, false, width)
}

/// Formats a verdict, with its background notes and the evidence of all notes.
pub(crate) fn render_verbose(verdict: &v1::Verdict, width: Option<usize>) -> String {
    render_verdict(verdict, true, width)
}

fn render_verdict(verdict: &v1::Verdict, is_verbose: bool, width: Option<usize>) -> String {
    let mut text = render_headline(verdict, width);
    for section in verdict.sections() {
        text += &render_section(verdict, &section, is_verbose, width);
    }

    text += &terminal::render_list("  not checked", &verdict.not_checked, width);

    if is_verbose {
        text += &render_section(verdict, &verdict.details(), true, width);
    } else if verdict.answer() == v1::Answer::Warn {
        let meaning =
            "  WARN means: wait if you can. If it is urgent, go ahead and accept the risk above.";
        text += &terminal::wrap(meaning, 4, width);
    }

    text + &render_footer(verdict, is_verbose)
}

/// Formats the first line: `GO - safe to reboot pve-02`.
fn render_headline(verdict: &v1::Verdict, width: Option<usize>) -> String {
    let style = match verdict.answer() {
        v1::Answer::Go => GOOD,
        v1::Answer::Warn => DOUBTFUL,
        v1::Answer::NoGo | v1::Answer::Unknown | v1::Answer::Unspecified => BAD,
    };
    let line = format!(
        "{}{} - {}",
        terminal::status_prefix(style),
        verdict.answer().word(),
        verdict.headline
    );
    styled(style, &line, 2, width)
}

/// Formats the last line: how long the verdict is valid, and with `-v` how to report it.
fn render_footer(verdict: &v1::Verdict, is_verbose: bool) -> String {
    let mut parts = Vec::new();
    if allows_action(verdict) && verdict.valid_ms > 0 {
        parts.push(format!(
            "this answer is valid for {} s",
            verdict.valid_ms / 1_000
        ));
    }
    if is_verbose && verdict.id.is_some() {
        let command = shell!("quorate export {}", verdict.id());
        parts.push(format!("to report it: `{command}`"));
    }

    if parts.is_empty() {
        return String::new();
    }
    format!("  {}\n", parts.join("; "))
}

/// Formats a section. The name of its promise stands in a column on the left.
fn render_section(
    verdict: &v1::Verdict,
    section: &Section<'_>,
    is_verbose: bool,
    width: Option<usize>,
) -> String {
    let Some(name) = section.name else {
        return render_section_body(verdict, section, is_verbose, width);
    };
    if width.is_some_and(|width| width < NARROW) {
        let body = render_section_body(verdict, section, is_verbose, width);
        return format!("  {name}\n{body}");
    }

    let body_width = width.map(|width| width.saturating_sub(NAME_COLUMN));
    let body = render_section_body(verdict, section, is_verbose, body_width);

    let mut text = String::new();
    let mut label = format!("  {name}");
    for line in body.lines() {
        text += &format!("{label:NAME_COLUMN$}{line}\n");
        // Only the first line has the name.
        label.clear();
    }
    text
}

/// Formats the rows of a section, each with its details, evidence and remedy.
fn render_section_body(
    verdict: &v1::Verdict,
    section: &Section<'_>,
    is_verbose: bool,
    width: Option<usize>,
) -> String {
    let mut text = String::new();
    for row in &section.rows {
        text += &render_row(verdict.answer(), row, width);
        let Some(reason) = row.reason else {
            continue;
        };

        text += &terminal::render_below(&reason.text().body_lines(), width);
        if is_verbose || reason.answer() != v1::Answer::Go {
            text += &terminal::render_evidence(&reason.evidence, width);
        }
        if row.shows_remedy {
            text += &terminal::render_remedy(&reason.remedy, width);
        }
    }
    text
}

fn render_row(answer: v1::Answer, row: &Row<'_>, width: Option<usize>) -> String {
    let style = match row.answer {
        None | Some(v1::Answer::Go) => PLAIN,
        Some(v1::Answer::Warn) => DOUBTFUL,
        Some(_) => BAD,
    };
    let Some((first, others)) = row.lines.split_first() else {
        return styled(style, &format!("  {}", row.word()), 4, width);
    };

    // Below a GO, "ok" on each line would be noise.
    let is_plain = answer == v1::Answer::Go && row.answer == Some(v1::Answer::Go);
    let label = match is_plain {
        true => "  ".to_owned(),
        false => format!("  {}: ", row.word()),
    };

    let mut text = styled(style, &format!("{label}{first}"), 4, width);
    for line in others {
        let indent = label.len();
        text += &styled(style, &format!("{:indent$}{line}", ""), indent + 2, width);
    }
    text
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
              return    not checked: too little is known about the kernel and corosync files
                                     nothing is wrong with the network files, packages and disk space
              note: the clock is not synchronised on pve-01..03
              not checked: whether quorate-collector runs on pve-02
              this answer is valid for 30 s
        "#]].assert_eq(&plain(&render(&judged(HEALTHY), None)));
    }

    #[test]
    fn verbose_adds_the_background_notes() {
        expect![[r#"
            GO - safe to reboot pve-02
              quorum    2 of 3 votes remain, 2 needed
                        if another node fails meanwhile, quorum is lost
              network   no other node depends on pve-02
              guests    1 stays down until its node is back: VM 100 "guest100"
              return    not checked: too little is known about the kernel and corosync files
                                     nothing is wrong with the network files, packages and disk space
              note: the clock is not synchronised on pve-01..03
              not checked: whether quorate-collector runs on pve-02
              note: not checked
                whether quorate-collector runs on pve-02
                What to do: To have this checked, add to collector.toml: `[[dependency]]`, `service = "collector"`, and `on = "external"` (or `"guest ID"`, or a node's name).
              note: some guests have no recent backup
                no vzdump of 100 was seen in the last 8 days
                What to do: Add them to a backup job. Quorate does not see backups made by other tools.
              note: 1 stays down until its node is back
                VM 100 "guest100"
                seen on pve-02: VM 100 "guest100" (12 s ago)
                What to do: HA does not move them. To keep them running, first run `ha-manager crm-command node-maintenance enable NODE`.
              note: never checked
                firmware
                guests' block volumes, host features and custom options
                services that guests provide to other guests
              this answer is valid for 30 s
        "#]].assert_eq(&plain(&render_verbose(&judged(HEALTHY), None)));
    }

    #[test]
    fn broken_promise_comes_first() {
        expect![[r#"
            NO-GO - do not reboot pve-02
              guests    no-go: HA is moving vm:100 from pve-02 to pve-01
                          wait about a minute
                          the other nodes contradict pve-02
                          seen on pve-02: manager_status (0 s ago)
                          What to do:
                            1. `ha-manager status` shows when it is done.
                            2. If this lasts, check the agent and the clock of pve-02. If it
                               is broken or its key was stolen, run `quorate-collector node
                               revoke pve-02`.
                        no-go: HA was just asked to `migrate vm:100 pve-01` and has not
                          begun
                          wait 10 s
                          seen on pve-01: crm_commands: migrate vm:100 pve-01 (1 s ago)
                          What to do: Watch `ha-manager status`.
              quorum    ok: 2 of 3 votes remain, 2 needed
                            if another node fails meanwhile, quorum is lost
              network   ok: no other node depends on pve-02
              return    not checked: too little is known about the kernel and corosync files
                                     nothing is wrong with the network files, packages and
                                       disk space
              note: the clock is not synchronised on pve-01..03
              note: pve-02 contradicts the other nodes about HA
              not checked: whether quorate-collector runs on pve-02
        "#]]
        .assert_eq(&plain(&render(&judged(MIGRATING), Some(80))));
    }

    #[test]
    fn collector_that_cannot_judge_promises_nothing() {
        let request = Request::of_nodes([NodeName::new("pve-01").unwrap()], Action::Reboot);
        let why = "another collector claims this cluster".to_owned();
        let why = Unavailable::new(ReasonKind::AuthorityUnsettled, why, "Stop one.".to_owned());
        let verdict = Verdict::unknown(&request, why).into_message();
        expect![[r#"
            UNKNOWN - cannot tell if it is safe to reboot pve-01
              unknown: another collector claims this cluster
                What to do: Stop one.
              quorum    not checked
              network   not checked
              guests    not checked
              return    not checked
        "#]]
        .assert_eq(&plain(&render(&verdict, None)));
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        let verdict = judged(MIGRATING);
        for width in 20..100 {
            let text = plain(&render_verbose(&verdict, Some(width)));
            assert!(text.lines().all(|it| it.chars().count() <= width), "{text}");
        }
    }
}
