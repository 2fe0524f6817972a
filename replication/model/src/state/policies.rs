//! Stores rollout policies, and finds the one that counts for a publish.

use std::sync::Arc;

use super::{Changes, Directory, State, within};
use crate::bounds;
use crate::ids::{EnvironmentRef, Name};
use crate::outcome::{Outcome, Refusal};
use crate::rollout::{DEFAULT_POLICY, NOW_POLICY, Pace, Policy};
use crate::row::RowKey;

impl Directory {
    /// All policies, by name.
    pub fn policies(&self) -> impl Iterator<Item = (&Name, &Arc<Policy>)> {
        self.policies.iter()
    }

    pub fn policy(&self, name: &Name) -> Option<&Arc<Policy>> {
        self.policies.get(name)
    }

    pub fn chosen_policy(&self, at: &EnvironmentRef) -> Option<&Name> {
        self.rollouts.get(at)?.policy.as_ref()
    }

    /// The policy that an environment has chosen, or else the default one. `None` for [`NOW_POLICY`].
    pub fn policy_of(&self, at: &EnvironmentRef) -> Option<(&Name, &Arc<Policy>)> {
        self.policies.get_key_value(self.chosen_policy(at).map_or(DEFAULT_POLICY, Name::as_str))
    }

    /// The policy of one publish. Its checks also count for a publish that skips its stages.
    pub fn policy_for(
        &self,
        at: &EnvironmentRef,
        pace: &Pace,
    ) -> Result<Option<(&Name, &Arc<Policy>)>, Refusal> {
        match pace {
            Pace::Named(name) if name.as_str() == NOW_POLICY => Err(Refusal::InvalidPolicy(format!(
                "policy {name} needs a reason: publish with --now --reason TEXT"
            ))),
            Pace::Named(name) => self.require_policy(name).map(Some),
            Pace::Policy | Pace::Now | Pace::Switch(_) => Ok(self.policy_of(at)),
        }
    }

    fn require_policy(&self, name: &Name) -> Result<(&Name, &Arc<Policy>), Refusal> {
        self.policies.get_key_value(name).ok_or_else(|| Refusal::UnknownPolicy(name.to_string()))
    }
}

impl State {
    pub(super) fn set_policy(
        &mut self,
        name: Name,
        policy: Policy,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        policy.check(&name).map_err(Refusal::InvalidPolicy)?;
        if self.directory.policy(&name).is_none() {
            within(self.directory.policies.size(), bounds::MAX_POLICIES, "rollout policies")?;
        }
        self.edit_row(RowKey::Policy(name.clone()), changes, |directory| {
            directory.policies.insert_mut(name, Arc::new(policy));
        });
        Ok(Outcome::Done)
    }

    /// Environments that have chosen no policy do not hold on to the default one, or it could never go.
    pub(super) fn remove_policy(&mut self, name: Name, changes: &mut Changes) -> Result<Outcome, Refusal> {
        let directory = &self.directory;
        directory.require_policy(&name)?;
        let runs = |at| directory.running_rollout(at).is_some_and(|running| running.policy_name == name);
        let users = directory.rollouts().filter(|(at, row)| row.policy.as_ref() == Some(&name) || runs(*at));
        let users: Vec<_> = users.collect();
        if let Some((at, _)) = users.first() {
            let (policy, environment) = (name.to_string(), at.to_string());
            return Err(Refusal::PolicyInUse { policy, environment, count: users.len() as u64 });
        }
        let has_chosen =
            |rows: &Directory| rows.rollouts().any(|(_, row)| row.policy.as_ref() == Some(&name));
        if let Some((owner, _)) = directory.all_deleted(None).find(|(_, deleted)| has_chosen(&deleted.rows)) {
            return Err(Refusal::PolicyOfDeleted {
                policy: name.to_string(),
                environment: owner.to_string(),
            });
        }
        self.remove_row(RowKey::Policy(name), changes);
        Ok(Outcome::Done)
    }

    pub(super) fn use_policy(
        &mut self,
        at: &EnvironmentRef,
        policy: Option<Name>,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        self.require_environment(at)?;
        if let Some(name) = policy.as_ref().filter(|name| name.as_str() != NOW_POLICY) {
            self.directory.require_policy(name)?;
        }
        self.edit_rollouts(at, changes, |row| row.policy = policy);
        Ok(Outcome::Done)
    }
}
