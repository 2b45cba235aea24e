//! The web UI: authentication, routing and data sources. The crate `views` does the rendering.
//!
//! Reads and actions go through the same services as the CLI, in the name of the visitor
//! ([`services`]). The page has no cluster state of its own.

mod api;
mod browser_security;
mod certificate;
mod clusters;
mod forecast;
mod forms;
mod forward;
mod listener;
mod live;
mod login;
mod login_links;
mod maker;
mod oidc;
mod page_version;
mod pages;
mod password;
mod plain_http;
mod reader;
mod routes;
mod run;
mod search;
mod server;
mod services;
mod settings;
mod settings_page;
mod shared;
mod target;
mod trends;
mod visitor;

pub(crate) use oidc::OidcSettings;
pub(crate) use run::Web;
pub(crate) use settings::{PageSettings, ProxyLogin};
