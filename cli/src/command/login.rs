//! `quorate login`: prints a login link for the web page.

use std::process::ExitCode;

use proto::v1;
use serde::{Deserialize, Serialize};

use crate::client::{Client, ClientArgs, ClientError, PageClient};
use crate::render::answer::OutputArgs;
use crate::render::{answer, terminal};

/// Print a one-time login link for the web page
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate login
  xdg-open \"$(quorate login --json | jq -r .url)\"

Whoever opens the link is logged in as you, and can set your password:
do not pass it on.

Exit codes:
   0  there is a link
   3  no link: no operator's file, no collector that answers, or it has no page
  64  wrong usage")]
pub(crate) struct Args {
    #[command(flatten)]
    client_args: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The output of `quorate login --json`, which `quorate install` reads.
#[derive(Serialize, Deserialize)]
pub(super) struct Link {
    pub(super) url: String,
    pub(super) valid_s: u32,
    /// The fingerprint of the web page's certificate. `null` if browsers trust the certificate, or
    /// if there is no TLS.
    pub(super) fingerprint: Option<String>,
    pub(super) other_hosts: Vec<String>,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    let text = create_link(args).map(|link| args.output.format(&link, || render_link(&link)));
    answer::print(text, args.output.json)
}

fn create_link(args: &Args) -> Result<Link, ClientError> {
    let client = Client::new(&args.client_args)?;
    let link = client.call(PageClient::create_login, &v1::CreateLoginRequest {})?;
    Ok(Link {
        url: link.url,
        valid_s: link.valid_s,
        fingerprint: Some(link.fingerprint).filter(|known| !known.is_empty()),
        other_hosts: link.other_hosts,
    })
}

pub(super) fn render_link(link: &Link) -> String {
    let mut text = format!(
        "{}\n\nThe link works once, within {} minutes.\n",
        terminal::escape(&link.url),
        link.valid_s / 60
    );
    if !link.other_hosts.is_empty() {
        let hosts = terminal::escape(&link.other_hosts.join(", "));
        text += &format!("It also works with these hosts: {hosts}\n");
    }
    if let Some(fingerprint) = &link.fingerprint {
        text.push_str(
            "The browser will warn about the collector's own certificate. Accept it if its SHA-256 is\n",
        );
        text.push_str(&terminal::escape(fingerprint));
        text.push('\n');
    }
    text
}
