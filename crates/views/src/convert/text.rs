//! Conversions between the model's texts and the fields of messages.

use judge::text::{Attribution, PersonAction, Text};

use proto::v1;

pub trait HasText {
    fn text(&self) -> Text;
}

impl HasText for v1::Incident {
    fn text(&self) -> Text {
        text(&self.headline, &self.detail, &self.people)
    }
}

impl HasText for v1::Reason {
    fn text(&self) -> Text {
        text(&self.headline, &self.detail, &self.people)
    }
}

/// Converts the people that a text mentions, and their actions, to protobuf messages.
pub fn people(text: &Text) -> Vec<v1::Attribution> {
    let message = |one: &Attribution| {
        let action = match one.action {
            PersonAction::Began => v1::PersonAction::Began,
            PersonAction::Broke => v1::PersonAction::Broke,
            PersonAction::Accepted => v1::PersonAction::Accepted,
        };
        v1::Attribution {
            action: action.into(),
            name: one.name.clone(),
            reason: one.reason.clone(),
        }
    };
    text.people.iter().map(message).collect()
}

/// Builds a `Text` from message fields. Omits any person whose action this version does not know.
fn text(headline: &str, detail: &str, people: &[v1::Attribution]) -> Text {
    let person = |one: &v1::Attribution| {
        let action = match one.action() {
            v1::PersonAction::Began => PersonAction::Began,
            v1::PersonAction::Broke => PersonAction::Broke,
            v1::PersonAction::Accepted => PersonAction::Accepted,
            v1::PersonAction::Unspecified => return None,
        };
        Some(Attribution {
            action,
            name: one.name.clone(),
            reason: one.reason.clone(),
        })
    };
    Text::new(headline, detail).by(people.iter().filter_map(person))
}
