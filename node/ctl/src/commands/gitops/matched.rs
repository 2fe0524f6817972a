//! Records what a plan found equal to its files, because that can change too while the plan awaits its approval.

use meridian_client::Error;
use serde::{Deserialize, Serialize};

use super::agreement::Subject;
use super::apply::Applier;
use super::plan::Plan;
use super::release::{self, Candidate};
use super::token::Right;
use super::undone::Item;
use super::{check, id_lists, writes};
use crate::commands::history;
use crate::error::CommandError;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Matched {
    pub(super) project: String,
    pub(super) environment: String,
    #[serde(flatten)]
    pub(super) part: Part,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Part {
    File(Subject),
    Choice { policy: String },
}

/// Puts each part that no longer matches into the ledger, which stops the run.
pub(super) async fn check(applier: &mut Applier<'_>, plan: &Plan) -> Result<(), CommandError> {
    for Matched { project, environment, part } in &plan.matched {
        let name = format!("{project}/{environment}");
        let mut outdated = None;
        let change = match part {
            Part::File(Subject::Document { version, document }) => {
                let now = applier.state.head(&name).version;
                let at = super::plan::parse(&name)?;
                if now != *version && !has_document(applier, &at, *version, document.as_deref()).await? {
                    outdated = Some(format!("{name} is at version {now}, no longer at {version}"));
                }
                "document".to_owned()
            }
            Part::File(Subject::List { list, checksum }) => {
                let lists = id_lists::of_environment(applier.run.client, &name).await?;
                if !lists.iter().any(|now| now.name == *list && now.checksum.to_string() == *checksum) {
                    outdated = Some(format!("list {list} of {name} has changed since the plan"));
                }
                id_lists::pin_id(list)
            }
            Part::Choice { policy } => {
                if applier.state.choice(&name) != policy {
                    outdated = Some(format!("{name} has chosen another policy"));
                }
                "policy".to_owned()
            }
        };
        if let Some(message) = outdated {
            applier.ledger.add(Item::of(project, environment, change), vec![check::outdated(message)]);
        }
    }
    for (project, quota) in &plan.matched_limits {
        if applier.state.limits.get(project) != Some(quota) {
            let problem = check::outdated(format!("the limit of {project} was changed"));
            applier.ledger.add(Item::limit(project), vec![problem]);
        }
    }
    // Other tokens skip the policies, so a new plan would do the same as this one.
    if applier.run.token.has(Right::ClusterAdmin) {
        for (name, policy) in &plan.matched_policies {
            if applier.state.policies.get(name) != Some(policy) {
                let problem = check::outdated(format!("policy {name} was changed"));
                applier.ledger.add(Item::policy(name), vec![problem]);
            }
        }
    }
    Ok(())
}

/// Whether a new plan would still leave the environment alone. The leader decides that, because a stop makes a version
/// and must not block a pipeline. `file` is absent if it has the bytes of `version`.
async fn has_document(
    Applier { run, state, overrides, .. }: &Applier<'_>,
    at: &EnvironmentName,
    version: u64,
    file: Option<&str>,
) -> Result<bool, CommandError> {
    let compared = async {
        let stored = history::release(run.client, at, version).await?;
        let Some(format) = DocumentFormat::from_proto(stored.release.format) else { return Ok(false) };
        let document = file.map_or(stored.document, |file| file.to_owned().into());
        if state.rolling_out(&at.to_string(), &release::digest(&document)).is_some() {
            return Ok(true);
        }
        let candidate =
            Candidate { at, format, document, path: "the file", lists: Vec::new(), schemas: Vec::new() };
        let dry_run = release::dry_run(run.client, state, &candidate, None, overrides).await?;
        Ok(dry_run.changes_nothing() && !dry_run.reverts_rollout())
    };
    match compared.await {
        Err(Error::NotFound { .. } | Error::Refused { .. }) => Ok(false),
        compared => compared.map_err(writes::failed),
    }
}
