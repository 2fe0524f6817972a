//! What the caller's token may do. The cluster enforces that; `apply` asks first, so that it does not stop midway.

use std::collections::BTreeSet;

use meridian_client::Client;
use meridian_client::proto::admin::{Operator, Role};

use super::directory::POLICY_FILE;
use crate::error::{CommandError, Kind};
use crate::output::{Exit, Output};
use crate::view::line;

pub(super) struct Token(Operator);

#[derive(Clone, Copy, Debug)]
pub(super) enum Right {
    Publisher,
    Admin,
    ClusterAdmin,
}

impl Token {
    pub(super) async fn of(client: &Client) -> Result<Self, CommandError> {
        Ok(Self(client.who_am_i().await?))
    }

    /// Whether the token has this right in its own projects.
    pub(super) fn has(&self, right: Right) -> bool {
        let is_admin = self.0.role() == Role::Admin;
        match right {
            Right::Publisher => is_admin || self.0.role() == Role::Publisher,
            Right::Admin => is_admin,
            Right::ClusterAdmin => is_admin && self.0.projects.is_empty(),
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
            .then(|| format!("{action} needs {needed}, and the token {} is not one", self.0.name))
    }

    /// Returns the projects that are not the token's. Fails if all are, because a pipeline with the wrong token
    /// must not be green.
    pub(super) fn other_projects(&self, named: BTreeSet<String>) -> Result<BTreeSet<String>, CommandError> {
        let Operator { name, projects: own, .. } = &self.0;
        let count = named.len();
        let others = BTreeSet::from_iter(named.into_iter().filter(|it| !own.is_empty() && !own.contains(it)));
        if others.is_empty() || others.len() < count {
            return Ok(others);
        }
        let others = Vec::from_iter(others).join(", ");
        let message = format!("the token {name} is for {}, and the files are for {others}", own.join(", "));
        Err(CommandError::new(Kind::NotAllowed, message).hint("use a token for one of these projects"))
    }

    /// Drops the policies unless the token may set them, so that the pipeline of a publisher goes on.
    pub(super) fn keep_policies<T>(&self, policies: &mut Vec<T>, output: Output) -> Result<(), Exit> {
        if policies.is_empty() || self.has(Right::ClusterAdmin) {
            return Ok(());
        }
        policies.clear();
        output.show(&line(serde_json::json!({ "skipped": POLICY_FILE }), |_, _| {
            format!("skipped {POLICY_FILE}, because only a cluster admin sets policies")
        }))
    }
}
