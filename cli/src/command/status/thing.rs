//! `quorate status THING`: one incident, or the open incidents of anything else.

use proto::v1::{self, ThingKind};
use serde::Serialize;

use super::Args;
use crate::client::{Client, ClientError};
use crate::command::{incidents, severity};
use crate::terminal::HEAD;
use crate::{answer, terminal};

#[derive(Serialize)]
struct ThingStatus {
    thing: v1::Thing,
    #[serde(flatten)]
    status: v1::GetStatusResponse,
}

pub(super) fn ask(args: &Args, cluster: &str, name: &str) -> Result<String, ClientError> {
    let client = Client::new(&args.client_args)?;
    let thing = client.thing(cluster, name, &[])?;
    let with_closed = thing.kind() == ThingKind::Incident;
    let status = incidents::about(&client, cluster, Some(&thing), with_closed)?;

    if args.json {
        return Ok(answer::to_line(&ThingStatus { thing, status }));
    }
    Ok(status
        .clusters
        .iter()
        .map(|cluster| render(&thing, cluster, terminal::width()))
        .collect())
}

fn render(thing: &v1::Thing, cluster: &v1::ClusterStatus, width: Option<usize>) -> String {
    let mut paragraphs = Vec::new();
    if thing.kind() != ThingKind::Incident {
        let count = match cluster.incidents.len() {
            0 => "no open incident".to_owned(),
            count => facts::text::counted(count, "open incident"),
        };
        paragraphs.push(terminal::styled(
            HEAD,
            &format!("{}: {count}", thing.label),
            2,
            width,
        ));
    }

    let mut shown = Vec::from_iter(&cluster.incidents);
    shown.sort_by_key(|incident| severity::order(incident));
    for incident in shown {
        paragraphs.push(incidents::render_incident(cluster, incident, width));
    }
    paragraphs.join("\n")
}
