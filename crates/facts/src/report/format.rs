//! Reads JSON that another version of Quorate may have written.
//!
//! A key that is not sent takes its default, which is often false or empty. So each family of facts
//! has a format number, and a reading in another format counts as incomplete. `tests/formats.rs`
//! fails if a format changes and keeps its number.

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::{Segment, Segments, Track};

/// How many values are left out before the whole text counts as unreadable. Each costs another pass.
const MAX_LEFT_OUT: usize = 64;
/// The bytes of all those passes together, so that a large hostile text stays cheap.
const MAX_REPEATED_BYTES: usize = 2 << 20;

/// A JSON error with the path of the bad value, such as
/// `[3].mtu_bytes: invalid type: string "big", expected u32`.
pub type BadValue = serde_path_to_error::Error<serde_json::Error>;

/// Parses as much as this version understands. Also returns the path of the first part that it left
/// out: an unknown key, a bad value, or the entry that cannot do without that value.
pub fn parse<T: DeserializeOwned>(json: &str) -> Result<(T, Option<String>), BadValue> {
    let first_error = match parse_whole(json) {
        Ok(parsed) => return Ok(parsed),
        Err(error) => error,
    };
    let Ok(mut rest) = serde_json::from_str::<Value>(json) else {
        return Err(first_error);
    };

    let mut path = first_error.path().clone();
    for _ in 0..MAX_LEFT_OUT.min(MAX_REPEATED_BYTES / json.len()) {
        if !remove(&mut rest, &mut path.iter()) {
            break;
        }
        match parse_whole(&rest.to_string()) {
            Ok((value, _)) => return Ok((value, Some(first_error.path().to_string()))),
            Err(error) => path = error.path().clone(),
        }
    }
    Err(first_error)
}

/// Fails at the first bad value. Also returns the path of the first unknown key.
fn parse_whole<T: DeserializeOwned>(json: &str) -> Result<(T, Option<String>), BadValue> {
    let (mut track, mut unknown) = (Track::new(), None);
    let mut json = serde_json::Deserializer::from_str(json);
    let tracked = serde_path_to_error::Deserializer::new(&mut json, &mut track);
    let parsed = serde_ignored::deserialize(tracked, |path| {
        if unknown.is_none() {
            unknown = Some(path.to_string().replace(".?", ""));
        }
    });

    match parsed {
        Ok(value) => Ok((value, unknown)),
        Err(error) => Err(BadValue::new(track.path(), error)),
    }
}

/// Removes the value at `path`, and returns whether anything is left. A list that loses its last entry
/// goes too: if no port of a bond is understood, that is not a bond without ports.
fn remove(value: &mut Value, path: &mut Segments<'_>) -> bool {
    match (value, path.next()) {
        (Value::Array(entries), Some(&Segment::Seq { index })) => {
            let Some(entry) = entries.get_mut(index) else {
                return false;
            };
            if !remove(entry, path) {
                entries.remove(index);
            }
            !entries.is_empty()
        }
        (Value::Object(fields), Some(Segment::Map { key } | Segment::Enum { variant: key })) => {
            let Some(field) = fields.get_mut(key) else {
                return false;
            };
            if !remove(field, path) {
                fields.shift_remove(key);
            }
            !fields.is_empty()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    enum Medium {
        Copper,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Port {
        medium: Medium,
        mtu: Option<u32>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Bond {
        ports: Option<Vec<Port>>,
    }

    fn parsed(json: &str) -> String {
        match parse::<Bond>(json) {
            Ok((bond, left_out)) => format!("{:?} without {left_out:?}", bond.ports),
            Err(error) => format!("error at {}", error.path()),
        }
    }

    #[test]
    fn smallest_part_is_left_out() {
        let cases = [
            r#"{"ports":[{"medium":"Copper"}]}"#,
            r#"{"ports":[{"medium":"Copper","colour":"red"}]}"#,
            r#"{"ports":[{"medium":"Copper","mtu":"big"}]}"#,
            r#"{"ports":[{"medium":"Air","mtu":1},{"medium":"Copper"},{"mtu":1}]}"#,
            r#"{"ports":[{"medium":{"Air":5}},{"medium":"Copper"}]}"#,
            r#"{"ports":[{"medium":"Air"}],"more":1}"#,
            r#"{"ports":[{"medium":"Air"}]}"#,
            r#"{"ports":["#,
        ];
        expect![[r#"
            Some([Port { medium: Copper, mtu: None }]) without None
            Some([Port { medium: Copper, mtu: None }]) without Some("ports.0.colour")
            Some([Port { medium: Copper, mtu: None }]) without Some("ports[0].mtu")
            Some([Port { medium: Copper, mtu: None }]) without Some("ports[0].medium")
            Some([Port { medium: Copper, mtu: None }]) without Some("ports[0].medium")
            None without Some("ports[0].medium")
            error at ports[0].medium
            error at ports"#]]
        .assert_eq(&cases.map(parsed).join("\n"));
    }

    #[test]
    fn passes_are_limited() {
        let with_bad = |count| {
            format!(
                r#"{{"ports":[{}{{"medium":"Copper"}}]}}"#,
                "0,".repeat(count)
            )
        };
        assert!(parse::<Bond>(&with_bad(MAX_LEFT_OUT)).is_ok());
        assert!(parse::<Bond>(&with_bad(MAX_LEFT_OUT + 1)).is_err());
    }
}
