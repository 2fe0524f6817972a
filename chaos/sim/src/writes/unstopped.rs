//! The law of a resume: afterwards a flag is as if its stop had never been. This keeps the flag of that other world.

use std::collections::BTreeMap;

use meridian_model::Format;
use serde_json::Value;

use super::flags;

/// A flag's JSON, or `null` if it is absent. `None` if the model cannot tell, as after a queued change.
pub(super) type Form = Option<Value>;

#[derive(Debug, Default)]
pub(super) struct Unstopped {
    pub(super) settled: Form,
    pub(super) newest: Form,
    /// What a rollback to each version brings back.
    history: BTreeMap<u64, Form>,
    /// The versions that were made during the present stop.
    stopped_versions: Vec<u64>,
    /// A queued change may arrive at any time, so the model does not know the flag until its stop ends.
    pub(super) is_lost: bool,
    /// A resume, and no other write, is ending the stop.
    pub(super) is_resumed: bool,
}

impl Unstopped {
    pub(super) fn at(&self, version: u64) -> Form {
        self.history.get(&version).cloned().flatten()
    }

    /// `is_now` reaches both documents of a rollout.
    pub(super) fn change(&mut self, is_now: bool, change: impl Fn(&Form) -> Form) {
        self.newest = change(&self.newest);
        if is_now {
            self.settled = change(&self.settled);
        }
    }

    /// A rollback brings a flag that was deleted during a stop back with the value of that stop.
    pub(super) fn delete(&mut self, is_now: bool) {
        self.change(is_now, |_| None);
        self.history.clear();
    }

    /// Whether a region that lacks the rollout would get older rules. `None` if the model cannot tell.
    pub(super) fn has_two_forms(&self) -> Option<bool> {
        if self.is_lost {
            return None;
        }
        Some(self.settled.as_ref()? != self.newest.as_ref()?)
    }

    /// Notes the versions that regions serve while the flag is stopped.
    pub(super) fn remember(&mut self, newest: u64, settled: Option<u64>) {
        let sides =
            settled.map(|version| (version, &self.settled)).into_iter().chain([(newest, &self.newest)]);
        for (version, form) in sides {
            self.history.insert(version, form.clone());
            self.stopped_versions.push(version);
        }
    }

    /// Takes a flag without a stop as it is served. The leader only guesses its switch in the versions of the ended stop.
    pub(super) fn follow(&mut self, newest: (u64, Form), settled: Option<(u64, Form)>) {
        for version in self.stopped_versions.drain(..) {
            self.history.remove(&version);
        }
        self.is_lost = false;
        self.is_resumed = false;
        self.newest.clone_from(&newest.1);
        self.settled = settled.as_ref().and_then(|(_, form)| form.clone());
        self.history.extend(settled.into_iter().chain([newest]));
    }
}

/// `None` for a flag that still has the marks of an earlier stop.
pub(super) fn form(format: Format, document: &[u8], name: &str) -> Form {
    let flag = flags::find(format, document, name);
    let has_marks = flag.get("meridianStop").is_some()
        || flag["targeting"]["if"][0].as_object().is_none() && flag.get("targeting").is_some();
    (!has_marks).then_some(flag)
}
