//! Two charts: a collector's memory and CPU use by number of agents.

#[derive(Debug, Clone, Copy)]
pub(super) struct PlotPoint {
    pub(super) agents: f64,
    pub(super) mb: f64,
    pub(super) cores: f64,
}

pub(super) fn svg(points: &[PlotPoint]) -> String {
    let memory = chart(points, 50, "memory, MB", |point| point.mb);
    let processor = chart(points, 420, "processor, % of a core", |point| {
        point.cores * 100.0
    });
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='750' height='230' font-family='sans-serif' font-size='12' fill='#777'>\n{memory}\n{processor}\n</svg>\n"
    )
}

fn chart(points: &[PlotPoint], left: u32, title: &str, value: fn(&PlotPoint) -> f64) -> String {
    let limit = points.iter().map(value).fold(1.0, f64::max);
    let agents = points.last().map_or(1.0, |point| point.agents);
    let (mut line, mut dots) = (String::new(), String::new());
    for point in points {
        let (x, y) = (
            point.agents / agents * 300.0,
            200.0 - value(point) / limit * 160.0,
        );
        line += &format!("{x:.0},{y:.0} ");
        dots += &format!("<circle cx='{x:.0}' cy='{y:.0}' r='3' fill='#3b6fd4'/>");
    }
    format!(
        "<g transform='translate({left})'><text y='22' font-weight='bold'>{title}</text><path d='M0 40V200H300' fill='none' stroke='#999'/>\
         <g text-anchor='end'><text x='-8' y='44'>{limit:.0}</text><text x='-8' y='204'>0</text><text x='300' y='218'>{agents} agents</text></g>\
         <polyline points='{line}' fill='none' stroke='#3b6fd4' stroke-width='2'/>{dots}</g>"
    )
}
