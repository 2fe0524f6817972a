//! One reader for the streams of Meridian, flagd and etcd, so that it takes the same processor time from each.
//!
//! The clock runs from just before the change is sent until a stream has the last byte of its message.
//! Only one stream keeps its message, which is decoded after the clock has stopped.

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use self::connection::{Connector, Message, Messages};
use self::protocol::Protocol;

mod connection;
mod protocol;

const MAX_WAIT: Duration = Duration::from_secs(120);

/// Stays well below the accept backlog of a server.
const MAX_CONCURRENT_CONNECTS: usize = 64;

/// A shorter message is a heartbeat.
const MIN_CHANGE_BYTES: usize = 200;

/// Open streams, each on its own connection, and print a line. Then send the file that each line of the
/// input names as a change, and print a JSON report of its arrival
#[derive(clap::Args)]
pub(crate) struct Args {
    protocol: Protocol,
    server: SocketAddr,
    /// A key in etcd; in Meridian, a project that has an environment `live`
    name: String,
    #[arg(long)]
    streams: usize,
    /// The SDK key of the streams
    #[arg(long)]
    key: String,
    #[arg(long, env = "MERIDIAN_TOKEN", hide_env_values = true)]
    token: String,
    /// Offer gzip
    #[arg(long)]
    gzip: bool,
    /// Speak TLS, and trust this certificate
    #[arg(long)]
    ca: Option<PathBuf>,
    /// Write each change to this file, which the server watches, and do not send it
    #[arg(long)]
    source_file: Option<PathBuf>,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let connector = Connector::new(args.server, args.ca.as_deref())?;
    let arrivals = Arc::new(Arrivals { streams: args.streams, ..Arrivals::default() });
    timeout(MAX_WAIT, open(&args, &connector, &arrivals))
        .await
        .context("a stream gets no first message")??;
    writeln!(std::io::stdout(), "{} streams are open", args.streams)?;
    for (number, file) in (1..).zip(std::io::stdin().lines()) {
        let document = std::fs::read(file?)?;
        let (began, bytes_before) = if let Some(source) = &args.source_file {
            let bytes_before = connector.received_bytes.load(Ordering::Relaxed);
            (overwrite(source, document)?, bytes_before)
        } else {
            let call = args.protocol.change(&args.name, &args.token, document);
            // Its own connector keeps the writer's bytes out of the count.
            let writer = Connector::new(args.server, args.ca.as_deref())?.connect().await?;
            let bytes_before = connector.received_bytes.load(Ordering::Relaxed);
            let began = Instant::now();
            writer.call(&call).await?.finish().await.context("the server refuses the change")?;
            (began, bytes_before)
        };
        let seen = timeout(MAX_WAIT, arrivals.of_all()).await.context("a stream gets no change")??;
        let bytes = connector.received_bytes.load(Ordering::Relaxed) - bytes_before;
        ensure!(seen.iter().all(|one| one.number == number), "a stream got two messages for one change");
        let times_ms = || seen.iter().map(|one| 1e3 * (one.at - began).as_secs_f64());
        let sample = seen.iter().find_map(|one| one.message.decompressed()).context("no stream is open")?;
        let report = serde_json::json!({
            "first_ms": times_ms().reduce(f64::min),
            "last_ms": times_ms().reduce(f64::max),
            "bytes_per_stream": bytes as f64 / args.streams as f64,
            "document": args.protocol.document(&sample?)?,
        });
        writeln!(std::io::stdout(), "{report}")?;
    }
    Ok(())
}

async fn open(args: &Args, connector: &Connector, arrivals: &Arc<Arrivals>) -> anyhow::Result<()> {
    let call = &args.protocol.stream(&args.name, &args.key, args.gzip);
    let opening = (0..args.streams).map(|index| async move {
        let mut messages = connector.connect().await?.call(call).await?;
        messages.next(false).await?;
        tokio::spawn(arrivals.clone().follow(messages, index == 0));
        Ok(())
    });
    stream::iter(opening).buffer_unordered(MAX_CONCURRENT_CONNECTS).try_collect().await
}

/// Returns when the write began. It pads the document, because a truncation would be a second change.
fn overwrite(path: &Path, mut document: Vec<u8>) -> anyhow::Result<Instant> {
    let mut file = File::options().write(true).open(path)?;
    document.resize(document.len().max(file.metadata()?.len().try_into()?), b' ');
    let began = Instant::now();
    file.write_all(&document)?;
    Ok(began)
}

struct Arrival {
    /// Counts the changes that this stream has received.
    number: u64,
    at: Instant,
    message: Message,
}

#[derive(Default)]
struct Arrivals {
    streams: usize,
    seen: Mutex<Vec<anyhow::Result<Arrival>>>,
    /// Each stream has an arrival, or one has ended.
    complete: Notify,
}

impl Arrivals {
    async fn follow(self: Arc<Self>, mut messages: Messages, keeps_content: bool) {
        let mut number = 0;
        let error = loop {
            let message = match messages.next(keeps_content).await {
                Ok(message) if message.length < MIN_CHANGE_BYTES => continue,
                Ok(message) => message,
                Err(error) => break error,
            };
            number += 1;
            let arrival = Arrival { number, at: Instant::now(), message };
            let mut seen = self.seen.lock();
            seen.push(Ok(arrival));
            if seen.len() == self.streams {
                self.complete.notify_one();
            }
        };
        self.seen.lock().push(Err(error));
        self.complete.notify_one();
    }

    async fn of_all(&self) -> anyhow::Result<Vec<Arrival>> {
        self.complete.notified().await;
        std::mem::take(&mut *self.seen.lock()).into_iter().collect()
    }
}
