//! `meridian bench`: measures a cluster from outside, as its clients see it.
//!
//! A load with a rate is an open loop: latency counts from the moment a request was due, so a stall shows in
//! every request that it delays. A closed loop measures capacity, and shows a stall only in its maximum.

use futures::future::BoxFuture;
use meridian_ctl::Global;

mod objects;
mod output;
mod project;
mod publish;
mod push_latency;
mod read;
mod watch;

const DOCUMENT_BYTES: std::ops::RangeInclusive<i64> = 64..=4_190_000;

#[derive(Clone, Debug, clap::Subcommand)]
pub enum Command {
    /// Fetch a config at a fixed rate and report the latency
    ///
    /// Latency counts from the moment a fetch was due. Without --key, the command creates a project bench-…
    /// and leaves it behind. By default a node allows 5,000 requests a second per address and per key.
    #[command(after_help = "Examples:\n  \
        meridian bench fetch --size 100000 --rate 500\n  \
        meridian bench fetch --key \"$SDK_KEY\" --not-modified --rate 3000 --duration 1m --plot fetch.svg")]
    Fetch(read::FetchArgs),

    /// Open many streams, publish, and report how soon each stream receives the new version
    ///
    /// Creates a project bench-… and leaves it behind. Latency counts from the moment a publish was due.
    #[command(after_help = "Examples:\n  \
        meridian bench watch --streams 5000 --connections 100\n  \
        meridian bench watch --size 100000 --publishes 50 --every 1s --output json")]
    Watch(watch::WatchArgs),

    /// Publish as fast as the cluster responds, and report rate and latency
    ///
    /// Creates a project bench-… and leaves it behind. This load saturates the cluster.
    #[command(after_help = "Example:\n  \
        meridian bench publish --clients 16 --seconds 10")]
    Publish(publish::PublishArgs),

    /// Measure the index of objects, kept answers, and the time to commit a switch
    ///
    /// The index and the answers are measured in this process, without the network. The switches go to the
    /// cluster, in a project bench-… that stays behind.
    #[command(after_help = "Example:\n  \
        meridian bench objects --objects 5000")]
    Objects(objects::ObjectsArgs),

    /// Flood the cluster with reads, and report how many were served and refused
    ///
    /// Latency counts from the moment a request was due. Ctrl-C stops early and prints the report.
    #[command(after_help = "Example:\n  \
        meridian bench flood --key \"$SDK_KEY\"")]
    Flood(read::FloodArgs),
}

/// Prints the result to stdout. Fails if the cluster cannot be prepared or does not respond.
pub fn run(global: Global, command: Command) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        match command {
            Command::Fetch(args) => read::fetch(&global, args).await,
            Command::Watch(args) => watch::run(&global, args).await,
            Command::Publish(args) => publish::run(&global, args).await,
            Command::Objects(args) => objects::run(&global, args).await,
            Command::Flood(args) => read::flood(&global, args).await,
        }
    })
}
