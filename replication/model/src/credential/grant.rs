//! What a token is for: a role, its scopes, and whether it may override policies.

use std::collections::BTreeSet;

use super::Role;
use crate::bounds::MAX_PROJECTS_PER_OPERATOR;
use crate::ids::{EnvironmentRef, Name, NameError};

/// How a token differs from its role in its projects. It needs state version 4 unless it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Narrowing {
    /// Sorted. In their projects, the role holds only in these environments. Each of their projects is among the token's.
    pub environments: Vec<EnvironmentRef>,
    /// The token cannot override a policy, a check or a pin.
    pub is_policy_only: bool,
    pub approvals: ApprovalRight,
}

/// What a publisher may do where changes need an approval. An admin can always approve. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApprovalRight {
    #[default]
    None = 0,
    Approves = 1,
    Skips = 2,
}

impl ApprovalRight {
    pub const ALL: [Self; 3] = [Self::None, Self::Approves, Self::Skips];

    /// The words in the audit log, which are hashed state.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Approves => "approver",
            Self::Skips => "skips approval",
        }
    }
}

impl Narrowing {
    pub fn is_empty(&self) -> bool {
        self.environments.is_empty() && !self.is_policy_only && self.approvals == ApprovalRight::None
    }

    /// Whether the role holds only in some environments of this project.
    pub fn splits(&self, project: &Name) -> bool {
        self.environments.iter().any(|at| at.project == *project)
    }

    /// The scopes of a token with these projects, whole projects first. Empty for the whole cluster.
    pub fn scopes(&self, projects: &[Name]) -> Vec<Scope> {
        let whole = projects.iter().filter(|project| !self.splits(project)).cloned().map(Scope::Project);
        whole.chain(self.environments.iter().cloned().map(Scope::Environment)).collect()
    }
}

/// All places in which a role holds.
#[derive(Clone, Copy)]
pub(crate) struct Reach<'a> {
    /// Empty for the whole cluster.
    pub(crate) projects: &'a [Name],
    pub(crate) narrowing: &'a Narrowing,
}

impl Reach<'_> {
    pub(crate) fn has_part_of(self, project: &Name) -> bool {
        self.projects.is_empty() || self.projects.contains(project)
    }

    pub(crate) fn has_project(self, project: &Name) -> bool {
        self.has_part_of(project) && !self.narrowing.splits(project)
    }

    pub(crate) fn has_environment(self, at: &EnvironmentRef) -> bool {
        self.has_project(&at.project) || self.narrowing.environments.contains(at)
    }
}

/// A place in which a role holds, written `project` or `project/environment`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    Project(Name),
    Environment(EnvironmentRef),
}

impl Scope {
    pub fn project(&self) -> &Name {
        match self {
            Self::Project(project) => project,
            Self::Environment(at) => &at.project,
        }
    }
}

impl std::str::FromStr for Scope {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        match text.split_once('/') {
            Some((project, environment)) => {
                EnvironmentRef::parse(project, environment).map(Self::Environment)
            }
            None => text.parse().map(Self::Project),
        }
    }
}

impl std::fmt::Display for Scope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Project(project) => project.fmt(f),
            Self::Environment(at) => at.fmt(f),
        }
    }
}

/// The rights that an operator asks for, in the form in which a token stores them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub role: Role,
    /// Sorted. Empty for all projects and the cluster.
    pub projects: Vec<Name>,
    pub narrowing: Narrowing,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrantError {
    #[error("project: {0}")]
    Name(#[from] NameError),
    #[error("the token would be for {0} and for all of its project: name one of the two")]
    Overlap(EnvironmentRef),
    #[error("a token is for at most {MAX_PROJECTS_PER_OPERATOR} environments: name their projects instead")]
    TooMany,
    #[error("an edge copies whole projects: name a project instead of an environment")]
    EdgeOfEnvironment,
    #[error(
        "only a publisher can be policy-only, because an admin chooses the policy and other roles change nothing"
    )]
    PolicyOnly,
    #[error("only a publisher can be an approver or skip approval, and an admin can always approve")]
    Approvals,
}

impl Grant {
    /// The role of the first grant, in the scopes of all. `None` without a grant.
    pub(crate) fn join(grants: &[&Self]) -> Option<Self> {
        let mut joined = Self::clone(grants.first()?);
        let is_everywhere = grants.iter().any(|grant| grant.projects.is_empty());
        let scoped = if is_everywhere { &[] } else { grants };
        let environments = scoped.iter().flat_map(|grant| &grant.narrowing.environments);
        let environments =
            environments.filter(|at| !scoped.iter().any(|it| it.reach().has_project(&at.project)));
        let projects = scoped.iter().flat_map(|grant| &grant.projects);
        joined.narrowing.environments = Vec::from_iter(environments.cloned().collect::<BTreeSet<_>>());
        joined.projects = Vec::from_iter(projects.cloned().collect::<BTreeSet<_>>());
        Some(joined)
    }

    pub(crate) fn reach(&self) -> Reach<'_> {
        Reach { projects: &self.projects, narrowing: &self.narrowing }
    }

    /// Empty for the whole cluster.
    pub fn scopes(&self) -> Vec<Scope> {
        self.narrowing.scopes(&self.projects)
    }

    /// No scope means the whole cluster.
    pub fn parse(role: Role, scopes: &[String], is_policy_only: bool) -> Result<Self, GrantError> {
        let mut projects = Vec::new();
        let mut environments = Vec::new();
        for scope in scopes {
            match scope.parse()? {
                Scope::Project(project) => projects.push(project),
                Scope::Environment(at) => environments.push(at),
            }
        }
        environments.sort_unstable();
        environments.dedup();
        if environments.len() > MAX_PROJECTS_PER_OPERATOR {
            return Err(GrantError::TooMany);
        }
        if let Some(at) = environments.iter().find(|at| projects.contains(&at.project)) {
            return Err(GrantError::Overlap(at.clone()));
        }
        if role == Role::Edge && !environments.is_empty() {
            return Err(GrantError::EdgeOfEnvironment);
        }
        if role != Role::Publisher && is_policy_only {
            return Err(GrantError::PolicyOnly);
        }
        projects.extend(environments.iter().map(|at| at.project.clone()));
        projects.sort_unstable();
        projects.dedup();
        Ok(Self {
            role,
            projects,
            narrowing: Narrowing { environments, is_policy_only, approvals: ApprovalRight::None },
        })
    }

    pub fn with_approvals(mut self, right: ApprovalRight) -> Result<Self, GrantError> {
        if self.role != Role::Publisher && right != ApprovalRight::None {
            return Err(GrantError::Approvals);
        }
        self.narrowing.approvals = right;
        Ok(self)
    }
}
