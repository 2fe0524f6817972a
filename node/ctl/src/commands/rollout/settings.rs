//! A policy as an operator writes it: the flags of `policy set`, or a table in `rollouts.toml`.

use clap::Args;
use serde::Deserialize;

use super::definition::Policy;
use crate::flags;
use crate::names::beginning;
use crate::text::millis;

const DEFAULT_BAKE_MS: u64 = 600_000;

/// The signals of a `--guard` that names none.
const SIGNALS: [&str; 4] = ["crash-loop", "rejected", "missing-name", "service-level"];

/// The stage of the canary keys.
pub(super) const CANARY_STAGE: &str = "@canary";

// The flags of `policy set`, and the keys of a table in `rollouts.toml`.
#[derive(Clone, Debug, Default, Args, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The stages before all other regions; `+` joins the regions of one stage, and `:30m` gives it a bake time of its
    /// own. @canary as the first stage is that of the canary keys
    /// [default for a new `default`: the two regions with the fewest open streams]
    #[arg(long, value_name = "REGIONS", value_delimiter = ',')]
    pub stages: Vec<String>,
    /// How long each stage without a time of its own is watched [default: 10m]
    #[arg(long, value_name = "TIME")]
    pub bake: Option<String>,
    /// Let each stage wait for `rollout advance`
    #[arg(long)]
    pub confirm: bool,
    /// Let the stages end by themselves again
    #[arg(long, conflicts_with = "confirm")]
    #[serde(skip)]
    pub no_confirm: bool,
    /// Let each stage wait until `rollout check` has passed this check after the bake time. Repeat for up to 8, or write
    /// `none`
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub require: Vec<String>,
    /// on, watch (a dry run) or off, for all signals or for one of crash-loop, rejected, missing-name and
    /// service-level [default: on]
    #[arg(long, value_name = "[SIGNAL=]MODE", value_delimiter = ',')]
    pub guard: Vec<String>,
    /// Which changes skip the stages: `stops` for kill switches alone, or `now` for every change that only turns flags
    /// on or off [default: stops]
    #[arg(long, value_name = "HOW")]
    pub switches: Option<String>,
    /// A limit of the checks at publish, e.g. growth-percent=100 or growth-percent=default. `policy show` lists them
    #[arg(long, value_name = "NAME=N", value_delimiter = ',')]
    pub limit: Vec<String>,
}

impl Settings {
    /// The policy with these settings and the defaults. The leader checks the names in it.
    pub(crate) fn policy(&self) -> Result<Policy, String> {
        self.amend(Policy { bake_ms: DEFAULT_BAKE_MS, ..Policy::default() })
    }

    /// Without stages, the leader keeps those of the existing policy.
    pub(super) fn amend(&self, mut policy: Policy) -> Result<Policy, String> {
        let invalid =
            |what: &str, given: &str, advice: &str| format!("{what} is {:?}: {advice}", beginning(given));
        policy.stages.clear();
        policy.stage_bake_ms.clear();
        for (stage, number) in self.stages.iter().zip(1..) {
            let (stage, bake) =
                stage.split_once(':').map_or((&**stage, None), |(stage, bake)| (stage, Some(bake.trim())));
            let parse = |bake| {
                flags::bake_time(bake)
                    .map_err(|advice| invalid(&format!("the bake time of stage {number}"), bake, &advice))
            };
            policy.stage_bake_ms.push(bake.map(parse).transpose()?.map_or(0, millis));
            let regions: Vec<_> = stage.split('+').map(|region| region.trim().to_owned()).collect();
            if regions.iter().any(String::is_empty) {
                return Err(format!(
                    "stage {number} has an empty region: write stages such as canary,eu-west+ap-south"
                ));
            }
            policy.stages.push(regions);
        }
        if policy.stage_bake_ms.iter().all(|bake_ms| *bake_ms == 0) {
            policy.stage_bake_ms.clear();
        }
        if self.require == ["none"] {
            policy.required_checks.clear();
        } else if !self.require.is_empty() {
            policy.required_checks.clone_from(&self.require);
        }
        if let Some(bake) = &self.bake {
            policy.bake_ms = millis(flags::bake_time(bake).map_err(|advice| invalid("bake", bake, &advice))?);
        }
        policy.confirm = (policy.confirm || self.confirm) && !self.no_confirm;
        // The mode of a named signal wins, in any order.
        for mode in self.guard.iter().filter(|guard| !guard.contains('=')) {
            policy.guards.extend(SIGNALS.map(|signal| (signal.to_owned(), mode.clone())));
        }
        for (signal, mode) in self.guard.iter().filter_map(|guard| guard.split_once('=')) {
            policy.guards.insert(signal.to_owned(), mode.to_owned());
        }
        match self.switches.as_deref() {
            None => {}
            Some(how @ ("now" | "stops")) => {
                policy.switches_now = how == "now";
                policy.stops_now = how == "stops";
            }
            Some(how @ "staged") => {
                return Err(invalid(
                    "switches",
                    how,
                    "a kill switch never goes through the stages, so leave this setting out",
                ));
            }
            Some(how) => return Err(invalid("switches", how, "write stops or now")),
        }
        for limit in &self.limit {
            if let Some(name) = limit.strip_suffix("=default") {
                policy.limits.remove(name);
                continue;
            }
            let parsed = limit.split_once('=').and_then(|(name, value)| Some((name, value.parse().ok()?)));
            let (name, value) = parsed
                .ok_or_else(|| invalid("limit", limit, "write a name and a number: growth-percent=100"))?;
            policy.limits.insert(name.to_owned(), value);
        }
        Ok(policy)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn invalid_setting_is_named() {
        for (settings, expected) in [
            ("stages = ['a', '']", "stage 2 has an empty region"),
            ("stages = ['a+']", "stage 1 has an empty region"),
            ("bake = '0s'", "bake is \"0s\": write"),
            ("stages = ['a', 'b:0s']", "the bake time of stage 2 is \"0s\": write"),
            ("stages = ['a:1m+b']", "the bake time of stage 1 is"),
            ("stages = [':1m']", "stage 1 has an empty region"),
            ("bake = '10'", "bake is"),
            ("bake = '1500ms'", "bake is"),
            ("bake = '8d'", "bake is"),
            ("switches = 'fast'", "stops or now"),
            ("switches = 'staged'", "leave this setting out"),
            ("limit = ['growth-percent=-1']", "a name and a number"),
        ] {
            let error = toml::from_str::<Settings>(settings).unwrap().policy().unwrap_err();
            assert!(error.contains(expected), "{settings}: {error}");
        }
    }
}
