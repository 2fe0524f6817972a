//! Runs a command: asks the cluster, shows the answer, tells what went wrong.

pub(crate) mod access;
pub(crate) mod cluster;
pub(crate) mod doctor;
pub(crate) mod documents;
pub(crate) mod events;
pub(crate) mod slo;

use std::pin::Pin;
use std::process::ExitCode;

use meridian_client::Error;
use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateProjectRequest};
use uuid::Uuid;

pub use doctor::{diagnosed, doctor};

use crate::args::{Command, EnvCommand, Global, OutputFormat, ProjectCommand};
use crate::error::Problem;
use crate::names::EnvironmentName;
use crate::output::{Closed, Output};
use crate::view::{CreatedEnvironment, CreatedProject, Goal, History, Projects, WhoAmI};

/// Runs a command to its end, printing results to stdout and problems to stderr. Needs a tokio runtime with time and
/// I/O. The answer is one of [`crate::exit`].
pub fn run(global: Global, command: Command) -> Pin<Box<dyn Future<Output = ExitCode> + Send>> {
    Box::pin(ended(global, command))
}

async fn ended(global: Global, command: Command) -> ExitCode {
    let output = Output::new(global.output);
    let code = match execute(global, command, output).await {
        Ok(()) => crate::exit::OK,
        Err(End::Problem(problem)) => output.problem(&problem),
        Err(End::Closed(closed)) => output.closed(closed),
        Err(End::Told(code)) => code,
    };
    code.into()
}

/// Tells of a failed call as the commands here do. The answer is one of [`crate::exit`].
pub fn tell(error: Error, format: OutputFormat) -> ExitCode {
    Output::new(format).problem(&error.into()).into()
}

/// Why a command ended other than with success.
pub(crate) enum End {
    Problem(Problem),
    Closed(Closed),
    /// The result that was shown says it all, and this is its number.
    Told(u8),
}

impl From<Problem> for End {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Problem(error.into())
    }
}

impl From<Closed> for End {
    fn from(closed: Closed) -> Self {
        Self::Closed(closed)
    }
}

async fn execute(global: Global, command: Command, output: Output) -> Result<(), End> {
    let client = global.client()?;
    match command {
        Command::Project(ProjectCommand::Create { name, repeat }) => {
            let message =
                CreateProjectRequest { project: name.to_string(), request_id: text_of(repeat.request_id) };
            output.show(&CreatedProject::from(client.create_project(message).await?))?;
        }
        Command::Project(ProjectCommand::List) => output.show(&Projects::from(client.projects().await?))?,
        Command::Env(EnvCommand::Create { environment, repeat }) => {
            let EnvironmentName { project, environment: name } = &environment;
            let message = CreateEnvironmentRequest {
                project: project.to_string(),
                environment: name.to_string(),
                request_id: text_of(repeat.request_id),
            };
            let created = client.create_environment(message).await?;
            output.show(&CreatedEnvironment::new(&environment, created))?;
        }
        Command::Key(key) => access::key(&client, key, output).await?,
        Command::Operator(operator) => access::operator(&client, operator, output).await?,
        Command::WhoAmI => output.show(&WhoAmI::from(client.who_am_i().await?))?,
        Command::Limit(limit) => access::limit(&client, limit, output).await?,
        Command::Publish(publish) => documents::publish(&global, publish, output).await?,
        Command::Get(get) => documents::get(&client, get, output).await?,
        Command::Watch(watch) => documents::watch(&client, watch, global.deadline, output).await?,
        Command::History { environment, limit } => {
            let releases = documents::history(&client, &environment, limit).await?;
            output.show(&History::from(releases))?;
        }
        Command::Diff { environment, from, to } => {
            documents::diff(&client, &environment, from, to, output).await?;
        }
        Command::Rollback(rollback) => documents::rollback(&client, rollback, output).await?,
        Command::Plan(plan) => crate::commands::gitops::plan(&client, plan, output).await?,
        Command::Apply(apply) => crate::commands::gitops::apply(&client, apply, output).await?,
        Command::Drift(configs) => crate::commands::gitops::drift(&client, configs, output).await?,
        Command::Outcome(outcome) => cluster::outcome(&client, outcome, output).await?,
        Command::Status(status) => cluster::status(&client, status, output).await?,
        Command::Slo(slo) => slo::slo(&client, slo, output).await?,
        Command::Member(member) => cluster::member(&client, member, output).await?,
        Command::Leader(leader) => cluster::leader(&client, leader, output).await?,
        Command::Placement(placement) => cluster::placement(&client, placement, output).await?,
        Command::Drain { change, force } => {
            cluster::service(&client, change, Goal::Drained, force, output).await?;
        }
        Command::Undrain(change) => {
            cluster::service(&client, change, Goal::Serving, false, output).await?;
        }
        Command::Drill(command) => crate::commands::drill::drill(&global, &client, command, output).await?,
        Command::Events(events) => events::events(&client, events, output).await?,
        Command::Journal { limit } => cluster::journal(&client, limit, output).await?,
    }
    Ok(())
}

/// A request id as messages carry it: empty for a new request.
fn text_of(request_id: Option<Uuid>) -> String {
    request_id.map(|id| id.to_string()).unwrap_or_default()
}
