//! Records the lines in which an application tells how often a promise of its own has held.

use serde::Deserialize;

use crate::recording::{Recorder, Tally};

/// Each becomes a row of the report.
const MAX_TALLIES: usize = 100;

pub(super) struct Tallies {
    application: u16,
    recorder: Recorder,
    count: usize,
}

#[derive(Deserialize)]
struct Line {
    meridian_promise: String,
    tried: usize,
    failed: usize,
    #[serde(default)]
    examples: Vec<String>,
    not_tested: Option<String>,
}

impl Tallies {
    pub(super) fn new(application: u16, recorder: Recorder) -> Self {
        Self { application, recorder, count: 0 }
    }

    /// Returns whether the line is a tally.
    pub(super) fn take(&mut self, line: &[u8]) -> bool {
        let Ok(Line { meridian_promise: promise, tried, failed, examples, not_tested }) =
            serde_json::from_slice(line)
        else {
            return false;
        };
        self.count += 1;
        if self.count <= MAX_TALLIES {
            let application = self.application;
            self.recorder.record(Tally { application, promise, tried, failed, examples, not_tested });
        }
        true
    }

    /// Keeps the run from passing if the application has printed no tally, or more than are recorded.
    pub(super) fn finish(self, name: &str) {
        if !(1..=MAX_TALLIES).contains(&self.count) {
            self.recorder.record(Tally {
                application: self.application,
                promise: format!("the promises of the application {name} hold"),
                not_tested: Some(format!(
                    "it printed {} lines with `meridian_promise`, `tried` and `failed`: print 1 to {MAX_TALLIES}, \
                     or remove `judges`",
                    self.count
                )),
                ..Tally::default()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::check::{Status, tallies};
    use crate::recording::{self, Recording, Run};

    #[tokio::test]
    async fn promise_is_kept_only_with_tries_and_without_a_failure_or_a_doubt() {
        for (members, status, is_undecided) in [
            (r#""tried": 9, "failed": 0, "not_tested": null"#, Status::Kept, false),
            (r#""tried": 9, "failed": 1"#, Status::Broken, false),
            (r#""tried": 9, "failed": 1, "not_tested": "weak""#, Status::Broken, true),
            (r#""tried": 9, "failed": 0, "not_tested": "weak""#, Status::NotTested, true),
            (r#""tried": 0, "failed": 0"#, Status::NotTested, true),
            (r#""tried": 9"#, Status::NotTested, true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let run = Run { scenario: "calm".to_owned(), ..Run::default() };
            let (recorder, writing) = recording::start(dir.path(), run).unwrap();
            let mut printed = Tallies::new(0, recorder);
            printed.take(format!(r#"{{"meridian_promise": "served", {members}}}"#).as_bytes());
            printed.finish("shop");
            writing.end().await.unwrap();
            let findings = tallies::check(&Recording::load(dir.path()).unwrap());
            let found: Vec<_> = findings.iter().map(|it| (it.status(), !it.undecided.is_empty())).collect();
            assert_eq!(found, [(status, is_undecided)], "{members}");
        }
    }
}
