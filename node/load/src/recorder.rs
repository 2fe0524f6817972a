//! Counts the outcomes of requests.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::call::Outcome;
use crate::histogram::Histogram;
use crate::report::{Refusals, Report, Responses, Second, by_reason};

/// The timeline of a longer load ends after a day.
const MAX_TIMELINE_S: u64 = 86_400;

pub(crate) struct Recorder {
    began: Instant,
    report: Report,
    total: Latencies,
    late: Histogram,
    /// The count and the retry pauses of each reason.
    refusals: BTreeMap<String, (u64, Histogram)>,
    second: Second,
    this_second: Latencies,
}

#[derive(Default)]
struct Latencies {
    served: Histogram,
    refused: Histogram,
}

impl Recorder {
    pub(crate) fn new(began: Instant) -> Self {
        Self {
            began,
            report: Report::default(),
            total: Latencies::default(),
            late: Histogram::default(),
            refusals: BTreeMap::new(),
            second: Second::default(),
            this_second: Latencies::default(),
        }
    }

    pub(crate) fn sent(&mut self, due: Instant, now: Instant) {
        self.advance(now);
        self.report.sent += 1;
        self.second.sent += 1;
        self.late.add(now - due);
    }

    pub(crate) fn unsent(&mut self, now: Instant) {
        self.advance(now);
        self.report.unsent += 1;
        self.second.failed += 1;
    }

    pub(crate) fn answered(&mut self, outcome: &Outcome, bytes: u64, due: Instant, now: Instant) {
        self.advance(now);
        match outcome {
            Outcome::Served => {
                self.total.served.add(now - due);
                self.this_second.served.add(now - due);
                self.report.served.bytes += bytes;
            }
            Outcome::Refused { reason, retry_after } => {
                self.total.refused.add(now - due);
                self.this_second.refused.add(now - due);
                let (count, pauses) = by_reason(&mut self.refusals, reason, "others");
                *count += 1;
                if let Some(pause) = retry_after {
                    pauses.add(*pause);
                }
            }
            Outcome::Failed(reason) => self.failed(reason, 1),
        }
    }

    pub(crate) fn failed(&mut self, reason: &str, requests: u64) {
        self.second.failed += requests;
        *by_reason(&mut self.report.failed, reason, "others") += requests;
    }

    /// Counts a stream that the server ended.
    pub(crate) fn ended(&mut self, outcome: &Outcome) {
        let reason = match outcome {
            Outcome::Served => "Ok",
            Outcome::Refused { reason, .. } | Outcome::Failed(reason) => reason,
        };
        *by_reason(&mut self.report.ended, reason, "others") += 1;
    }

    pub(crate) fn reconnected(&mut self) {
        self.report.reconnects += 1;
    }

    /// Moves the seconds that are over into the timeline.
    fn advance(&mut self, now: Instant) {
        for _ in self.report.timeline.len() as u64..(now - self.began).as_secs().min(MAX_TIMELINE_S) {
            let Latencies { served, refused } = &mut self.this_second;
            self.report.timeline.push(Second {
                served: served.count(),
                refused: refused.count(),
                served_p99_ms: served.latency().p99_ms,
                refused_p99_ms: refused.latency().p99_ms,
                ..std::mem::take(&mut self.second)
            });
            served.clear();
            refused.clear();
        }
    }

    pub(crate) fn report(mut self, ended: Instant) -> Report {
        self.advance(ended + Duration::from_secs(1));
        let refusals = self.refusals.into_iter().map(|(reason, (count, pauses))| {
            (reason, Refusals { count, retry_after: (pauses.count() > 0).then(|| pauses.latency()) })
        });
        let seconds = (ended - self.began).as_secs_f64();
        Report {
            seconds,
            sent_per_s: if seconds > 0.0 { self.report.sent as f64 / seconds } else { 0.0 },
            served: responses(&self.total.served, self.report.served.bytes),
            refused: responses(&self.total.refused, 0),
            refusals: refusals.collect(),
            late: self.late.latency(),
            ..self.report
        }
    }
}

fn responses(times: &Histogram, bytes: u64) -> Responses {
    Responses { count: times.count(), bytes, latency: times.latency(), spectrum: times.spectrum() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::MAX_REASONS;

    #[test]
    fn recorder_counts_each_outcome_once_in_its_second() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut recorder = Recorder::new(began);
        for request in 0..100 {
            recorder.sent(at(request), at(request + 1));
            recorder.answered(&Outcome::Served, 10, at(request), at(request + 5));
        }
        let retry_after = Some(Duration::from_secs(3));
        let refusal = Outcome::Refused { reason: "LIMIT_KEY".into(), retry_after };
        recorder.answered(&refusal, 0, at(2_000), at(2_002));
        (0..7).for_each(|_| recorder.unsent(at(2_500)));
        for reason in 0..100 {
            recorder.answered(&Outcome::Failed(reason.to_string()), 0, at(2_600), at(2_700));
        }
        recorder.failed("no answer", 2);
        let report = recorder.report(at(3_000));
        let counts = |second: &Second| (second.served, second.refused, second.failed);
        let seconds: Vec<_> = report.timeline.iter().map(counts).collect();
        assert_eq!(seconds, [(100, 0, 0), (0, 0, 0), (0, 1, 109), (0, 0, 0)]);
        assert_eq!((report.served.count, report.served.bytes), (100, 1_000));
        let ms = [report.served.latency.max_ms, report.late.max_ms].map(f64::round);
        assert_eq!(ms, [5.0, 1.0]);
        assert_eq!((report.failures(), report.unsent), (109, 7));
        assert_eq!(report.failed.len(), MAX_REASONS + 1, "and all others: {:?}", report.failed);
        let pause = report.refusals["LIMIT_KEY"].retry_after.map(|pause| pause.max_ms.round());
        assert_eq!(pause, Some(3_000.0));
    }
}
