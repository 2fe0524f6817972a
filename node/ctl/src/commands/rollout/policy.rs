//! `meridian rollout policy` and `meridian rollout use`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Subcommand;
use meridian_client::proto::admin::{
    ListKeysRequest, ListRolloutsRequest, RolloutPolicy, RolloutPolicyStatus, SetRolloutPolicyRequest,
    UseRolloutPolicyRequest,
};
use meridian_client::proto::admin_v2::{DescribeRolloutsResponse, KeyKind, PolicyAdditions};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;
use serde_json::json;

use super::definition::Policy;
use super::settings::{CANARY_STAGE, Settings};
use super::time_unit::time_unit;
use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::Retry;
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::{View, line};

#[derive(Clone, Debug, Subcommand)]
pub enum PolicyCommand {
    /// Create or change a policy
    ///
    /// The command changes only the given settings of an existing policy. Running rollouts keep the old policy.
    #[command(after_help = examples!(
        "meridian rollout policy set default --stages canary,eu-west --bake 10m",
        "meridian rollout policy set default --stages @canary:30m,eu-west --bake 5m --require errors",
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
        /// Remove `default`, although environments then publish to all regions immediately
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        retry: Retry,
    },
}

pub(super) async fn run(client: &Client, command: PolicyCommand, output: Output) -> Result<(), Exit> {
    match command {
        PolicyCommand::Set { name, settings, force, retry } => {
            let usage = |message| CommandError::new(Kind::Usage, message);
            let mut policy = settings.policy().map_err(usage)?;
            if let Some(existing) = policies(client, Some(&name)).await?.pop() {
                policy = settings.amend(existing.policy).map_err(usage)?;
            }
            let request = SetRolloutPolicyRequest { force, request_id: retry.id(), ..Default::default() };
            output.show(&Shown::from(policy.set(client, name.as_str(), request).await?))
        }
        PolicyCommand::Show { name } => {
            let policies = policies(client, name.as_ref()).await?;
            if let Some(name) = name
                && policies.is_empty()
            {
                let message = match name.as_str() {
                    "now" => {
                        "policy now has no settings: it is built in, and publishes to all regions immediately"
                            .to_owned()
                    }
                    _ => format!("there is no policy {name}"),
                };
                return Err(Error::NotFound { reason: reason::UNKNOWN_POLICY.to_owned(), message }.into());
            }
            output.show(&Policies { policies: policies.into_iter().map(Shown::from).collect() })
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
    if policy.iter().flat_map(|it| &it.stages).any(|stage| stage.regions == [CANARY_STAGE]) {
        let (project, environment) = at.parts();
        let kinds = client.key_kinds(ListKeysRequest { project, environment }).await;
        if kinds.is_ok_and(|kinds| kinds.values().all(|kind| *kind != KeyKind::Canary)) {
            output.note(&format!(
                "warning: {at} has no canary key, and without one the stage {CANARY_STAGE} holds: make one with \
                 `meridian key create {at} --canary`"
            ));
        }
    }
    let summary = match policy {
        None => "all regions immediately".to_owned(),
        // The choice is committed. A look-up that fails only shortens the answer.
        Some(base) => {
            let stored = policies(client, Some(name)).await.ok().and_then(|mut policies| policies.pop());
            summary(
                &stored.map_or_else(|| Policy::from_proto(base, PolicyAdditions::default()), |it| it.policy),
                &[],
            )
        }
    };
    output.show(&line(chosen, |_, _| format!("{at} uses policy {name}: {summary}")))
}

async fn policies(client: &Client, name: Option<&Name>) -> Result<Vec<Status>, Error> {
    let described =
        client.describe_rollouts(ListRolloutsRequest { running: true, ..Default::default() }).await?;
    let is_named = |status: &Status| name.is_none_or(|name| status.name == name.as_str());
    Ok(Status::all(&described).filter(is_named).collect())
}

/// The stages, their bake times, and the guards and options that differ from the default.
pub(crate) fn summary(policy: &Policy, other_regions: &[String]) -> String {
    let times_ms = policy.bake_times_ms();
    let stage = |(regions, &bake_ms): (&Vec<String>, _)| {
        let own = if bake_ms == policy.bake_ms { String::new() } else { format!(" for {}", time(bake_ms)) };
        regions.join("+") + &own
    };
    let mut stages: Vec<_> = policy.stages.iter().zip(&times_ms).map(stage).collect();
    stages.push(match other_regions {
        [] => "all others".to_owned(),
        regions => format!("all others ({})", regions.join(", ")),
    });
    let each = if times_ms.iter().all(|it| *it == policy.bake_ms) { "each" } else { "each other stage" };
    let mut parts = vec![stages.join(" → "), format!("{each} bakes {}", time(policy.bake_ms))];
    let checks = policy.required_checks.join(", ");
    parts.extend((!checks.is_empty()).then(|| format!("each waits for `rollout check` of {checks}")));
    parts.extend(policy.confirm.then(|| "each waits for `rollout advance`".to_owned()));
    let guards = pairs(policy.guards.iter().filter(|(_, mode)| *mode != "on"));
    parts.extend((!guards.is_empty()).then(|| format!("guards {guards}")));
    parts.extend(policy.switches_now.then(|| "enabling and disabling skip the stages".to_owned()));
    parts.join("; ")
}

/// A policy with what the cluster knows about it.
#[derive(Default)]
pub(crate) struct Status {
    pub(crate) name: String,
    pub(crate) policy: Policy,
    pub(crate) other_regions: Vec<String>,
    pub(crate) environments: u32,
    pub(crate) warnings: Vec<String>,
}

impl Status {
    pub(super) fn new(status: RolloutPolicyStatus, additions: Option<PolicyAdditions>) -> Self {
        let RolloutPolicyStatus { policy, other_regions, environments } = status;
        let base = policy.unwrap_or_default();
        let name = base.name.clone();
        let policy = Policy::from_proto(base, additions.unwrap_or_default());
        Self { name, policy, other_regions, environments, warnings: Vec::new() }
    }

    pub(crate) fn all(described: &DescribeRolloutsResponse) -> impl Iterator<Item = Self> {
        described.base.iter().flat_map(|base| &base.policies).map(|status| {
            let additions = status.policy.as_ref().and_then(|policy| described.policies.get(&policy.name));
            Self::new(status.clone(), additions.cloned())
        })
    }
}

/// The output of the commands, with the bake time of each stage filled in.
#[derive(Serialize)]
struct Shown {
    #[serde(skip)]
    summary: String,
    name: String,
    stages: Vec<Vec<String>>,
    other_regions: Vec<String>,
    bake_ms: u64,
    /// The bake time of each of `stages`.
    stage_bake_ms: Vec<u64>,
    required_checks: Vec<String>,
    confirm: bool,
    guards: BTreeMap<String, String>,
    switches: &'static str,
    limits: BTreeMap<String, u32>,
    environments: u32,
    warnings: Vec<String>,
}

impl From<Status> for Shown {
    fn from(Status { name, policy, other_regions, environments, warnings }: Status) -> Self {
        Self {
            summary: summary(&policy, &other_regions),
            stage_bake_ms: policy.bake_times_ms(),
            required_checks: policy.required_checks,
            name,
            stages: policy.stages,
            other_regions,
            bake_ms: policy.bake_ms,
            confirm: policy.confirm,
            guards: policy.guards,
            switches: if policy.switches_now { "now" } else { "stops" },
            limits: policy.limits,
            environments,
            warnings,
        }
    }
}

impl Shown {
    fn headline(&self) -> String {
        let users = if self.environments == 1 { "environment uses" } else { "environments use" };
        clean(&format!("policy {}: {}; {} {users} it", self.name, self.summary, self.environments))
            .into_owned()
    }
}

fn time(bake_ms: u64) -> String {
    let (unit_ms, unit) = time_unit(bake_ms);
    format!("{} {unit}", bake_ms / unit_ms)
}

fn pairs<'a>(pairs: impl Iterator<Item = (&'a String, impl std::fmt::Display)>) -> String {
    pairs.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
}

impl View for Shown {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "{}", self.headline())?;
        let all_ms: Vec<_> = self.stage_bake_ms.iter().copied().chain([self.bake_ms]).collect();
        let (unit_ms, unit) = all_ms.iter().map(|bake_ms| time_unit(*bake_ms)).min().unwrap_or((1_000, "s"));
        let unit = if self.confirm { "advances" } else { unit };
        let after = |stages| {
            all_ms.iter().take(stages).map(|it| if self.confirm { 1 } else { it / unit_ms }).sum::<u64>()
        };
        // Without other regions, the last named stage completes them.
        let everywhere = after(self.stages.len().saturating_sub(usize::from(self.other_regions.is_empty())));
        let change = if self.switches == "now" {
            "a change, unless it is a switch,"
        } else {
            "a change, unless it is a stop,"
        };
        writeln!(
            to,
            "{change} reaches all regions after {everywhere} {unit} and blocks others for {}. In an emergency: \
             --now --reason TEXT",
            after(all_ms.len())
        )?;
        self.warnings.iter().try_for_each(|warning| writeln!(to, "warning: {}", clean(warning)))
    }
}

#[derive(Serialize)]
struct Policies {
    policies: Vec<Shown>,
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

    fn policy(settings: &str) -> Result<Policy, String> {
        toml::from_str::<Settings>(settings).unwrap().policy()
    }

    #[test]
    fn policy_matches_golden() {
        let status = Status {
            name: "default".into(),
            policy: policy("stages = ['canary', 'eu-west']").unwrap(),
            warnings: Vec::new(),
            other_regions: vec!["us-east".into(), "ap-south".into()],
            environments: 14,
        };
        check(
            &Shown::from(status),
            "policy default: canary → eu-west → all others (us-east, ap-south); each bakes 10 min; 14 environments use it\n\
             a change, unless it is a stop, reaches all regions after 20 min and blocks others for 30. In an emergency: --now --reason TEXT\n",
            r#"{"name":"default","stages":[["canary"],["eu-west"]],"other_regions":["us-east","ap-south"],"bake_ms":600000,"stage_bake_ms":[600000,600000],"required_checks":[],"confirm":false,"guards":{},"switches":"stops","limits":{},"environments":14,"warnings":[]}"#,
        );
    }

    #[test]
    fn summary_has_the_times_of_stages_and_the_checks() {
        assert_eq!(
            summary(&policy("stages = ['a+b:30m', 'c']\nrequire = ['errors']").unwrap(), &[]),
            "a+b for 30 min → c → all others; each other stage bakes 10 min; each waits for `rollout check` of errors"
        );
    }

    #[test]
    fn guard_of_named_signal_wins_over_later_common_mode() {
        let policy = policy("stages = ['a + b']\nbake = '150s'\nguard = ['rejected=on', 'off']").unwrap();
        assert_eq!(
            summary(&policy, &[]),
            "a+b → all others; each bakes 150 s; guards crash-loop=off,missing-name=off,service-level=off"
        );
    }
}
