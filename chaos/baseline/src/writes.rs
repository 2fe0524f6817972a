//! One write load for Meridian and etcd, so that the load generator takes the same processor time from both.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use meridian_load::call::{Method, Request};
use meridian_load::document::Document;
use meridian_load::flood::{Flood, Schedule};
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin_v2::WriteRequest;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::documents::Format;

use crate::etcd;

const DOCUMENT_BYTES: usize = 1_024;
const MAX_CONNECTIONS: usize = 16;
const WARM_UP: Duration = Duration::from_secs(1);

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
    /// Give one of so many gates a new salt. The environments have Statsig projects with `gate_0` and so on
    #[arg(long, conflicts_with = "etcd")]
    gates: Option<u64>,
    /// Write this file instead
    #[arg(long, requires = "etcd")]
    document: Option<PathBuf>,
    #[arg(long)]
    seconds: u32,
    /// End after this many writes, and count all of them, without a warm-up
    #[arg(long)]
    writes: Option<usize>,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let template = Document::new(DOCUMENT_BYTES);
    let file = args.document.map(std::fs::read).transpose()?.map(Bytes::from);
    let requests = (0..).zip(args.names.into_iter().cycle()).map(move |(number, name)| {
        if let Some(gates) = args.gates {
            return Request::new(&args.token, &reshuffle(name, fastrand::u64(..gates)));
        }
        let document = file.clone().unwrap_or_else(|| template.numbered(number));
        if args.etcd {
            return Ok(Request::anonymous(&etcd::PutRequest { key: name, value: document }));
        }
        Request::new(&args.token, &publish(name, Format::Json, document))
    });
    let flood = Flood {
        targets: vec![args.leader.into(); args.in_flight.min(MAX_CONNECTIONS)],
        method: if args.etcd { etcd::PUT } else { Method::WRITE },
        requests: Box::new(requests.map_while(Result::ok).take(args.writes.unwrap_or(usize::MAX))),
        schedule: Schedule::Closed,
        in_flight: args.in_flight,
        duration: WARM_UP + Duration::from_secs(args.seconds.into()),
    };
    let mut load = flood.start()?;
    if args.writes.is_none() {
        tokio::time::sleep(WARM_UP).await;
        // If the load has ended, its final report has the error.
        let _ = load.lap().await;
    }
    let report = load.report().await?;
    Ok(writeln!(std::io::stdout(), "{}", serde_json::to_string(&report)?)?)
}

fn reshuffle(project: String, gate: u64) -> WriteRequest {
    let patch = format!(r#"{{"salt":"{:032x}"}}"#, fastrand::u128(..));
    write(project, What::change(format!("gate/gate_{gate}"), Change::Merge(patch.into())))
        .with_options(|it| it.message = "reshuffle the users of one gate".to_owned())
}

pub(crate) fn publish(project: String, format: Format, document: Bytes) -> WriteRequest {
    write(project, What::document(format, document))
}

fn write(project: String, what: What) -> WriteRequest {
    let mut request = WriteRequest::new(project, "live", what);
    // The client library always sends one, and the node pays for remembering it.
    request.request_id = format!("{:032x}", fastrand::u128(..));
    request
}
