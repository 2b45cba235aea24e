//! The login page and the error page.

use askama::Template;
use facts::name::identity::Identity;

use crate::html::parts;
use crate::html::region::{Content, Layout, Page, PageContext, Region};

/// The page whose button redeems a login link. Opening the link does not redeem it, because link
/// scanners open it before the person does.
#[derive(Debug, Template)]
#[template(path = "login.html", blocks = ["login"])]
pub struct LoginPage<'a> {
    pub context: PageContext<'a>,
    /// The link's token. If empty, the page asks for a password.
    pub token: &'a str,
    /// The operator that the link logs in, or the name that was typed.
    pub operator: &'a str,
    /// Whether the link's operator has a password.
    pub has_password: bool,
    /// The display name of the identity provider. Can be empty.
    pub provider: &'a str,
    /// A sentence about what went wrong. Can be empty.
    pub why: &'a str,
}

impl LoginPage<'_> {
    /// Returns the name to fill into the login form: the one that was typed, or else root's.
    fn suggested_name(&self) -> String {
        match self.operator {
            "" => Identity::collector_root().name().to_string(),
            typed => typed.to_owned(),
        }
    }
}

impl Page for LoginPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: "Log in".to_owned(),
            layout: Layout::Plain,
            regions: vec![Region::new("login", &self.as_login())],
            forms: &[],
        }
    }
}

/// An error page with the failure, its reason and its remedy.
#[derive(Debug, Template)]
#[template(path = "error.html", blocks = ["error"])]
pub struct ErrorPage<'a> {
    pub context: PageContext<'a>,
    /// The headline of the error, such as `There is no node pve-33`.
    pub what: &'a str,
    pub why: &'a str,
    pub to_do: &'a str,
}

impl Page for ErrorPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: self.what.to_owned(),
            layout: Layout::Plain,
            regions: vec![Region::new("error", &self.as_error())],
            forms: &[],
        }
    }
}
