//! The steps of a run for its report, and how often each kind of thing happened.

use std::collections::BTreeMap;

use crate::trace::Trace;

pub(super) struct Journal {
    trace: Trace,
    lines: Vec<String>,
    counts: BTreeMap<&'static str, usize>,
}

impl Journal {
    pub(super) fn new(trace: Trace) -> Self {
        Self { trace, lines: Vec::new(), counts: BTreeMap::new() }
    }

    pub(super) fn note(&mut self, line: String) {
        self.trace.note(turmoil::sim_elapsed().unwrap_or_default(), &line);
        self.lines.push(line);
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn lines(&self) -> &[String] {
        &self.lines
    }

    pub(super) fn summary(&self) -> String {
        let counts: Vec<_> = self.counts.iter().map(|(what, count)| format!("{count} {what}, ")).collect();
        format!("{}trace {}", counts.concat(), self.trace.digest())
    }
}
