//! The refusals that an operator overrides. A saved plan has them, so that approving it approves them too.

use clap::Args;
use meridian_client::{Accept, PublishOptions};
use serde::{Deserialize, Serialize};

use crate::commands::publish;

#[derive(Clone, Debug, Args)]
pub struct OverrideArgs {
    #[command(flatten)]
    pub publish: publish::Overrides,
    /// Undo what was changed by hand in these objects, e.g. checkout,config/limits
    #[arg(long, value_name = "OBJECTS")]
    pub over: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Overrides {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    accepted: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) again: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) over: Vec<String>,
}

impl From<OverrideArgs> for Overrides {
    fn from(OverrideArgs { publish, over }: OverrideArgs) -> Self {
        let publish::Overrides { accepted, reason, again } = publish;
        let accepted = accepted.accept.iter().map(|accept| accept.as_str().to_owned()).collect();
        Self { accepted, reason, again, over }
    }
}

impl Overrides {
    pub(super) fn add(&mut self, Self { accepted, reason, again, over }: Self) {
        self.accepted.extend(accepted);
        self.reason = reason.or(self.reason.take());
        self.again |= again;
        self.over.extend(over);
    }

    pub(super) fn has(&self, accept: Accept) -> bool {
        self.accepted.iter().any(|name| name == accept.as_str())
    }

    /// The flags that accept all of `needs`, unless they are given.
    pub(super) fn missing(&self, needs: &[String]) -> Option<String> {
        let needs_reason = needs.iter().filter_map(|name| Accept::of_rule(name)).any(Accept::is_policy_check);
        let reason = if needs_reason && self.reason.is_none() { " --reason TEXT" } else { "" };
        let is_given = reason.is_empty() && needs.iter().all(|name| self.accepted.contains(name));
        (!is_given).then(|| format!("--accept {}{reason}", needs.join(",")))
    }

    pub(super) fn options(&self) -> PublishOptions {
        let mut options = PublishOptions::default();
        options.accept.extend(Accept::ALL.iter().filter(|accept| self.has(**accept)));
        options.reason = self.reason.clone().unwrap_or_default();
        options.again = self.again;
        options
    }
}
