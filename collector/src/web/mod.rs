//! The page for people in a browser: who may see it, and what it is served from. What it looks like is the crate `page`'s.
//!
//! Whatever it says or does goes through the services that answer the terminal, in the name of the person who looks
//! ([`services`]). It has no truth of its own.

mod access_tokens;
mod anonymous;
mod api;
mod badge;
mod browser_security;
mod certificate;
mod clusters;
mod compression;
mod forms;
mod listener;
mod live;
mod login;
mod login_links;
mod maker;
mod oidc;
mod openapi;
mod outlook;
mod page_version;
mod pages;
mod reader;
mod routes;
mod run;
mod server;
mod services;
mod settings;
mod shared;
mod target;
mod validator;
mod visitor;

pub(crate) use access_tokens::{AccessTokenKind, AccessTokens};
pub(crate) use oidc::OidcSettings;
pub(crate) use run::Web;
pub(crate) use settings::{PageSettings, ProxyLogin};
