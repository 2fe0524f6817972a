//! One client for Meridian and etcd after the loss of a leader, so that no client library's pauses are in the result.

use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use http::uri::PathAndQuery;
use meridian_load::call::Method;
use meridian_load::document::Document;
use meridian_proto::documents::Format;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::{etcd, writes};

const ATTEMPT_INTERVAL: Duration = Duration::from_millis(5);

const DEADLINE: Duration = Duration::from_secs(30);

/// Print `ready`, wait for a line, and then print the milliseconds until one of the members acknowledges a write
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A key in etcd; in Meridian, a project that has an environment `live`
    name: String,
    #[arg(required = true)]
    members: Vec<SocketAddr>,
    /// The servers are etcd
    #[arg(long)]
    etcd: bool,
    /// Ends the attempts that a member has passed on to a frozen leader, before they fill its queues
    #[arg(long, default_value_t = 100)]
    attempt_timeout_ms: u64,
    #[arg(long, env = "MERIDIAN_TOKEN", hide_env_values = true)]
    token: String,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let mut channels = Vec::new();
    for member in &args.members {
        channels.push(Endpoint::try_from(format!("http://{member}"))?.connect().await?);
    }
    writeln!(std::io::stdout(), "ready")?;
    std::io::stdin().read_line(&mut String::new())?;
    let began = Instant::now();
    timeout(DEADLINE, first_write(&args, &channels)).await??;
    Ok(writeln!(std::io::stdout(), "{}", began.elapsed().as_secs_f64() * 1e3)?)
}

async fn first_write(args: &Args, channels: &[Channel]) -> anyhow::Result<()> {
    let template = Document::new(1_024);
    let patience = Duration::from_millis(args.attempt_timeout_ms);
    let (mut attempts, mut ticks, mut number) = (JoinSet::new(), interval(ATTEMPT_INTERVAL), 0);
    loop {
        tokio::select! {
            Some(attempt) = attempts.join_next() => if attempt? { return Ok(()) },
            _ = ticks.tick() => for channel in channels.iter().cloned() {
                number += 1;
                let (name, document) = (args.name.clone(), template.numbered(number));
                if args.etcd {
                    let request = tonic::Request::new(etcd::PutRequest { key: name, value: document });
                    attempts.spawn(is_acknowledged(channel, etcd::PUT, request, patience));
                } else {
                    let mut request = tonic::Request::new(writes::publish(name, Format::Json, document));
                    request.metadata_mut().insert("authorization", format!("Bearer {}", args.token).parse()?);
                    attempts.spawn(is_acknowledged(channel, Method::WRITE, request, patience));
                }
            },
        }
    }
}

async fn is_acknowledged<M: prost::Message + 'static>(
    channel: Channel,
    method: Method,
    mut request: tonic::Request<M>,
    patience: Duration,
) -> bool {
    request.set_timeout(patience);
    let mut grpc = Grpc::new(channel);
    let path = PathAndQuery::from_static(method.path);
    grpc.ready().await.is_ok() && grpc.unary(request, path, ProstCodec::<M, ()>::default()).await.is_ok()
}
