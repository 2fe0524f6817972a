//! Wing and Gong's search for a linearization (1993) with Lowe's cache of visited configurations (2017).
//!
//! Three facts keep the search small. A matching read is taken at once, because it changes no state. A
//! publish with a known version has only one position. An unobserved publish can only fill a version whose
//! document is unknown.

use std::collections::HashSet;
use std::fmt;

use super::short;
use crate::document::Digest;

/// Bounds the search to seconds. A history needs about one step per publish, unless many outcomes are
/// unknown.
pub(super) const MAX_STEPS: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    pub(super) called_us: u64,
    /// `None` if the effect may come at any later time.
    pub(super) returned_us: Option<u64>,
    pub(super) effect: Effect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Read(Value),
    Publish {
        /// `None` if the outcome is unknown and no client saw the document.
        version: Option<u64>,
        digest: Digest,
        expect_version: Option<u64>,
    },
}

/// The newest release of an environment; version 0 before the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Value {
    pub(super) version: u64,
    pub(super) digest: Digest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Linearizable,
    /// No linearization exists. The longest prefix ends before this operation.
    Stuck {
        at: Operation,
        newest: Value,
    },
    /// The search ran out of steps.
    Undecided,
}

/// A prefix of a linearization, and the resulting register value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Configuration {
    /// The prefix has all certain operations before this index.
    first_left: usize,
    /// Later certain operations in the prefix, sorted.
    ahead: Vec<usize>,
    /// Publishes of unknown outcome in the prefix.
    doubtful: Vec<usize>,
    newest: Value,
}

pub(super) fn search(operations: &[Operation]) -> Answer {
    let is_doubtful =
        |operation: &&Operation| matches!(operation.effect, Effect::Publish { version: None, .. });
    let (doubtful, mut certain): (Vec<&Operation>, Vec<&Operation>) =
        operations.iter().partition(is_doubtful);
    certain.sort_by_key(|operation| operation.called_us);
    let known = certain.iter().map(|operation| match operation.effect {
        Effect::Read(value) => value.version,
        Effect::Publish { version, .. } => version.unwrap_or_default(),
    });
    let history = History { known: known.collect(), certain, doubtful };

    let mut tried = HashSet::new();
    let mut open = vec![Configuration::default()];
    let mut stuck = None;
    while let Some(mut configuration) = open.pop() {
        history.take_reads(&mut configuration);
        if configuration.first_left == history.certain.len() {
            return Answer::Linearizable;
        }
        if tried.len() == MAX_STEPS {
            return Answer::Undecided;
        }
        if !tried.insert(configuration.clone()) {
            continue;
        }
        // Keeps the first prefix that gets furthest, because later additions only hide the contradiction.
        let at = *history.certain[history.due(&configuration).expect("not everything is in it")];
        let newest = configuration.newest;
        if stuck.is_none_or(|(before, _): (Operation, Value)| at.must_be_done_us() > before.must_be_done_us())
        {
            stuck = Some((at, newest));
        }
        history.publish_next(&configuration, &mut open);
    }
    let (at, newest) = stuck.expect("the search began with a configuration");
    Answer::Stuck { at, newest }
}

struct History<'a> {
    /// Sorted by call time.
    certain: Vec<&'a Operation>,
    doubtful: Vec<&'a Operation>,
    /// Versions whose document is known.
    known: HashSet<u64>,
}

impl History<'_> {
    /// Returns the remaining operations that were called before any remaining one returned.
    fn next<'a>(&'a self, configuration: &'a Configuration) -> impl Iterator<Item = usize> + 'a {
        let until = self.due(configuration).and_then(|index| self.certain[index].returned_us);
        self.left(configuration)
            .take_while(move |index| until.is_none_or(|until| self.certain[*index].called_us <= until))
    }

    /// Returns the remaining operation that returned first.
    fn due(&self, configuration: &Configuration) -> Option<usize> {
        let mut due: Option<usize> = None;
        for index in self.left(configuration) {
            let returned_us = |index: usize| self.certain[index].must_be_done_us();
            match due {
                Some(due) if self.certain[index].called_us > returned_us(due) => break,
                Some(due) if returned_us(index) >= returned_us(due) => {}
                _ => due = Some(index),
            }
        }
        due
    }

    fn left<'a>(&'a self, configuration: &'a Configuration) -> impl Iterator<Item = usize> + 'a {
        let all = configuration.first_left..self.certain.len();
        all.filter(|index| configuration.ahead.binary_search(index).is_err())
    }

    /// Appends all matching reads. Each may enable further ones.
    fn take_reads(&self, configuration: &mut Configuration) {
        loop {
            let newest = Effect::Read(configuration.newest);
            let fit: Vec<usize> =
                self.next(configuration).filter(|index| self.certain[*index].effect == newest).collect();
            if fit.is_empty() {
                return;
            }
            configuration.take(fit);
        }
    }

    /// Pushes each publish that may come next. The certain one goes last, so that it is tried first.
    fn publish_next(&self, configuration: &Configuration, open: &mut Vec<Configuration>) {
        let follows = |effect: Effect| {
            let Effect::Publish { version, digest, expect_version } = effect else { return None };
            let before = configuration.newest.version;
            let fits = version.is_none_or(|version| version == before + 1)
                && expect_version.is_none_or(|expected| expected == before);
            fits.then_some(Value { version: before + 1, digest })
        };
        if !self.known.contains(&(configuration.newest.version + 1)) {
            let until = self.due(configuration).and_then(|index| self.certain[index].returned_us);
            for (index, operation) in self.doubtful.iter().enumerate() {
                let in_time = until.is_none_or(|until| operation.called_us <= until);
                if !in_time || configuration.doubtful.contains(&index) {
                    continue;
                }
                if let Some(newest) = follows(operation.effect) {
                    let mut next = Configuration { newest, ..configuration.clone() };
                    next.doubtful.push(index);
                    next.doubtful.sort_unstable();
                    open.push(next);
                }
            }
        }
        for index in self.next(configuration) {
            if let Some(newest) = follows(self.certain[index].effect) {
                let mut next = Configuration { newest, ..configuration.clone() };
                next.take(vec![index]);
                open.push(next);
            }
        }
    }
}

impl Operation {
    fn must_be_done_us(&self) -> u64 {
        self.returned_us.unwrap_or(u64::MAX)
    }
}

impl Configuration {
    /// Adds certain operations.
    fn take(&mut self, operations: Vec<usize>) {
        self.ahead.extend(operations);
        self.ahead.sort_unstable();
        let in_a_row = self.ahead.iter().zip(self.first_left..).take_while(|(index, next)| *index == next);
        let count = in_a_row.count();
        self.ahead.drain(..count);
        self.first_left += count;
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            0 => f.write_str("nothing"),
            version => write!(f, "version {version} ({})", short(&self.digest)),
        }
    }
}
