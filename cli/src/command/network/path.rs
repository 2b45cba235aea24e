//! The hops between two nodes, from a node or a guest to its storage, and into a guest's networks.

use proto::v1::{self, ThingKind};
use views::network_layout::{self, Line, Tone};

use super::Args;
use crate::client::{Client, ClientError};
use crate::command::network_table::{line, table};
use crate::terminal;

pub(super) fn ask(args: &Args, client: &Client, from: &v1::Thing) -> Result<String, ClientError> {
    let mut request = v1::GetPathRequest {
        cluster: args.cluster.name.clone(),
        source: from.id.clone(),
        destination: String::new(),
    };
    if let Some(name) = &args.to {
        let kinds: &[ThingKind] = match from.kind() {
            ThingKind::Guest => &[ThingKind::Storage],
            _ => &[ThingKind::Node, ThingKind::Storage],
        };
        let to = client.resolve(&request.cluster, name, kinds)?;
        request.destination = if to.kind() == ThingKind::Node {
            to.id
        } else {
            to.spelling
        };
    }

    let traced = client.path(&request)?;
    let width = Some(terminal::table_width());
    Ok(args.output.format(&traced, || render(&traced, width)))
}

fn render(traced: &v1::GetPathResponse, width: Option<usize>) -> String {
    if traced.paths.is_empty() {
        let words = format!("{}: no path is known", traced.title);
        return line(&Line::new(words, Tone::Unknown), "", width);
    }
    let mut text = line(&Line::plain(&traced.title), "", width);
    for path in network_layout::paths(&traced.paths) {
        text += &table(&path, width);
    }
    let limits =
        "Not checked: the inside of switches, routers and servers, and the links between them.";
    text + "\n" + &terminal::wrap(limits, 2, width)
}
