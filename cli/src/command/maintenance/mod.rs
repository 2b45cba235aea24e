//! `quorate maintenance`: begins, ends and lists maintenances.

pub(crate) mod run;

use std::fmt::Write as _;
use std::process::ExitCode;

use clap::Subcommand;
use facts::shell;
use jiff::SignedDuration;
use judge::request::kind::ReasonKind;
use judge::scene::thing::Kind;
use proto::v1::{self, ThingKind};
use views::convert::VerdictExt;

use super::action::ActionArg;
use super::targets;
use crate::client::{ChecksClient, Client, ClientArgs, ClientError, ClusterArg};
use crate::render::answer::OutputArgs;
use crate::render::terminal::{BAD, DOUBTFUL, GOOD, PLAIN};
use crate::render::{answer, terminal, verdict};
use crate::{exit, outcome};

/// The kinds of targets that can be in maintenance.
const KINDS: [ThingKind; 2] = [ThingKind::Node, ThingKind::Switch];

/// Reserve a node or switch for work; alone, show who works on what
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate maintenance begin pve-03 --reason 'new kernel' && ssh pve-03 reboot
  quorate maintenance run pve-03 -- ssh pve-03 reboot
  quorate maintenance
  quorate maintenance end pve-03
  quorate maintenance begin sw-b --reason 'new firmware' --for 30m

During a maintenance `check` and `begin` say NO-GO to everybody else.
Its owner can end it. Otherwise it ends by itself:
  reboot, shutdown   when the node has rebooted and is healthy for 30 s
  upgrade, network   the same; without a reboot only `end` ends it
  switch             when it was down, and its ports are back for 60 s

Exit codes of begin (like Nagios plugins); after the verdict it says if the node is reserved:
   0  GO: reserved
   1  WARN: reserved, but read the warnings
   2  NO-GO: not reserved, except with --override
   3  UNKNOWN: not reserved, except with --override; or no answer
Exit codes of end, and of the list:
   0  DONE, or listed
   2  REFUSED
   3  UNKNOWN: no collector answers, or there is no such node or switch
Wrong usage exits 64.")]
#[command(mut_arg("json", |arg| arg.global(true)))]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<MaintenanceCommand>,
    #[command(flatten)]
    cluster: ClusterArg,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Subcommand)]
enum MaintenanceCommand {
    /// Check, and reserve the node if it is safe; moves and reboots nothing
    Begin(BeginArgs),
    Run(run::Args),
    /// End your maintenance; refused until the node is back and healthy
    End(EndArgs),
}

#[derive(Debug, clap::Args)]
struct EndArgs {
    /// The node or switch that is in maintenance
    #[arg(value_name = "THING")]
    target: String,
    /// End it although the node was not rebooted
    #[arg(long)]
    not_rebooted: bool,
    /// End it now, also somebody else's; your name and reason are logged
    #[arg(long, requires = "reason", conflicts_with = "not_rebooted")]
    force: bool,
    /// Why you end it by force
    #[arg(long, requires = "force")]
    reason: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(group = exit::zero_means_go())]
struct BeginArgs {
    /// The nodes, or one switch
    #[arg(value_name = "THING", required = true)]
    targets: Vec<String>,
    /// The reason, shown to your colleagues
    #[arg(long)]
    reason: String,
    /// The planned duration; after it an alert goes out, and the maintenance stays open
    #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = parse_duration_s)]
    planned_s: u32,
    /// What you want to do with the nodes
    #[arg(long, value_enum, default_value_t = ActionArg::Reboot)]
    action: ActionArg,
    /// Begin despite NO-GO or UNKNOWN: type the names again, with commas between them
    #[arg(long = "override", value_name = "NODE")]
    overrides: Option<String>,
}

/// Parses a duration such as `2h`, `90m` or `1h 30m` into seconds.
pub(crate) fn parse_duration_s(text: &str) -> Result<u32, String> {
    let time: SignedDuration = text
        .parse()
        .map_err(|_| "a time is a number with its unit, as in 90s, 45m, 2h".to_owned())?;
    let seconds = u32::try_from(time.as_secs()).unwrap_or_default();
    match seconds {
        0 => Err("the minimum is 1 second".to_owned()),
        1..=judge::maintenance::record::MAX_PLANNED_S => Ok(seconds),
        _ => Err("the maximum is 1 week".to_owned()),
    }
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let is_json = args.output.json;
    let Some(what) = &args.what else {
        return answer::print(list_maintenances(args), is_json);
    };
    match what {
        MaintenanceCommand::Run(run) => run::run(run),
        MaintenanceCommand::Begin(begin) => {
            answer::print_verdict_or_error(begin_maintenance(args, begin), is_json)
        }
        MaintenanceCommand::End(end) => {
            answer::print_verdict_or_error(end_maintenance(args, end), is_json)
        }
    }
}

/// Asks for a maintenance, and returns the exit code and the output.
fn begin_maintenance(args: &Args, begin: &BeginArgs) -> Result<(u8, String), ClientError> {
    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
    let response = client.begin_maintenance(build_begin_request(&client, begin)?)?;

    let text = args.output.format(&response, || {
        render_begin(&response, begin.action, terminal::width())
    });
    Ok((begin_exit_code(&response), text))
}

/// Ends a maintenance, by force if there is a reason. Returns the exit code and the output.
fn end_maintenance(args: &Args, end: &EndArgs) -> Result<(u8, String), ClientError> {
    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
    let named = targets::check_request(&client, std::slice::from_ref(&end.target), &KINDS)?;
    // One of the two is empty.
    let (node, switch) = (named.nodes.concat(), named.switches.concat());
    let cluster = named.cluster;

    let response = if let Some(reason) = end.reason.clone() {
        let request = v1::BreakRequest {
            cluster,
            node,
            switch,
            reason,
        };
        client.call(ChecksClient::r#break, &request)?
    } else {
        let request = v1::EndRequest {
            cluster,
            node,
            switch,
            not_rebooted: end.not_rebooted,
        };
        client.call(ChecksClient::end, &request)?
    };

    let (code, mut text) = outcome::code_and_text(response.outcome.as_ref());
    text += &outcome::render_ending(&response);
    Ok((code, args.output.format(&response, || text)))
}

fn build_begin_request(
    client: &Client,
    begin: &BeginArgs,
) -> Result<v1::BeginRequest, ClientError> {
    let mut check = targets::check_request(client, &begin.targets, &KINDS)?;
    check.action = begin.action.to_proto();

    let mut typed_again = Vec::new();
    for name in begin.overrides.iter().flat_map(|names| names.split(',')) {
        typed_again.push(Kind::Switch.strip(Kind::Node.strip(name)));
    }

    Ok(v1::BeginRequest {
        check: Some(check),
        reason: begin.reason.clone(),
        planned_s: begin.planned_s,
        r#override: typed_again.join(","),
        ..v1::BeginRequest::default()
    })
}

/// Returns the exit code of `maintenance begin`. It follows the verdict, except that GO or WARN
/// without a granted maintenance becomes UNKNOWN.
fn begin_exit_code(response: &v1::MaintenanceResponse) -> u8 {
    match &response.verdict {
        Some(verdict) if response.is_done() || verdict.answer() == v1::Answer::NoGo => {
            verdict::exit_code(verdict)
        }
        _ => exit::UNKNOWN,
    }
}

/// Formats the response to `maintenance begin`: the verdict, whether the targets are reserved, and
/// the next steps.
fn render_begin(
    response: &v1::MaintenanceResponse,
    action: ActionArg,
    width: Option<usize>,
) -> String {
    // Do not show how long the verdict is valid: the maintenance lasts longer than that.
    let verdict = v1::Verdict {
        valid_ms: 0,
        ..response.verdict.clone().unwrap_or_default()
    };

    let mut text = verdict::render(&verdict, false, width) + "\n";
    text += &outcome::render(&response.outcome.clone().unwrap_or_default(), width);
    if let Some(maintenance) = response.maintenance.as_ref().filter(|_| response.is_done()) {
        text += &terminal::wrap_all(&next_steps(maintenance, action, &verdict), 5, width);
    }
    text
}

/// Returns the instructions printed after `maintenance begin`: what to do next, and how the
/// maintenance ends.
fn next_steps(
    maintenance: &v1::Maintenance,
    action: ActionArg,
    verdict: &v1::Verdict,
) -> Vec<String> {
    let mut lines = Vec::new();
    if verdict::allows_action(verdict) {
        lines.push("Until you finish, all other maintenance gets NO-GO.".to_owned());
        lines.push("Now do these steps yourself:".to_owned());

        let stops_ceph = verdict.has_reason(ReasonKind::CephOk);
        for (number, step) in (1..).zip(work_steps(maintenance, action, stops_ceph)) {
            lines.push(format!("  {number}. {step}"));
        }
    } else {
        lines.push("If you go on, you risk an outage.".to_owned());
    }

    let node = maintenance.nodes.first();
    let target = node.map_or(maintenance.switch(), String::as_str);
    let end = shell!("quorate maintenance end {} --not-rebooted", target);
    let settles_s = maintenance.settles_ms / 1_000;
    let planned = terminal::age(u64::from(maintenance.planned_s) * 1_000);
    lines.extend([
        format!("The maintenance ends by itself after the reboot, once all is healthy for {settles_s} s."),
        format!("If you need more than {planned}, the maintenance stays, and Quorate sends a warning."),
        format!("To end it without a reboot: `{end}`"),
    ]);
    lines
}

/// Lists the operator's steps for the action, with their commands. `stops_ceph` adds setting and
/// unsetting `noout`.
fn work_steps(maintenance: &v1::Maintenance, action: ActionArg, stops_ceph: bool) -> Vec<String> {
    const CHECK_AGAIN: &str = "Check again right before you start";

    let node = match maintenance.nodes.as_slice() {
        [] => {
            let check = shell!("quorate check {}", maintenance.switch());
            return vec![
                format!("{CHECK_AGAIN}: `{check}`"),
                "Work on the switch.".to_owned(),
            ];
        }
        [node] => node,
        _ => "NODE",
    };
    let (verb, option) = match action {
        ActionArg::Reboot => ("Reboot", ""),
        ActionArg::Shutdown => ("Shut down", "--action shutdown"),
        ActionArg::Upgrade => ("Upgrade", "--action upgrade"),
        ActionArg::Network => ("Change the network of", "--action network"),
    };
    let check = shell!("quorate check")
        .args(&maintenance.nodes)
        .words(option);
    let enable = shell!("ha-manager crm-command node-maintenance enable {}", node);
    let disable = shell!("ha-manager crm-command node-maintenance disable {}", node);

    let mut steps = vec![format!(
        "Migrate the guests that must keep running. With HA: `{enable}`"
    )];
    if stops_ceph {
        steps.push("Keep Ceph from moving data meanwhile: `ceph osd set noout`".into());
    }
    steps.push(format!("{CHECK_AGAIN}: `{check}`"));
    steps.push(format!("{verb} {}.", maintenance.target()));
    if stops_ceph {
        steps.push("When the OSDs are up again, or if you cancel: `ceph osd unset noout`".into());
    }
    steps.push(format!("With HA, afterwards: `{disable}`"));
    steps
}

fn list_maintenances(args: &Args) -> Result<String, ClientError> {
    let list = Client::for_cluster(&args.client_args, &args.cluster.name)?.list_maintenances()?;
    if args.output.json {
        return Ok(answer::to_line(&list));
    }

    let width = terminal::width();
    let mut text = String::new();
    if !list.maintenances.iter().any(v1::Maintenance::is_held) {
        text.push_str("nothing is in maintenance\n");
    }
    for shutdown in &list.unplanned_shutdowns {
        text += &terminal::styled(DOUBTFUL, &shutdown.sentence, 2, width);
    }

    let (held, past): (Vec<_>, Vec<_>) = list
        .maintenances
        .iter()
        .partition(|maintenance| maintenance.is_held());
    for maintenance in held {
        text += &render_maintenance(maintenance, width);
    }
    if !past.is_empty() {
        text.push_str("\nPast maintenance:\n");
    }
    for maintenance in past {
        text += &render_maintenance(maintenance, width);
    }
    Ok(text)
}

/// Formats a maintenance with its state and the health conditions that are not met yet.
fn render_maintenance(maintenance: &v1::Maintenance, width: Option<usize>) -> String {
    let (style, overdue) = match maintenance.state() {
        v1::MaintenanceState::Withdrawn => (BAD, ""),
        _ if maintenance.is_overdue && maintenance.is_held() => (DOUBTFUL, ", overdue"),
        _ if maintenance.is_held() => (GOOD, ""),
        _ => (PLAIN, ""),
    };

    let mut text = terminal::styled(
        style,
        &format!("{}{overdue}", maintenance.sentence),
        4,
        width,
    );
    let progress = format!("  {}.", terminal::escape(&maintenance.progress()));
    text.push_str(&terminal::wrap(&progress, 4, width));
    text.push_str(&outcome::render_differences(maintenance, width));
    if !maintenance.is_held() {
        return text;
    }

    for pending in &maintenance.waiting_for {
        let line = format!("  not finished: {}", terminal::escape(&pending.sentence));
        text.push_str(&terminal::wrap(&line, 4, width));
    }
    if let Some(healthy_ms) = maintenance.healthy_for_ms
        && maintenance.state() != v1::MaintenanceState::Granted
    {
        let (healthy_s, settles_s) = (healthy_ms / 1_000, maintenance.settles_ms / 1_000);
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "  healthy again for {} of {settles_s} s",
            healthy_s.min(settles_s)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn steps(nodes: &[&str], action: ActionArg, is_safe: bool) -> String {
        steps_after(nodes, action, is_safe, ReasonKind::Votes)
    }

    fn steps_after(nodes: &[&str], action: ActionArg, is_safe: bool, kind: ReasonKind) -> String {
        let verdict = v1::Verdict {
            answer: i32::from(if is_safe {
                v1::Answer::Go
            } else {
                v1::Answer::NoGo
            }),
            reasons: vec![v1::Reason {
                kind: kind.name().to_owned(),
                ..v1::Reason::default()
            }],
            ..v1::Verdict::default()
        };
        let maintenance = v1::Maintenance {
            nodes: nodes.iter().map(ToString::to_string).collect(),
            switch: nodes.is_empty().then(|| "sw-b".to_owned()),
            planned_s: 3_600,
            settles_ms: 30_000,
            ..v1::Maintenance::default()
        };
        next_steps(&maintenance, action, &verdict).join("\n")
    }

    #[test]
    fn next_steps_on_a_ceph_node_set_and_unset_noout() {
        expect![[r#"
            Until you finish, all other maintenance gets NO-GO.
            Now do these steps yourself:
              1. Migrate the guests that must keep running. With HA: `ha-manager crm-command node-maintenance enable pve-03`
              2. Keep Ceph from moving data meanwhile: `ceph osd set noout`
              3. Check again right before you start: `quorate check pve-03`
              4. Reboot pve-03.
              5. When the OSDs are up again, or if you cancel: `ceph osd unset noout`
              6. With HA, afterwards: `ha-manager crm-command node-maintenance disable pve-03`
            The maintenance ends by itself after the reboot, once all is healthy for 30 s.
            If you need more than 60 min, the maintenance stays, and Quorate sends a warning.
            To end it without a reboot: `quorate maintenance end pve-03 --not-rebooted`"#]].assert_eq(&steps_after(
            &["pve-03"],
            ActionArg::Reboot,
            true,
            ReasonKind::CephOk,
        ));
    }

    #[test]
    fn next_steps_mention_the_action_and_all_targets() {
        expect![[r#"
            Until you finish, all other maintenance gets NO-GO.
            Now do these steps yourself:
              1. Migrate the guests that must keep running. With HA: `ha-manager crm-command node-maintenance enable NODE`
              2. Check again right before you start: `quorate check pve-01 pve-02 --action upgrade`
              3. Upgrade pve-01, pve-02.
              4. With HA, afterwards: `ha-manager crm-command node-maintenance disable NODE`
            The maintenance ends by itself after the reboot, once all is healthy for 30 s.
            If you need more than 60 min, the maintenance stays, and Quorate sends a warning.
            To end it without a reboot: `quorate maintenance end pve-01 --not-rebooted`"#]].assert_eq(&steps(&["pve-01", "pve-02"], ActionArg::Upgrade, true));
        expect![[r#"
            Until you finish, all other maintenance gets NO-GO.
            Now do these steps yourself:
              1. Check again right before you start: `quorate check sw-b`
              2. Work on the switch.
            The maintenance ends by itself after the reboot, once all is healthy for 30 s.
            If you need more than 60 min, the maintenance stays, and Quorate sends a warning.
            To end it without a reboot: `quorate maintenance end sw-b --not-rebooted`"#]]
        .assert_eq(&steps(&[], ActionArg::Reboot, true));
    }

    #[test]
    fn begin_never_exits_0_without_a_reservation() {
        use v1::Answer::{Go, NoGo, Unknown, Warn};
        let code = |answer: v1::Answer, status: v1::OutcomeStatus| {
            begin_exit_code(&v1::MaintenanceResponse {
                outcome: Some(v1::Outcome {
                    status: status.into(),
                    ..v1::Outcome::default()
                }),
                verdict: Some(v1::Verdict {
                    answer: answer.into(),
                    ..v1::Verdict::default()
                }),
                maintenance: None,
            })
        };
        let codes = |status| [Go, Warn, NoGo, Unknown].map(|answer| code(answer, status));
        assert_eq!(codes(v1::OutcomeStatus::Done), [0, 1, 2, 3]);
        assert_eq!(codes(v1::OutcomeStatus::Refused), [3, 3, 2, 3]);
        assert_eq!(codes(v1::OutcomeStatus::Unknown), [3, 3, 2, 3]);
    }

    #[test]
    fn overridden_verdict_prints_no_reboot_instructions() {
        expect![[r#"
            If you go on, you risk an outage.
            The maintenance ends by itself after the reboot, once all is healthy for 30 s.
            If you need more than 60 min, the maintenance stays, and Quorate sends a warning.
            To end it without a reboot: `quorate maintenance end pve-01 --not-rebooted`"#]]
        .assert_eq(&steps(&["pve-01"], ActionArg::Reboot, false));
    }
}
