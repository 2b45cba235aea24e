//! Checks that apply to every page.

use std::collections::BTreeSet;

/// Elements without a closing tag.
const VOID: &[&str] = &["br", "hr", "img", "input", "link", "meta"];

#[track_caller]
pub(crate) fn check(name: &str, html: &str, base: &str) {
    let mut open: Vec<&str> = Vec::new();
    let mut ids = BTreeSet::new();
    let mut rest = html;
    while let Some((_, remainder)) = rest.split_once('<') {
        let (tag, after) = remainder.split_once('>').unwrap();
        rest = after;
        if tag.starts_with('!') {
            continue;
        }
        if let Some(end) = tag.strip_prefix('/') {
            assert_eq!(
                open.pop(),
                Some(end),
                "{name}: </{end}> closes something else"
            );
            continue;
        }
        let element = tag.split([' ', '/']).next().unwrap();
        for (key, value) in attributes(tag) {
            let is_forbidden = key == "style" || key.starts_with("on");
            assert!(!is_forbidden, "{name}: {key} in <{tag}>");
            if key == "id" {
                assert!(ids.insert(value), "{name}: two elements are #{value}");
            }
            if ["href", "src", "action"].contains(&key) {
                let is_own = value.starts_with(base) || value.starts_with('#');
                let is_proxmox = element == "a"
                    && (value.starts_with(judge::advice::MANUAL)
                        || value.starts_with("https://192.0.2.1:8006/#"))
                    && tag.contains(r#"rel="noreferrer""#);
                assert!(is_own || is_proxmox, "{name}: <{tag}> leads away");
            }
        }
        assert!(element != "style", "{name}: styles in the page");
        if element == "script" {
            assert!(tag.contains(" src="), "{name}: a script in the page");
        }
        if !VOID.contains(&element) && !tag.ends_with('/') {
            open.push(element);
        }
    }
    assert!(open.is_empty(), "{name}: {open:?} are not closed");
    let is_hidden = |letter: char| letter.is_control() && letter != '\n' || letter == '\u{202e}';
    assert!(
        !html.contains(is_hidden),
        "{name}: letters that nobody sees"
    );
}

/// Parses a tag's attributes. Assumes that all values are quoted and contain no `>`.
fn attributes(tag: &str) -> Vec<(&str, &str)> {
    let parts: Vec<&str> = tag.split('"').collect();
    let mut all = Vec::new();
    for [key, value] in parts.as_chunks().0 {
        let key = key.trim_end_matches('=');
        all.push((key.rsplit(' ').next().unwrap(), *value));
    }
    all
}

/// Extracts the visible text of a page's `<main>` element, one line per separate piece of text.
pub(crate) fn words(html: &str) -> String {
    let (_, main) = html.split_once("<main").unwrap();
    let mut text = String::new();
    for piece in main.split('<').skip(1) {
        let (tag, words) = piece.split_once('>').unwrap();
        let element = tag
            .trim_start_matches('/')
            .split([' ', '/'])
            .next()
            .unwrap();
        let is_block = [
            "section", "h1", "h2", "p", "li", "tr", "td", "th", "figure", "div", "br",
        ];
        if is_block.contains(&element) && !text.ends_with('\n') {
            text.push('\n');
        }
        let words = words.split_whitespace().collect::<Vec<_>>().join(" ");
        if !words.is_empty() && !text.ends_with(['\n', ' ']) {
            text.push(' ');
        }
        text.push_str(&words);
    }
    text
}
