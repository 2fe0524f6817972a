//! `meridian project` and `meridian env`.

use std::io::{self, Write};

use clap::{Subcommand, ValueEnum};
use meridian_api::views::format_name;
use meridian_client::proto::admin::{self, CreateEnvironmentRequest, CreateProjectRequest};
use meridian_client::proto::admin_v2::SetApprovals;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::bounds::MAX_RELEASES;
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;

use super::deletions::{self, DeleteArgs};
use super::environments;
use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::Retry;
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{age, clean};
use crate::view::{View, line};

#[derive(Clone, Debug, Subcommand)]
pub enum ProjectCommand {
    /// Create a project
    #[command(after_help = examples!("meridian project create shop"))]
    Create {
        /// The project's name
        name: Name,
        #[command(flatten)]
        retry: Retry,
    },
    /// List projects and their environments
    #[command(after_help = examples!("meridian project list", "meridian project list --deleted"))]
    List {
        /// List the deleted ones instead
        #[arg(long)]
        deleted: bool,
    },
    /// Delete a project that has no environments, with its limit and its tokens. It can be undeleted for seven days
    #[command(after_help = examples!("meridian project delete shop"))]
    Delete {
        /// The project's name
        name: Name,
        #[command(flatten)]
        args: DeleteArgs,
    },
    /// Bring back a deleted project. Its environments stay deleted
    #[command(after_help = examples!("meridian project undelete shop"))]
    Undelete {
        /// The project's name
        name: Name,
        #[command(flatten)]
        retry: Retry,
    },
    /// Permanently remove a deleted project and its environments, and free its name
    #[command(after_help = examples!("meridian project purge shop"))]
    Purge {
        /// The project's name
        name: Name,
        #[command(flatten)]
        retry: Retry,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub enum EnvCommand {
    /// Create an environment in a project
    #[command(after_help = examples!("meridian env create shop/production"))]
    Create {
        /// The environment's name
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        #[command(flatten)]
        retry: Retry,
    },
    /// Change a setting of an environment, which needs an admin. Without an option, show the settings
    #[command(after_help = examples!("meridian env set shop/production --large-documents on", "meridian env set shop/staging --keep-releases 50"))]
    Set {
        /// The environment's name
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// Accept documents of up to 25 MB instead of 4.19 MB. Statsig's and flagd's SDKs stop updating over gRPC above
        /// 4 MiB
        #[arg(long, value_name = "on|off", hide_possible_values = true)]
        large_documents: Option<OnOff>,
        /// Keep only the newest N versions, from 2 to 1000. Older ones are removed immediately and permanently
        #[arg(long, value_name = "N", conflicts_with = "large_documents")]
        keep_releases: Option<u32>,
        /// Let a change reach users only after a second person has approved it. Making things safer never needs that
        #[arg(long, value_name = "on|off", hide_possible_values = true, conflicts_with_all = ["large_documents", "keep_releases"])]
        approvals: Option<OnOff>,
        /// Turn approvals on although only an admin could then stop the flags without a safe value
        #[arg(long, requires = "approvals")]
        accept_unknown_values: bool,
        #[command(flatten)]
        retry: Retry,
    },
    /// List environments with their newest versions
    #[command(after_help = examples!("meridian env list", "meridian env list shop"))]
    List {
        /// Only those of this project
        project: Option<Name>,
    },
    /// Delete an environment with its versions, keys and lists. You can undelete it for seven days
    ///
    /// The deletion is refused during a rollout, while streams are open, and if a key was used within a day.
    #[command(after_help = examples!("meridian env delete shop/old", "meridian env delete shop/old --force --reason 'the shop is closed'"))]
    Delete {
        /// The environment's name
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// Delete it although it may have clients. Their keys stop working
        #[arg(long, requires = "reason")]
        force: bool,
        #[command(flatten)]
        args: DeleteArgs,
    },
    /// Bring back a deleted environment with its versions, keys and lists
    #[command(after_help = examples!("meridian env undelete shop/old"))]
    Undelete {
        /// The environment's name
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        #[command(flatten)]
        retry: Retry,
    },
    /// Permanently remove a deleted environment, and free its name
    #[command(after_help = examples!("meridian env purge shop/old"))]
    Purge {
        /// The environment's name
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        #[command(flatten)]
        retry: Retry,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OnOff {
    On,
    Off,
}

pub(crate) async fn project(client: &Client, command: ProjectCommand, output: Output) -> Result<(), Exit> {
    match command {
        ProjectCommand::Create { name, retry } => {
            let request = CreateProjectRequest { project: name.to_string(), request_id: retry.id() };
            output.show(&created_project(client.create_project(request).await.map_err(explain_bound)?))
        }
        ProjectCommand::List { deleted: false } => output.show(&Projects::from(client.projects().await?)),
        ProjectCommand::List { deleted: true } => deletions::list(client, output).await,
        ProjectCommand::Delete { name, args } => {
            deletions::delete(client, name.into(), args, false, output).await
        }
        ProjectCommand::Undelete { name, retry } => {
            deletions::undelete(client, name.into(), retry, output).await
        }
        ProjectCommand::Purge { name, retry } => deletions::purge(client, name.into(), retry, output).await,
    }
}

pub(crate) async fn environment(client: &Client, command: EnvCommand, output: Output) -> Result<(), Exit> {
    match command {
        EnvCommand::List { project: wanted } => {
            let mut projects = client.projects().await?;
            if let Some(wanted) = wanted {
                projects.retain(|project| project.name == wanted.as_str());
                if projects.is_empty() {
                    let message = format!("project {wanted} does not exist, or this token may not read it");
                    return Err(
                        Error::NotFound { reason: reason::UNKNOWN_PROJECT.to_owned(), message }.into()
                    );
                }
            }
            output.show(&Projects::from(projects))
        }
        EnvCommand::Create { environment: at, retry } => {
            let (project, environment) = at.parts();
            let request =
                CreateEnvironmentRequest { project: project.clone(), environment, request_id: retry.id() };
            output.show(&created_environment(
                project,
                client
                    .create_environment(request)
                    .await
                    .map_err(|error| explain_bound(error).hint_if_missing(&at))?,
            ))
        }
        EnvCommand::Set {
            environment,
            large_documents,
            keep_releases,
            approvals,
            accept_unknown_values,
            retry,
        } => {
            let set_approvals = approvals.map(|it| {
                let mut asked = SetApprovals::default();
                (asked.is_on, asked.accept_unknown_values) = (it == OnOff::On, accept_unknown_values);
                Amendment::SetApprovals(asked)
            });
            let large_documents = large_documents.map(|it| Amendment::SetLargeDocuments(it == OnOff::On));
            let Some(amendment) =
                large_documents.or(set_approvals).or(keep_releases.map(Amendment::SetKeptReleases))
            else {
                let listed = environments::list(client, Some(&environment)).await?.environments.pop();
                return output
                    .show(&settings(listed.ok_or(Error::Malformed { missing: "environment" })?.into()));
            };
            let after = environments::amend(client, &environment, amendment, String::new(), &retry).await?;
            let describe = if keep_releases.is_some() {
                Settings::history
            } else if approvals.is_some() {
                Settings::approvals
            } else {
                Settings::document_size
            };
            output.show(&line(settings(after), move |settings, _| describe(settings)))
        }
        EnvCommand::Delete { environment, force, args } => {
            deletions::delete(client, environment.into(), args, force, output).await
        }
        EnvCommand::Undelete { environment, retry } => {
            deletions::undelete(client, environment.into(), retry, output).await
        }
        EnvCommand::Purge { environment, retry } => {
            deletions::purge(client, environment.into(), retry, output).await
        }
    }
}

fn explain_bound(error: Error) -> CommandError {
    if matches!(&error, Error::Refused { reason, .. } if reason == reason::LIMIT_REACHED) {
        let hint = "deleted ones count until they are purged: `meridian project list --deleted` lists them";
        return CommandError::from(error).hint(hint);
    }
    error.into()
}

#[derive(Serialize)]
struct Projects {
    projects: Vec<Project>,
}

#[derive(Serialize)]
struct Project {
    name: String,
    created_at_ms: u64,
    environments: Vec<Environment>,
}

#[derive(Serialize)]
struct Environment {
    name: String,
    created_at_ms: u64,
    /// 0 before the first publish.
    version: u64,
    /// Absent before the first publish.
    format: Option<&'static str>,
}

impl From<Vec<admin::Project>> for Projects {
    fn from(projects: Vec<admin::Project>) -> Self {
        Self { projects: projects.into_iter().map(Project::from).collect() }
    }
}

impl From<admin::Project> for Project {
    fn from(project: admin::Project) -> Self {
        let environments = project.environments.into_iter().map(Environment::from).collect();
        Self { name: project.name, created_at_ms: project.created_at_ms, environments }
    }
}

impl From<admin::Environment> for Environment {
    fn from(environment: admin::Environment) -> Self {
        let admin::Environment { name, created_at_ms, version, format, .. } = environment;
        Self { name, created_at_ms, version, format: (version > 0).then(|| format_name(format)) }
    }
}

impl View for Projects {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let columns: &[Column<(&Project, Option<&Environment>)>] = &[
            ("PROJECT", |(project, _), _| project.name.clone()),
            ("ENVIRONMENT", |(_, env), _| env.map_or("-".into(), |env| env.name.clone())),
            ("VERSION", |(_, env), _| env.map_or("-".into(), |env| env.version.to_string())),
            ("FORMAT", |(_, env), _| env.and_then(|env| env.format).unwrap_or("-").into()),
            ("CREATED", |(project, env), now_ms| {
                age(now_ms, env.map_or(project.created_at_ms, |env| env.created_at_ms))
            }),
        ];
        let mut rows = Vec::new();
        for project in &self.projects {
            rows.extend(project.environments.is_empty().then_some((project, None)));
            rows.extend(project.environments.iter().map(|environment| (project, Some(environment))));
        }
        write_table(columns, &rows, now_ms, to)
    }
}

fn created_project(project: admin::Project) -> impl View {
    line(Project::from(project), |project, _| format!("created project {}", project.name))
}

#[derive(Serialize)]
struct CreatedEnvironment {
    project: String,
    #[serde(flatten)]
    environment: Environment,
}

fn created_environment(project: String, environment: admin::Environment) -> impl View {
    line(CreatedEnvironment { project, environment: environment.into() }, |created, _| {
        format!("created environment {}/{}", created.project, created.environment.name)
    })
}

#[derive(Serialize)]
struct Settings {
    project: String,
    environment: String,
    large_documents: bool,
    keep_releases: u32,
    approvals: bool,
}

fn settings(after: environments::Environment) -> Settings {
    let environments::Environment {
        project,
        environment,
        large_documents,
        kept_releases,
        needs_approvals,
        ..
    } = after;
    let keep_releases = kept_releases.unwrap_or(MAX_RELEASES as u32);
    Settings { project, environment, large_documents, keep_releases, approvals: needs_approvals }
}

impl Settings {
    fn document_size(&self) -> String {
        let takes = if self.large_documents {
            "25 MB; above 4 MiB, Statsig's SDKs must poll over HTTP, and flagd's providers need keys with targets"
        } else {
            "4.19 MB; a larger one that it serves stays until the next publish"
        };
        format!("{}/{} takes documents of up to {takes}", self.project, self.environment)
    }

    fn approvals(&self) -> String {
        let needs = if self.approvals {
            "an approval for each change that does not make things safer"
        } else {
            "no approvals"
        };
        format!("{}/{} needs {needs}", self.project, self.environment)
    }

    fn history(&self) -> String {
        let Self { project, environment, keep_releases, .. } = self;
        format!(
            "{project}/{environment} keeps its newest {keep_releases} versions, and older ones are gone permanently"
        )
    }
}

impl View for Settings {
    fn text(&self, _: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(
            to,
            "{}\n{}\n{}",
            clean(&self.document_size()),
            clean(&self.history()),
            clean(&self.approvals())
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    #[test]
    fn project_list_matches_golden() {
        let live = admin::Environment {
            name: "live".into(),
            created_at_ms: NOW_MS,
            version: 42,
            format: 2,
            ..Default::default()
        };
        let test = admin::Environment { name: "test".into(), created_at_ms: NOW_MS, ..Default::default() };
        let shop = admin::Project { name: "shop".into(), created_at_ms: 7, environments: vec![live, test] };
        let empty = admin::Project { name: "empty".into(), created_at_ms: 7, environments: vec![] };
        check(
            &Projects::from(vec![shop, empty]),
            "PROJECT  ENVIRONMENT  VERSION  FORMAT   CREATED\n\
             shop     live         42       statsig  now\n\
             shop     test         0        -        now\n\
             empty    -            -        -        19999d ago\n",
            r#"{"projects":[{"name":"shop","created_at_ms":7,"environments":[{"name":"live","created_at_ms":1728000000000,"version":42,"format":"statsig"},{"name":"test","created_at_ms":1728000000000,"version":0,"format":null}]},{"name":"empty","created_at_ms":7,"environments":[]}]}"#,
        );
    }

    #[test]
    fn create_output_matches_golden() {
        let project = admin::Project { name: "shop".into(), created_at_ms: 7, environments: vec![] };
        check(
            &created_project(project),
            "created project shop\n",
            r#"{"name":"shop","created_at_ms":7,"environments":[]}"#,
        );
        let environment = admin::Environment { name: "live".into(), created_at_ms: 7, ..Default::default() };
        check(
            &created_environment("shop".into(), environment),
            "created environment shop/live\n",
            r#"{"project":"shop","name":"live","created_at_ms":7,"version":0,"format":null}"#,
        );
    }
}
