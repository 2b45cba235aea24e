//! Predicts the state of a cluster after a series of events, and how certain that is.

use std::fmt;

use crate::cluster::Voters;
use crate::config::QuorumConfig;
use crate::event::{Event, ImpossibleEvent};
use crate::node_id::join;
use crate::partition::PartitionVerdict;

/// The maximum number of possible cluster states to track. Beyond that, no result is certain.
const MAX_CLUSTERS: usize = 64;

/// All possible clusters after the events so far.
///
/// # Examples
///
/// Three nodes survive one failure, but not two:
///
/// ```
/// use quorum::conf::{ConfNode, CorosyncConf};
/// use quorum::config::QuorumConfig;
/// use quorum::forecast::Forecast;
///
/// let node = |id| ConfNode { node_id: Some(id), ..ConfNode::default() };
/// let conf = CorosyncConf { nodes: (1..=3).map(node).collect(), ..CorosyncConf::default() };
/// let healthy = Forecast::healthy(QuorumConfig::new(&conf)?);
///
/// let one_down = healthy.step(&"down 3".parse()?)?;
/// let forecasts = one_down.partitions();
/// assert!(forecasts[0].certain && forecasts[0].partition.quorate);
///
/// let two_down = one_down.step(&"down 2".parse()?)?;
/// assert!(!two_down.partitions()[0].partition.quorate);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
pub struct Forecast {
    /// The cluster that results from the likeliest message order.
    likeliest: Voters,
    others: Vec<Voters>,
    overflowed: bool,
}

/// The predicted quorum result for one partition, and whether it is certain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionForecast {
    pub partition: PartitionVerdict,
    /// True if enough message orders were tried, `quorate` is the same in all of them, and all
    /// nodes of the partition agree. If false, `partition.quorate` is false too. The other numbers
    /// come from the likeliest order.
    pub certain: bool,
}

impl fmt::Display for PartitionForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.partition.reason.fmt(f)?;
        if !self.partition.dissenting.is_empty() {
            let nodes = join(&self.partition.dissenting, ", ");
            write!(f, "; but its nodes do not agree: {nodes} decides otherwise")?;
        } else if !self.certain {
            f.write_str(
                "; not certain: it depends on the order in which its nodes hear each other",
            )?;
        }
        Ok(())
    }
}

impl Forecast {
    pub fn healthy(config: QuorumConfig) -> Self {
        Self::new(Voters::healthy(config))
    }

    /// Starts a forecast from this cluster.
    pub fn new(cluster: Voters) -> Self {
        Self {
            likeliest: cluster,
            others: Vec::new(),
            overflowed: false,
        }
    }

    /// Applies the event to every possible cluster state. The forecast becomes uncertain if there
    /// are too many to track.
    pub fn step(&self, event: &Event) -> Result<Self, ImpossibleEvent> {
        let (likeliest, mut others) = self.likeliest.branches(event)?;
        let mut overflowed = self.overflowed || !self.likeliest.tries_every_first_sender(event);

        for cluster in &self.others {
            overflowed |= !cluster.tries_every_first_sender(event);
            let Ok(outcomes) = cluster.outcomes(event) else {
                // The event is possible in the likeliest cluster state but not in this alternative,
                // so the forecast becomes uncertain.
                overflowed = true;
                continue;
            };

            for outcome in outcomes {
                if outcome == likeliest || others.contains(&outcome) {
                    continue;
                }
                if others.len() < MAX_CLUSTERS {
                    others.push(outcome);
                } else {
                    overflowed = true;
                }
            }
        }

        Ok(Self {
            likeliest,
            others,
            overflowed,
        })
    }

    /// Returns the predicted partitions, ordered by their lowest node. Their members are certain,
    /// but whether they are quorate may not be.
    pub fn partitions(&self) -> Vec<PartitionForecast> {
        let others: Vec<Vec<PartitionVerdict>> =
            self.others.iter().map(Voters::partitions).collect();

        let likeliest = self.likeliest.partitions();
        let mut forecasts = Vec::with_capacity(likeliest.len());
        for (index, mut partition) in likeliest.into_iter().enumerate() {
            let is_same_in_all = others.iter().all(|partitions| {
                let other = partitions.get(index);
                other.is_some_and(|other| other.quorate == partition.quorate)
            });
            let certain = !self.overflowed && partition.dissenting.is_empty() && is_same_in_all;

            partition.quorate &= certain;
            forecasts.push(PartitionForecast { partition, certain });
        }
        forecasts
    }
}
