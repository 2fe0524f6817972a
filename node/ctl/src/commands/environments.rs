//! Reads and amends the pins and queues of environments, for the commands that show or change them.

use std::cmp::Reverse;
use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use meridian_api::views::{Pin, QueuedChange, origin_name};
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::{
    self, AmendRequest, ListEnvironmentsRequest, ListEnvironmentsResponse, Selection,
};
use meridian_client::proto::formats::STATE;
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::timeout;

use crate::error::CommandError;
use crate::flags::Retry;
use crate::names::EnvironmentName;
use crate::text::{age, clean, counted};

/// `status` and `doctor` must answer soon in a broken cluster, where pins are not what the operator looks for.
pub(super) fn glance_time(client: &Client) -> Duration {
    client.attempt_timeout()
}

/// The lines of one kind in a brief view.
const MAX_LINES: usize = 5;

#[derive(Serialize)]
pub(super) struct Environment {
    pub(super) project: String,
    pub(super) environment: String,
    /// The origin whose files the environment follows.
    pub(super) source: Option<String>,
    pub(super) pin_count: usize,
    pub(super) queued_count: usize,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) large_documents: bool,
    #[serde(skip)]
    pub(super) kept_releases: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) needs_approvals: bool,
    /// This list and the next are absent where only the counts are known.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) pins: Vec<Pin>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) queue: Vec<QueuedChange>,
    #[serde(skip)]
    pub(super) dropped: Vec<QueuedChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) newest_stops: Vec<Pin>,
    /// With those that `newest_stops` leaves out.
    stop_count: usize,
}

impl From<admin_v2::Environment> for Environment {
    fn from(environment: admin_v2::Environment) -> Self {
        Self {
            source: origin_name(environment.source()),
            project: environment.project,
            environment: environment.environment,
            pin_count: environment.pin_count as usize,
            queued_count: environment.queued_count as usize,
            large_documents: environment.large_documents,
            needs_approvals: environment.needs_approvals,
            dropped: environment.dropped.into_iter().map(QueuedChange::from).collect(),
            kept_releases: (environment.kept_releases > 0).then_some(environment.kept_releases),
            pins: environment.pins.into_iter().map(Pin::from).collect(),
            stop_count: environment.newest_stops.len().max(environment.stop_count as usize),
            newest_stops: environment.newest_stops.into_iter().map(Pin::from).collect(),
            queue: environment.queue.into_iter().map(QueuedChange::from).collect(),
        }
    }
}

impl Environment {
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.project, self.environment)
    }

    /// A line for each of the newest pins, and of the first queued changes.
    pub(super) fn write_briefly(&self, to: &mut dyn Write) -> io::Result<()> {
        // Without a source, edits are the ordinary way to work.
        let pins = self.pins.iter().rev().filter(|pin| self.source.is_some() || pin.cause != "by_hand");
        let pins = pins.map(|pin| format!("pinned: {}", pin.text));
        write_first(pins.collect(), &format!("pin list {}", self.name()), to)?;
        let queue = self.queue.iter().map(|change| {
            format!(
                "queued by {}{}: {}",
                change.by,
                if change.paused { ", paused" } else { "" },
                change.message
            )
        });
        write_first(queue.collect(), &format!("queue list {}", self.name()), to)
    }
}

/// A line for each of the first environments, with its counts.
pub(super) fn write_counts(environments: &[Environment], to: &mut dyn Write) -> io::Result<()> {
    let lines = environments.iter().filter_map(|environment| {
        // Without a source, edits are the ordinary way to work, and each has a pin.
        let pin_count = if environment.source.is_some() { environment.pin_count } else { 0 };
        let counts = [(pin_count, "pin"), (environment.queued_count, "queued change")];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let counts: Vec<_> = counts.map(|(count, noun)| counted(count, noun)).collect();
        (!counts.is_empty()).then(|| format!("{} has {}", environment.name(), counts.join(" and ")))
    });
    write_first(lines.collect(), "pin list` and `meridian queue list", to)
}

/// The newest stops come first, because they belong to the current incident.
pub(super) fn write_stops(
    environments: Option<&[Environment]>,
    now_ms: u64,
    to: &mut dyn Write,
) -> io::Result<()> {
    let Some(environments) = environments else {
        return writeln!(to, "STOPPED: unknown, because no node answered in time; see `meridian pin list`");
    };
    let mut stops: Vec<_> =
        environments.iter().flat_map(|at| at.newest_stops.iter().map(move |stop| (at, stop))).collect();
    stops.sort_by_key(|(_, stop)| Reverse(stop.time_ms));
    let lines = stops.into_iter().map(|(at, stop)| {
        let end = stop.ends_with.map(|version| format!("; it ends with the rollout of version {version}"));
        format!(
            "STOPPED: {} ({}): {}{}",
            at.name(),
            age(now_ms, stop.time_ms),
            stop.text,
            end.unwrap_or_default()
        )
    });
    write_some(lines.collect(), environments.iter().map(|at| at.stop_count).sum(), "pin list", to)
}

/// Writes the first lines, and names the command that shows all.
pub(super) fn write_first(lines: Vec<String>, command: &str, to: &mut dyn Write) -> io::Result<()> {
    let count = lines.len();
    write_some(lines, count, command, to)
}

/// Like [`write_first`], for a list that the node has already cut from `count` entries.
pub(super) fn write_some(
    mut lines: Vec<String>,
    count: usize,
    command: &str,
    to: &mut dyn Write,
) -> io::Result<()> {
    lines.truncate(MAX_LINES);
    if let more @ 1.. = count.saturating_sub(lines.len()) {
        lines.push(format!("and {more} more: see `meridian {command}`"));
    }
    lines.iter().try_for_each(|line| writeln!(to, "{}", clean(line)))
}

pub(super) async fn list(
    client: &Client,
    at: Option<&EnvironmentName>,
) -> Result<ListEnvironmentsResponse, Error> {
    let mut request = ListEnvironmentsRequest::default();
    (request.project, request.environment) = at.map(EnvironmentName::parts).unwrap_or_default();
    client.environments(request).await
}

/// The environments that have pins or queued changes. `None` if the node is slow or does not answer.
pub(super) async fn glance(client: &Client, at: Option<&EnvironmentName>) -> Option<Vec<Environment>> {
    let listed = timeout(glance_time(client), list(client, at)).await.ok()?.ok()?;
    let environments = listed.environments.into_iter().map(Environment::from);
    Some(environments.filter(|environment| environment.pin_count + environment.queued_count > 0).collect())
}

/// The state version, if `upgrade finish` would raise it.
///
/// None if that is not known, and in an empty cluster, whose first project raises it.
pub(super) async fn old_state_version(client: &Client) -> Option<u32> {
    let look = async {
        let version = list(client, None).await.ok()?.state_version;
        let is_old = version < STATE && client.projects().await.is_ok_and(|projects| !projects.is_empty());
        is_old.then_some(version)
    };
    timeout(glance_time(client), look).await.ok().flatten()
}

/// Environments with their pins and queues.
pub(super) struct Details {
    pub(super) state_version: u32,
    pub(super) environments: Vec<Environment>,
}

/// The named environment, or else all that are wanted.
pub(super) async fn details(
    client: &Client,
    at: Option<&EnvironmentName>,
    is_wanted: fn(&admin_v2::Environment) -> bool,
) -> Result<Details, Error> {
    let mut listed = list(client, at).await?;
    if at.is_none() {
        for counted in std::mem::take(&mut listed.environments).into_iter().filter(is_wanted) {
            let mut request = ListEnvironmentsRequest::default();
            request.project = counted.project;
            request.environment = counted.environment;
            listed.environments.extend(client.environments(request).await?.environments);
        }
    }
    let environments = listed.environments.into_iter().map(Environment::from).collect();
    Ok(Details { state_version: listed.state_version, environments })
}

/// A row of a list that may span environments.
#[derive(Serialize)]
pub(super) struct Located<T> {
    pub(super) project: String,
    pub(super) environment: String,
    #[serde(flatten)]
    pub(super) item: T,
}

impl Details {
    /// Moves the pins or the queued changes out of their environments.
    pub(super) fn take<T>(&mut self, items: fn(&mut Environment) -> &mut Vec<T>) -> Vec<Located<T>> {
        let mut rows = Vec::new();
        for at in &mut self.environments {
            for item in std::mem::take(items(at)) {
                rows.push(Located { project: at.project.clone(), environment: at.environment.clone(), item });
            }
        }
        rows
    }
}

/// Some objects of an environment, or all.
#[derive(Clone, Debug, Args)]
pub struct Selected {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub(super) environment: EnvironmentName,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
    #[arg(value_name = "ID", required_unless_present = "all")]
    ids: Vec<String>,
    /// All of the environment
    #[arg(long, conflicts_with = "ids")]
    all: bool,
}

impl Selected {
    pub(super) fn selection(&self) -> Selection {
        let mut selection = Selection::default();
        selection.objects.clone_from(&self.ids);
        selection.all = self.all;
        selection
    }
}

/// Returns the environment as it is afterwards.
pub(super) async fn amend(
    client: &Client,
    at: &EnvironmentName,
    amendment: Amendment,
    reason: String,
    retry: &Retry,
) -> Result<Environment, CommandError> {
    let noun = if matches!(amendment, Amendment::RemovePins(_)) { "pin" } else { "queue" };
    let mut request = AmendRequest::default();
    (request.project, request.environment) = at.parts();
    request.request_id = retry.id();
    request.reason = reason;
    request.amendment = Some(amendment);
    match client.amend(request).await {
        Ok(response) => Ok(response.environment.unwrap_or_default().into()),
        Err(error) if matches!(&error, Error::NotFound { reason, .. } if reason == reason::UNKNOWN_OBJECT) => {
            Err(CommandError::from(error).hint(format!("`meridian {noun} list {at}` shows what there is")))
        }
        Err(error) => Err(error.into()),
    }
}
