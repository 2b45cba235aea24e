//! The hops between two nodes, from a node or a guest to its storage, and into a guest's networks.

use proto::v1::{self, ThingKind};
use views::Symbol;
use views::layout::item::Item;
use views::layout::network;

use super::Args;
use crate::client::{Client, ClientError, QueryClient};
use crate::render::table::{render_line, render_table};
use crate::render::terminal;

/// Asks the collector for the paths that start at `from`, and formats their hops.
pub(super) fn fetch_and_render(
    args: &Args,
    client: &Client,
    from: &v1::Thing,
) -> Result<String, ClientError> {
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
        let to = client.resolve(name, kinds)?;
        request.destination = if to.kind() == ThingKind::Node {
            to.id
        } else {
            to.spelling
        };
    }

    let traced = client.call(QueryClient::get_path, &request)?;
    let width = Some(terminal::table_width());
    Ok(args.output.format(&traced, || render_paths(&traced, width)))
}

fn render_paths(traced: &v1::GetPathResponse, width: Option<usize>) -> String {
    if traced.paths.is_empty() {
        let words = format!("{}: no path is known", traced.title);
        return render_line(&Item::marked(words, Some(Symbol::Unknown)), "", width);
    }
    let mut text = render_line(&Item::plain(&traced.title), "", width);
    for path in network::path_tables(&traced.paths) {
        text += &render_table(&path, width);
    }
    let limits =
        "Not checked: the inside of switches, routers and servers, and the links between them.";
    text + "\n" + &terminal::wrap(limits, 2, width)
}
