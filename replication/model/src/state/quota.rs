//! Decides quota overrides.

use super::{Changes, State, within};
use crate::bounds;
use crate::outcome::{Outcome, Refusal};
use crate::quota::{QuotaOverride, QuotaTarget};
use crate::row::RowKey;

impl State {
    pub(super) fn set_quota(
        &mut self,
        target: QuotaTarget,
        quota: Option<QuotaOverride>,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        match &target {
            QuotaTarget::Project(name) => _ = self.directory.find_project(name)?,
            QuotaTarget::Key(id) => _ = self.require_key(*id)?,
        }
        if quota.is_some() && self.directory.quota(&target).is_none() {
            self.require_quota_capacity()?;
        }
        self.put_quota(target, quota, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn require_quota_capacity(&self) -> Result<(), Refusal> {
        within(
            self.directory.held(|rows| rows.quotas.size()),
            bounds::MAX_QUOTA_OVERRIDES,
            "limits of their own",
        )
    }

    pub(super) fn put_quota(
        &mut self,
        target: QuotaTarget,
        quota: Option<QuotaOverride>,
        changes: &mut Changes,
    ) {
        if self.directory.quota(&target) != quota {
            self.edit_row(RowKey::Quota(target.clone()), changes, |directory| match quota {
                Some(quota) => directory.quotas.insert_mut(target, quota),
                None => drop(directory.quotas.remove_mut(&target)),
            });
        }
    }
}
