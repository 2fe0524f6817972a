//! Publishes the documents of a scenario, each in an environment of its own.
//!
//! These publishes are part of the history, so all checks cover them. They follow each other, so that the
//! *n*th recorded publish of an environment has the counter *n*.

use std::time::Duration;

use anyhow::{Context as _, bail};
use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateKeyRequest};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Mode, WriteRequest};
use meridian_client::{Client, Error, Options};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Group, MAX_PUBLISHES_PER_ENVIRONMENT, PROJECT, PUBLISH_DEADLINE, environment_name};
use crate::output::note;
use crate::scenario::{Document, Feed};
use crate::usage::UsageError;

/// The pause between two changes. A long run has a longer one, because an environment keeps few releases.
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// A debug build takes seconds to check a large document.
const FIRST_DEADLINE: Duration = Duration::from_secs(30);

/// A client id that no region's clients have.
const CLIENT_ID: u32 = 9_999;

/// An environment that has a document of the scenario.
pub(crate) struct Served {
    pub(crate) environment: u32,
    pub(crate) key: String,
    /// The counter of the newest acknowledged publish.
    pub(crate) newest: watch::Receiver<u64>,
}

/// Publishes a document, and adds a task to `tasks` if its counter must rise until the clients stop.
pub(super) async fn serve(
    group: &Group,
    options: &Options,
    environment: u32,
    feed: &Feed,
    duration: Duration,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<Served> {
    let patient = Options { deadline: FIRST_DEADLINE, attempt_timeout: FIRST_DEADLINE, ..options.clone() };
    let client = Client::new(patient)?;
    let key = create_environment(&client, environment).await?;
    let Document { name, format, .. } = &feed.document;
    let first = request(feed, environment, 1)?;
    match client.write(first.clone().with_options(|it| it.set_mode(Mode::DryRun))).await {
        Ok(_) => {}
        Err(error @ (Error::Refused { .. } | Error::Invalid { .. })) => {
            let refusal =
                format!("the nodes refuse {name} in the format {format}; correct one of the two: {error}");
            return Err(UsageError(refusal).into());
        }
        Err(error) => return Err(error).with_context(|| format!("cannot check {name}")),
    }
    if group.actor(CLIENT_ID, environment).publish(&client, first, group.recorder.now_us()).await == 0 {
        bail!("the cluster did not acknowledge the first publish of {name}");
    }
    note(&format!("{PROJECT}/{} has {name}, in the format {format}", environment_name(environment)));
    let (acknowledged, newest) = watch::channel(1);
    if feed.has_counter {
        let client = Client::new(Options { deadline: PUBLISH_DEADLINE, ..options.clone() })?;
        let pause = MIN_PAUSE.max(duration / u32::try_from(MAX_PUBLISHES_PER_ENVIRONMENT)?);
        tasks.spawn(count(group.clone(), client, environment, feed.clone(), pause, acknowledged));
    }
    Ok(Served { environment, key, newest })
}

/// Returns the SDK key.
async fn create_environment(client: &Client, environment: u32) -> anyhow::Result<String> {
    let (project, environment) = (PROJECT.to_owned(), environment_name(environment));
    let request = CreateEnvironmentRequest {
        project: project.clone(),
        environment: environment.clone(),
        ..Default::default()
    };
    client.create_environment(request).await.context("cannot make an environment")?;
    let key = format!("secret-{}", uuid::Uuid::new_v4().simple());
    let request = CreateKeyRequest { project, environment, secret: key.clone(), ..Default::default() };
    client.create_key(request).await.context("cannot make an SDK key")?;
    Ok(key)
}

async fn count(
    mut group: Group,
    client: Client,
    environment: u32,
    feed: Feed,
    pause: Duration,
    acknowledged: watch::Sender<u64>,
) {
    for counter in 2..=MAX_PUBLISHES_PER_ENVIRONMENT {
        tokio::select! {
            () = sleep(pause) => {}
            _ = group.stop.changed() => return,
        }
        let request = request(&feed, environment, counter).expect("the document took the first counter");
        if group.actor(CLIENT_ID, environment).publish(&client, request, group.recorder.now_us()).await > 0 {
            acknowledged.send_replace(counter);
        }
    }
}

fn request(feed: &Feed, environment: u32, counter: u64) -> anyhow::Result<WriteRequest> {
    let Feed { document, has_counter } = feed;
    let content = if *has_counter { document.with_counter(counter)? } else { document.bytes.clone() };
    Ok(WriteRequest::new(PROJECT, environment_name(environment), What::document(document.format, content)))
}
