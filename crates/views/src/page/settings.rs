//! The Settings page: the receivers of alerts, and the visitor's account.

use askama::Template;
use facts::name::identity::Identity;
use proto::v1::Receiver;

use crate::html::parts::{self, Html, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region, Tab};
use crate::layout::alerting;

pub const MIN_PASSWORD_CHARS: usize = 12;

#[derive(Debug, Template)]
#[template(path = "settings.html", blocks = ["settings", "receivers", "account", "checks"])]
pub struct SettingsPage<'a> {
    pub context: PageContext<'a>,
    pub receivers: &'a [Receiver],
    pub can_test: bool,
    pub account: &'a Identity,
    pub has_password: bool,
    /// A sentence about the form that was just sent. Can be empty.
    pub result: &'a str,
    /// Whether that form succeeded.
    pub is_done: bool,
}

impl Page for SettingsPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: "Settings".to_owned(),
            layout: Layout::Full(Some(Tab::Settings)),
            regions: vec![
                Region::new("settings", &self.as_settings()),
                Region::new("receivers", &self.as_receivers()),
                Region::new("account", &self.as_account()),
                Region::new("checks", &self.as_checks()),
            ],
            forms: match (self.can_test, self.has_password) {
                (true, true) => &["test-receiver", "change-password"],
                (true, false) => &["test-receiver"],
                (false, true) => &["change-password"],
                (false, false) => &[],
            },
        }
    }
}

impl SettingsPage<'_> {
    fn alerts_summary_html(&self) -> Html {
        let (state, words) = alerting::headline(self.receivers);
        parts::state_html(Symbol::of_state(state), &words)
    }

    fn receiver_state_html(receiver: &Receiver) -> Html {
        let (state, word) = alerting::receiver_state(receiver);
        parts::state_html(Symbol::of_state(state), word)
    }

    fn last_delivery(&self, receiver: &Receiver) -> Option<Html> {
        Some(parts::time_to_minute(
            receiver.last_delivered_unix_ms?,
            self.context.now,
        ))
    }

    fn result_symbol(&self) -> Symbol {
        if self.is_done {
            Symbol::Good
        } else {
            Symbol::Bad
        }
    }
}
