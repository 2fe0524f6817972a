//! Counts what each project holds of the shared bounds, and refuses what exceeds a bound or a share.

use std::slice::from_ref;

use rpds::RedBlackTreeMapSync;

use super::{Directory, within};
use crate::ids::{EnvironmentRef, Name};
use crate::outcome::Refusal;
use crate::quota::QuotaTarget;
use crate::row::RowKey;
use crate::share::Shared;
use crate::wire;

/// Derived from the rows. Deleted rows count, so that an undelete always fits. `None` is the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage(RedBlackTreeMapSync<(Shared, Option<Name>), usize>);

impl Usage {
    /// Follows the change of a row.
    pub(crate) fn count(&mut self, key: &RowKey, old: Option<&[u8]>, new: Option<&[u8]>) {
        let rows = isize::from(new.is_some()) - isize::from(old.is_some());
        match key {
            RowKey::Deleted(_, key) => self.count(key, old, new),
            RowKey::Project(_) => self.add(Shared::Projects, &[], rows),
            RowKey::Environment(at) => self.add(Shared::Environments, from_ref(&at.project), rows),
            RowKey::IdList(list) => {
                let ids = |row: Option<&[u8]>| {
                    row.and_then(|row| wire::read_id_list_row(row).ok()).map_or(0, |list| list.ids as isize)
                };
                let project = from_ref(&list.environment.project);
                self.add(Shared::Lists, project, rows);
                self.add(Shared::Ids, project, ids(new).saturating_sub(ids(old)));
            }
            RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
                for (row, sign) in [(old, -1), (new, 1)] {
                    let token = row.and_then(|row| wire::read_operator_row(*hash, row).ok());
                    // Tokens from sign-ins have a bound of their own.
                    if let Some(token) = token.filter(|token| token.signed_in.is_none()) {
                        self.add(Shared::Tokens, &token.projects, sign);
                    }
                }
            }
            // The row of a key's quota does not name its project.
            RowKey::Quota(_) => self.add(Shared::Quotas, &[], rows),
            _ => {}
        }
    }

    fn get(&self, what: Shared, holder: Option<&Name>) -> usize {
        self.0.get(&(what, holder.cloned())).copied().unwrap_or(0)
    }

    fn add(&mut self, what: Shared, projects: &[Name], amount: isize) {
        if amount == 0 {
            return;
        }
        for holder in projects.iter().map(Some).chain([None]) {
            match self.get(what, holder).saturating_add_signed(amount) {
                0 => drop(self.0.remove_mut(&(what, holder.cloned()))),
                held => self.0.insert_mut((what, holder.cloned()), held),
            }
        }
    }
}

impl Directory {
    /// Whether each project has only a share of the bounds.
    pub fn has_shares(&self) -> bool {
        self.state_version() >= 4
    }

    /// What all projects hold together.
    pub fn total(&self, what: Shared) -> usize {
        if what == Shared::Rollouts { self.running.size() } else { self.usage.get(what, None) }
    }

    /// What one project holds. A token counts in each of its projects.
    pub fn held_by(&self, project: &Name, what: Shared) -> usize {
        match what {
            Shared::Rollouts => {
                let running = self.running.range(EnvironmentRef::first_of(project)..);
                running.take_while(|(at, _)| at.project == *project).count()
            }
            Shared::Quotas => {
                let live = self.quotas.keys().filter(|target| match target {
                    QuotaTarget::Project(_) => false,
                    QuotaTarget::Key(id) => {
                        self.key_by_id(*id).is_some_and(|key| key.environment.project == *project)
                    }
                });
                live.count() + self.deleted_in(project).map(|(_, it)| it.rows.quotas.size()).sum::<usize>()
            }
            Shared::Projects | Shared::Environments | Shared::Tokens | Shared::Lists | Shared::Ids => {
                self.usage.get(what, Some(project))
            }
        }
    }

    /// Refuses unless the cluster and each of these projects have capacity for `growth` more, which is at least 1.
    pub(super) fn must_have_capacity(
        &self,
        what: Shared,
        projects: &[Name],
        growth: usize,
    ) -> Result<(), Refusal> {
        let total = self.total(what) + growth;
        within(total - 1, what.limit(), what.noun())?;
        let free = what.limit() - total;
        let fits = |held| held <= what.share(growth, held + free);
        // No project holds more than the total, which spares most commands the counting.
        if !self.has_shares() || fits(total) {
            return Ok(());
        }
        for project in projects {
            let held = self.held_by(project, what);
            if !fits(held + growth) {
                return Err(Refusal::ShareReached { project: project.to_string(), what, held: held as u64 });
            }
        }
        Ok(())
    }
}
