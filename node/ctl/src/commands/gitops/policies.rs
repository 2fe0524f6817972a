//! Compares the rollout policies of a directory, and the choices of its environments, with the cluster.

use std::collections::BTreeSet;
use std::io::{self, Write};

use meridian_client::Client;
use meridian_client::proto::admin::{SetRolloutPolicyRequest, UseRolloutPolicyRequest};
use meridian_client::proto::reason;
use serde::{Deserialize, Serialize};

use super::cluster::ClusterState;
use super::diff::unified;
use super::directory::{Directory, POLICY_FILE};
use super::token::{Right, Token};
use super::writes;
use crate::commands::rollout::definition::Policy;
use crate::commands::rollout::policy::summary;
use crate::error::{CommandError, Kind};
use crate::output::Output;
use crate::view::{View, line};

/// The built-in policy without stages.
const NOW: &str = "now";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct PolicyChanges {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) policies: Vec<ChangedPolicy>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) policy_choices: Vec<ChangedChoice>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ChangedPolicy {
    pub(super) name: String,
    now: Option<Policy>,
    directory: Policy,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ChangedChoice {
    pub(super) project: String,
    pub(super) environment: String,
    now: String,
    pub(super) directory: String,
}

impl PolicyChanges {
    /// Also returns the number of policies and choices that match.
    pub(super) async fn of(
        client: &Client,
        state: &ClusterState,
        directory: &Directory,
    ) -> Result<(Self, usize), CommandError> {
        let mut changes = Self::default();
        for (name, policy) in &directory.policies {
            let about = |error| CommandError::from(error).about(&format!("{POLICY_FILE}: [{name}]"));
            let now = state.policies.get(name);
            // An edge that is down must not fail a plan which leaves the stages alone.
            let force = now.is_some_and(|now| regions(now) == regions(policy));
            let request = SetRolloutPolicyRequest { force, validate_only: true, ..Default::default() };
            let directory = policy.clone().set(client, name, request).await.map_err(about)?.policy;
            // Stops skip the stages under every policy, whatever it has stored.
            if now.is_none_or(|now| Policy { stops_now: directory.stops_now, ..now.clone() } != directory) {
                changes.policies.push(ChangedPolicy { name: name.clone(), now: now.cloned(), directory });
            }
        }
        for (named, chosen) in &directory.choices {
            let (name, (project, environment)) = (named.to_string(), named.parts());
            let has_file = directory.configs.iter().any(|file| file.environment == *named);
            if !has_file && !state.environments.contains_key(&name) {
                let message =
                    format!("{project}/project.toml chooses a policy for {name}, which does not exist");
                return Err(
                    CommandError::new(Kind::NotFound, message).hint("correct the name, or add its file")
                );
            }
            changes.must_know(state, &name, chosen)?;
            let now = state.choice(&name).to_owned();
            if now != *chosen {
                changes.policy_choices.push(ChangedChoice {
                    project,
                    environment,
                    now,
                    directory: chosen.clone(),
                });
            }
        }
        let unchanged = directory.policies.len() + directory.choices.len() - changes.count();
        Ok((changes, unchanged))
    }

    pub(super) fn count(&self) -> usize {
        self.policies.len() + self.policy_choices.len()
    }

    /// The policy of an environment once these changes are made.
    pub(super) fn policy_of(&self, state: &ClusterState, environment: &str) -> Option<(String, Policy)> {
        let choice = self.policy_choices.iter().find(|choice| choice.name() == environment);
        let name = choice.map_or(state.choice(environment), |choice| &choice.directory);
        Some((name.to_owned(), self.policy(state, name)?))
    }

    pub(super) fn new_policies(&self) -> usize {
        self.policies.iter().filter(|policy| policy.now.is_none()).count()
    }

    /// Drops what an earlier run has applied.
    pub(super) fn retain_pending(&mut self, state: &ClusterState) {
        self.policies.retain(|policy| state.policies.get(&policy.name) != Some(&policy.directory));
        self.policy_choices.retain(|choice| state.choice(&choice.name()) != choice.directory);
    }

    pub(super) fn must_know_choices(&self, state: &ClusterState) -> Result<(), CommandError> {
        self.policy_choices
            .iter()
            .try_for_each(|choice| self.must_know(state, &choice.name(), &choice.directory))
    }

    pub(super) fn text(&self, to: &mut dyn Write) -> io::Result<()> {
        for policy in &self.policies {
            writeln!(to, "{} (needs a cluster admin)", describe(&policy.name, &policy.directory))?;
            if let Some(now) = &policy.now {
                let (now, wanted) = (serde_json::to_vec(now)?, serde_json::to_vec(&policy.directory)?);
                to.write_all(unified(None, ("the cluster", &now), (POLICY_FILE, &wanted)).as_bytes())?;
            }
        }
        self.policy_choices.iter().try_for_each(|choice| {
            writeln!(to, "policy of {}: {}, instead of {}", choice.name(), choice.directory, choice.now)
        })
    }

    fn policy(&self, state: &ClusterState, name: &str) -> Option<Policy> {
        let planned = self.policies.iter().find(|policy| policy.name == name);
        planned.map(|policy| &policy.directory).or(state.policies.get(name)).cloned()
    }

    fn must_know(&self, state: &ClusterState, environment: &str, policy: &str) -> Result<(), CommandError> {
        if policy == NOW || self.policy(state, policy).is_some() {
            return Ok(());
        }
        Err(CommandError::new(
            Kind::NotFound,
            format!("{environment} chooses the policy {policy:?}, which does not exist"),
        )
        .reason(reason::UNKNOWN_POLICY)
        .hint(format!("define it in {POLICY_FILE}, and apply that with the token of a cluster admin")))
    }
}

pub(super) fn describe(name: &str, policy: &Policy) -> String {
    format!("policy {name}: {}", summary(policy, &[]))
}

fn regions(policy: &Policy) -> BTreeSet<&String> {
    policy.stages.iter().flatten().collect()
}

impl ChangedChoice {
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.project, self.environment)
    }

    pub(super) fn lacks(&self, token: &Token) -> Option<String> {
        token.lacks(Right::Admin, &format!("choosing the policy of {}", self.name()))
    }

    pub(super) fn is_outdated(&self, state: &ClusterState) -> bool {
        state.choice(&self.name()) != self.now
    }

    pub(super) async fn apply(&self, client: &Client) -> Result<impl View, CommandError> {
        let request = UseRolloutPolicyRequest {
            project: self.project.clone(),
            environment: self.environment.clone(),
            policy: self.directory.clone(),
            request_id: String::new(),
        };
        client.use_rollout_policy(request).await.map_err(writes::failed)?;
        Ok(line(self, |choice, _| format!("{} uses policy {}", choice.name(), choice.directory)))
    }
}

impl ChangedPolicy {
    pub(super) fn is_outdated(&self, state: &ClusterState) -> bool {
        state.policies.get(&self.name) != self.now.as_ref()
    }

    pub(super) async fn apply(&self, client: &Client, output: Output) -> Result<impl View, CommandError> {
        // The plan has checked the regions.
        let request = SetRolloutPolicyRequest { force: true, ..Default::default() };
        for warning in
            self.directory.clone().set(client, &self.name, request).await.map_err(writes::failed)?.warnings
        {
            output.note(&format!("warning: {warning}"));
        }
        Ok(line(self, |policy, _| describe(&policy.name, &policy.directory)))
    }
}
