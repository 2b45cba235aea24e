//! Parses the output of `corosync-cmapctl` and `corosync-cmapctl -m stats`: one
//! `key (type) = value` per line (tools/corosync-cmapctl.c). A binary value appears only as
//! `key (bin)` unless the tool was given `-b`.

use std::collections::BTreeMap;

use crate::corosync::cmap::{Cmap, CmapValue};
use crate::text::{BadLine, BadLines, Line, Parsed, SECRET, Unreadable, lines};

/// The maximum number of keys; the rest are only counted. 32 nodes with 8 links have about 10,000.
pub const MAX_KEYS: usize = 100_000;
/// The maximum length of a key name that corosync accepts (`CMAP_KEYNAME_MAXLEN`).
const MAX_KEY_BYTES: usize = 255;

/// Parses one dump. Fails if it has no keys.
pub fn parse(text: &str) -> Result<Parsed<Cmap>, Unreadable> {
    let mut map = BTreeMap::<Box<str>, _>::new();
    let mut bad_lines = BadLines::default();
    let mut complaint = None;
    let mut known_lines = 0_usize;
    let mut overflow = None;
    for line in lines(text) {
        if is_error_message(line.text) {
            complaint.get_or_insert(line);
            bad_lines.push(BadLine::new(line, "the tool says that it failed here"));
            continue;
        }

        let Some(entry) = split_entry(line.text) else {
            continue;
        };
        known_lines += 1;
        let Some((key, value)) = bad_lines.keep(parse_entry(line, &entry)) else {
            continue;
        };

        let value = match (key.as_str(), value) {
            ("totem.key", CmapValue::Str(_)) => CmapValue::Str(SECRET.to_owned().into()),
            (_, value) => value,
        };
        if map.len() < MAX_KEYS || map.contains_key(key.as_str()) {
            map.insert(key.into(), value);
        } else {
            let (_, dropped) = overflow.get_or_insert((line, 0_usize));
            *dropped += 1;
        }
    }

    if let Some((line, dropped)) = overflow {
        let why = format!("more than {MAX_KEYS} keys: {dropped} from here on are not kept");
        bad_lines.push(BadLine::new(line, why));
    }
    match complaint {
        _ if known_lines > 0 => Ok(bad_lines.with(map.into())),
        Some(line) => Err(Unreadable::tool_failed(line.text)),
        None => Err(Unreadable::foreign(text)),
    }
}

/// A line split into key, type and the rest.
struct CmapLine<'a> {
    key: &'a str,
    kind: &'a str,
    rest: &'a str,
}

/// Splits `key (type) = value`, or returns `None` for other lines. A string value may contain
/// brackets and ` = `, but a key may not, so the first bracket starts the type.
fn split_entry(line: &str) -> Option<CmapLine<'_>> {
    let (key, rest) = line.trim_start().split_once(" (")?;
    let (kind, rest) = rest.split_once(')')?;
    let is_key = (1..=MAX_KEY_BYTES).contains(&key.len())
        && key
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-/:".contains(&byte));
    let is_kind =
        (1..=16).contains(&kind.len()) && kind.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (is_key && is_kind).then_some(CmapLine { key, kind, rest })
}

/// Returns an entry's key and its value, parsed according to the entry's type.
fn parse_entry(line: Line<'_>, entry: &CmapLine<'_>) -> Result<(String, CmapValue), BadLine> {
    // Trailing blanks were trimmed, so a line with an empty string ends in ` =`.
    let shown = entry
        .rest
        .strip_prefix(" = ")
        .or_else(|| (entry.rest == " =").then_some(""));
    let value = match (entry.kind, shown) {
        ("bin", None) if entry.rest.is_empty() => CmapValue::Bin,
        (_, None) => return Err(BadLine::new(line, "there is no ` = ` after the type")),
        ("i8", Some(number)) => CmapValue::I64(line.number::<i8>(number, "the value")?.into()),
        ("i16", Some(number)) => CmapValue::I64(line.number::<i16>(number, "the value")?.into()),
        ("i32", Some(number)) => CmapValue::I64(line.number::<i32>(number, "the value")?.into()),
        ("i64", Some(number)) => CmapValue::I64(line.number(number, "the value")?),
        ("u8", Some(number)) => CmapValue::U64(line.number::<u8>(number, "the value")?.into()),
        ("u16", Some(number)) => CmapValue::U64(line.number::<u16>(number, "the value")?.into()),
        ("u32", Some(number)) => CmapValue::U64(line.number::<u32>(number, "the value")?.into()),
        ("u64", Some(number)) => CmapValue::U64(line.number(number, "the value")?),
        ("flt" | "dbl", Some(number)) => CmapValue::Dbl(parse_finite_float(line, number)?),
        (_, Some(text)) => CmapValue::Str(text.to_owned().into()),
    };
    Ok((entry.key.to_owned(), value))
}

/// Parses a float. Rejects `nan` and `inf`, which JSON cannot represent.
fn parse_finite_float(line: Line<'_>, number: &str) -> Result<f64, BadLine> {
    let number: f64 = line.number(number, "the value")?;
    if number.is_finite() {
        Ok(number)
    } else {
        Err(BadLine::new(line, "the value is not a finite number"))
    }
}

/// Whether the line is an error from the tool, or from a shell that did not find it.
fn is_error_message(line: &str) -> bool {
    let line = line.trim_start();
    let begins = [
        "Failed to initialize",
        "Failed to finalize",
        "Can't get ",
        "Can't alloc",
        "corosync-cmapctl:",
        "invalid map name",
        "Expected key after",
        "ERROR",
        "Error",
    ];
    let phrases = ["command not found", "No such file or directory"];

    begins.iter().any(|begin| line.starts_with(begin))
        || (split_entry(line).is_none() && phrases.iter().any(|phrase| line.contains(phrase)))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    const ICMAP: &str = include_str!("../../fixtures/cmapctl/corosync-3.1.7-4-nodes.txt");
    const STATS: &str =
        include_str!("../../fixtures/cmapctl/corosync-3.1.7-stats-one-link-cut.txt");

    #[track_caller]
    fn check(text: &str, key: &str, value: &CmapValue) {
        let parsed = parse(text).unwrap();
        assert_eq!(parsed.bad_lines, [], "{text}");
        assert_eq!(parsed.value.get(key), Some(value), "{text}");
    }

    #[track_caller]
    fn check_bad(text: &str, why: &Expect) {
        let parsed = parse(text).unwrap();
        assert!(
            parsed.value.entries().next().is_none(),
            "{:?}",
            parsed.value
        );
        assert_eq!(parsed.bad_lines.len(), 1);
        why.assert_eq(&parsed.bad_lines[0].why);
    }

    #[track_caller]
    fn check_failed(text: &str, words: &str) {
        let message = words.to_owned();
        assert_eq!(parse(text), Err(Unreadable::ToolFailed { message }));
    }

    #[test]
    fn cluster_key_is_redacted() {
        let map = parse("totem.key (str) = abcdef\n").unwrap().value;
        assert_eq!(map.text("totem.key"), Some("(secret)"));
    }

    #[test]
    fn parses_a_full_dump_with_types() {
        let parsed = parse(ICMAP).unwrap();
        assert_eq!(parsed.bad_lines, []);
        let map = parsed.value;
        assert_eq!(map.entries().len(), ICMAP.lines().count());
        assert_eq!(map.text("totem.cluster_name"), Some("rack"));
        assert_eq!(*map.get("totem.config_version").unwrap(), CmapValue::U64(1));
        assert_eq!(
            *map.get("runtime.votequorum.two_node").unwrap(),
            CmapValue::U64(0)
        );
        assert_eq!(map.count("runtime.config.totem.token"), Some(4300));
        assert_eq!(
            *map.get("resources.system.load_15min.current").unwrap(),
            CmapValue::Dbl(0.0)
        );
    }

    #[test]
    fn parses_the_statistics_map() {
        let parsed = parse(STATS).unwrap();
        assert_eq!(parsed.bad_lines, []);
        assert_eq!(
            *parsed
                .value
                .get("stats.knet.node2.link1.connected")
                .unwrap(),
            CmapValue::U64(0)
        );
        assert_eq!(parsed.value.count("stats.srp.mtt_rx_token"), Some(808));
    }

    #[test]
    fn ignores_line_endings_and_indentation() {
        let plain = parse(ICMAP);
        assert_eq!(parse(&ICMAP.replace('\n', "\r\n")), plain);
        assert_eq!(parse(ICMAP.trim_end()), plain);
        assert_eq!(parse(&format!("\t{}", ICMAP.replace('\n', "\n\t"))), plain);
    }

    #[test]
    fn every_value_type_is_parsed() {
        check("k (i8) = -128", "k", &CmapValue::I64(-128));
        check("k (i16) = -129", "k", &CmapValue::I64(-129));
        check("k (i32) = -1", "k", &CmapValue::I64(-1));
        check("k (i64) = -1", "k", &CmapValue::I64(-1));
        check("k (u16) = 65535", "k", &CmapValue::U64(65535));
        check("k (u32) = 0", "k", &CmapValue::U64(0));
        check("k (flt) = 2025.073853", "k", &CmapValue::Dbl(2025.073853));
        check("k (bin)", "k", &CmapValue::Bin);
        check(
            "k (bin) = *empty*",
            "k",
            &CmapValue::Str("*empty*".to_owned().into()),
        );
        check(
            "k (bin) = \\x00a",
            "k",
            &CmapValue::Str("\\x00a".to_owned().into()),
        );
        let other = CmapValue::Str("7".to_owned().into());
        check("k (u128) = 7", "k", &other);
    }

    #[test]
    fn strings_can_be_empty_or_arbitrary() {
        check("k (str) = ", "k", &CmapValue::Str(String::new().into()));
        check("k (str) =", "k", &CmapValue::Str(String::new().into()));
        check(
            "k (str) = a = b (u8) = 1",
            "k",
            &CmapValue::Str("a = b (u8) = 1".to_owned().into()),
        );
        check(
            "k (str) =  r(0) ip(1.2.3.4) ",
            "k",
            &CmapValue::Str(" r(0) ip(1.2.3.4)".to_owned().into()),
        );
        check(
            "k (str) = \u{fffd}",
            "k",
            &CmapValue::Str("\u{fffd}".to_owned().into()),
        );
    }

    #[test]
    fn value_invalid_for_its_type_is_a_bad_line() {
        check_bad("k (u8) = 256", &expect!["the value is not a number"]);
        check_bad("k (u32) = -1", &expect!["the value is not a number"]);
        check_bad("k (u64) = ", &expect!["the value is not a number"]);
        check_bad(
            "k (dbl) = nan",
            &expect!["the value is not a finite number"],
        );
        check_bad(
            "k (u64)5106544676963",
            &expect!["there is no ` = ` after the type"],
        );
        check_bad("k (u64)", &expect!["there is no ` = ` after the type"]);
    }

    #[test]
    fn bad_line_does_not_affect_other_keys() {
        let parsed =
            parse("a.b (u64)17\na.c (u32) = 4\nCan't get value of a.d. Error CS_ERR_ACCESS\n");
        let parsed = parsed.unwrap();
        assert_eq!(parsed.value.entries().len(), 1);
        let numbers: Vec<_> = parsed.bad_lines.iter().map(|bad| bad.line_number).collect();
        assert_eq!(numbers, [1, 3]);
    }

    #[test]
    fn tool_failure_is_not_an_empty_map() {
        let failed = include_str!("../../fixtures/cmapctl/corosync-3.1.7-not-running.txt");
        check_failed(
            failed,
            "Failed to initialize the cmap API. Error CS_ERR_LIBRARY",
        );
        let usage = "corosync-cmapctl: invalid option -- 'C'\n\nusage:  corosync-cmapctl [-b] …\n";
        check_failed(usage, "corosync-cmapctl: invalid option -- 'C'");
        check_failed(
            "Can't get key no.such. Error CS_ERR_NOT_EXIST",
            "Can't get key no.such. Error CS_ERR_NOT_EXIST",
        );
        check_failed(
            "bash: corosync-cmapctl: command not found",
            "bash: corosync-cmapctl: command not found",
        );
    }

    #[test]
    fn keys_beyond_the_limit_are_only_counted() {
        let text: String = (0..MAX_KEYS + 3)
            .map(|number| format!("k.{number} (u8) = 1\n"))
            .collect();
        let parsed = parse(&text).unwrap();
        assert_eq!(parsed.value.entries().len(), MAX_KEYS);
        expect!["more than 100000 keys: 3 from here on are not kept"]
            .assert_eq(&parsed.bad_lines[0].why);
    }

    #[test]
    fn rejects_empty_or_unrelated_text() {
        assert_eq!(parse("\r\n"), Err(Unreadable::Empty));
        let foreign = parse("hello (world) = 1 2");
        assert!(foreign.is_ok(), "a key of a type that nobody knows yet");
        assert!(matches!(
            parse("hello world"),
            Err(Unreadable::Foreign { .. })
        ));
    }
}
