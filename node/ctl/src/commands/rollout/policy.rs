//! `meridian rollout policy` and `meridian rollout use`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::{Args, Subcommand};
use meridian_client::proto::admin::rollout_policy::Stage;
use meridian_client::proto::admin::{
    ListRolloutsRequest, RolloutPolicy, RolloutPolicyStatus, SetRolloutPolicyRequest, UseRolloutPolicyRequest,
};
use meridian_client::{Client, Error};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::time_unit::time_unit;
use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::{self, Retry};
use crate::names::{EnvironmentName, Name, beginning};
use crate::output::{Exit, Output};
use crate::text::{clean, millis};
use crate::view::{View, line};

const DEFAULT_BAKE_MS: u64 = 600_000;

/// The signals of a `--guard` that names none.
const SIGNALS: [&str; 4] = ["crash-loop", "rejected", "missing-name", "service-level"];

#[derive(Clone, Debug, Subcommand)]
pub enum PolicyCommand {
    /// Create or change a policy
    ///
    /// With --stages the command replaces the whole policy. Without, it changes only the given settings of an
    /// existing one. Running rollouts keep the old policy.
    #[command(after_help = examples!(
        "meridian rollout policy set default --stages canary,eu-west --bake 10m",
        "meridian rollout policy set default --guard crash-loop=watch"
    ))]
    Set {
        /// The policy. `default` applies to each environment that has chosen no other
        name: Name,
        #[command(flatten)]
        settings: Settings,
        /// Allow a region that no member and no connected edge has
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        retry: Retry,
    },
    /// Show one policy, or all
    #[command(alias = "list", after_help = examples!("meridian rollout policy show"))]
    Show {
        /// The policy
        name: Option<Name>,
    },
    /// Remove a policy that no environment uses
    #[command(after_help = examples!("meridian rollout policy remove quick"))]
    Remove {
        /// The policy
        name: Name,
        /// Remove `default`, although environments then publish to all regions at once
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        retry: Retry,
    },
}

// The flags of `policy set`, and the keys of a table in `rollouts.toml`.
#[derive(Clone, Debug, Default, Args, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The stages before all other regions; `+` joins the regions of one stage [default for a new `default`: the
    /// two regions with the fewest open streams]
    #[arg(long, value_name = "REGIONS", value_delimiter = ',')]
    pub stages: Vec<String>,
    /// How long each stage is watched before the next begins [default: 10m]
    #[arg(long, value_name = "TIME")]
    pub bake: Option<String>,
    /// Let each stage wait for `rollout advance`
    #[arg(long)]
    pub confirm: bool,
    /// on, watch (a dry run) or off, for all signals or for one of crash-loop, rejected, missing-name and
    /// service-level [default: on]
    #[arg(long, value_name = "[SIGNAL=]MODE", value_delimiter = ',')]
    pub guard: Vec<String>,
    /// How a change that only switches flags goes out: staged or now [default: staged]
    #[arg(long, value_name = "HOW")]
    pub switches: Option<String>,
    /// A limit of the checks at publish, e.g. growth-percent=100. `policy show` lists them
    #[arg(long, value_name = "NAME=N", value_delimiter = ',')]
    pub limit: Vec<String>,
}

impl Settings {
    /// The policy with these settings and the defaults. The leader checks the names in it.
    pub(crate) fn policy(&self, name: &str) -> Result<RolloutPolicy, String> {
        self.amend(RolloutPolicy { name: name.to_owned(), bake_ms: DEFAULT_BAKE_MS, ..Default::default() })
    }

    fn amend(&self, mut policy: RolloutPolicy) -> Result<RolloutPolicy, String> {
        let invalid =
            |what: &str, given: &str, advice: &str| format!("{what} is {:?}: {advice}", beginning(given));
        policy.stages.clear();
        for (stage, number) in self.stages.iter().zip(1..) {
            let regions: Vec<_> = stage.split('+').map(|region| region.trim().to_owned()).collect();
            if regions.iter().any(String::is_empty) {
                return Err(format!(
                    "stage {number} has an empty region: write stages such as canary,eu-west+ap-south"
                ));
            }
            policy.stages.push(Stage { regions });
        }
        if let Some(bake) = &self.bake {
            policy.bake_ms = millis(flags::bake_time(bake).map_err(|advice| invalid("bake", bake, &advice))?);
        }
        policy.confirm |= self.confirm;
        // The mode of a named signal wins, in any order.
        for mode in self.guard.iter().filter(|guard| !guard.contains('=')) {
            policy.guards.extend(SIGNALS.map(|signal| (signal.to_owned(), mode.clone())));
        }
        for (signal, mode) in self.guard.iter().filter_map(|guard| guard.split_once('=')) {
            policy.guards.insert(signal.to_owned(), mode.to_owned());
        }
        match self.switches.as_deref() {
            None => {}
            Some(how @ ("now" | "staged")) => policy.switches_now = how == "now",
            Some(how) => return Err(invalid("switches", how, "write staged or now")),
        }
        for limit in &self.limit {
            let parsed = limit.split_once('=').and_then(|(name, value)| Some((name, value.parse().ok()?)));
            let (name, value) = parsed
                .ok_or_else(|| invalid("limit", limit, "write a name and a number: growth-percent=100"))?;
            policy.limits.insert(name.to_owned(), value);
        }
        Ok(policy)
    }
}

pub(super) async fn run(client: &Client, command: PolicyCommand, output: Output) -> Result<(), Exit> {
    match command {
        PolicyCommand::Set { name, settings, force, retry } => {
            let usage = |message| CommandError::new(Kind::Usage, message);
            let mut policy = settings.policy(name.as_str()).map_err(usage)?;
            if settings.stages.is_empty()
                && let Some(existing) = policies(client, Some(&name)).await?.pop().and_then(|it| it.policy)
            {
                policy = settings.amend(existing).map_err(usage)?;
            }
            let request = SetRolloutPolicyRequest {
                policy: Some(policy),
                force,
                request_id: retry.id(),
                ..Default::default()
            };
            let response = client.set_rollout_policy(request).await?;
            let status = response.status.ok_or(Error::Malformed { missing: "policy" })?;
            output.show(&Policy { warnings: response.warnings, ..status.into() })
        }
        PolicyCommand::Show { name } => {
            let policies = policies(client, name.as_ref()).await?;
            if let Some(name) = name.filter(|_| policies.is_empty()) {
                let message = match name.as_str() {
                    "now" => {
                        "policy now has no settings: it is built in, and publishes to all regions at once"
                            .to_owned()
                    }
                    _ => format!("there is no policy {name}"),
                };
                return Err(Error::NotFound { reason: "unknown-policy".to_owned(), message }.into());
            }
            output.show(&Policies { policies: policies.into_iter().map(Policy::from).collect() })
        }
        PolicyCommand::Remove { name, force, retry } => {
            let policy = Some(RolloutPolicy { name: name.to_string(), ..Default::default() });
            let request = SetRolloutPolicyRequest {
                policy,
                remove: true,
                force,
                validate_only: false,
                request_id: retry.id(),
            };
            client.set_rollout_policy(request).await?;
            output.show(&line(json!({ "removed": name.as_str() }), |_, _| format!("removed policy {name}")))
        }
    }
}

pub(super) async fn choose(
    client: &Client,
    at: &EnvironmentName,
    name: &Name,
    retry: &Retry,
    output: Output,
) -> Result<(), Exit> {
    let (project, environment) = at.parts();
    let chosen = json!({ "project": project, "environment": environment, "policy": name.as_str() });
    let request =
        UseRolloutPolicyRequest { project, environment, policy: name.to_string(), request_id: retry.id() };
    let policy = client.use_rollout_policy(request).await?.status.and_then(|status| status.policy);
    let summary = policy.as_ref().map_or_else(|| "all regions at once".to_owned(), summary);
    output.show(&line(chosen, |_, _| format!("{at} uses policy {name}: {summary}")))
}

async fn policies(client: &Client, name: Option<&Name>) -> Result<Vec<RolloutPolicyStatus>, Error> {
    let mut policies =
        client.rollouts(ListRolloutsRequest { running: true, ..Default::default() }).await?.policies;
    if let Some(name) = name {
        policies.retain(|status| status.policy.as_ref().is_some_and(|policy| policy.name == name.as_str()));
    }
    Ok(policies)
}

/// The stages, the bake time, and the guards and options that differ from the default.
pub(crate) fn summary(policy: &RolloutPolicy) -> String {
    Policy::from(RolloutPolicyStatus { policy: Some(policy.clone()), ..Default::default() }).summary()
}

#[derive(Serialize)]
struct Policy {
    name: String,
    stages: Vec<Vec<String>>,
    other_regions: Vec<String>,
    bake_ms: u64,
    confirm: bool,
    guards: BTreeMap<String, String>,
    switches: &'static str,
    limits: BTreeMap<String, u32>,
    environments: u32,
    warnings: Vec<String>,
}

impl From<RolloutPolicyStatus> for Policy {
    fn from(RolloutPolicyStatus { policy, other_regions, environments }: RolloutPolicyStatus) -> Self {
        let policy = policy.unwrap_or_default();
        Self {
            name: policy.name,
            stages: policy.stages.into_iter().map(|stage| stage.regions).collect(),
            other_regions,
            bake_ms: policy.bake_ms,
            confirm: policy.confirm,
            guards: policy.guards.into_iter().collect(),
            switches: if policy.switches_now { "now" } else { "staged" },
            limits: policy.limits.into_iter().collect(),
            environments,
            warnings: Vec::new(),
        }
    }
}

impl Policy {
    fn summary(&self) -> String {
        let mut stages = Vec::from_iter(self.stages.iter().map(|regions| regions.join("+")));
        stages.push(match self.other_regions.as_slice() {
            [] => "all others".to_owned(),
            regions => format!("all others ({})", regions.join(", ")),
        });
        let (unit_ms, unit) = time_unit(self.bake_ms);
        let mut parts = vec![stages.join(" → "), format!("each bakes {} {unit}", self.bake_ms / unit_ms)];
        parts.extend(self.confirm.then(|| "each waits for `rollout advance`".to_owned()));
        let guards = pairs(self.guards.iter().filter(|(_, mode)| *mode != "on"));
        parts.extend((!guards.is_empty()).then(|| format!("guards {guards}")));
        parts.extend((self.switches == "now").then(|| "switches go at once".to_owned()));
        parts.join("; ")
    }

    fn headline(&self) -> String {
        let users = if self.environments == 1 { "environment uses" } else { "environments use" };
        clean(&format!("policy {}: {}; {} {users} it", self.name, self.summary(), self.environments))
            .into_owned()
    }
}

fn pairs<'a>(pairs: impl Iterator<Item = (&'a String, impl std::fmt::Display)>) -> String {
    Vec::from_iter(pairs.map(|(name, value)| format!("{name}={value}"))).join(",")
}

impl View for Policy {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "{}", self.headline())?;
        let (unit_ms, unit) = time_unit(self.bake_ms);
        let (each, unit) = if self.confirm { (1, "advances") } else { (self.bake_ms / unit_ms, unit) };
        let everywhere = each * self.stages.len() as u64;
        let change = if self.switches == "now" {
            "a change, unless it is a switch,"
        } else {
            "a change, also of one flag,"
        };
        writeln!(
            to,
            "{change} reaches all regions after {everywhere} {unit} and blocks others for {}. In an emergency: \
             --now --reason TEXT",
            everywhere + each
        )?;
        self.warnings.iter().try_for_each(|warning| writeln!(to, "warning: {}", clean(warning)))
    }
}

#[derive(Serialize)]
struct Policies {
    policies: Vec<Policy>,
}

impl View for Policies {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.policies.is_empty() {
            writeln!(to, "there is no policy: `meridian rollout policy set default` makes one")?;
        }
        self.policies.iter().try_for_each(|policy| {
            writeln!(to, "{}\n  limits {}", policy.headline(), clean(&pairs(policy.limits.iter())))
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::check;

    fn policy(settings: &str) -> Result<RolloutPolicy, String> {
        toml::from_str::<Settings>(settings).unwrap().policy("default")
    }

    #[test]
    fn policy_matches_golden() {
        let status = RolloutPolicyStatus {
            policy: policy("stages = ['canary', 'eu-west']").ok(),
            other_regions: vec!["us-east".into(), "ap-south".into()],
            environments: 14,
        };
        check(
            &Policy::from(status),
            "policy default: canary → eu-west → all others (us-east, ap-south); each bakes 10 min; 14 environments use it\n\
             a change, also of one flag, reaches all regions after 20 min and blocks others for 30. In an emergency: --now --reason TEXT\n",
            r#"{"name":"default","stages":[["canary"],["eu-west"]],"other_regions":["us-east","ap-south"],"bake_ms":600000,"confirm":false,"guards":{},"switches":"staged","limits":{},"environments":14,"warnings":[]}"#,
        );
    }

    #[test]
    fn guard_of_named_signal_wins_over_later_common_mode() {
        let policy = policy("stages = ['a + b']\nbake = '150s'\nguard = ['rejected=on', 'off']").unwrap();
        assert_eq!(
            summary(&policy),
            "a+b → all others; each bakes 150 s; guards crash-loop=off,missing-name=off,service-level=off"
        );
    }

    #[test]
    fn invalid_setting_is_named() {
        for (settings, expected) in [
            ("stages = ['a', '']", "stage 2 has an empty region"),
            ("stages = ['a+']", "stage 1 has an empty region"),
            ("bake = '0s'", "bake is \"0s\": write"),
            ("bake = '10'", "bake is"),
            ("bake = '1500ms'", "bake is"),
            ("bake = '8d'", "bake is"),
            ("switches = 'fast'", "staged or now"),
            ("limit = ['growth-percent=-1']", "a name and a number"),
        ] {
            let error = policy(settings).unwrap_err();
            assert!(error.contains(expected), "{settings}: {error}");
        }
    }
}
