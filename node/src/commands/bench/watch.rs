//! `meridian bench watch`: how soon everybody has what is published.
//!
//! Each publish is due at a time of its own and counts from then, whether or not the one before has arrived everywhere.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_client::Client;
use meridian_client::proto::admin::PublishRequest;
use meridian_client::proto::config::Format;
use meridian_ctl::{Global, up_to_an_hour};
use meridian_load::audience::Audience;
use meridian_load::call::Credential;
use meridian_load::line::Windows;
use meridian_load::plot::{Line, Panel};
use meridian_load::report::Latency;
use meridian_load::times::Times;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::Project;
use super::document::Document;
use super::reader;
use super::shown::Picture;

const ENVIRONMENT: &str = "watched";

/// A stream that has not received something by then never will: nodes cut readers who are slower.
const PATIENCE: Duration = Duration::from_secs(30);

/// `meridian bench watch`
#[derive(Clone, Debug, clap::Args)]
pub struct Watch {
    /// Open streams, over all nodes; by default a node takes no more with one key
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    streams: u32,

    /// Connections that carry them; nodes get them in turn
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    connections: u16,

    /// Size of what is published
    #[arg(long, value_name = "BYTES", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(64..=4_190_000))]
    size: u32,

    /// Measured publishes; one before them does not count
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    publishes: u32,

    /// Between two of them, e.g. 500ms
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = up_to_an_hour)]
    every: Duration,

    #[command(flatten)]
    picture: Picture,
}

/// What was seen. The JSON form is a contract with scripts: keys are added, never changed.
#[derive(Debug, Serialize)]
struct Report {
    project: String,
    streams: u32,
    size_bytes: u32,
    publishes: u32,
    /// From the moment a publish was due until it was acknowledged.
    acknowledged: Latency,
    /// Until each stream had it.
    received: Latency,
    /// Until the last stream had it.
    last: Latency,
    /// What did not arrive, over all publishes.
    missing: usize,
}

pub(super) async fn run(global: &Global, args: Watch) -> anyhow::Result<()> {
    let options = global.options()?;
    let project = Project::create(Client::new(options.clone())?).await?;
    let document = Document::new(args.size as usize)?;
    let key = project.readable(ENVIRONMENT, &document, &options).await?;
    let audience = Audience {
        targets: reader::targets(global, args.connections).await?,
        streams: args.streams as usize,
        credentials: vec![Credential::new(key.expose())?],
        windows: Windows::default(),
    };
    let seated = audience.gather().await.context("cannot open the streams")?;
    let (mut acknowledged, mut received, mut last) = (Times::default(), Times::default(), Times::default());
    let mut missing = 0;
    let begin = Instant::now();
    for number in 0..=args.publishes {
        let due = begin + args.every * number;
        sleep_until(due).await;
        seated.listen();
        let message = PublishRequest {
            project: project.name.clone(),
            environment: ENVIRONMENT.to_owned(),
            format: Format::Json.into(),
            document: document.numbered(u64::from(number) + 1),
            ..Default::default()
        };
        project.client.publish(message).await.context("cannot publish")?;
        let answered = due.elapsed();
        let reach = seated.reached(due.into_std(), PATIENCE).await;
        if number == 0 {
            continue;
        }
        acknowledged.add(answered);
        received.add_all(&reach.times);
        last.add(reach.last);
        missing += reach.missing;
    }
    let report = Report {
        project: project.name,
        streams: args.streams,
        size_bytes: args.size,
        publishes: args.publishes,
        acknowledged: acknowledged.latency(),
        received: received.latency(),
        last: last.latency(),
        missing,
    };
    let panels = || {
        let lines = [("acknowledged", &acknowledged), ("received", &received), ("last of all", &last)];
        vec![Panel::of_latencies(
            lines.map(|(name, times)| Line::new(name, times.spectrum())).into_iter().collect(),
        )]
    };
    args.picture.show(global.output, &report, || report.text(), panels)?;
    ensure!(missing == 0, "{missing} messages did not arrive: {:?}", seated.ended());
    Ok(())
}

impl Report {
    fn text(&self) -> String {
        format!(
            "{} publishes of {} bytes to {} streams\nacknowledged   {}\nreceived       {}\nby the last    {}\nmissing        {}",
            self.publishes,
            self.size_bytes,
            self.streams,
            self.acknowledged.text(),
            self.received.text(),
            self.last.text(),
            self.missing
        )
    }
}
