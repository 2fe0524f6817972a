//! `meridian bench flood`: one SDK key asks for more than it may.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_client::Secret;
use meridian_ctl::{Global, up_to_an_hour};
use meridian_load::call::{Credential, Question};
use meridian_load::flood::{self, Schedule};
use meridian_load::line::Windows;

use super::reader;
use super::shown::Picture;

/// `meridian bench flood`
#[derive(Clone, Debug, clap::Args)]
pub struct Flood {
    /// SDK key that reads
    #[arg(long, value_name = "KEY", env = "MERIDIAN_SDK_KEY", hide_env_values = true, value_parser = reader::secret)]
    key: Secret,

    /// Requests a second, over all nodes
    #[arg(long, value_name = "N", default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,

    /// For how long, e.g. 30s, 500ms, 2m
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = up_to_an_hour)]
    duration: Duration,

    /// Open a stream with each request, and keep it until the end
    #[arg(long)]
    streams: bool,

    /// Connections; each carries many requests at a time, and nodes get them in turn
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    connections: u16,

    /// Unanswered requests and open streams, at most; what is due past them is left out, and told
    #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: u32,

    #[command(flatten)]
    picture: Picture,
}

pub(super) async fn run(global: &Global, args: Flood) -> anyhow::Result<()> {
    let Flood { key, rate, duration, streams, connections, in_flight, picture } = args;
    let credential = Credential::new(key.expose()).context("no SDK key looks like this")?;
    let load = flood::Flood {
        targets: reader::targets(global, connections).await?,
        windows: Windows::default(),
        question: if streams { Question::Watch } else { Question::Fetch },
        credential: Box::new(move || credential.clone()),
        schedule: Schedule::Rate { per_second: rate, in_flight: in_flight as usize },
        duration,
        requests: u64::MAX,
    };
    let report = super::until_interrupted(load.start()?, Duration::ZERO).await?;
    picture.show(global.output, &report, || report.text(), || report.panels())?;
    ensure!(report.served.count + report.refused.count > 0, "nothing was answered");
    Ok(())
}
