//! Made-up measurements: busy afternoons, quiet weekends, and a backup each night.

use std::f64::consts::PI;
use std::ops::Range;

use anyhow::Result;
use facts::name::{IfaceName, NodeName};
use fastrand::Rng;
use health::trend::{
    COARSE_STEP, DAY, FINE_STEP, MAX_AGE, Metric, Minutes, NodeTrends, Origin, Series, Trends,
    step_start, unix_ms,
};
use site::{Node, Site};

use super::HOUR;

/// The nodes make their backups one after another, each for this long.
const BACKUP: Minutes = 10;

/// The parts of a measured value.
#[derive(Clone, Copy)]
struct Level {
    idle: f64,
    busy: f64,
    backup: f64,
}

impl Level {
    const ZERO: Self = Self::new(0.0, 0.0, 0.0);

    const fn new(idle: f64, busy: f64, backup: f64) -> Self {
        Self { idle, busy, backup }
    }
}

/// Returns the trends of each day up to `now`.
pub(super) fn month(site: &Site, now: Minutes) -> Result<Vec<Trends>> {
    let mut days = Vec::new();
    for midnight in (step_start(now - MAX_AGE, DAY)..=now).step_by(DAY as usize) {
        let day = midnight..(midnight + DAY).min(now + 1);
        let is_recent = day.end + DAY + HOUR > now;
        let mut trends = Trends::new(if is_recent { FINE_STEP } else { COARSE_STEP });
        for node in site.nodes() {
            let own = node_day(site, node, &day, trends.step)?;
            trends.nodes.insert(NodeName::new(node.to_string())?, own);
        }
        days.push(trends);
    }
    Ok(days)
}

fn node_day(site: &Site, node: Node, day: &Range<Minutes>, step: Minutes) -> Result<NodeTrends> {
    let mut trends = NodeTrends::default();
    let backup = day.start + HOUR + BACKUP * Minutes::try_from(node.0 - 1)?;
    if day.contains(&(backup + BACKUP)) {
        trends
            .backups
            .insert(unix_ms(backup), unix_ms(backup + BACKUP));
    }

    let mut random = Rng::with_seed(backup.into());
    for (metric, origin, level) in levels(site)? {
        let (share, mut noise) = (0.6 + 0.4 * random.f64(), 0.0);
        let mut points = Vec::new();
        for time in day.clone().step_by(step as usize) {
            let mut value = level.idle + level.busy * share * load(time);
            if time < backup + BACKUP && time + step > backup {
                value += level.backup * share;
            }
            noise = 0.8 * noise + 0.08 * (random.f64() - 0.5);
            points.push((time, (value * (1.0 + noise)) as u32));
        }

        let points = points.into_iter().collect();
        trends.series.push(Series {
            metric,
            origin,
            points,
        });
    }
    Ok(trends)
}

/// Returns how busy the guests are, from 0 to 1.
fn load(time: Minutes) -> f64 {
    let part_of_day = f64::from((time - HOUR) % DAY) / f64::from(DAY);
    // 1970 began on a Thursday.
    let is_weekend = matches!(time / DAY % 7, 2 | 3);
    (PI * part_of_day).sin().powi(4) * if is_weekend { 0.35 } else { 1.0 }
}

fn levels(site: &Site) -> Result<Vec<(Metric, Origin, Level)>> {
    let mut levels = vec![(Metric::Retransmits, Origin::Node, Level::ZERO)];
    for link in 0..u8::try_from(site.rings.len())? {
        let latency = Level::new(165.0 - 40.0 * f64::from(link), 70.0, 150.0);
        levels.push((Metric::LatencyUs, Origin::Link(link), latency));
        levels.push((Metric::LossPermille, Origin::Link(link), Level::ZERO));
        levels.push((Metric::LinkDrops, Origin::Link(link), Level::ZERO));
    }

    for (name, card) in &site.cards {
        let port = Origin::Port(IfaceName::new(name)?);
        let [received, sent] = match card.corosync {
            true => [Level::new(1_500.0, 500.0, 0.0); 2],
            false => [
                Level::new(90e3, 420e3, 600e3),
                Level::new(60e3, 330e3, 750e3),
            ],
        };
        levels.push((Metric::ReceivedKbps, port.clone(), received));
        levels.push((Metric::SentKbps, port.clone(), sent));
        levels.push((Metric::PortErrors, port.clone(), Level::ZERO));
        levels.push((Metric::PortFlaps, port, Level::ZERO));
    }
    Ok(levels)
}
