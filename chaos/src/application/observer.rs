//! Turns the lines of an application into observations.
//!
//! The harness takes the time when it reads a line, so an application needs no clock.

use serde_json::Value;
use tokio::sync::watch;

use crate::recording::{Observation, Recorder, Seen, StopWait};
use crate::scenario::COUNTER;

/// Bounds the history. A sound application has one observation for each of at most 900 changes, and for each stop.
const MAX_OBSERVATIONS: usize = 20_000;

const MAX_DESCRIPTION_CHARACTERS: usize = 200;

pub(super) struct Observer {
    application: u16,
    recorder: Recorder,
    highest: watch::Sender<u64>,
    /// Is recorded when the result changes.
    current: Option<Observation>,
    observations: usize,
    dropped: u64,
}

impl Observer {
    pub(super) fn new(application: u16, recorder: Recorder, highest: watch::Sender<u64>) -> Self {
        Self { application, recorder, highest, current: None, observations: 0, dropped: 0 }
    }

    /// Returns whether the line is an observation.
    pub(super) fn take(&mut self, line: &[u8]) -> bool {
        let Some(Line { seen, evaluations, stop_wait_ms }) = parse(line) else { return false };
        let at_us = self.recorder.now_us();
        if let Seen::Counter(counter) = seen {
            self.highest.send_modify(|highest| *highest = counter.max(*highest));
        }
        match &mut self.current {
            Some(current) if current.seen == seen && stop_wait_ms.is_none() => {
                current.evaluations = current.evaluations.saturating_add(evaluations);
            }
            _ if self.observations == MAX_OBSERVATIONS => {
                self.dropped = self.dropped.saturating_add(evaluations)
            }
            current => {
                let next = Observation { application: self.application, at_us, evaluations, seen };
                if let Some(finished) = current.replace(next) {
                    self.recorder.record(finished);
                }
                if let Some(took_ms) = stop_wait_ms {
                    self.recorder.record(StopWait { application: self.application, at_us, took_ms });
                }
                self.observations += 1;
            }
        }
        true
    }

    /// Returns the number of evaluations that are not recorded.
    pub(super) fn finish(self) -> u64 {
        if let Some(last) = self.current {
            self.recorder.record(last);
        }
        self.dropped
    }
}

#[derive(Debug, PartialEq)]
struct Line {
    seen: Seen,
    evaluations: u64,
    stop_wait_ms: Option<u64>,
}

fn parse(line: &[u8]) -> Option<Line> {
    let line: Value = serde_json::from_slice(line).ok()?;
    let wrong = |text: &str| Seen::Wrong(text.chars().take(MAX_DESCRIPTION_CHARACTERS).collect());
    let seen = match (line.get(COUNTER)?, &line["wrong"]) {
        (_, Value::String(description)) if !description.is_empty() => wrong(description),
        (_, Value::Bool(true)) => wrong("the application does not say which"),
        (Value::Null, _) => Seen::Default,
        (value, _) => match value.as_f64().filter(|number| *number >= 0.0 && number.fract() == 0.0) {
            Some(number) => Seen::Counter(number as u64),
            None => wrong(&format!("the counter is {value}")),
        },
    };
    Some(Line {
        seen,
        evaluations: line["evaluations"].as_u64().unwrap_or(1).max(1),
        stop_wait_ms: line["stop_wait_ms"].as_f64().map(|ms| ms.ceil() as u64),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::recording::{self, Recording, Run};

    #[test]
    fn lines_with_the_counter_are_observations() {
        let wrong = |text: &str| Some((Seen::Wrong(text.to_owned()), 1));
        for (line, expected) in [
            ("{\"meridian_chaos\": 7}\r\n", Some((Seen::Counter(7), 1))),
            (r#"{"meridian_chaos": 7.0, "evaluations": 50, "wrong": null}"#, Some((Seen::Counter(7), 50))),
            (r#"{"meridian_chaos": null}"#, Some((Seen::Default, 1))),
            (r#"{"meridian_chaos": 7, "wrong": "staff is off"}"#, wrong("staff is off")),
            (r#"{"meridian_chaos": -1}"#, wrong("the counter is -1")),
            (r#"{"level": "info"}"#, None),
            ("starting", None),
        ] {
            assert_eq!(parse(line.as_bytes()).map(|it| (it.seen, it.evaluations)), expected, "{line}");
        }
    }

    #[tokio::test]
    async fn equal_results_are_joined_and_changes_are_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let run = Run { scenario: "calm".to_owned(), ..Run::default() };
        let (recorder, writing) = recording::start(dir.path(), run).unwrap();
        let mut observer = Observer::new(0, recorder, watch::channel(0).0);
        observer.take(br#"{"meridian_chaos": 1, "stop_wait_ms": 20.5}"#);
        for counter in [1].into_iter().chain(1..=MAX_OBSERVATIONS + 5) {
            assert!(observer.take(format!("{{\"meridian_chaos\": {counter}}}").as_bytes()));
        }
        assert_eq!(observer.finish(), 5);
        writing.end().await.unwrap();
        let Recording { observations, stop_waits, .. } = Recording::load(dir.path()).unwrap();
        assert_eq!(stop_waits.iter().map(|wait| wait.took_ms).collect::<Vec<_>>(), [21]);
        assert_eq!((observations.len(), observations[0].evaluations), (MAX_OBSERVATIONS, 3));
    }
}
