//! Draws failures, latency and faults over time as an SVG. It carries the page's style sheet, so that it also
//! serves as a file of its own.

use std::fmt::Write as _;

use super::html::escape;
use crate::availability::Request;
use crate::recording::{Fault, FaultOutcome};

const COLUMNS: usize = 240;

/// Layout, in SVG units.
const LEFT: f64 = 76.0;
const RIGHT: f64 = 980.0;
const TOP: f64 = 26.0;
const FAILED_HEIGHT: f64 = 26.0;
const LATENCY_HEIGHT: f64 = 92.0;
const GAP: f64 = 30.0;

/// Lowest and highest latency that is drawn; others lie on the edge.
const LATENCY_MS: (f64, f64) = (1.0, 10_000.0);

/// Avoids hairline gaps between columns.
const OVERLAP: f64 = 0.3;

/// The width of a character in a label.
const LETTER: f64 = 6.6;

#[derive(Clone, Debug, Default)]
struct Column {
    good: usize,
    bad: usize,
    /// Latencies of good requests.
    took_ms: Vec<f64>,
}

pub(super) fn svg(faults: &[Fault], reads: &[Request], publishes: &[Request], end_us: u64) -> String {
    let end_us = end_us.max(1);
    let x = |at_us: u64| LEFT + (RIGHT - LEFT) * (at_us.min(end_us) as f64 / end_us as f64);
    let plane_height = FAILED_HEIGHT + LATENCY_HEIGHT + GAP;
    let bottom = TOP + 2.0 * plane_height;
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1000 {:.0}" role="img" aria-label="Course of the run: failures and latency of reads and publishes, with the faults behind them"><style>{}</style>"#,
        bottom + 22.0,
        include_str!("style.css")
    );
    // Bands are labelled only if all labels fit.
    let longest = faults.iter().map(|fault| fault.class.len()).max().unwrap_or(0) as f64 * LETTER;
    let are_named = longest * (faults.len() as f64) < RIGHT - LEFT;
    for fault in faults {
        band(&mut svg, fault, x, are_named, bottom - GAP + 8.0);
    }
    for (index, (name, requests)) in [("reads", reads), ("publishes", publishes)].into_iter().enumerate() {
        let top = TOP + index as f64 * plane_height;
        plane(&mut svg, name, &columns(requests, end_us), top);
    }
    times(&mut svg, end_us, x, bottom - GAP + 8.0);
    svg + "</svg>"
}

/// Draws a fault as a background band.
fn band(svg: &mut String, fault: &Fault, x: impl Fn(u64) -> f64, is_named: bool, bottom: f64) {
    let (class, shown) = match &fault.outcome {
        FaultOutcome::Installed { proof } => ("fault", proof),
        FaultOutcome::Indeterminate { why } => ("fault doubtful", why),
        FaultOutcome::Skipped { .. } => return,
    };
    let Some(install) = fault.install else { return };
    let from = x(install.dispatched_us);
    let until = fault.heal.map_or(RIGHT, |heal| x(heal.acknowledged_us));
    let width = (until - from).max(1.5);
    let _ = write!(
        svg,
        r#"<g class="{class}"><title>{} of {}: {}</title><rect x="{from:.1}" y="4" width="{width:.1}" height="{:.1}"/>"#,
        escape(&fault.kind()),
        escape(&fault.target),
        escape(shown),
        bottom - 4.0,
    );
    // The enclosing fault has the label.
    if is_named && fault.amid.is_none() {
        let _ = write!(svg, r#"<text x="{:.1}" y="17">{}</text>"#, from + 4.0, escape(&fault.class));
    }
    svg.push_str("</g>");
}

/// Draws failures as bars, with latency below.
fn plane(svg: &mut String, name: &str, columns: &[Column], top: f64) {
    let width = (RIGHT - LEFT) / COLUMNS as f64;
    let floor = top + FAILED_HEIGHT;
    let _ = write!(
        svg,
        r#"<text class="name" x="0" y="{:.1}">{name}</text><text x="0" y="{:.1}">failed</text><line class="axis" x1="{LEFT}" x2="{RIGHT}" y1="{floor:.1}" y2="{floor:.1}"/>"#,
        top + 8.0,
        floor,
    );
    let mut served = String::new();
    for (index, &Column { good, bad, .. }) in columns.iter().enumerate() {
        let x = LEFT + index as f64 * width;
        if good > 0 {
            let _ = write!(served, "M{x:.1} {:.1}h{:.1}", floor + 2.0, width + OVERLAP);
        }
        if bad > 0 {
            // Even a single failure gets a third of the height.
            let height = FAILED_HEIGHT * (1.0 + 2.0 * bad as f64 / (good + bad) as f64) / 3.0;
            let _ = write!(
                svg,
                r#"<rect class="bad" x="{x:.1}" y="{:.1}" width="{:.1}" height="{height:.1}"><title>{bad} of {} failed</title></rect>"#,
                floor - height,
                width + OVERLAP,
                good + bad,
            );
        }
    }
    let _ = write!(svg, r#"<path class="served" d="{served}"/>"#);
    latency(svg, columns, floor + 8.0);
}

/// Draws the median as a line, and an area up to p99.
fn latency(svg: &mut String, columns: &[Column], top: f64) {
    let (lowest, highest) = LATENCY_MS;
    let height = LATENCY_HEIGHT - 8.0;
    let y = |ms: f64| {
        let share = (ms.clamp(lowest, highest) / lowest).ln() / (highest / lowest).ln();
        top + height * (1.0 - share)
    };
    for (ms, label) in [(10.0, "10 ms"), (100.0, "100 ms"), (1_000.0, "1 s")] {
        let y = y(ms);
        let _ = write!(
            svg,
            r#"<line class="grid" x1="{LEFT}" x2="{RIGHT}" y1="{y:.1}" y2="{y:.1}"/><text x="{:.1}" y="{:.1}" text-anchor="end">{label}</text>"#,
            LEFT - 8.0,
            y + 4.0,
        );
    }
    let width = (RIGHT - LEFT) / COLUMNS as f64;
    let (mut median, mut spread) = (String::new(), String::new());
    for (index, column) in columns.iter().enumerate() {
        let mut took_ms = column.took_ms.clone();
        took_ms.sort_unstable_by(f64::total_cmp);
        let rank = |percent: usize| took_ms.get((took_ms.len() * percent).div_ceil(100).max(1) - 1).copied();
        let (Some(half), Some(most)) = (rank(50), rank(99)) else {
            continue;
        };
        let (x, high, low) = (LEFT + index as f64 * width, y(most), y(half));
        let (wide, tall) = (width + OVERLAP, (low - high).max(1.0));
        let _ = write!(median, "M{x:.1} {low:.1}h{wide:.1}");
        let _ = write!(spread, "M{x:.1} {high:.1}h{wide:.1}v{tall:.1}h-{wide:.1}z");
    }
    let _ = write!(svg, r#"<path class="spread" d="{spread}"/><path class="median" d="{median}"/>"#);
}

fn columns(requests: &[Request], end_us: u64) -> Vec<Column> {
    let mut columns = vec![Column::default(); COLUMNS];
    for request in requests {
        let share = request.intended_us as f64 / end_us as f64;
        let column = &mut columns[((share * COLUMNS as f64) as usize).min(COLUMNS - 1)];
        if request.good {
            column.good += 1;
            column.took_ms.push((request.ended_us - request.intended_us) as f64 / 1e3);
        } else {
            column.bad += 1;
        }
    }
    columns
}

/// Draws the time axis with about ten round ticks.
fn times(svg: &mut String, end_us: u64, x: impl Fn(u64) -> f64, y: f64) {
    let steps_s = [1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1_200, 1_800, 3_600, 7_200, 14_400];
    let end_s = end_us / 1_000_000;
    let step_s = steps_s.into_iter().find(|step_s| end_s / step_s <= 10).unwrap_or(end_s / 10);
    for at_s in (0..=end_s).step_by(usize::try_from(step_s).unwrap_or(usize::MAX)) {
        let x = x(at_s * 1_000_000);
        let label = if step_s >= 60 { format!("{} min", at_s / 60) } else { format!("{at_s} s") };
        let _ = write!(
            svg,
            r#"<line class="axis" x1="{x:.1}" x2="{x:.1}" y1="{y:.1}" y2="{:.1}"/><text x="{x:.1}" y="{:.1}" text-anchor="middle">{label}</text>"#,
            y + 4.0,
            y + 17.0,
        );
    }
}
