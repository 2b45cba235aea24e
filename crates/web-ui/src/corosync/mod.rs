//! The page of corosync's links, and of network settings that differ between nodes.

mod setting;

use std::collections::BTreeMap;

use askama::Template;
use proto::v1::ClusterStatus;

use crate::matrix::{self, LinkPicture};
use crate::parts::{self, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::text;

pub use setting::NodeSetting;

#[derive(Debug, Template)]
#[template(path = "corosync.html", blocks = ["links", "settings"])]
pub struct CorosyncPage<'a> {
    pub context: PageContext<'a>,
    pub status: &'a ClusterStatus,
    pub settings: &'a [NodeSetting],
}

impl Page for CorosyncPage<'_> {
    fn title(&self) -> String {
        "Links".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Links))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("links", &self.as_links()),
            Region::new("settings", &self.as_settings()),
        ]
    }
}

/// One setting, with its values across the nodes.
struct SettingRow<'a> {
    what: &'a str,
    /// The most common value. `nodes` lists the nodes that have it.
    value: &'a str,
    nodes: Vec<&'a str>,
    odd: Vec<(&'a str, Vec<&'a str>)>,
}

impl CorosyncPage<'_> {
    fn pictures(&self) -> Vec<LinkPicture<'_>> {
        matrix::of_links(self.status.link_matrix.as_ref())
    }

    /// Describes a link's median latency, and its slowest pair if notable:
    /// `0.4 ms; slowest 3.1 ms, pve-03 to pve-05`.
    fn latency(&self, wanted: u32) -> Option<String> {
        let latency = |setting: &'_ NodeSetting| match setting {
            NodeSetting::Latency { link, us, .. } if *link == wanted => Some(*us),
            _ => None,
        };
        let mut all: Vec<u64> = self.settings.iter().filter_map(latency).collect();
        all.sort_unstable();
        let (median, worst) = (*all.get(all.len() / 2)?, *all.last()?);
        let slowest = self.settings.iter().find_map(|setting| match setting {
            NodeSetting::Latency {
                node,
                peer,
                link,
                us,
            } if (*link, *us) == (wanted, worst) => {
                Some(format!("; slowest {}, {node} to {peer}", ms(worst)))
            }
            _ => None,
        });
        let is_notable = worst > 2 * median && worst >= NOTABLE_LATENCY_US;
        let slowest = slowest.filter(|_| is_notable).unwrap_or_default();
        Some(format!("{}{slowest}", ms(median)))
    }

    /// Describes how often a link went down: `pve-03 to pve-05 went down 4 times in the last 24
    /// hours, 2 other pairs less often`.
    fn losses(&self, wanted: u32) -> Option<String> {
        let mut pairs: BTreeMap<[&str; 2], usize> = BTreeMap::new();
        for setting in self.settings {
            if let NodeSetting::Losses {
                node,
                peer,
                link,
                times,
            } = setting
                && *link == wanted
            {
                let mut pair = [node.as_str(), peer.as_str()];
                pair.sort_unstable();
                let highest = pairs.entry(pair).or_default();
                *highest = (*times).max(*highest);
            }
        }
        let highest = *pairs.values().max()?;
        let worst = pairs.iter().filter(|(_, times)| **times == highest);
        let worst: Vec<String> = worst
            .map(|([one, other], _)| format!("{one} to {other}"))
            .collect();
        let who = match worst.len() {
            0..=MAX_PAIRS => worst.join(", "),
            many => format!("{many} pairs"),
        };
        let times = match highest {
            1 => "once".to_owned(),
            MAX_COUNTED.. => format!("{MAX_COUNTED} times or more"),
            _ => format!("{highest} times"),
        };
        let others = match pairs.len() - worst.len() {
            0 => String::new(),
            others => format!(", {} less often", text::count(others, "other pair")),
        };
        Some(format!(
            "{who} went down {times} in the last 24 hours{others}"
        ))
    }

    /// One row per setting. Skips settings for which no two nodes share a value.
    fn rows(&self) -> Vec<SettingRow<'_>> {
        let mut things: BTreeMap<&str, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
        for setting in self.settings {
            if let NodeSetting::Value { node, what, value } = setting {
                let values = things.entry(what).or_default();
                values.entry(value).or_default().push(node);
            }
        }
        let mut rows = Vec::new();
        for (what, values) in things {
            let mut values: Vec<(&str, Vec<&str>)> = values.into_iter().collect();
            values.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
            let mut values = values.into_iter();
            if let Some((value, nodes)) = values.next().filter(|(_, nodes)| nodes.len() > 1) {
                let odd = values.collect();
                rows.push(SettingRow {
                    what,
                    value,
                    nodes,
                    odd,
                });
            }
        }
        rows
    }

    fn odd(&self) -> Vec<SettingRow<'_>> {
        self.rows()
            .into_iter()
            .filter(|row| !row.odd.is_empty())
            .collect()
    }

    fn alike(&self) -> Vec<SettingRow<'_>> {
        self.rows()
            .into_iter()
            .filter(|row| row.odd.is_empty())
            .collect()
    }
}

/// The maximum number of node pairs that the text about a link names.
const MAX_PAIRS: usize = 3;
/// The history remembers at most this many losses of one link.
const MAX_COUNTED: usize = 16;
/// The minimum latency, in microseconds, at which the slowest pair of nodes is named.
const NOTABLE_LATENCY_US: u64 = 1_000;

fn ms(us: u64) -> String {
    format!("{}.{} ms", us / 1_000, us % 1_000 / 100)
}
