//! What the caller's token may do. The cluster enforces that; `apply` asks first, so that it does not stop midway.

use std::collections::BTreeSet;

use meridian_client::Client;
use meridian_client::proto::admin::{Operator, Role};

use crate::error::{CommandError, Kind};

pub(super) struct Token {
    operator: Operator,
    /// What the command looks at. Empty for all projects.
    scopes: Vec<String>,
    pub(super) is_policy_only: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Right {
    Publisher,
    Admin,
    ClusterAdmin,
}

/// A person may read more projects than they may change.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Compare,
    Apply,
}

impl Token {
    pub(super) async fn of(client: &Client, purpose: Purpose) -> Result<Self, CommandError> {
        let own = crate::commands::operators::own(client).await?;
        let operator = own.base.unwrap_or_default();
        let scopes = match purpose {
            Purpose::Compare if own.reads == ["*"] => Vec::new(),
            Purpose::Compare if !own.reads.is_empty() => own.reads,
            Purpose::Compare | Purpose::Apply => operator.projects.clone(),
        };
        Ok(Self { operator, scopes, is_policy_only: own.policy_only })
    }

    /// Whether the token has this right in its own projects.
    pub(super) fn has(&self, right: Right) -> bool {
        let is_admin = self.operator.role() == Role::Admin;
        match right {
            Right::Publisher => is_admin || self.operator.role() == Role::Publisher,
            Right::Admin => is_admin,
            Right::ClusterAdmin => is_admin && self.operator.projects.is_empty(),
        }
    }

    /// Says what is missing, unless the token has the right. `action` reads like `creating shop/live`.
    pub(super) fn lacks(&self, right: Right, action: &str) -> Option<String> {
        let needed = match right {
            Right::Publisher => "a publisher",
            Right::Admin => "an admin",
            Right::ClusterAdmin => "a cluster admin",
        };
        (!self.has(right))
            .then(|| format!("{action} needs {needed}, and the token {} is not one", self.operator.name))
    }

    /// Returns the projects that are not the token's. Fails if all are, because a pipeline with the wrong token
    /// must not be green.
    pub(super) fn other_projects(&self, named: BTreeSet<String>) -> Result<BTreeSet<String>, CommandError> {
        let count = named.len();
        let others: BTreeSet<_> = named.into_iter().filter(|it| !self.is_within(it)).collect();
        if others.is_empty() || others.len() < count {
            return Ok(others);
        }
        Err(self.is_for_none_of(&others))
    }

    pub(super) fn is_for_none_of(&self, named: &BTreeSet<String>) -> CommandError {
        let name = &self.operator.name;
        let others = named.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let message =
            format!("the token {name} is for {}, and the files are for {others}", self.scopes.join(", "));
        CommandError::new(Kind::NotAllowed, message).hint("use a token for one of these")
    }

    /// Whether the token is for all of the project.
    fn is_for_project(&self, project: &str) -> bool {
        self.scopes.is_empty() || self.scopes.iter().any(|scope| scope == project)
    }

    /// Whether the token is for this `project/environment`. If not, the name goes into `skipped`.
    pub(super) fn keeps(&self, environment: String, skipped: &mut BTreeSet<String>) -> bool {
        let is_own = self.is_for_project(project_of(&environment)) || self.scopes.contains(&environment);
        skipped.extend((!is_own).then_some(environment));
        is_own
    }

    fn is_within(&self, project: &str) -> bool {
        self.is_for_project(project) || self.scopes.iter().any(|scope| project_of(scope) == project)
    }
}

pub(super) fn project_of(scope: &str) -> &str {
    scope.split_once('/').map_or(scope, |(project, _)| project)
}
