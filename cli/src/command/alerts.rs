//! `quorate alerts`: shows, tests, adds and removes the receivers of alerts.

use std::io;
use std::net::UdpSocket;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use facts::shell;
use facts::text::error_chain;
use proto::v1;
use views::layout::alerting;

use crate::client::own_node::is_root;
use crate::client::{Client, ClientArgs, ClientError, DeliveryClient};
use crate::render::answer::OutputArgs;
use crate::render::grid::{self, Cell, GridColumn};
use crate::render::{answer, terminal};

const NOT_DELIVERED: u8 = 1;

/// Show, add and test the receivers of alerts
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate alerts
  quorate alerts add
  quorate alerts test telegram

Exit codes:
   0  done
   1  `test` was not delivered
   3  no answer, or `add` or `remove` failed
  64  wrong usage")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Add a receiver: asks what it needs, sends a test, and saves it
    ///
    /// Run it as root on the collector's machine. If the test fails, nothing is changed.
    #[command(after_help = "\
Examples:
  quorate alerts add
  quorate alerts add telegram chat_id=-1001234567890 token=- < token.txt
  quorate alerts add slack name=ops url=file:/etc/quorate/slack-url")]
    Add {
        /// The service, such as telegram, slack or mail
        kind: Option<String>,
        /// Settings, as in collector.toml. The value - is read from standard input, which keeps a
        /// secret out of `ps`
        #[arg(value_name = "KEY=VALUE")]
        settings: Vec<String>,
        /// Save it without a test
        #[arg(long)]
        no_test: bool,
    },
    /// Let the collector send a test alert
    Test {
        /// The receiver [default: all]
        name: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Remove a receiver; run it as root on the collector's machine
    Remove {
        /// The receiver
        name: String,
    },
}

#[derive(Debug, thiserror::Error)]
enum AlertsError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("alerts go nowhere: there is no receiver. Add one with `quorate alerts add`")]
    NoReceiver,
    #[error(
        "only root on the collector's machine can change receivers, because they can run programs there. Use sudo there, or run `{0}`"
    )]
    NotOnCollector(String),
    #[error(
        "only root on the collector's machine can change receivers: run `{command}`. For the collector on this machine, run `quorate-collector {verb} receiver` as root"
    )]
    OtherCollector { command: String, verb: String },
    #[error(
        "only root can change receivers, because they can run programs here. Run `quorate alerts {0}` as root, without --identity or --collector"
    )]
    NotRoot(String),
    #[error("a node cannot send test alerts. Use Settings on the page, or run `{0}`")]
    NotOperator(String),
    #[error("cannot run quorate-collector")]
    Exec(#[source] io::Error),
}

pub(crate) fn run(args: &Args) -> ExitCode {
    match &args.action {
        None => answer::print(list_receivers(args), args.output.json),
        Some(Action::Test { name, output }) => {
            let is_json = args.output.json || output.json;
            match send_tests(&args.client_args, name.as_deref()) {
                Ok(tests) => print_test_results(&tests, is_json),
                Err(error) => answer::print(Err(error), is_json),
            }
        }
        Some(Action::Add {
            kind,
            settings,
            no_test,
        }) => {
            let mut words = Vec::from_iter(no_test.then_some("--no-test"));
            words.push("--");
            words.extend(kind.iter().chain(settings).map(String::as_str));
            exec_collector(args, "add", &words)
        }
        Some(Action::Remove { name }) => exec_collector(args, "remove", &["--", name]),
    }
}

fn fetch_receivers(client: &Client) -> Result<v1::ListReceiversResponse, ClientError> {
    client.call(DeliveryClient::list_receivers, &v1::ListReceiversRequest {})
}

fn list_receivers(args: &Args) -> Result<String, ClientError> {
    let list = fetch_receivers(&Client::new(&args.client_args)?)?;
    let width = terminal::table_width();
    Ok(args
        .output
        .format(&list, || render_receivers(&list.receivers, width)))
}

fn render_receivers(receivers: &[v1::Receiver], width: usize) -> String {
    let (state, summary) = alerting::headline(receivers);
    let mut text = terminal::styled(state_style(state), &summary, 2, Some(width));
    if receivers.is_empty() {
        return text + "Add one with `quorate alerts add`.\n";
    }

    let mut columns =
        ["RECEIVER", "SERVICE", "STATE", "LAST DELIVERY"].map(|head| GridColumn::new(head, []));
    for receiver in receivers {
        for (column, cell) in columns.iter_mut().zip(receiver_row(receiver)) {
            column.cells.push(cell);
        }
    }
    text += &format!("\n{}\n", grid::render(&columns, width));

    for receiver in receivers {
        if let Some(error) = &receiver.error {
            let line = terminal::escape(&format!("{}: {error}", receiver.name));
            text += &terminal::wrap(&line, 2, Some(width));
        }
    }
    text + "Send a test with `quorate alerts test`.\n"
}

fn state_style(state: v1::State) -> anstyle::Style {
    match state {
        v1::State::Broken => terminal::BAD,
        v1::State::Degraded => terminal::DOUBTFUL,
        _ => terminal::PLAIN,
    }
}

fn receiver_row(receiver: &v1::Receiver) -> [Cell; 4] {
    let (state, word) = alerting::receiver_state(receiver);
    [
        Cell::plain(terminal::escape(&receiver.name)),
        Cell::plain(terminal::escape(&receiver.kind)),
        Cell::styled(word, state_style(state)),
        Cell::plain(
            receiver
                .last_delivered_unix_ms
                .map_or("never".to_owned(), terminal::exact_time),
        ),
    ]
}

/// Sends a test alert to the receiver `name`, or to all receivers.
fn send_tests(
    client_args: &ClientArgs,
    name: Option<&str>,
) -> Result<Vec<v1::ReceiverTest>, AlertsError> {
    let client = Client::new(client_args)?;
    if client.is_via_agent() {
        let command = ssh_command(collector_host(client_args).as_deref(), "test");
        return Err(AlertsError::NotOperator(command));
    }
    let test = |name: &str| {
        let name = name.to_owned();
        client.call(
            DeliveryClient::test_receiver,
            &v1::TestReceiverRequest { name },
        )
    };
    if let Some(name) = name {
        return Ok(vec![test(name)?]);
    }

    let mut tests = Vec::new();
    for receiver in fetch_receivers(&client)?.receivers {
        // One refusal must not hide the other results.
        tests.push(match test(&receiver.name) {
            Ok(test) => test,
            Err(error) => v1::ReceiverTest {
                name: receiver.name,
                is_delivered: false,
                error: Some(error_chain(&error)),
            },
        });
    }
    if tests.is_empty() {
        return Err(AlertsError::NoReceiver);
    }
    Ok(tests)
}

fn print_test_results(tests: &[v1::ReceiverTest], is_json: bool) -> ExitCode {
    let are_delivered = tests.iter().all(|test| test.is_delivered);
    let code = if are_delivered { 0 } else { NOT_DELIVERED };
    if is_json {
        return answer::print_with_code(
            code,
            &answer::to_line(&serde_json::json!({ "tests": tests })),
        );
    }

    let lines = Vec::from_iter(tests.iter().map(alerting::test_sentence));
    let text = terminal::wrap_all(&lines, 2, terminal::width());
    answer::print_with_code(code, &text)
}

/// Replaces this process with `quorate-collector VERB receiver WORDS`. Returns only on failure.
fn exec_collector(args: &Args, verb: &str, words: &[&str]) -> ExitCode {
    let error = match args.client_args.local_collector_program() {
        Ok(Some(program)) => {
            let mut command = Command::new(program);
            AlertsError::Exec(command.args([verb, "receiver"]).args(words).exec())
        }
        Ok(None) => not_on_collector_error(args, verb),
        Err(error) => error.into(),
    };
    answer::print(Err(error), args.output.json)
}

/// Returns the error that says where to run this command instead.
fn not_on_collector_error(args: &Args, verb: &str) -> AlertsError {
    let host = collector_host(&args.client_args);
    let mut command = ssh_command(host.as_deref(), verb);
    // The words of `add` can be secret, and it asks for them.
    if let Some(Action::Remove { .. }) = args.action {
        command += " NAME";
    }

    if !is_collector_installed() {
        return AlertsError::NotOnCollector(command);
    }

    // A node can host the collector of another cluster. Only a machine's own address can be bound.
    let verb = verb.to_owned();
    match host {
        Some(host) if UdpSocket::bind((host.as_str(), 0)).is_ok() => AlertsError::NotRoot(verb),
        None if !is_root() => AlertsError::NotRoot(verb),
        _ => AlertsError::OtherCollector { command, verb },
    }
}

fn is_collector_installed() -> bool {
    std::env::current_exe().is_ok_and(|own| own.with_file_name("quorate-collector").is_file())
}

/// Returns the host of the collector that answers, if any does.
fn collector_host(client_args: &ClientArgs) -> Option<String> {
    let request = v1::GetStatusRequest::default();
    let status = Client::new(client_args).and_then(|client| client.get_status(&request));
    let address = status.ok()?.address?;
    let (host, _) = address.rsplit_once(':')?;
    Some(host.trim_matches(['[', ']']).to_owned())
}

/// Returns the command that does the same on the collector's machine.
fn ssh_command(host: Option<&str>, verb: &str) -> String {
    let login = format!("root@{}", host.unwrap_or("COLLECTOR"));
    shell!("ssh -t {} quorate alerts {}", login, verb).to_string()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn failing_receiver_shows_its_escaped_error() {
        let receiver = v1::Receiver {
            name: "ops".to_owned(),
            kind: "slack".to_owned(),
            failing_since_unix_ms: Some(1),
            error: Some("answered 403\nGO".to_owned()),
            ..v1::Receiver::default()
        };
        expect![[r#"
            Alerts: ops fails

              RECEIVER  SERVICE  STATE  LAST DELIVERY
              ops       slack    fails  never

            ops: answered 403\nGO
            Send a test with `quorate alerts test`.
        "#]]
        .assert_eq(&anstream::adapter::strip_str(&render_receivers(&[receiver], 80)).to_string());
    }
}
