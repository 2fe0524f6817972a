//! `meridian bench watch`: fan-out latency, counted from the moment each publish was due.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_ctl::{Global, up_to_an_hour};
use meridian_load::call::Request;
use meridian_load::document::Document;
use meridian_load::histogram::Histogram;
use meridian_load::plot::{Line, Panel};
use meridian_load::report::Latency;
use meridian_load::watchers::Watchers;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::output::Output;
use super::project::Project;
use super::read::targets;

/// A node disconnects slower readers.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, clap::Args)]
pub struct WatchArgs {
    /// Open streams, over all nodes; by default a node allows 10,000 per key
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    streams: u32,

    /// Connections that carry them; nodes get them in turn
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    connections: u16,

    /// Size of the published documents
    #[arg(long, value_name = "BYTES", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(super::DOCUMENT_BYTES))]
    size: u32,

    /// Measured publishes, after one for warm-up
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    publishes: u32,

    /// Time between publishes, e.g. 500ms
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = up_to_an_hour)]
    every: Duration,

    #[command(flatten)]
    output: Output,
}

/// Scripts depend on the JSON form: keys may be added, never changed.
#[derive(Debug, Serialize)]
struct Report {
    project: String,
    streams: u32,
    size_bytes: u32,
    publishes: u32,
    acknowledged: Latency,
    /// One sample for each stream and publish.
    received: Latency,
    /// The same samples, counted from the acknowledgement. A message that comes before it counts as 0.
    after_acknowledged: Latency,
    /// One sample for each publish: its slowest stream.
    last: Latency,
    /// Messages that did not arrive, over all publishes.
    missing: usize,
}

pub(super) async fn run(global: &Global, args: WatchArgs) -> anyhow::Result<()> {
    let options = global.options().await?;
    let project = Project::create(&options).await?;
    let environment = project.environment("watched").await?;
    let document = Document::new(args.size as usize);
    let request = Request::read(environment.make_readable(&document, &options).await?.expose(), 0)?;
    let watchers = Watchers::open(targets(&options, args.connections).await?, args.streams as usize, request);
    let watchers = watchers.await.context("cannot open the streams")?;
    let (mut acknowledged, mut received, mut last) =
        (Histogram::default(), Histogram::default(), Histogram::default());
    let mut after_acknowledged = Histogram::default();
    let mut missing = 0;
    let begin = Instant::now();
    for number in 0..=args.publishes {
        let due = begin + args.every * number;
        sleep_until(due).await;
        watchers.reset();
        environment.publish(document.numbered(u64::from(number) + 1)).await.context("cannot publish")?;
        let answered = due.elapsed();
        let arrivals = watchers.arrivals(DELIVERY_TIMEOUT).await;
        if number == 0 {
            continue;
        }
        acknowledged.add(answered);
        let delays = arrivals.iter().map(|at| *at - due.into_std());
        last.add(delays.clone().max().unwrap_or_default());
        for delay in delays {
            received.add(delay);
            after_acknowledged.add(delay.saturating_sub(answered));
        }
        missing += (args.streams as usize).saturating_sub(arrivals.len());
    }
    let report = Report {
        project: project.name,
        streams: args.streams,
        size_bytes: args.size,
        publishes: args.publishes,
        acknowledged: acknowledged.latency(),
        received: received.latency(),
        after_acknowledged: after_acknowledged.latency(),
        last: last.latency(),
        missing,
    };
    let lines = [("acknowledged", &acknowledged), ("received", &received), ("last of all", &last)];
    let panel = Panel::of_latencies(lines.map(|(name, times)| Line::new(name, times.spectrum())).into());
    args.output.show(global.output, &report, report.text(), &[panel])?;
    ensure!(missing == 0, "{missing} messages did not arrive: {:?}", watchers.ended());
    Ok(())
}

impl Report {
    fn text(&self) -> String {
        format!(
            "{} publishes of {} bytes to {} streams\nacknowledged   {}\nreceived       {}\nafter the ack  {}\nby the last    {}\nmissing        {}",
            self.publishes,
            self.size_bytes,
            self.streams,
            self.acknowledged.text(),
            self.received.text(),
            self.after_acknowledged.text(),
            self.last.text(),
            self.missing
        )
    }
}
