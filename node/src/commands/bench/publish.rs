//! `meridian bench publish`: rate and latency of publishes through the client library.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use meridian_client::{Client, Error};
use meridian_ctl::Global;
use meridian_load::document::Document;
use meridian_load::histogram::Histogram;
use meridian_load::plot::{Line, Panel};
use meridian_load::report::{Latency, by_reason};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::output::Output;
use super::project::{Environment, Project};
use super::push_latency::{self, Pushed};

/// Lets clients connect and find the leader before the measurement.
const WARM_UP: Duration = Duration::from_secs(1);

/// Publishers share connections, because one for each would mostly measure the kernel.
const MAX_CONNECTIONS: usize = 16;

const MAX_ENVIRONMENTS: u32 = 64;

/// Avoids a busy loop when the cluster refuses at once.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

const MAX_ERROR_CHARACTERS: usize = 200;

#[derive(Clone, Debug, clap::Args)]
pub struct PublishArgs {
    /// Publishes in flight
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,

    /// Measured time, after one second of warm-up
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,

    /// Size of the documents
    #[arg(long, value_name = "BYTES", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(super::DOCUMENT_BYTES))]
    size: u32,

    /// Also measure how long a publish takes to reach a watcher in each of these regions
    #[arg(long, value_name = "REGION,…", value_delimiter = ',')]
    watch: Vec<String>,

    /// Publishes of large documents in flight beside the others
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100))]
    large_clients: u32,

    /// Size of the large documents; they hardly compress
    #[arg(long, value_name = "BYTES", default_value_t = 4_000_000, value_parser = clap::value_parser!(u32).range(super::DOCUMENT_BYTES))]
    large_size: u32,

    /// Pause of a client between two large documents
    #[arg(long, value_name = "MS", default_value_t = 0)]
    large_every: u64,

    /// Publishes a second; latency counts from the due time [default: as many as the cluster answers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: Option<u32>,

    #[command(flatten)]
    output: Output,
}

pub(super) async fn run(global: &Global, args: PublishArgs) -> anyhow::Result<()> {
    let options = global.options().await?;
    let project = Project::create(&options).await?;
    let environments = project.environments("small", args.clients.min(MAX_ENVIRONMENTS)).await?;
    let large_environments = project.environments("large", args.large_clients).await?;
    let clients = (0..args.clients).take(MAX_CONNECTIONS).map(|_| Client::new(options.clone()));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    let large_client = Client::new(options.clone())?;
    let first_term = highest_term(&project.client).await?;
    let watchers = push_latency::connect(&project, &args.watch, &options).await?;

    // Generating megabytes takes time, so it comes before the clock starts.
    let small = Document::new(args.size as usize);
    let large = Document::new(if args.large_clients > 0 { args.large_size as usize } else { 0 });
    let start = Instant::now();
    let measured = start + WARM_UP..start + WARM_UP + Duration::from_secs(args.seconds);
    let small = Workload::new(small, Duration::ZERO, &measured);
    let large = Workload::new(large, Duration::from_millis(args.large_every), &measured);
    let mut publishers = JoinSet::new();
    let pairs = environments.iter().cycle().zip(clients.iter().cycle());
    for (index, (environment, client)) in (0..args.clients).zip(pairs) {
        let schedule = args.rate.map(|rate| Schedule {
            next: start + Duration::from_secs(index.into()) / rate,
            interval: Duration::from_secs(args.clients.into()) / rate,
        });
        publishers.spawn(small.clone().publish(environment.via(client), index, schedule));
    }
    for (index, environment) in (0..).zip(&large_environments) {
        publishers.spawn(large.clone().publish(environment.via(&large_client), index, None));
    }
    let pushed = match watchers {
        Some(watchers) => watchers.measure(&small.document, &measured).await,
        None => BTreeMap::new(),
    };
    publishers.join_all().await;
    sleep_until(measured.end).await;

    let report = Report {
        terms_begun: highest_term(&project.client).await?.saturating_sub(first_term),
        project: project.name,
        seconds: args.seconds,
        small: small.figures(args.clients, args.size),
        large: (args.large_clients > 0).then(|| large.figures(args.large_clients, args.large_size)),
        pushed,
    };
    let panel = Panel::of_latencies(vec![Line::new("publishes", small.latencies.lock().spectrum())]);
    args.output.show(global.output, &report, report.text(), &[panel])?;
    ensure!(report.small.publishes > 0, "nothing was published");
    Ok(())
}

/// The term rises with each attempted election.
async fn highest_term(client: &Client) -> Result<u64, Error> {
    let status = client.cluster_status().await?;
    Ok(status.nodes.iter().map(|node| node.term).max().unwrap_or(0))
}

/// The publishes of one document size, shared by their publishers.
struct Workload {
    document: Document,
    pause: Duration,
    measured: Range<Instant>,
    latencies: Mutex<Histogram>,
    errors: Mutex<BTreeMap<String, u64>>,
}

struct Schedule {
    next: Instant,
    interval: Duration,
}

impl Workload {
    fn new(document: Document, pause: Duration, measured: &Range<Instant>) -> Arc<Self> {
        let measured = measured.clone();
        Arc::new(Self { document, pause, measured, latencies: Mutex::default(), errors: Mutex::default() })
    }

    /// Runs one publisher. A publish counts if it begins and ends within the measured time.
    async fn publish(self: Arc<Self>, environment: Environment, index: u32, mut schedule: Option<Schedule>) {
        // Each publisher has its own range of numbers, so that all documents differ.
        for number in u64::from(index) << 32.. {
            let document = self.document.numbered(number);
            let due = schedule.as_ref().map_or_else(Instant::now, |schedule| schedule.next);
            if due.max(Instant::now()) >= self.measured.end {
                return;
            }
            if let Some(schedule) = &mut schedule {
                schedule.next += schedule.interval;
                sleep_until(due).await;
            }
            if let Err(error) = environment.publish(document).await {
                self.count_error(error);
                sleep(ERROR_PAUSE).await;
            } else if due >= self.measured.start && Instant::now() < self.measured.end {
                self.latencies.lock().add(due.elapsed());
            }
            if !self.pause.is_zero() {
                sleep(self.pause).await;
            }
        }
    }

    fn count_error(&self, error: Error) {
        let text = match error {
            // Omits the request id, which would make each text unique.
            Error::Unknown { message, .. } => format!("outcome unknown: {message}"),
            error => error.to_string(),
        };
        let text: String = text.chars().take(MAX_ERROR_CHARACTERS).collect();
        *by_reason(&mut self.errors.lock(), &text, "other errors") += 1;
    }

    fn figures(&self, clients: u32, size_bytes: u32) -> Figures {
        let (latencies, errors) = (self.latencies.lock(), self.errors.lock().clone());
        let publishes = latencies.count();
        let rate_per_s = publishes as f64 / (self.measured.end - self.measured.start).as_secs_f64();
        Figures { clients, size_bytes, publishes, rate_per_s, latency: latencies.latency(), errors }
    }
}

/// Scripts depend on the JSON form: keys may be added, never changed.
#[derive(Serialize)]
struct Report {
    project: String,
    seconds: u64,
    #[serde(flatten)]
    small: Figures,
    large: Option<Figures>,
    /// Keyed by the watcher's region.
    pushed: BTreeMap<String, Pushed>,
    terms_begun: u64,
}

#[derive(Serialize)]
struct Figures {
    clients: u32,
    size_bytes: u32,
    publishes: u64,
    rate_per_s: f64,
    #[serde(flatten)]
    latency: Latency,
    /// Includes the warm-up.
    errors: BTreeMap<String, u64>,
}

impl Report {
    fn text(&self) -> String {
        let mut text = String::new();
        for figures in [&self.small].into_iter().chain(&self.large) {
            let Figures { clients, size_bytes, rate_per_s, latency, errors, .. } = figures;
            let _ = write!(text, "{clients} in flight, {size_bytes} bytes: ");
            let _ = writeln!(text, "{rate_per_s:.0}/s over {} s, {}", self.seconds, latency.text());
            for (error, count) in errors {
                let _ = writeln!(text, "  {count} x {error}");
            }
        }
        for (region, Pushed { count, latency }) in &self.pushed {
            let _ = writeln!(text, "publish to pushed in {region}: {} ({count} times)", latency.text());
        }
        format!("{text}elections meanwhile: {}", self.terms_begun)
    }
}
