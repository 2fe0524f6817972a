//! The refusals that an operator overrides. A saved plan has them, so that approving it approves them too.

use clap::Args;
use meridian_client::Accept;
use meridian_client::proto::admin_v2::Options;
use serde::{Deserialize, Serialize};

use super::pins::Stop;
use super::release::PlannedRelease;
use super::writes;
use crate::commands::publish;

#[derive(Clone, Debug, Args)]
pub struct OverrideArgs {
    #[command(flatten)]
    pub publish: publish::Overrides,
    /// Overwrite rollbacks and manual changes in these flags and lists, e.g. checkout,list/blocked
    #[arg(long, value_name = "OBJECTS")]
    pub over: Vec<String>,
    /// Also leave what was rolled back, and the ids that were changed by hand, and publish the rest
    #[arg(long)]
    pub keep_pins: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Overrides {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    accepted: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reason: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) again: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    over: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) keep_pins: bool,
}

impl From<OverrideArgs> for Overrides {
    fn from(OverrideArgs { publish, over, keep_pins }: OverrideArgs) -> Self {
        let accepted = publish.accepted.accept.iter().map(|accept| accept.as_str().to_owned()).collect();
        Self { accepted, reason: publish.reason, again: publish.again, over, keep_pins }
    }
}

impl Overrides {
    pub(super) fn add(&mut self, Self { accepted, reason, again, over, keep_pins }: Self) {
        self.accepted.extend(accepted);
        self.reason = reason.or(self.reason.take());
        self.again |= again;
        self.over.extend(over);
        self.keep_pins |= keep_pins;
    }

    /// The first flag that overrides something.
    pub(super) fn flag(&self) -> Option<&'static str> {
        let flags = [
            ("--accept", !self.accepted.is_empty()),
            ("--again", self.again),
            ("--over", !self.over.is_empty()),
        ];
        flags.into_iter().find_map(|(flag, is_set)| is_set.then_some(flag))
    }

    pub(super) fn has(&self, accept: Accept) -> bool {
        self.accepted.iter().any(|name| name == accept.as_str())
    }

    pub(super) fn accepts_removal(&self) -> bool {
        self.has(Accept::Removed) || self.has(Accept::Removal)
    }

    pub(super) fn has_over(&self) -> bool {
        !self.over.is_empty()
    }

    /// Whether `--over` has this id or its name.
    pub(super) fn is_over(&self, id: &str) -> bool {
        // A value is also tried whole, because a name may have a comma.
        self.over.iter().flat_map(|value| value.split(',').chain([value.as_str()])).any(|it| names(it, id))
    }

    pub(super) fn lifts(&self, stop: &Stop) -> bool {
        self.is_over(&stop.id) && !stop.is_kill_switch || stop.taken_back && self.again
    }

    /// The names in `--over` that stand for none of these ids.
    pub(super) fn unused_over(&self, ids: &[String]) -> Vec<String> {
        let is_unused = |given: &&str| !ids.iter().any(|id| names(given, id));
        let values = self.over.iter().map(String::as_str).filter(is_unused);
        let names = values.flat_map(|value| value.split(',')).filter(|name| !name.is_empty());
        names.filter(is_unused).map(str::to_owned).collect()
    }

    /// The flags that accept all that a release needs, unless they are given.
    pub(super) fn missing(&self, release: &PlannedRelease) -> Option<String> {
        let needs = &release.needs;
        let needs_reason = release.stages.is_some()
            && needs.iter().filter_map(|name| Accept::of_rule(name)).any(Accept::is_policy_check);
        let reason = if needs_reason && self.reason.is_none() { " --reason TEXT" } else { "" };
        let is_given = reason.is_empty() && needs.iter().all(|name| self.accepted.contains(name));
        (!is_given).then(|| format!("--accept {}{reason}", needs.join(",")))
    }

    /// The options of a list that these pins stop. `--over` is for the whole directory, so a write gets only its part.
    pub(super) fn list_options(&self, stops: &[Stop]) -> Options {
        let mut options = writes::from_source();
        options.accept.extend(self.accepts_removal().then(|| Accept::Removal.as_str().to_owned()));
        options.reason = self.reason.clone().unwrap_or_default();
        options.keep_pins = self.keep_pins;
        options.over = stops.iter().map(|stop| stop.id.clone()).filter(|id| self.is_over(id)).collect();
        options
    }

    pub(super) fn document_options(&self, stops: &[Stop]) -> Options {
        let mut options = self.list_options(stops);
        options.accept.clone_from(&self.accepted);
        options.again = self.again;
        options
    }
}

fn names(given: &str, id: &str) -> bool {
    given == id || id.split_once('/').is_some_and(|(_, name)| given == name)
}
