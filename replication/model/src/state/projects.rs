//! Decides the creation of projects and environments.

use std::slice::from_ref;

use super::{Changes, State};
use crate::ids::{EnvironmentRef, Name};
use crate::outcome::{Outcome, Refusal};
use crate::project::{Environment, Project};
use crate::row::RowKey;
use crate::share::Shared;

impl State {
    pub(super) fn create_project(
        &mut self,
        name: Name,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let directory = &self.directory;
        if directory.project(&name).is_some() {
            return Err(Refusal::Exists(format!("project {name}")));
        }
        directory.must_not_be_reserved((&name).into())?;
        directory.must_have_capacity(Shared::Projects, &[], 1)?;
        let first_audit_sequence =
            if directory.state_version() >= 4 { directory.audit.head.sequence + 1 } else { 0 };
        self.edit_row(RowKey::Project(name.clone()), changes, |directory| {
            directory.projects.insert_mut(name, Project { created_at_ms: time_ms, first_audit_sequence });
        });
        Ok(Outcome::Done)
    }

    pub(super) fn create_environment(
        &mut self,
        at: EnvironmentRef,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let directory = &self.directory;
        directory.find_project(&at.project)?;
        if directory.environment(&at).is_some() {
            return Err(Refusal::Exists(format!("environment {at}")));
        }
        directory.must_not_be_reserved((&at).into())?;
        directory.must_have_capacity(Shared::Environments, from_ref(&at.project), 1)?;
        // Clients may hold versions of this name from a lost history, or from a purged environment.
        let floor = directory.version_floor();
        let purged = directory.purged(&at);
        let created = Environment {
            created_at_ms: time_ms,
            version_floor: floor.max(purged.version_floor()),
            last_time_ms: floor.max(purged.last_time_ms),
            ..Environment::default()
        };
        self.put_environment(at, created, changes);
        Ok(Outcome::Done)
    }
}
