//! What `quorate alerts add` asks for each kind of receiver. A test compares the table with the
//! keys of the configuration.

use Question::{IfNeeded, Never, Optional};
use ValueKind::{List, Literal, Secret, Text};

/// A key of a receiver.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) kind: ValueKind,
    pub(crate) question: Question,
}

/// How typed text becomes a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueKind {
    Text,
    /// Taken as it is, and never shown.
    Secret,
    List,
    /// A number, `true` or `false`.
    Literal,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Question {
    /// Asked only if the key is missing, or in conflict with another one.
    IfNeeded(&'static str),
    /// Always asked. An empty answer keeps the default.
    Optional(&'static str),
    Never,
}

/// All keys but `name`, in the order of asking. Required keys come before those that are needed
/// only with others, because conflicts are found only once no required key is missing.
#[rustfmt::skip]
const KEYS: &[(&str, &str, ValueKind, Question)] = &[
    ("slack", "url", Secret, Optional("URL of an incoming webhook (Enter: use a token instead)")),
    ("slack", "token", Secret, IfNeeded("App token with the scope chat:write (xoxb-...)")),
    ("slack", "channel", Text, IfNeeded("Channel, such as #alerts")),
    ("slack", "api", Text, Never),
    ("mattermost", "url", Secret, Optional("URL of an incoming webhook (Enter: use a token instead)")),
    ("mattermost", "token", Secret, IfNeeded("Bot token")),
    ("mattermost", "server", Text, IfNeeded("Server, as https://HOST")),
    ("mattermost", "channel_id", Text, IfNeeded("Channel id")),
    ("rocketchat", "url", Secret, Optional("URL of an incoming webhook (Enter: use a token instead)")),
    ("rocketchat", "token", Secret, IfNeeded("Personal access token")),
    ("rocketchat", "user_id", Text, IfNeeded("User id of that token")),
    ("rocketchat", "server", Text, IfNeeded("Server, as https://HOST")),
    ("rocketchat", "channel", Text, IfNeeded("Channel, such as #alerts")),
    ("discord", "url", Secret, IfNeeded("Webhook URL, from the channel's Integrations")),
    ("teams", "url", Secret, IfNeeded("Webhook URL, from the Workflows app")),
    ("telegram", "token", Secret, IfNeeded("Bot token, from @BotFather")),
    ("telegram", "chat_id", Text, IfNeeded("Chat id: a number, or @channel")),
    ("telegram", "topic_id", Literal, Never),
    ("telegram", "api", Text, Never),
    ("matrix", "homeserver", Text, IfNeeded("Homeserver, as https://HOST")),
    ("matrix", "token", Secret, IfNeeded("Access token")),
    ("matrix", "room_id", Text, IfNeeded("Room id, as !ID:SERVER")),
    ("ntfy", "server", Text, Optional("Server (Enter: https://ntfy.sh)")),
    ("ntfy", "topic", Secret, IfNeeded("Topic")),
    ("ntfy", "token", Secret, Optional("Access token, if the topic is protected")),
    ("gotify", "server", Text, IfNeeded("Server, as https://HOST")),
    ("gotify", "token", Secret, IfNeeded("Application token")),
    ("mail", "server", Text, IfNeeded("Host name of the mail server")),
    ("mail", "port", Literal, Optional("Port (Enter: 587, for tls 465, for none 25)")),
    ("mail", "security", Text, Optional("Encryption: starttls, tls or none (Enter: starttls)")),
    ("mail", "from", Text, IfNeeded("Sender's address")),
    ("mail", "to", List, IfNeeded("Recipients, separated by commas")),
    ("mail", "user", Text, Optional("User, if the server needs a login")),
    ("mail", "password", Secret, IfNeeded("Password")),
    ("alertmanager", "server", Text, IfNeeded("Server, such as http://127.0.0.1:9093")),
    ("alertmanager", "user", Text, Optional("User, if the server needs a login")),
    ("alertmanager", "password", Secret, IfNeeded("Password")),
    ("alertmanager", "token", Secret, Never),
    ("pagerduty", "routing_key", Secret, IfNeeded("Integration key (Events API v2)")),
    ("pagerduty", "api", Text, Optional("API, for Europe https://events.eu.pagerduty.com (Enter: US)")),
    ("webhook", "url", Secret, IfNeeded("URL")),
    ("webhook", "key", Secret, Optional("Key, if requests are to be signed")),
    ("webhook", "changes", Literal, Never),
    ("webhook", "template", Text, Never),
    ("webhook", "content_type", Text, Never),
    ("command", "program", Text, IfNeeded("Absolute path of the program")),
    ("command", "arguments", List, Optional("Arguments, separated by commas")),
    ("command", "changes", Literal, Never),
];

pub(crate) fn keys_of(service: &str) -> Vec<Key> {
    let mut keys = vec![Key {
        name: "name",
        kind: Text,
        question: Never,
    }];
    for &(of, name, kind, question) in KEYS {
        if of == service {
            keys.push(Key {
                name,
                kind,
                question,
            });
        }
    }
    keys
}
