//! Formats a rollout for the terminal.

use facts::name::identity::short_name;
use proto::v1::{self, RolloutState};
use views::Symbol;
use views::block::{self, HasBlock};
use views::layout::rollout::{later_obstacles, remark};

use crate::render::node_table::symbol_style;
use crate::render::terminal::{self, BAD, DOUBTFUL, HEAD, PLAIN, styled};
use crate::render::verdict;

pub(super) fn render(rollout: &v1::Rollout, width: Option<usize>) -> String {
    let mut text = styled(HEAD, &rollout.summary, 2, width);
    if rollout.state() == RolloutState::Open {
        let (owner, began) = (
            short_name(&rollout.owner),
            terminal::exact_time(rollout.began_unix_ms),
        );
        let started = format!("started by {owner} at {began} ({})", rollout.reason);
        text += &styled(PLAIN, &started, 2, width);
    } else if !rollout.previous.is_empty() {
        text += &styled(PLAIN, &rollout.previous, 2, width);
    }

    text += "\n";
    text += &render_node_rows(&rollout.nodes, width.or(Some(terminal::table_width())));
    text += &render_later_obstacles(rollout, width);

    if let Some(verdict) = &rollout.verdict {
        // The run checks again before each step.
        let verdict = v1::Verdict {
            valid_ms: 0,
            ..verdict.clone()
        };
        text += "\n";
        text += &verdict::render(&verdict, false, width);
    }

    text
}

/// Formats the reasons that will block the nodes after the next one, with their remedies.
fn render_later_obstacles(rollout: &v1::Rollout, width: Option<usize>) -> String {
    let mut text = String::new();
    let obstacles = later_obstacles(rollout);
    if !obstacles.is_empty() {
        text += "\nIn the way of later nodes:\n";
    }
    for (nodes, reason) in obstacles {
        let style = if reason.answer() == v1::Answer::Warn {
            DOUBTFUL
        } else {
            BAD
        };
        let words = format!("  {nodes}: {}", reason.headline);
        text += &styled(style, &words, 4, width);
        text += &block::to_text(&reason.rows(), 4, width);
    }
    text
}

fn render_node_rows(nodes: &[v1::RolloutNode], width: Option<usize>) -> String {
    let (mut name_width, mut state_width) = (0_usize, 0_usize);
    for node in nodes {
        name_width = name_width.max(node.name.len());
        state_width = state_width.max(node.state().word().len());
    }

    let mut text = String::new();
    for node in nodes {
        let style = symbol_style(Some(Symbol::of_rollout_node(node.state())));
        let (name, state) = (&node.name, node.state().word());
        let row = format!(
            "  {name:name_width$}  {state:state_width$}  {}",
            remark(node)
        );
        text += &styled(style, &row, 6, width);
        for difference in &node.differences {
            let style = if difference.is_loss { BAD } else { PLAIN };
            text += &styled(style, &format!("      {}", difference.sentence), 8, width);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn long_names_fit_80_columns() {
        let node = v1::RolloutNode {
            name: "n".repeat(63),
            detail: "word ".repeat(30),
            ..v1::RolloutNode::default()
        };
        let text = anstream::adapter::strip_str(&render_node_rows(&[node], Some(80))).to_string();
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }

    #[test]
    fn shared_obstacle_is_shown_once() {
        let obstacle = v1::Reason {
            headline: "storage nfs is not active".to_owned(),
            ..v1::Reason::default()
        };
        let node = |name: &str, obstacles: &[v1::Reason]| v1::RolloutNode {
            name: name.to_owned(),
            state: v1::RolloutNodeState::Waiting.into(),
            detail: "2 updates".to_owned(),
            obstacles: obstacles.to_vec(),
            ..v1::RolloutNode::default()
        };
        let obstacles = [obstacle];
        let rollout = v1::Rollout {
            summary: "3 nodes to update, next a".to_owned(),
            nodes: vec![node("a", &[]), node("c", &obstacles), node("b", &obstacles)],
            next: Some("a".to_owned()),
            ..v1::Rollout::default()
        };
        let text = anstream::adapter::strip_str(&render(&rollout, None)).to_string();
        expect![[r#"
            3 nodes to update, next a

              a  waiting  2 updates
              c  waiting  2 updates
              b  waiting  2 updates

            In the way of later nodes:
              b, c: storage nfs is not active
        "#]]
        .assert_eq(&text);
    }
}
