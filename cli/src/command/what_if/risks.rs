//! `quorate what-if` without names: simulates every failure and lists the worst first.

use facts::text::counted;
use proto::v1;

use super::{Args, rank_style};
use crate::client::{Client, ClientError, QueryClient};
use crate::render::terminal;

pub(crate) fn fetch_and_render(args: &Args) -> Result<String, ClientError> {
    let request = v1::ListRisksRequest {
        cluster: args.cluster.name.clone(),
        with_pairs: args.depth > 1,
    };
    let found = Client::new(&args.client_args)?.call(QueryClient::list_risks, &request)?;
    let width = terminal::width();
    Ok(args
        .output
        .format(&found, || render_risks(&found, args.all, width)))
}

fn render_risks(found: &v1::ListRisksResponse, all: bool, width: Option<usize>) -> String {
    let margin = found.margin.clone().unwrap_or_default();
    let mut text = String::new();
    if margin.failures > Some(1) && found.risks.iter().all(is_harmless) {
        let line = "Good: the cluster keeps quorum and its networks after any single failure.";
        text += &terminal::wrap(line, 2, width);
    }
    text += &terminal::wrap(&terminal::escape(&margin.summary), 2, width);

    let shown = if all {
        Vec::from_iter(&found.risks)
    } else {
        worst_risks(&found.risks)
    };
    for risk in &shown {
        let mut head = risk.rank().label_with_worst(risk.worst());
        if risk.guests > 0 {
            head = format!("{} affected: {head}", counted(risk.guests, "guest"));
        }
        text.push('\n');
        text += &terminal::styled(rank_style(risk.worst()), &head, 2, width);

        let premise = format!("  If {}", risk.premise);
        text += &terminal::render_list(&premise, &risk.consequences, width);
    }

    let line = match found.risks.len() - shown.len() {
        0 => "This is a simulation.".to_owned(),
        rest => format!("This is a simulation. `--all` shows {rest} more."),
    };
    text + &terminal::wrap(&line, 2, width)
        + &terminal::render_list("Not checked", &found.not_checked, width)
}

/// Returns the failures that are listed without `--all`.
fn worst_risks(risks: &[v1::Risk]) -> Vec<&v1::Risk> {
    let mut shown = Vec::from_iter(risks);
    shown.retain(|risk| risk.worst() > v1::Rank::RedundancyLost);

    // The loss of the whole cluster's quorum matters even if it stops no guest.
    let mut rest = shown.split_off(shown.len().min(MAX_SHOWN)).into_iter();
    shown.extend(rest.find(|risk| risk.worst() == v1::Rank::QuorumLostEverywhere));
    shown
}

/// The number of failures that are listed, unless `--all` is given.
const MAX_SHOWN: usize = 8;

/// Whether quorum and the networks stay, and no guest stays down, after this failure, assuming the worst for unknown data.
fn is_harmless(risk: &v1::Risk) -> bool {
    (v1::Rank::Nothing..=v1::Rank::GuestsRestart).contains(&risk.worst())
}
