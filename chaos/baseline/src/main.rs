//! The baselines with which the scripts in `chaos/bench` compare a node.

use clap::Parser;

mod bare;
mod etcd;
mod failover;
mod polls;
mod streams;
mod writes;

#[derive(Parser)]
enum Command {
    Serve(bare::Args),
    Repeat(polls::Args),
    Follow(streams::Args),
    Write(writes::Args),
    Failover(failover::Args),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Command::parse() {
        Command::Serve(args) => bare::run(args).await,
        Command::Repeat(args) => polls::run(args).await,
        Command::Follow(args) => streams::run(args).await,
        Command::Write(args) => writes::run(args).await,
        Command::Failover(args) => failover::run(args).await,
    }
}
