//! `meridian get` and `meridian watch`.

mod embed;

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use meridian_api::views::Release;
use meridian_client::proto::admin::GetPayloadRequest;
use meridian_client::proto::config::{self, Demand, GetConfigRequest};
use meridian_client::{Client, Config, Error, Event, Fetched, StoredRelease};
use serde::Serialize;

use super::history::release;
use crate::flags::up_to_a_day;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{clean, millis};
use crate::view::{View, line};
use embed::Content;

#[derive(Clone, Debug, Args)]
pub struct Get {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// Print this version from the history
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..),
        conflicts_with_all = ["max_staleness", "at_least_version", "linearizable"]
    )]
    pub version: Option<u64>,
    /// Print what a key with this application scope reads. May be repeated
    #[arg(long = "target", value_name = "NAME")]
    pub targets: Vec<String>,
    #[command(flatten)]
    pub consistency: Consistency,
}

#[derive(Clone, Debug, Args)]
pub struct Watch {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// Only versions after this one
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub since: u64,
    /// Exit after this many versions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    #[command(flatten)]
    pub consistency: Consistency,
}

/// The consistency requirement of a read. Without one, reads work even during a full partition.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Consistency {
    /// Require a node that is at most this stale, e.g. 5s
    #[arg(long, value_name = "TIME", value_parser = up_to_a_day, help_heading = CONSISTENCY_HEADING)]
    pub max_staleness: Option<Duration>,
    /// Require this version or a newer one, to read your own write
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), help_heading = CONSISTENCY_HEADING)]
    pub at_least_version: Option<u64>,
    /// Require all changes committed before the request. Costs a round trip to the leader
    #[arg(long, help_heading = CONSISTENCY_HEADING)]
    pub linearizable: bool,
}

const CONSISTENCY_HEADING: &str = "Consistency (exit code 9 if no node can meet it)";

impl Consistency {
    pub(crate) fn demand(self) -> Option<Demand> {
        let Self { max_staleness, at_least_version, linearizable } = self;
        let is_asked = max_staleness.is_some() || at_least_version.is_some() || linearizable;
        is_asked.then(|| Demand {
            max_staleness_ms: max_staleness.map(millis),
            at_least_version: at_least_version.unwrap_or_default(),
            linearizable,
        })
    }
}

pub(crate) async fn get(client: &Client, get: Get, output: Output) -> Result<(), Exit> {
    let Get { environment, version, targets, consistency } = get;
    let document = match version {
        _ if !targets.is_empty() => {
            let ((project, environment), demand) = (environment.parts(), consistency.demand());
            let request =
                GetPayloadRequest { project, environment, version: version.unwrap_or(0), targets, demand };
            client.payload(request).await?.into()
        }
        Some(version) => Document::from(release(client, &environment, version).await?),
        None => {
            let (project, environment) = environment.parts();
            let request =
                GetConfigRequest { project, environment, demand: consistency.demand(), ..Default::default() };
            let (fetched, coming) = client.get_config_and_coming(request).await?;
            if let Some(version) = coming {
                output.note(&format!(
                    "note: version {version} is on its way, and has not reached this region yet"
                ));
            }
            match fetched {
                Fetched::Config(config) => {
                    if coming.is_none() {
                        let version = config.release.version;
                        output.note(&format!(
                            "hint: to publish a changed copy, add --expect-version {version}"
                        ));
                    }
                    config.into()
                }
                // Every version is newer than none.
                Fetched::NotModified(_) => return Err(Error::Malformed { missing: "document" }.into()),
            }
        }
    };
    if let Some(note) = document.note() {
        output.note(&note);
    }
    output.show(&document)
}

/// Streams until Ctrl-C or `--count`. Only the first connection must succeed within the deadline.
pub(crate) async fn watch(
    client: &Client,
    watch: Watch,
    deadline: Duration,
    output: Output,
) -> Result<(), Exit> {
    let Watch { environment: EnvironmentName { project, environment }, since, count, consistency } = watch;
    let mut watch = client.watch(project.as_str(), environment.as_str(), since).patched(None);
    if let Some(demand) = consistency.demand() {
        watch = watch.consistency(demand);
    }
    let mut alarm = watch.stale_alarm();
    let mut interrupted = pin!(tokio::signal::ctrl_c());
    let mut connect_timeout = pin!(tokio::time::sleep(deadline));
    let mut was_connected = false;
    let mut last_loss = String::new();
    let mut missing = count;
    while missing != Some(0) {
        let event = tokio::select! {
            Ok(()) = &mut interrupted => return Ok(()),
            () = &mut connect_timeout, if !was_connected => return Err(Error::Unavailable { message: last_loss }.into()),
            never = output.tell_staleness(&mut alarm) => match never {},
            event = watch.next() => event?,
        };
        match event {
            Event::Config(config) => {
                if let Some(note) = Document::from(config.clone()).note() {
                    output.note(&note);
                }
                output.show(&watched(config))?;
                missing = missing.map(|missing| missing - 1);
            }
            Event::Connected { endpoint } => {
                was_connected = true;
                output.note(&format!("watching at {endpoint}"));
            }
            Event::Disconnected { endpoint, why, retry_in } => {
                last_loss = format!("{endpoint}: {why}");
                let seconds = retry_in.as_secs_f64();
                output.note(&format!("lost {endpoint}: {}; next attempt in {seconds:.1} s", clean(&why)));
            }
        }
    }
    Ok(())
}

/// The text form is the bare document. Freshness fields are `None` for a version from the history.
#[derive(Serialize)]
pub(crate) struct Document {
    version: u64,
    digest: String,
    /// Unix milliseconds.
    fresh_as_of: Option<u64>,
    region: Option<String>,
    document: Content,
    #[serde(flatten)]
    stamp: Option<Freshness>,
}

#[derive(Serialize)]
struct Freshness {
    /// Index of the last log entry that the node had applied.
    revision: u64,
    node: u64,
    /// Why newer versions may be missing; empty while the node hears from a leader.
    degraded: String,
    /// `None` if the node has not heard from a leader since it started.
    staleness_ms: Option<u64>,
}

impl From<Config> for Document {
    fn from(Config { release, freshness, document }: Config) -> Self {
        Self {
            version: release.version,
            digest: release.digest,
            fresh_as_of: Some(freshness.fresh_as_of_ms),
            region: Some(freshness.region),
            document: Content { bytes: document, format: release.format },
            stamp: Some(Freshness {
                revision: freshness.revision,
                node: freshness.node,
                degraded: freshness.degraded,
                staleness_ms: freshness.staleness_ms,
            }),
        }
    }
}

impl From<StoredRelease> for Document {
    fn from(StoredRelease { release, document }: StoredRelease) -> Self {
        let config::Release { version, digest, format, .. } = release;
        let document = Content { bytes: document, format };
        Self { version, digest, fresh_as_of: None, region: None, document, stamp: None }
    }
}

impl Document {
    /// A warning, if the responding node may be stale.
    pub(crate) fn note(&self) -> Option<String> {
        let Freshness { node, degraded, .. } = self.stamp.as_ref()?;
        let region = self.region.as_deref().unwrap_or_default();
        let note = format!("note: node {node} in {} {}", clean(region), clean(degraded));
        (!degraded.is_empty()).then_some(note)
    }
}

impl View for Document {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.document.bytes)
    }
}

/// The text form is a line about the release. The JSON form is that of `get`.
fn watched(config: Config) -> impl View {
    let release = Release::from(config.release.clone());
    line(Document::from(config), move |_, now_ms| super::history::line(&release, now_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::history::tests::{release, stored};
    use crate::view::golden::{NOW_MS, check};

    fn served(document: &'static str) -> Config {
        let freshness = config::Freshness {
            revision: 1_200,
            fresh_as_of_ms: NOW_MS - 400,
            region: "eu-west".into(),
            node: 2,
            degraded: String::new(),
            staleness_ms: Some(400),
        };
        Config { release: release(42, 0, "checkout on"), freshness, document: document.into() }
    }

    #[test]
    fn get_matches_golden() {
        check(
            &Document::from(served("{\n  \"b\": 1.50\n}\n")),
            "{\n  \"b\": 1.50\n}\n",
            r#"{"version":42,"digest":"9f86d081884c7d659a2feaa0c55ad015","fresh_as_of":1727999999600,"region":"eu-west","document":{"b":1.50},"revision":1200,"node":2,"degraded":"","staleness_ms":400}"#,
        );
        check(
            &Document::from(stored(41, "[ ]")),
            "[ ]",
            r#"{"version":41,"digest":"9f86d081884c7d659a2feaa0c55ad015","fresh_as_of":null,"region":null,"document":[]}"#,
        );
    }

    #[test]
    fn get_from_degraded_node_adds_note() {
        assert_eq!(Document::from(served("{ }")).note(), None);
        assert_eq!(Document::from(stored(41, "[ ]")).note(), None);
        let mut config = served("{ }");
        config.freshness.degraded = "has heard from no leader for 7 s: newer versions may be missing".into();
        assert_eq!(
            Document::from(config).note().as_deref(),
            Some("note: node 2 in eu-west has heard from no leader for 7 s: newer versions may be missing")
        );
    }

    #[test]
    fn watch_matches_golden() {
        check(
            &watched(served("{ }")),
            "version 42 (statsig, 430 KB, 9f86d081884c), published 2024-10-03 23:59:55 UTC (5s ago) by alice: checkout on\n",
            r#"{"version":42,"digest":"9f86d081884c7d659a2feaa0c55ad015","fresh_as_of":1727999999600,"region":"eu-west","document":{},"revision":1200,"node":2,"degraded":"","staleness_ms":400}"#,
        );
    }
}
