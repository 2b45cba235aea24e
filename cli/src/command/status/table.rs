//! Formats the status as text: each cluster's problems and node table, then the collector.

use anstyle::Style;
use jiff::Timestamp;
use proto::v1;
use views::Symbol;
use views::convert::HasText;
use views::layout::item::Item;
use views::layout::matrix;
use views::layout::node_table::NodeTable;
use views::layout::summary::Summary;

use super::store;
use crate::render::grid::INDENT;
use crate::render::terminal::{self, BAD, DOUBTFUL, HEAD, PLAIN};
use crate::render::{node_table, severity};

/// The number of characters of a cluster's id that are shown next to its name.
const ID_CHARS: usize = 8;
const SHA256: &str = "sha256-";

pub(super) struct StatusText<'a> {
    pub(super) answer: &'a v1::GetStatusResponse,
    /// The verdicts on the nodes. `None` if there are several clusters.
    pub(super) reboots: Option<v1::PreviewResponse>,
    pub(super) now: Timestamp,
    pub(super) width: usize,
}

impl StatusText<'_> {
    pub(super) fn render(&self) -> String {
        let answer = self.answer;
        let mut text = render_pending_resets(answer, self.width);

        let store = answer.store.as_ref();
        if answer.clusters.is_empty() && store.is_none_or(|store| store.remote_clusters.is_empty())
        {
            let line = format!(
                "no cluster has joined the collector at {}; `quorate-collector add token` there shows how",
                answer.address()
            );
            text += &self.styled_line(PLAIN, &line);
        }

        let clusters = answer
            .clusters
            .iter()
            .map(|status| self.render_cluster(status));
        text += &Vec::from_iter(clusters).join("\n");

        if !answer.collector_problems.is_empty() {
            text += "\nQuorate itself:\n";
        }
        for problem in &answer.collector_problems {
            text += &self.render_problem(problem);
        }

        if let Some(store) = store {
            text += &store::render(store, self.width);
        }
        if let Some(at) = answer.newest_backup_unix_s {
            let age_s = self.now.as_second().saturating_sub(at).max(0);
            let age = terminal::age(age_s.unsigned_abs().saturating_mul(1_000));
            text += &format!("newest backup of the collector: {age} ago\n");
        }
        text
    }

    fn render_cluster(&self, status: &v1::ClusterStatus) -> String {
        let summary = Summary::new(status, &self.answer.collector_problems);

        let mut text = self.render_heading(status, &summary);
        for notice in summary.notices() {
            text += &self.styled_line(DOUBTFUL, &format!("  {notice}"));
        }

        if !summary.problems.is_empty() || !summary.muted.is_empty() {
            text.push('\n');
        }
        for problem in &summary.problems {
            text += &self.render_problem(problem);
        }
        for problem in &summary.muted {
            text += &self.render_brief_problem("muted", problem);
        }

        if let Some(first) = summary.problems.first() {
            let number = first.number;
            text += &self.styled_line(PLAIN, &format!("  Details: `quorate status problem:{number}`. To mute: `quorate mute {number} --for 2h`."));
        }

        text += &self.render_node_table(status);
        text += &self.render_links(status);

        if !summary.advice.is_empty() {
            text.push('\n');
        }
        for problem in &summary.advice {
            text += &self.render_brief_problem("advice", problem);
        }
        text
    }

    /// Formats the cluster's name and headline, and below them the state of quorum, subsystems and
    /// alerts.
    fn render_heading(&self, status: &v1::ClusterStatus, summary: &Summary<'_>) -> String {
        let title = cluster_title(self.answer, status);
        let headline = node_table::coloured(&summary.headline());
        let first = format!("{HEAD}{title}{HEAD:#}: {headline}");

        let mut tiles = Vec::new();
        for (name, tile) in summary
            .tiles()
            .into_iter()
            .chain([("Alerts", summary.alerts())])
        {
            let (name, state) = (terminal::escape(name), node_table::coloured(&tile));
            tiles.push(format!("{name} {state}"));
        }
        let second = format!("  {}", tiles.join("; "));

        terminal::wrap(&first, INDENT, Some(self.width))
            + &terminal::wrap(&second, INDENT, Some(self.width))
    }

    fn render_node_table(&self, status: &v1::ClusterStatus) -> String {
        let mut table = NodeTable::new(status.overview());
        if table.rows.is_empty() {
            return String::new();
        }

        if let Some(reboots) = &self.reboots {
            table.add_reboot_column(|node| reboot_preview(reboots, node));
        }
        format!("\n{}", node_table::render_table(&table, self.width))
    }

    /// Draws who hears whom, on the corosync links that need it and fit.
    fn render_links(&self, status: &v1::ClusterStatus) -> String {
        let mut text = String::new();
        for picture in matrix::unexplained_links(status.link_matrix.as_ref()) {
            let lines = picture.lines.iter().map(|line| format!("  {line}"));
            let lines = Vec::from_iter(lines);
            if lines.iter().any(|line| line.chars().count() > self.width) {
                continue;
            }

            let heading = format!("  Who hears whom on corosync link {}", picture.link);
            text += &format!("\n{}", self.styled_line(PLAIN, &heading));
            text += &terminal::wrap_all(&lines, 0, None);
            text += &self.styled_line(PLAIN, &format!("  ({})", matrix::LEGEND));
        }
        text
    }

    /// Formats a problem, such as `#4 critical: pve-08 left the cluster`, with its remedy below.
    fn render_problem(&self, problem: &v1::Problem) -> String {
        let word = severity::word(problem.severity());
        let sentence = &problem.headline;
        let words = if problem.is_found {
            format!("{word}: {sentence}")
        } else if problem.is_recovering() {
            format!("recovering: {}", problem.recovery())
        } else {
            format!("{word}, last known state: {sentence}")
        };

        let number = match problem.number {
            0 => String::new(),
            number => format!("#{number} "),
        };
        let style = node_table::symbol_style(Some(Symbol::of_problem(problem)));
        let mut text = self.styled_line(
            style,
            &format!("  {}{number}{words}", terminal::status_prefix(style)),
        );

        let width = Some(self.width);
        if !problem.is_recovering() {
            text += &terminal::render_below(&problem.body_lines(), width);
        }
        match problem.why_not_found() {
            Some(why) => text + &terminal::render_below(&[why], width),
            None if problem.step.is_empty() => text,
            None => text + &terminal::render_below(std::slice::from_ref(&problem.step), width),
        }
    }

    fn render_brief_problem(&self, label: &str, problem: &v1::Problem) -> String {
        let line = format!("  #{} {label}: {}", problem.number, problem.headline);
        self.styled_line(PLAIN, &line)
    }

    fn styled_line(&self, style: Style, line: &str) -> String {
        terminal::styled(style, line, INDENT * 2, Some(self.width))
    }
}

/// Returns a line for each cluster in which HA is about to reset a node. They precede all else.
pub(super) fn render_pending_resets(answer: &v1::GetStatusResponse, width: usize) -> String {
    let mut text = String::new();
    for status in &answer.clusters {
        if let Some(reset) = &status.pending_reset {
            let reset = views::text::coming_reset(reset);
            let line = format!("{}: {reset}", cluster_title(answer, status));
            text += &terminal::styled(BAD, &line, INDENT, Some(width));
        }
    }
    text
}

/// Returns the cell of the REBOOT column for `node`. It is UNKNOWN if the preview lacks that node.
fn reboot_preview(reboots: &v1::PreviewResponse, node: &str) -> Item {
    match reboots.nodes.iter().find(|preview| preview.node == node) {
        Some(preview) => Item::verdict(preview.answer.is_some().then(|| preview.answer())),
        None => Item::verdict(Some(v1::Answer::Unknown)),
    }
}

/// Returns a cluster's heading: `pve`, or `pve (0b9d3a52)` if several clusters are shown, because
/// clusters often share a name.
fn cluster_title(answer: &v1::GetStatusResponse, status: &v1::ClusterStatus) -> String {
    let id = status.id.strip_prefix(SHA256).unwrap_or(&status.id);
    let id: String = terminal::escape(id).chars().take(ID_CHARS).collect();

    match status.name.as_str() {
        "" => format!("cluster without a name ({id})"),
        name if answer.clusters.len() > 1 => format!("{} ({id})", terminal::escape(name)),
        name => terminal::escape(name),
    }
}

#[cfg(test)]
mod tests;
