//! One write load for Meridian and etcd, so that the load generator takes the same processor time from both.

use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use meridian_load::call::{Method, Request};
use meridian_load::document::Document;
use meridian_load::flood::{Flood, Schedule};
use meridian_proto::admin::PublishRequest;
use meridian_proto::config::Format;

const DOCUMENT_BYTES: usize = 1_024;
const MAX_CONNECTIONS: usize = 16;
const WARM_UP: Duration = Duration::from_secs(1);
const ETCD_PUT: Method = Method { path: "/etcdserverpb.KV/Put", is_stream: false };

/// Write unique documents of 1 KiB in a closed loop, and print a JSON report
#[derive(clap::Args)]
pub(crate) struct Args {
    leader: SocketAddr,
    /// Keys in etcd; in Meridian, projects that have an environment `live`
    #[arg(required = true)]
    names: Vec<String>,
    /// The server is etcd
    #[arg(long)]
    etcd: bool,
    #[arg(long, env = "MERIDIAN_TOKEN", hide_env_values = true)]
    token: String,
    #[arg(long)]
    in_flight: usize,
    #[arg(long)]
    seconds: u32,
}

/// The two fields of etcd's `PutRequest` that a plain write needs.
#[derive(prost::Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let template = Document::new(DOCUMENT_BYTES);
    let requests = (0..).zip(args.names.into_iter().cycle()).map(move |(number, name)| {
        let document = template.numbered(number);
        if args.etcd {
            return Ok(Request::anonymous(&PutRequest { key: name, value: document }));
        }
        let publish = PublishRequest {
            project: name,
            environment: "live".to_owned(),
            format: Format::Json.into(),
            document,
            // The client library always sends one, and the node pays for remembering it.
            request_id: format!("{:032x}", fastrand::u128(..)),
            ..Default::default()
        };
        Request::new(&args.token, &publish)
    });
    let flood = Flood {
        targets: vec![args.leader.into(); args.in_flight.min(MAX_CONNECTIONS)],
        method: if args.etcd { ETCD_PUT } else { Method::PUBLISH },
        requests: Box::new(requests.map_while(Result::ok)),
        schedule: Schedule::Closed,
        in_flight: args.in_flight,
        duration: WARM_UP + Duration::from_secs(args.seconds.into()),
    };
    let mut load = flood.start()?;
    tokio::time::sleep(WARM_UP).await;
    // If the load has ended, its final report has the error.
    let _ = load.lap().await;
    let report = load.report().await?;
    Ok(writeln!(std::io::stdout(), "{}", serde_json::to_string(&report)?)?)
}
