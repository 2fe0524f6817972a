//! Line charts as SVG: stacked panels, each with its own legend and scale.

use std::fmt::Write as _;

const WIDTH: f64 = 1_040.0;
const LEFT: f64 = 70.0;
/// The margin that holds the legend.
const RIGHT: f64 = 190.0;
const PANEL: f64 = 250.0;
const TOP: f64 = 34.0;
const BOTTOM: f64 = 36.0;

const COLOURS: [&str; 7] = ["#16a34a", "#dc2626", "#2563eb", "#d97706", "#7c3aed", "#0891b2", "#475569"];

pub struct Panel {
    pub title: &'static str,
    pub unit: &'static str,
    pub across: Axis,
    /// Colours repeat after seven lines.
    pub lines: Vec<Line>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Axis {
    Seconds,
    /// Percentiles on a logarithmic scale: 2 is 99 %, 3 is 99.9 %.
    Nines,
}

pub struct Line {
    name: String,
    points: Vec<(f64, f64)>,
}

impl Line {
    pub fn new(name: &str, points: Vec<(f64, f64)>) -> Self {
        Self { name: name.to_owned(), points }
    }
}

pub fn lines(panels: &[Panel]) -> String {
    let height = PANEL * panels.len() as f64;
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12">
<rect width="100%" height="100%" fill="#fff"/>
"##
    );
    for (number, panel) in panels.iter().enumerate() {
        panel.draw(PANEL * number as f64, &mut svg).expect("writing to a string does not fail");
    }
    svg + "</svg>\n"
}

impl Panel {
    pub fn of_latencies(lines: Vec<Line>) -> Self {
        Self { title: "Latency by percentile", unit: "ms", across: Axis::Nines, lines }
    }

    fn draw(&self, top: f64, svg: &mut String) -> std::fmt::Result {
        let points = || self.lines.iter().flat_map(|line| &line.points);
        let longest = points().map(|point| point.0).fold(1.0, f64::max);
        let (x_step, x_end) = match self.across {
            Axis::Seconds => scale(longest),
            Axis::Nines => (1.0, longest),
        };
        let (y_step, y_end) = scale(points().map(|point| point.1).fold(1e-3, f64::max));
        let (ceiling, floor) = (top + TOP, top + PANEL - BOTTOM);
        let x = |place: f64| LEFT + place / x_end * (WIDTH - LEFT - RIGHT);
        let y = |value: f64| floor - value / y_end * (floor - ceiling);

        frame(svg, top, self.title, self.unit, (y_step, y_end))?;
        for tick in ticks(x_step, x_end) {
            let (at, below) = (x(tick), floor + 16.0);
            let label = self.across.label(tick);
            writeln!(svg, r##"<text x="{at:.1}" y="{below:.1}" text-anchor="middle">{label}</text>"##)?;
        }
        for (number, line) in self.lines.iter().enumerate() {
            let colour = COLOURS[number % COLOURS.len()];
            let path: Vec<_> =
                line.points.iter().map(|(s, v)| format!("{:.1},{:.1}", x(*s), y(*v))).collect();
            writeln!(
                svg,
                r##"<polyline points="{}" fill="none" stroke="{colour}" stroke-width="1.6"/>"##,
                path.join(" ")
            )?;
            legend(svg, ceiling, number, &line.name)?;
        }
        Ok(())
    }
}

impl Axis {
    fn label(self, tick: f64) -> String {
        match self {
            Self::Seconds => format!("{} s", round(tick)),
            Self::Nines => format!("{} %", round(100.0 - 10_f64.powf(2.0 - tick))),
        }
    }
}

/// Draws the title and the vertical scale of a panel.
fn frame(svg: &mut String, top: f64, title: &str, unit: &str, (step, end): (f64, f64)) -> std::fmt::Result {
    let (ceiling, floor) = (top + TOP, top + PANEL - BOTTOM);
    writeln!(svg, r##"<text x="{LEFT}" y="{:.0}" font-size="15">{title}</text>"##, top + 22.0)?;
    for tick in ticks(step, end) {
        let at = floor - tick / end * (floor - ceiling);
        let (label, right) = (round(tick), WIDTH - RIGHT);
        writeln!(svg, r##"<path d="M{LEFT} {at:.1}H{right}" stroke="#e5e7eb"/>"##)?;
        writeln!(
            svg,
            r##"<text x="{}" y="{:.1}" text-anchor="end">{label} {unit}</text>"##,
            LEFT - 6.0,
            at + 4.0
        )?;
    }
    Ok(())
}

fn legend(svg: &mut String, ceiling: f64, number: usize, name: &str) -> std::fmt::Result {
    let (colour, left) = (COLOURS[number % COLOURS.len()], WIDTH - RIGHT);
    let at = ceiling + 10.0 + 18.0 * number as f64;
    writeln!(
        svg,
        r##"<path d="M{} {at}h18" stroke="{colour}" stroke-width="3"/><text x="{}" y="{}">{name}</text>"##,
        left + 12.0,
        left + 36.0,
        at + 4.0,
    )
}

/// Returns a round distance between ticks, and the end of the axis.
fn scale(most: f64) -> (f64, f64) {
    let magnitude = 10_f64.powf((most / 5.0).log10().floor());
    let step = [1.0, 2.0, 5.0].map(|factor| factor * magnitude).into_iter().find(|step| most / step <= 6.0);
    let step = step.unwrap_or(10.0 * magnitude);
    (step, (most / step).ceil() * step)
}

fn ticks(step: f64, end: f64) -> impl Iterator<Item = f64> {
    (0..).map(move |number| f64::from(number) * step).take_while(move |tick| *tick <= end + step / 2.0)
}

/// Removes floating-point noise.
fn round(tick: f64) -> f64 {
    (tick * 1e6).round() / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scale_is_round_and_covers_maximum() {
        for (most, step, end) in
            [(1.0, 0.2, 1.0), (9.0, 2.0, 10.0), (61.0, 20.0, 80.0), (10_000.0, 2_000.0, 10_000.0)]
        {
            let found = scale(most);
            assert!((found.0 - step).abs() < 1e-9 && (found.1 - end).abs() < 1e-9, "{most}: {found:?}");
        }
    }

    #[test]
    fn chart_draws_and_names_each_line() {
        let line = |name| Line::new(name, vec![(0.0, 1.0), (1.0, 3.0)]);
        let panel = |across| {
            let lines = vec![line("hot"), line("calm")];
            Panel { title: "Rate", unit: "/s", across, lines }
        };
        let svg = lines(&[panel(Axis::Seconds), panel(Axis::Nines)]);
        for (text, times) in [
            ("<polyline", 4),
            (">hot</text>", 2),
            (">calm</text>", 2),
            ("NaN", 0),
            (">Rate<", 2),
            (">0.2 s<", 1),
            (">90 %<", 1),
        ] {
            assert_eq!(svg.matches(text).count(), times, "{text}");
        }
    }
}
