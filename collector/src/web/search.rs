//! The search: one match leads to its page, and anything else to a list.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse as _, Redirect, Response};
use proto::v1;
use tonic::Status;
use views::page::search::{SearchPage, address};

use super::maker::PageMaker;
use super::pages::to_rendered_page;
use super::server::WebServer;
use super::target::last_query_value;
use super::visitor::Visitor;

pub(super) async fn serve_search(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    uri: Uri,
) -> Response {
    let query = uri.query().unwrap_or_default();
    let typed = last_query_value(query, "q");
    let cluster = last_query_value(query, "cluster");
    let maker = server.page_maker(&visitor.peer, &cluster).await;

    let found = search(&maker, &typed).await;
    if let Ok(found) = &found
        && let [only] = found.things.as_slice()
    {
        return Redirect::to(&address(only, &maker.links)).into_response();
    }

    let page = found.map(|found| {
        to_rendered_page(&SearchPage {
            context: maker.context(),
            typed: typed.trim(),
            found: &found,
        })
    });
    server.page_response(&maker.finish_page(page), &visitor, "")
}

async fn search(maker: &PageMaker, typed: &str) -> Result<v1::FindThingsResponse, Status> {
    maker.check_cluster()?;
    let request = v1::FindThingsRequest {
        cluster: maker.cluster_id(),
        names: vec![typed.to_owned()],
        kinds: Vec::new(),
        is_search: true,
    };
    let found = maker.services.query().find_things(request).await?;
    Ok(found.into_inner())
}
