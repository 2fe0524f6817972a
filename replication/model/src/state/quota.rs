//! Decides quota overrides.

use std::slice::from_ref;

use super::{Changes, State};
use crate::credential::SdkKey;
use crate::outcome::{Outcome, Refusal};
use crate::quota::{QuotaOverride, QuotaTarget};
use crate::row::RowKey;
use crate::share::Shared;

impl State {
    pub(super) fn set_quota(
        &mut self,
        target: QuotaTarget,
        quota: Option<QuotaOverride>,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let is_new = quota.is_some() && self.directory.quota(&target).is_none();
        match &target {
            QuotaTarget::Project(name) => {
                self.directory.find_project(name)?;
                if is_new {
                    self.directory.must_have_capacity(Shared::Quotas, &[], 1)?;
                }
            }
            QuotaTarget::Key(id) => {
                let key = self.require_key(*id)?;
                if is_new {
                    self.require_quota_capacity(&key)?;
                }
            }
        }
        self.put_quota(target, quota, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn require_quota_capacity(&self, key: &SdkKey) -> Result<(), Refusal> {
        self.directory.must_have_capacity(Shared::Quotas, from_ref(&key.environment.project), 1)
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
