//! Collects the findings of a check: one for each rule and cause, with the number of its places.

use std::collections::BTreeMap;
use std::fmt;

use super::{Options, Report};
use crate::findings::{Finding, Severity, rule};
use crate::json::path::Path;

/// Further causes are only counted, because an author fixes a few and checks again. The bound is per rule, so
/// that a flood of one mistake does not hide another.
pub(super) const MAX_CAUSES_PER_RULE: usize = 10;

pub(super) struct Findings<'a> {
    pub(super) options: Options<'a>,
    /// The member of a schema that is being checked. Equal messages about two members are two causes.
    pub(super) field: &'static str,
    concerns: &'a dyn Fn(&Path<'_>) -> bool,
    faults: Vec<Finding>,
    causes: Vec<Cause>,
    /// Indexes into `causes`.
    by_rule: BTreeMap<(&'static str, Severity), Vec<usize>>,
    left_out: BTreeMap<Severity, usize>,
}

struct Cause {
    first: Finding,
    field: &'static str,
    places: usize,
}

impl<'a> Findings<'a> {
    pub(super) fn new(options: Options<'a>, concerns: &'a dyn Fn(&Path<'_>) -> bool) -> Self {
        Self {
            options,
            concerns,
            field: "",
            faults: Vec::new(),
            causes: Vec::new(),
            by_rule: BTreeMap::new(),
            left_out: BTreeMap::new(),
        }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        (self.options.is_cancelled)()
    }

    /// Yields `items` until the check is cancelled.
    pub(super) fn until_cancelled<I: IntoIterator>(
        &self,
        items: I,
    ) -> impl Iterator<Item = I::Item> + use<'a, I> {
        let is_cancelled = self.options.is_cancelled;
        items.into_iter().take_while(move |_| !is_cancelled())
    }

    pub(super) fn error(&mut self, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        self.add(Severity::Error, rule, path, message);
    }

    pub(super) fn warning(&mut self, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        self.add(Severity::Warning, rule, path, message);
    }

    /// A warning that users get an error or an unintended value from one flag. A write may not introduce that.
    pub(super) fn fault(&mut self, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        /// Bounds the memory. Any one fault refuses a write, unless the document had it before.
        const MAX_FAULTS: usize = 10_000;
        if self.faults.len() < MAX_FAULTS && (self.concerns)(path) {
            self.faults.push(Finding::warning(rule, message.to_string()).at(path));
        }
        self.warning(rule, path, message);
    }

    pub(super) fn add(
        &mut self,
        severity: Severity,
        rule: &'static str,
        path: &Path<'_>,
        message: fmt::Arguments<'_>,
    ) {
        if rule != rule::DOCUMENT_TOO_LARGE && !(self.concerns)(path) {
            return;
        }
        let (message, field) = (message.to_string(), self.field);
        let of_rule = self.by_rule.entry((rule, severity)).or_default();
        let is_same = |cause: &Cause| cause.field == field && cause.first.message == message;
        match of_rule.iter().find(|index| is_same(&self.causes[**index])) {
            Some(index) => self.causes[*index].places += 1,
            None if of_rule.len() < MAX_CAUSES_PER_RULE => {
                of_rule.push(self.causes.len());
                let first = Finding { path: path.to_string(), rule, message, severity };
                self.causes.push(Cause { first, field, places: 1 });
            }
            None => *self.left_out.entry(severity).or_default() += 1,
        }
    }

    pub(super) fn report(self) -> Report {
        let kept = self.causes.into_iter().map(|Cause { first, places, .. }| match places {
            1 => first,
            _ => Finding { message: format!("{} ({places} places)", first.message), ..first },
        });
        let more = self.left_out.into_iter().map(|(severity, count)| {
            Finding::at_root(severity, rule::DOCUMENT_MORE, format!("{count} more of this severity"))
        });
        let mut findings: Vec<_> = kept.chain(more).collect();
        findings.sort_by_key(|finding| finding.severity == Severity::Warning);
        Report { findings, faults: self.faults, ..Report::default() }
    }
}
