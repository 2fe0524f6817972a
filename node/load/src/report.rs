//! The result of a load. Scripts depend on its JSON form: keys may be added, never changed.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;

use crate::plot::{Axis, Line, Panel};

/// Bounds memory when a server keeps sending new reasons.
pub(crate) const MAX_REASONS: usize = 20;

/// Returns the entry of a reason, or that of `overflow` once the map is full.
pub fn by_reason<'a, T: Default>(
    reasons: &'a mut BTreeMap<String, T>,
    reason: &str,
    overflow: &str,
) -> &'a mut T {
    let fits = reasons.len() < MAX_REASONS || reasons.contains_key(reason);
    reasons.entry(if fits { reason } else { overflow }.to_owned()).or_default()
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The target rate; `None` in a closed loop.
    pub asked_per_s: Option<u32>,
    /// Excludes the wait for the last responses.
    pub seconds: f64,
    pub sent: u64,
    pub sent_per_s: f64,
    /// Requests that were due and not sent: too many were unanswered, or there was no connection.
    pub unsent: u64,
    pub served: Responses,
    pub refused: Responses,
    /// Keyed by limit or by gRPC status code.
    pub refusals: BTreeMap<String, Refusals>,
    /// Calls that ended without a gRPC status, by error.
    pub failed: BTreeMap<String, u64>,
    /// The delay between due time and sending. A high one means that the load generator is overloaded.
    pub late: Latency,
    /// Streams that were open at the end.
    pub open: u64,
    /// Streams that the server ended, by reason.
    pub ended: BTreeMap<String, u64>,
    pub reconnects: u64,
    /// Connections that were not open at the end.
    pub closed: u64,
    /// Responses count in the second of their arrival.
    pub timeline: Vec<Second>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Responses {
    pub count: u64,
    pub bytes: u64,
    /// From the moment a request was due until it was answered.
    #[serde(flatten)]
    pub latency: Latency,
    /// Points for the latency chart.
    #[serde(skip)]
    pub spectrum: Vec<(f64, f64)>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Refusals {
    pub count: u64,
    /// The pauses that the server asked for, if any.
    pub retry_after: Option<Latency>,
}

/// All zero without samples.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Latency {
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub max_ms: f64,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Second {
    pub sent: u64,
    pub served: u64,
    pub refused: u64,
    /// Not answered, or not sent.
    pub failed: u64,
    pub served_p99_ms: f64,
    pub refused_p99_ms: f64,
}

impl Report {
    /// Requests that got neither a config nor a refusal.
    pub fn failures(&self) -> u64 {
        self.unsent + self.failed.values().sum::<u64>()
    }

    pub fn panels(&self) -> Vec<Panel> {
        let over_time = |name, value: fn(&Second) -> f64| {
            let seconds = self.timeline.iter().enumerate();
            Line::new(name, seconds.map(|(number, second)| (number as f64, value(second))).collect())
        };
        vec![
            Panel {
                title: "Responses per second",
                unit: "/s",
                across: Axis::Seconds,
                lines: vec![
                    over_time("served", |second| second.served as f64),
                    over_time("refused", |second| second.refused as f64),
                    over_time("failed", |second| second.failed as f64),
                ],
            },
            Panel {
                title: "p99 latency of each second",
                unit: "ms",
                across: Axis::Seconds,
                lines: vec![
                    over_time("served", |second| second.served_p99_ms),
                    over_time("refused", |second| second.refused_p99_ms),
                ],
            },
            Panel::of_latencies(vec![
                Line::new("served", self.served.spectrum.clone()),
                Line::new("refused", self.refused.spectrum.clone()),
            ]),
        ]
    }

    pub fn text(&self) -> String {
        let mut text = format!("{} sent in {:.1} s: {:.0}/s", self.sent, self.seconds, self.sent_per_s);
        if let Some(asked) = self.asked_per_s {
            let _ = write!(text, " of {asked}/s");
        }
        let _ = write!(text, ", sent late by {}", self.late.text());
        let _ = write!(text, "\nserved   {:>9}  {}", self.served.count, self.served.latency.text());
        let _ = write!(text, "\nrefused  {:>9}  {}", self.refused.count, self.refused.latency.text());
        for (reason, Refusals { count, retry_after }) in &self.refusals {
            let _ = write!(text, "\n         {count:>9}  {reason}");
            if let Some(Latency { p50_ms, p99_ms, max_ms, .. }) = retry_after {
                let _ =
                    write!(text, ", retry after p50 {p50_ms:.0} ms, p99 {p99_ms:.0} ms, max {max_ms:.0} ms");
            }
        }
        let _ = write!(text, "\nfailed   {:>9}", self.failures());
        for (what, count) in &self.failed {
            let _ = write!(text, "\n         {count:>9}  {what}");
        }
        if self.unsent > 0 {
            let _ = write!(
                text,
                "\n         {:>9}  not sent: too many unanswered, or not connected",
                self.unsent
            );
        }
        if self.open > 0 || !self.ended.is_empty() {
            let _ = write!(text, "\nopen     {:>9}  streams", self.open);
        }
        for (reason, count) in &self.ended {
            let _ = write!(text, "\n         {count:>9}  ended: {reason}");
        }
        if self.reconnects > 0 {
            let _ = write!(text, "\n{} connections were opened again", self.reconnects);
        }
        if self.closed > 0 {
            let _ = write!(text, "\n{} connections were not open at the end", self.closed);
        }
        text
    }
}

impl Latency {
    pub fn text(&self) -> String {
        format!("p50 {:.2} ms, p99 {:.2} ms, max {:.2} ms", self.p50_ms, self.p99_ms, self.max_ms)
    }
}
