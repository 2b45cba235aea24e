//! Attributes (`struct rtattr`), the building blocks of all rtnetlink messages. They follow each
//! other and can be nested.

use facts::name::IfaceName;
use netlink_packet_core::{DecodeError, NlaBuffer, parse_u8, parse_u16, parse_u32};

/// Maximum number of error messages kept. The rest are only counted.
const MAX_SENTENCES: usize = 50;
const MAX_CHARS: usize = 200;

/// Error messages for the parts of a netlink dump that could not be parsed.
#[derive(Debug, Default)]
pub(crate) struct ParseProblems {
    sentences: Vec<String>,
    more: usize,
}

impl ParseProblems {
    pub(super) fn add(&mut self, why: impl AsRef<str>) {
        if self.sentences.len() >= MAX_SENTENCES {
            self.more += 1;
            return;
        }
        self.sentences
            .push(facts::text::truncated(why.as_ref(), MAX_CHARS));
    }

    pub(super) fn merge(&mut self, other: Self) {
        for why in other.sentences {
            self.add(why);
        }
        self.more += other.more;
    }

    pub(crate) fn into_messages(mut self) -> Vec<String> {
        if self.more > 0 {
            self.sentences
                .push(format!("and {} more that could not be read", self.more));
        }
        self.sentences
    }
}

/// One netlink attribute: its type and its payload.
pub(super) struct Attribute<'a> {
    pub(super) kind: u16,
    pub(super) bytes: &'a [u8],
    /// The same attribute with its header, as netlink-packet-route needs it.
    pub(super) whole: NlaBuffer<'a>,
}

/// Returns the attributes one by one, and an error as the last item if a length is invalid. The
/// library's iterator refuses all of them then, but a truncated notification has a useful start.
pub(super) fn attributes_of(
    mut rest: &[u8],
) -> impl Iterator<Item = Result<Attribute<'_>, DecodeError>> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let whole = NlaBuffer::new(rest);
        let length = match &whole {
            Ok(whole) => usize::from(whole.length()).next_multiple_of(4),
            Err(_) => rest.len(),
        };
        rest = rest.get(length..).unwrap_or_default();
        Some(whole.map(Attribute::new))
    })
}

/// Passes each attribute to `take`, and returns each error with its context. An unreadable
/// attribute does not affect the others, but an invalid length loses all that follow.
#[must_use]
pub(super) fn for_each_attribute<'a>(
    bytes: &'a [u8],
    mut take: impl FnMut(Attribute<'a>) -> Result<(), BadAttribute>,
) -> Vec<String> {
    let mut bad = Vec::new();
    for attribute in attributes_of(bytes) {
        match attribute.map(|attribute| (attribute.kind, take(attribute))) {
            Ok((_, Ok(()))) => {}
            Ok((kind, Err(BadAttribute(why)))) => bad.push(format!("attribute {kind}: {why}")),
            Err(error) => bad.push(format!("its attributes end in {error}")),
        }
    }
    bad
}

/// Returns the payloads of the attributes of this kind.
pub(super) fn attribute_payloads(bytes: &[u8], kind: u16) -> impl Iterator<Item = &[u8]> {
    attributes_of(bytes)
        .map_while(Result::ok)
        .filter(move |attribute| attribute.kind == kind)
        .map(|attribute| attribute.bytes)
}

pub(super) fn find_attribute(bytes: &[u8], kind: u16) -> Option<&[u8]> {
    attribute_payloads(bytes, kind).next()
}

pub(super) fn u32_attribute(bytes: &[u8], kind: u16) -> Option<u32> {
    parse_u32(find_attribute(bytes, kind)?).ok()
}

/// The reason why an attribute could not be read.
#[derive(Debug)]
pub(super) struct BadAttribute(pub(super) String);

impl From<DecodeError> for BadAttribute {
    fn from(error: DecodeError) -> Self {
        Self(error.to_string())
    }
}

impl From<&str> for BadAttribute {
    fn from(why: &str) -> Self {
        Self(why.to_owned())
    }
}

impl<'a> Attribute<'a> {
    fn new(whole: NlaBuffer<'a>) -> Self {
        let (kind, bytes) = (whole.kind_bare(), whole.value());
        Self { kind, bytes, whole }
    }

    pub(super) fn u8(&self) -> Result<u8, BadAttribute> {
        Ok(parse_u8(self.bytes)?)
    }

    pub(super) fn u16(&self) -> Result<u16, BadAttribute> {
        Ok(parse_u16(self.bytes)?)
    }

    pub(super) fn u32(&self) -> Result<u32, BadAttribute> {
        Ok(parse_u32(self.bytes)?)
    }

    /// Returns the text up to the first NUL. Invalid UTF-8 is replaced, as everywhere in the agent.
    pub(super) fn text(&self) -> String {
        let end = self.bytes.iter().position(|byte| *byte == 0);
        let text = self.bytes.get(..end.unwrap_or(self.bytes.len()));
        String::from_utf8_lossy(text.unwrap_or_default()).into_owned()
    }

    pub(super) fn name(&self) -> Result<IfaceName, BadAttribute> {
        IfaceName::new(self.text()).map_err(|bad| BadAttribute(bad.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn parsing_skips_a_bad_attribute_but_stops_at_a_bad_length() {
        let mtu = [8, 0, 4, 0, 220, 5, 0, 0];
        let short = [6, 0, 4, 0, 1, 2, 0, 0];
        let broken = [3, 0, 4, 0];
        let bytes = [&mtu[..], &short, &mtu, &broken, &mtu].concat();
        let mut read = Vec::new();
        let unread = for_each_attribute(&bytes, |attribute| {
            read.push(attribute.u32()?);
            Ok(())
        });
        assert_eq!(read, [1500, 1500]);
        assert_eq!(unread.len(), 2, "{unread:?}");
    }

    #[test]
    fn error_messages_beyond_the_limit_are_only_counted() {
        let mut unread = ParseProblems::default();
        for _ in 0..60 {
            unread.add("ä".repeat(1000));
        }
        let sentences = unread.into_messages();
        assert_eq!(sentences.len(), MAX_SENTENCES + 1);
        assert_eq!(sentences[0].chars().count(), MAX_CHARS + 1);
        expect!["and 10 more that could not be read"].assert_eq(&sentences[MAX_SENTENCES]);
    }
}
