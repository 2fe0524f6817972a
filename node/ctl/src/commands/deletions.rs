//! `delete`, `undelete` and `purge` of environments and projects, and the list of what is deleted.

use clap::Args;
use meridian_client::proto::admin_v2::{self, DeleteRequest, PurgeRequest, UndeleteRequest};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;

use crate::error::CommandError;
use crate::flags::{self, Retry};
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::text::{age, counted, until};
use crate::view::{self, View, line};

#[derive(Clone, Debug, Args)]
pub struct DeleteArgs {
    /// Why, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
    reason: Option<String>,
    /// Only check, and say what would be deleted
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    retry: Retry,
}

/// An environment or a project.
#[derive(Serialize)]
pub(super) struct Owner {
    project: String,
    /// `None` for the project itself.
    environment: Option<String>,
}

#[derive(Serialize)]
struct Contents {
    releases: usize,
    keys: usize,
    lists: usize,
    tokens: usize,
    deleted_environments: usize,
}

#[derive(Serialize)]
struct Change {
    /// `deleted`, `would-delete`, `undeleted` or `purged`.
    result: &'static str,
    #[serde(flatten)]
    owner: Owner,
    #[serde(flatten)]
    contents: Contents,
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_until_ms: Option<u64>,
}

#[derive(Serialize)]
struct Deleted {
    #[serde(flatten)]
    owner: Owner,
    #[serde(flatten)]
    contents: Contents,
    by: String,
    reason: String,
    deleted_at_ms: u64,
    kept_until_ms: u64,
}

pub(super) async fn delete(
    client: &Client,
    owner: Owner,
    args: DeleteArgs,
    force: bool,
    output: Output,
) -> Result<(), Exit> {
    let mut request = owner.delete_request();
    request.request_id = args.retry.id();
    request.reason = args.reason.unwrap_or_default();
    request.force = force;
    request.dry_run = args.dry_run;
    output.show(&send_delete(client, owner, request).await?)
}

pub(super) async fn send_delete(
    client: &Client,
    owner: Owner,
    request: DeleteRequest,
) -> Result<impl View + use<>, CommandError> {
    let is_dry_run = request.dry_run;
    let response = match client.delete(request).await {
        Err(error) if matches!(&error, Error::Refused { reason, .. } if reason == reason::IN_USE) => {
            let hint = format!(
                "move its clients to another environment and revoke its keys, or cut them off with `meridian env delete {} \
                 --force --reason TEXT`",
                owner.name()
            );
            return Err(CommandError::from(error).hint(hint));
        }
        response => response?,
    };
    let change = Change {
        result: if is_dry_run { "would-delete" } else { "deleted" },
        owner,
        contents: response.contents.into(),
        kept_until_ms: Some(response.kept_until_ms).filter(|time_ms| *time_ms > 0),
    };
    Ok(line(change, Change::text))
}

pub(super) async fn undelete(
    client: &Client,
    owner: Owner,
    retry: Retry,
    output: Output,
) -> Result<(), Exit> {
    let mut request = UndeleteRequest::default();
    request.project.clone_from(&owner.project);
    request.environment = owner.environment.clone().unwrap_or_default();
    request.request_id = retry.id();
    let contents = client.undelete(request).await?.contents.into();
    output.show(&line(Change { result: "undeleted", owner, contents, kept_until_ms: None }, Change::text))
}

pub(super) async fn purge(client: &Client, owner: Owner, retry: Retry, output: Output) -> Result<(), Exit> {
    let mut request = PurgeRequest::default();
    request.project.clone_from(&owner.project);
    request.environment = owner.environment.clone().unwrap_or_default();
    request.request_id = retry.id();
    let contents = client.purge(request).await?.contents.into();
    output.show(&line(Change { result: "purged", owner, contents, kept_until_ms: None }, Change::text))
}

pub(super) async fn list(client: &Client, output: Output) -> Result<(), Exit> {
    let columns: &[Column<Deleted>] = &[
        ("NAME", |it, _| it.owner.name()),
        ("HOLDS", |it, _| it.contents.text(&it.owner)),
        ("DELETED", |it, now_ms| age(now_ms, it.deleted_at_ms)),
        ("PURGE", |it, now_ms| until(now_ms, Some(it.kept_until_ms))),
        ("BY", |it, _| it.by.clone()),
        ("REASON", |it, _| it.reason.clone()),
    ];
    let rows = client.deleted().await?.into_iter().map(Deleted::from).collect();
    output.show(&view::list("deleted", rows, columns))
}

impl Owner {
    /// An empty `environment` stands for the project.
    pub(super) fn new(project: String, environment: String) -> Self {
        Self { project, environment: Some(environment).filter(|name| !name.is_empty()) }
    }

    pub(super) fn name(&self) -> String {
        match &self.environment {
            Some(environment) => format!("{}/{environment}", self.project),
            None => self.project.clone(),
        }
    }

    /// The command line that does `verb` to it, such as `meridian env purge shop/old`.
    pub(super) fn command(&self, verb: &str) -> String {
        format!(
            "meridian {} {verb} {}",
            if self.environment.is_some() { "env" } else { "project" },
            self.name()
        )
    }

    pub(super) fn delete_request(&self) -> DeleteRequest {
        let mut request = DeleteRequest::default();
        request.project.clone_from(&self.project);
        request.environment = self.environment.clone().unwrap_or_default();
        request
    }
}

impl From<Name> for Owner {
    fn from(project: Name) -> Self {
        Self { project: project.to_string(), environment: None }
    }
}

impl From<EnvironmentName> for Owner {
    fn from(at: EnvironmentName) -> Self {
        Self { project: at.project.to_string(), environment: Some(at.environment.to_string()) }
    }
}

impl From<Option<admin_v2::Contents>> for Contents {
    fn from(contents: Option<admin_v2::Contents>) -> Self {
        let contents = contents.unwrap_or_default();
        Self {
            releases: contents.releases as usize,
            keys: contents.keys as usize,
            lists: contents.lists as usize,
            tokens: contents.tokens as usize,
            deleted_environments: contents.deleted_environments as usize,
        }
    }
}

impl From<admin_v2::Deleted> for Deleted {
    fn from(deleted: admin_v2::Deleted) -> Self {
        Self {
            owner: Owner::new(deleted.project, deleted.environment),
            contents: deleted.contents.into(),
            by: deleted.by,
            reason: deleted.reason,
            deleted_at_ms: deleted.time_ms,
            kept_until_ms: deleted.kept_until_ms,
        }
    }
}

impl Contents {
    fn text(&self, owner: &Owner) -> String {
        if owner.environment.is_some() {
            [counted(self.releases, "version"), counted(self.keys, "key"), counted(self.lists, "list")]
                .join(", ")
        } else {
            [counted(self.tokens, "token"), counted(self.deleted_environments, "deleted environment")]
                .join(", ")
        }
    }
}

impl Change {
    fn text(&self, now_ms: u64) -> String {
        let Self { result, owner, contents, kept_until_ms } = self;
        let text = format!("{} {}: {}", result.replace('-', " "), owner.name(), contents.text(owner));
        match kept_until_ms {
            Some(_) => format!(
                "{text}; `{}` works until it is purged {}",
                owner.command("undelete"),
                until(now_ms, *kept_until_ms)
            ),
            None => text,
        }
    }
}
