//! Parses a URL into the page that it refers to. An open page sends the same URL to subscribe to
//! its updates.

use percent_encoding::percent_decode_str;
use views::html::form_target::FormTarget;
use views::page::trends::TrendRange;

/// The page and cluster that a URL refers to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) place: PagePlace,
    /// The cluster's name or id, or empty for the only cluster.
    pub(super) cluster: String,
    /// The period of the history section.
    pub(super) range: TrendRange,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PagePlace {
    Cluster,
    Network,
    /// The first screen as a simulator, with the failures to simulate as they are written in the URL.
    WhatIf(Vec<String>),
    Node(String),
    Guest(u32),
    Switch(String),
    History(TrendRange),
    Problem(u64),
    /// The maintenance page, optionally with the node or switch to prefill its form with.
    Maintenance(Option<FormTarget>),
    Rules,
    Rule(String),
}

impl Target {
    /// Like `parse`, for a path with its query.
    pub(super) fn from_path_and_query(page: &str) -> Option<Self> {
        let (path, query) = page.split_once('?').unwrap_or((page, ""));
        Self::parse(path, query)
    }

    /// Parses a path, which is relative to the base and starts with a slash. Returns `None` if
    /// there is no such page.
    pub(super) fn parse(path: &str, query: &str) -> Option<Self> {
        let mut decoded = Vec::new();
        for segment in path.strip_prefix('/')?.split('/') {
            decoded.push(percent_decode_str(segment).decode_utf8().ok()?.into_owned());
        }
        let segments: Vec<&str> = decoded.iter().map(String::as_str).collect();

        let value = |key: &str| last_query_value(query, key);
        let place = match segments.as_slice() {
            [""] if value("simulate").is_empty() && value("down").is_empty() => PagePlace::Cluster,
            [""] => PagePlace::WhatIf(query_values(query, "down")),
            ["network"] => PagePlace::Network,
            ["guest", id] => PagePlace::Guest(id.parse().ok()?),
            ["node", name] => PagePlace::Node((*name).to_owned()),
            ["switch", id] => PagePlace::Switch((*id).to_owned()),
            ["history"] => PagePlace::History(TrendRange::from_word(&value("range"))),
            ["problems", number] => PagePlace::Problem(number.parse().ok()?),
            ["maintenance"] => {
                PagePlace::Maintenance(query_values(query, "target").pop().map(FormTarget::from))
            }
            ["rules"] => PagePlace::Rules,
            ["rules", name] => PagePlace::Rule((*name).to_owned()),
            _ => return None,
        };
        Some(Self {
            place,
            cluster: value("cluster"),
            range: TrendRange::from_word(&value("range")),
        })
    }
}

/// Returns the last non-empty value of a query parameter, or an empty string.
pub(super) fn last_query_value(query: &str, key: &str) -> String {
    query_values(query, key).pop().unwrap_or_default()
}

/// Returns all non-empty values of a query parameter.
pub(super) fn query_values(query: &str, key: &str) -> Vec<String> {
    let pairs = form_urlencoded::parse(query.as_bytes());
    let of_key = pairs.filter(|(name, value)| name == key && !value.is_empty());
    of_key.map(|(_, value)| value.into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_paths_are_parsed_into_pages() {
        let place = |path, query| Target::parse(path, query).map(|target| target.place);
        let word = str::to_owned;
        assert_eq!(place("/", ""), Some(PagePlace::Cluster));
        assert_eq!(
            place("/switch/a%2Fb%3Fc%20d", ""),
            Some(PagePlace::Switch(word("a/b?c d")))
        );
        assert_eq!(
            place("/", "down=pve-01&cluster=lab&down=switch:sw%20a%26b"),
            Some(PagePlace::WhatIf(vec![
                word("pve-01"),
                word("switch:sw a&b")
            ]))
        );
        assert_eq!(place("/problems/12", ""), Some(PagePlace::Problem(12)));
        for nothing in ["", "/problems/x", "/node", "/node/a/b", "/network/", "/%ff"] {
            assert_eq!(place(nothing, ""), None, "{nothing}");
        }
        let target = Target::parse("/network", "cluster=lab%202").unwrap();
        assert_eq!(target.cluster, "lab 2");
    }
}
