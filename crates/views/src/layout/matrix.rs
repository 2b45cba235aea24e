//! Who hears whom on a corosync link, drawn in letters for the terminal and the page.

use proto::v1::{LinkMatrix, LinkRows, State};

use crate::text::shorten_middle;

pub const LEGEND: &str = "+ connected, - not connected, < only receives, > only sends, ? unknown";

/// The maximum number of characters in a row label.
const MAX_NAME: usize = 16;

/// The matrix of one corosync link. Each line shows whom one node hears.
#[derive(Debug)]
pub struct LinkPicture {
    pub link: u32,
    pub lines: Vec<String>,
}

/// Draws the links on which two nodes have lost each other although both reach somebody. A node
/// that reaches nobody needs no picture: the problem and the node table name it.
pub fn unexplained_links(matrix: Option<&LinkMatrix>) -> Vec<LinkPicture> {
    let Some(matrix) = matrix else {
        return Vec::new();
    };

    let mut pictures = Vec::new();
    for link in &matrix.links {
        let nodes = 0..matrix.nodes.len();
        let mut rows = Vec::new();
        for from in nodes.clone() {
            rows.push(Vec::from_iter(nodes.clone().map(|to| mark(link, from, to))));
        }

        if has_unexplained_loss(&rows) {
            pictures.push(LinkPicture {
                link: link.link,
                lines: draw(&matrix.nodes, &rows),
            });
        }
    }
    pictures
}

/// One cell: the report of the row's node about the column's node, compared with the report back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mark {
    Connected,
    Disconnected,
    OnlyReceives,
    OnlySends,
    Unknown,
    NotConfigured,
    SameNode,
}

impl Mark {
    fn carries_traffic(self) -> bool {
        matches!(self, Self::Connected | Self::OnlyReceives | Self::OnlySends)
    }

    fn is_loss(self) -> bool {
        matches!(
            self,
            Self::Disconnected | Self::OnlyReceives | Self::OnlySends
        )
    }

    fn letter(self) -> char {
        match self {
            Self::Connected => '+',
            Self::Disconnected => '-',
            Self::OnlyReceives => '<',
            Self::OnlySends => '>',
            Self::Unknown => '?',
            Self::NotConfigured => ' ',
            Self::SameNode => '.',
        }
    }
}

fn mark(link: &LinkRows, from: usize, to: usize) -> Mark {
    use State::{Absent, Assumed, Broken, Degraded, Unspecified, Working};

    match (state(link, from, to), state(link, to, from)) {
        _ if from == to => Mark::SameNode,
        (Absent, _) => Mark::NotConfigured,
        (Unspecified, _) => Mark::Unknown,
        (Broken, Working | Assumed | Degraded) => Mark::OnlySends,
        (Broken, _) => Mark::Disconnected,
        (Working | Assumed | Degraded, Broken) => Mark::OnlyReceives,
        (Working | Assumed | Degraded, _) => Mark::Connected,
    }
}

/// A cell that the message lacks is unknown.
fn state(link: &LinkRows, from: usize, to: usize) -> State {
    let number = link.rows.get(from).and_then(|row| row.states.get(to));
    let state = number.and_then(|number| State::try_from(*number).ok());
    state.unwrap_or_default()
}

fn has_unexplained_loss(rows: &[Vec<Mark>]) -> bool {
    let reaches_somebody = |row: &[Mark]| row.iter().any(|mark| mark.carries_traffic());

    for row in rows.iter().filter(|row| reaches_somebody(row)) {
        for (mark, peer_row) in row.iter().zip(rows) {
            if mark.is_loss() && reaches_somebody(peer_row) {
                return true;
            }
        }
    }
    false
}

/// Numbers the nodes. A column has room only for the last digit.
fn draw(nodes: &[String], rows: &[Vec<Mark>]) -> Vec<String> {
    let names = Vec::from_iter(nodes.iter().map(|name| shorten_middle(name, MAX_NAME)));
    let longest = names.iter().map(|name| name.chars().count()).max();
    let width = longest.unwrap_or_default();

    let digits = String::from_iter("1234567890".chars().cycle().take(nodes.len()));
    let mut lines = vec![format!("   {:width$}  {digits}", "")];
    for (number, (name, row)) in (1..).zip(names.iter().zip(rows)) {
        let letters = String::from_iter(row.iter().map(|mark| mark.letter()));
        lines.push(format!("{number:>2} {name:width$}  {letters}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::v1::LinkRow;

    use super::*;

    /// Draws four nodes. In each pair of `deaf`, the first does not hear the second.
    fn drawn(deaf: &[(usize, usize)]) -> String {
        let states = vec![State::Working.into(); 4];
        let mut rows = vec![LinkRow { states }; 4];
        for (from, to) in deaf {
            rows[*from].states[*to] = State::Broken.into();
        }

        let pictures = unexplained_links(Some(&LinkMatrix {
            nodes: ["a", "b", "c", "d"].map(str::to_owned).into(),
            links: vec![LinkRows { link: 0, rows }],
        }));
        let lines = pictures.iter().flat_map(|picture| &picture.lines);
        Vec::from_iter(lines.map(|line| line.strip_prefix(' ').unwrap())).join("\n")
    }

    #[test]
    fn cut_off_node_needs_no_picture() {
        assert_eq!(drawn(&[]), "");
        assert_eq!(drawn(&[(0, 1), (0, 2), (0, 3), (1, 0), (2, 0), (3, 0)]), "");
    }

    #[test]
    fn lost_pairs_are_drawn() {
        expect![[r#"
                  1234
             1 a  .-++
             2 b  -.++
             3 c  ++.>
             4 d  ++<."#]]
        .assert_eq(&drawn(&[(0, 1), (1, 0), (2, 3)]));
    }
}
