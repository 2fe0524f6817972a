//! `meridian bench`: measures a cluster from outside, as its clients meet it.
//!
//! What is made for a measurement is a project of its own, which is left behind: the history of a cluster is never
//! deleted.
//!
//! Loads with a rate are open: what comes, comes at its time and counts from then, so that a pause of the cluster is seen by
//! all who would have met it. Without one, `publish` is closed: each client sends its next publish when the last one is
//! answered, so its rate is what the cluster can do, and a pause shows in the highest latency, not in their number.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::BoxFuture;
use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateProjectRequest};
use meridian_client::{Client, Error, Options};
use meridian_ctl::Global;
use meridian_load::flood::Running;
use meridian_load::plot::{Line, Panel};
use meridian_load::times::Times;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

mod document;
mod fetch;
mod flood;
mod publisher;
mod pushed;
mod reader;
mod report;
mod shown;
mod tally;
mod watch;

use document::Document;
use publisher::{Due, Publisher};
use report::{Large, Report};
use shown::Picture;
use tally::Tally;

/// Before the measured time: connections are opened, the leader is found, code is warm.
const WARM_UP: Duration = Duration::from_secs(1);

/// Most connections that carry the clients: HTTP/2 carries many calls at a time, and a client per connection would
/// measure the kernel.
const CONNECTIONS: usize = 16;

/// Most environments the small documents are spread over.
const ENVIRONMENTS: usize = 64;

/// What is measured.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Command {
    /// Fetch a config at a fixed rate, and tell how long the answers took
    ///
    /// Each fetch counts from the moment it was due, also when the cluster or this machine was late. Without --key it makes a
    /// project bench-… and leaves it behind. By default nodes take 5,000 a second from one address and with one key.
    #[command(after_help = "Examples:\n  \
        meridian bench fetch --size 100000 --rate 500\n  \
        meridian bench fetch --key secret-… --not-modified --rate 3000 --duration 1m --plot fetch.svg")]
    Fetch(fetch::Fetch),

    /// Open many streams, publish, and tell how soon each of them has it
    ///
    /// Makes a project bench-… and leaves it behind. Times count from the moment a publish was due.
    #[command(after_help = "Examples:\n  \
        meridian bench watch --streams 5000 --connections 100\n  \
        meridian bench watch --size 100000 --publishes 50 --every 1s --output json")]
    Watch(watch::Watch),

    /// Publish as fast as the cluster answers, and tell the rate and how long it took
    ///
    /// Makes a project bench-… and leaves it behind. Not for a cluster that is near its limits: this load is the limit.
    Publish(Publish),

    /// Read at a fixed rate with one SDK key, whatever comes of it, and tell who was served and who was refused
    ///
    /// Each request counts from the moment it was due. Ctrl-C ends it early, with the report so far.
    Flood(flood::Flood),
}

/// `meridian bench publish`
#[derive(Clone, Debug, clap::Args)]
pub struct Publish {
    /// Publishes in flight
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,

    /// Measured time, after one second of warm-up
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,

    /// Size of the documents
    #[arg(long, value_name = "BYTES", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(64..=4_190_000))]
    size: u32,

    /// Measure too how long a publish takes to be pushed to a watcher in these regions
    #[arg(long, value_name = "REGION,…", value_delimiter = ',')]
    watch: Vec<String>,

    /// Publishes of large documents in flight beside the others
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100))]
    large_clients: u32,

    /// Size of the large documents; they hardly compress
    #[arg(long, value_name = "BYTES", default_value_t = 4_000_000, value_parser = clap::value_parser!(u32).range(64..=4_190_000))]
    large_size: u32,

    /// Pause of a client between two large documents
    #[arg(long, value_name = "MS", default_value_t = 0)]
    large_every: u64,

    /// Publishes a second, each at its time and counted from then [default: as many as are answered]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: Option<u32>,

    #[command(flatten)]
    picture: Picture,
}

/// Measures, and prints the result to stdout. Fails if the cluster cannot be prepared, or answers nothing.
pub fn run(global: Global, command: Command) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(measured(global, command))
}

async fn measured(global: Global, command: Command) -> anyhow::Result<()> {
    let publish = match command {
        Command::Fetch(fetch) => return fetch::run(&global, fetch).await,
        Command::Watch(watch) => return watch::run(&global, watch).await,
        Command::Publish(publish) => publish,
        Command::Flood(flood) => return flood::run(&global, flood).await,
    };
    let output = global.output;
    let (report, times) = measure(global, &publish).await?;
    let panels = || vec![Panel::of_latencies(vec![Line::new("publishes", times.spectrum())])];
    publish.picture.show(output, &report, || report.text(), panels)?;
    ensure!(report.small.publishes > 0, "nothing was published");
    Ok(())
}

/// The report of a load after its warm-up; Ctrl-C ends it early.
async fn until_interrupted(
    mut load: Running,
    warm_up: Duration,
) -> anyhow::Result<meridian_load::report::Report> {
    let report = async {
        if !warm_up.is_zero() {
            tokio::time::sleep(warm_up).await;
            // A load that has ended by then says why in its report.
            let _ = load.cut().await;
        }
        load.report().await
    };
    tokio::select! {
        report = report => return Ok(report?),
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    load.stop().await;
    Ok(load.report().await?)
}

async fn measure(global: Global, publish: &Publish) -> anyhow::Result<(Report, Times)> {
    let options = global.options()?;
    let endpoints = options.endpoints.clone();
    let connect = |endpoints| Client::new(Options { endpoints, ..options.clone() });
    let client = connect(endpoints.clone())?;
    let project = Project::create(client.clone()).await?;

    let clients = publish.clients as usize;
    let places = environments(&project, "small", clients.min(ENVIRONMENTS)).await?;
    let large_places = environments(&project, "large", publish.large_clients as usize).await?;
    let connections = (0..clients.min(CONNECTIONS)).map(|_| connect(endpoints.clone()));
    let connections = connections.collect::<Result<Vec<_>, _>>()?;
    let large_client = connect(endpoints.clone())?;

    let term = term(&client).await?;
    let watchers = pushed::connect(&project, &publish.watch, connect).await?;
    let begin = Instant::now() + WARM_UP;
    let measured = begin..begin + Duration::from_secs(publish.seconds);

    let small = Document::new(publish.size as usize)?;
    let mut publishers = JoinSet::new();
    for number in 0..clients {
        let publisher = Publisher {
            client: connections[number % connections.len()].clone(),
            project: project.name.clone(),
            environment: places[number % places.len()].clone(),
            document: small.clone(),
            pause: Duration::ZERO,
            // One after the other, each client its share.
            due: publish.rate.map(|rate| Due {
                first: begin - WARM_UP + Duration::from_secs(1) * (number as u32) / rate,
                every: Duration::from_secs(1) * publish.clients / rate,
            }),
        };
        publishers.spawn(publisher.run(number, measured.clone()));
    }
    let large = Document::new(publish.large_size as usize)?;
    let mut large_publishers = JoinSet::new();
    for (number, environment) in large_places.iter().enumerate() {
        let publisher = Publisher {
            client: large_client.clone(),
            project: project.name.clone(),
            environment: environment.clone(),
            document: large.clone(),
            pause: Duration::from_millis(publish.large_every),
            due: None,
        };
        large_publishers.spawn(publisher.run(number, measured.clone()));
    }
    let pushed = watchers.run(&project, small.clone(), measured.clone()).await?;
    let small = total(publishers, &measured).await?;
    let large = total(large_publishers, &measured).await?;
    let terms_begun = self::term(&client).await?.saturating_sub(term);

    let seconds = publish.seconds;
    let times = small.times().clone();
    let report = Report {
        project: project.name,
        clients: publish.clients,
        size_bytes: publish.size,
        seconds,
        small: small.figures(seconds),
        large: (publish.large_clients > 0).then(|| Large {
            clients: publish.large_clients,
            size_bytes: publish.large_size,
            figures: large.figures(seconds),
        }),
        pushed,
        terms_begun,
    };
    Ok((report, times))
}

/// Where everything is published.
struct Project {
    client: Client,
    name: String,
}

impl Project {
    async fn create(client: Client) -> anyhow::Result<Self> {
        let id = uuid::Uuid::new_v4().simple().to_string();
        let name = format!("bench-{}", &id[..8]);
        let message = CreateProjectRequest { project: name.clone(), ..Default::default() };
        client.create_project(message).await.with_context(|| format!("cannot make project {name}"))?;
        Ok(Self { client, name })
    }

    async fn environment(&self, name: String) -> anyhow::Result<String> {
        let message = CreateEnvironmentRequest {
            project: self.name.clone(),
            environment: name.clone(),
            ..Default::default()
        };
        self.client
            .create_environment(message)
            .await
            .with_context(|| format!("cannot make environment {name}"))?;
        Ok(name)
    }
}

async fn environments(project: &Project, kind: &str, count: usize) -> anyhow::Result<Arc<[String]>> {
    let mut names = Vec::with_capacity(count);
    for number in 0..count {
        names.push(project.environment(format!("{kind}-{number:02}")).await?);
    }
    Ok(names.into())
}

/// The highest term that any node knows: it rises with every election that is tried.
async fn term(client: &Client) -> Result<u64, Error> {
    let status = client.cluster_status().await?;
    Ok(status.nodes.iter().map(|node| node.term).max().unwrap_or(0))
}

/// Adds up what the publishers saw; returns after the measured time, whoever publishes.
async fn total(mut publishers: JoinSet<Tally>, measured: &Range<Instant>) -> anyhow::Result<Tally> {
    let mut total = Tally::default();
    while let Some(tally) = publishers.join_next().await {
        total.add(tally.context("a publisher panicked")?);
    }
    sleep_until(measured.end).await;
    Ok(total)
}
