//! `meridian bench fetch` measures latency within the limits; `meridian bench flood` goes beyond them.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use meridian_client::{Endpoint, Options, Secret, tls};
use meridian_ctl::{Global, up_to_an_hour};
use meridian_load::call::{Method, Request};
use meridian_load::connection::{Target, Tls};
use meridian_load::document::Document;
use meridian_load::flood::{Flood, Running, Schedule};
use meridian_load::report::Report;
use meridian_proto::text;
use tokio::net::lookup_host;
use tokio::task::block_in_place;

use super::output::Output;
use super::project::{Project, served_version};

const INVALID_KEY: &str = "the SDK key contains invalid characters";

#[derive(Clone, Debug, clap::Args)]
pub struct FetchArgs {
    /// SDK key to read with, or - for stdin [default: a new key in a new project, which needs an operator token]
    #[arg(long, value_name = "KEY", env = "MERIDIAN_SDK_KEY", hide_env_values = true, value_parser = meridian_ctl::secret_or_stdin)]
    key: Option<Secret>,

    /// Size of the config, if no key is given
    #[arg(long, value_name = "BYTES", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(super::DOCUMENT_BYTES))]
    size: u32,

    /// Send the current version, so that each response is "not modified"
    #[arg(long)]
    not_modified: bool,

    /// Fetches a second, over all nodes
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,

    /// Measured time, e.g. 30s, 500ms, 2m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = up_to_an_hour)]
    duration: Duration,

    /// Time under the same load before the measurement
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = up_to_an_hour)]
    warm_up: Duration,

    /// Connections; each carries many fetches at a time, and nodes get them in turn
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    connections: u16,

    /// Maximum of unanswered fetches; further ones are dropped and reported
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: u32,

    #[command(flatten)]
    output: Output,
}

pub(super) async fn fetch(global: &Global, args: FetchArgs) -> anyhow::Result<()> {
    let options = global.options().await?;
    let key = match args.key {
        Some(key) => key,
        None => {
            let environment = Project::create(&options).await?.environment("read").await?;
            environment.make_readable(&Document::new(args.size as usize), &options).await?
        }
    };
    // Also reports an unknown key before any load.
    let version = served_version(&key, &options).await?;
    let request = Request::read(key.expose(), if args.not_modified { version } else { 0 });
    let flood = Flood {
        targets: targets(&options, args.connections).await?,
        method: Method::FETCH,
        requests: Box::new(std::iter::repeat(request.context(INVALID_KEY)?)),
        schedule: Schedule::PerSecond(args.rate),
        in_flight: args.in_flight as usize,
        duration: args.warm_up + args.duration,
    };
    let report = until_interrupted(flood.start()?, args.warm_up).await?;
    args.output.show(global.output, &report, report.text(), &report.panels())?;
    ensure!(report.served.count > 0, "nothing was served");
    Ok(())
}

#[derive(Clone, Debug, clap::Args)]
pub struct FloodArgs {
    /// SDK key to read with, or - for stdin
    #[arg(long, value_name = "KEY", env = "MERIDIAN_SDK_KEY", hide_env_values = true, value_parser = meridian_ctl::secret_or_stdin)]
    key: Secret,

    /// File with further keys, one per line; requests use all keys in turn
    #[arg(long, value_name = "FILE")]
    more_keys: Option<PathBuf>,

    /// Append a random suffix to the key of each request, so that the node does not know it
    #[arg(long)]
    invented_keys: bool,

    /// Ask only for a config that is newer than this version
    #[arg(long, value_name = "VERSION", default_value_t = 0)]
    since: u64,

    /// Requests a second, over all nodes
    #[arg(long, value_name = "N", default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,

    /// Keep --in-flight requests unanswered instead of sending at a rate
    #[arg(long, conflicts_with = "rate")]
    closed: bool,

    /// Open --in-flight streams at once, retry refused ones as SDKs do, and stop when all are served
    #[arg(long, conflicts_with_all = ["rate", "closed"])]
    herd: bool,

    /// Stop after this many requests
    #[arg(long, value_name = "N")]
    requests: Option<usize>,

    /// For how long, e.g. 30s, 500ms, 2m
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = up_to_an_hour)]
    duration: Duration,

    /// Open a stream with each request, and keep it until the end
    #[arg(long)]
    streams: bool,

    /// Connections; each carries many requests at a time, and nodes get them in turn
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    connections: u16,

    /// Maximum of unanswered requests and open streams; further ones are dropped and reported
    #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: u32,

    /// Local address of the first connection; each further connection uses the next address
    #[arg(long, value_name = "IPV4")]
    source: Option<Ipv4Addr>,

    /// Run until stdin closes; each input line prints a report of the time since the previous line
    #[arg(long, conflicts_with_all = ["duration", "herd", "requests"])]
    interactive: bool,

    #[command(flatten)]
    output: Output,
}

pub(super) async fn flood(global: &Global, args: FloodArgs) -> anyhow::Result<()> {
    let show = |report: &Report| args.output.show(global.output, report, report.text(), &report.panels());
    let load = args.flood(&global.options().await?).await?.start()?;
    if args.interactive {
        while block_in_place(|| std::io::stdin().read_line(&mut String::new()))? > 0 {
            // If the load has ended, its final report has the error.
            let Ok(report) = load.lap().await else { break };
            show(&report)?;
        }
        load.stop().await;
    }
    let report = until_interrupted(load, Duration::ZERO).await?;
    show(&report)?;
    ensure!(args.interactive || report.served.count + report.refused.count > 0, "nothing was answered");
    Ok(())
}

impl FloodArgs {
    async fn flood(&self, options: &Options) -> anyhow::Result<Flood> {
        let read = |file| text::read_file(file).with_context(|| format!("cannot read {file:?}"));
        let more_keys = self.more_keys.as_ref().map(read).transpose()?.unwrap_or_default();
        let keys = [self.key.expose()].into_iter().chain(more_keys.split_whitespace());
        let requests: Result<Vec<_>, _> = keys.map(|key| Request::read(key, self.since)).collect();
        let requests = requests.context(INVALID_KEY)?.into_iter().cycle();
        let alter = if self.invented_keys { Request::with_invented_key } else { std::convert::identity };
        let mut targets = targets(options, self.connections).await?;
        for (index, target) in (0..).zip(&mut targets) {
            target.from = self.source.map(|first| first.to_bits().wrapping_add(index).into());
        }
        Ok(Flood {
            targets,
            method: if self.streams || self.herd { Method::WATCH } else { Method::FETCH },
            requests: Box::new(requests.map(alter).take(self.requests.unwrap_or(usize::MAX))),
            schedule: match (self.herd, self.closed) {
                (true, _) => Schedule::Herd,
                (false, true) => Schedule::Closed,
                (false, false) => Schedule::PerSecond(self.rate),
            },
            in_flight: self.in_flight as usize,
            duration: if self.interactive { Duration::MAX } else { self.duration },
        })
    }
}

/// Returns the report of the time after the warm-up. Ctrl-C stops the load early.
async fn until_interrupted(mut load: Running, warm_up: Duration) -> anyhow::Result<Report> {
    let report = async {
        if !warm_up.is_zero() {
            tokio::time::sleep(warm_up).await;
            // If the load has ended, its final report has the error.
            let _ = load.lap().await;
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

/// Spreads the connections over the nodes.
pub(super) async fn targets(options: &Options, connections: u16) -> anyhow::Result<Vec<Target>> {
    let mut nodes = Vec::with_capacity(options.endpoints.len());
    for endpoint in &options.endpoints {
        nodes.push(target(options, endpoint).await?);
    }
    Ok(nodes.iter().cycle().take(connections.into()).cloned().collect())
}

/// Resolves an endpoint to its first address.
async fn target(options: &Options, endpoint: &Endpoint) -> anyhow::Result<Target> {
    let mut found =
        lookup_host(endpoint.authority()).await.with_context(|| format!("cannot look up {endpoint}"))?;
    let Some(address) = found.next() else { bail!("{endpoint} has no address") };
    let tls = if options.speaks_tls(endpoint) {
        let asked = options.tls.clone().unwrap_or_default();
        let mut config = asked.rustls()?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let name = tls::server_name(asked.server_name.as_deref().unwrap_or(endpoint.host()))?;
        Some(Tls { config: Arc::new(config), name })
    } else {
        None
    };
    Ok(Target { address, from: None, tls })
}
