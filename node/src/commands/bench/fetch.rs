//! `meridian bench fetch`: how soon configs come at a rate that the cluster can bear.

use std::time::Duration;

use anyhow::ensure;
use meridian_client::Secret;
use meridian_ctl::{Global, up_to_an_hour};
use meridian_load::call::Question;
use meridian_load::flood::{self, Schedule};
use meridian_load::line::Windows;

use super::reader::{self, Reader};
use super::shown::Picture;

/// `meridian bench fetch`
#[derive(Clone, Debug, clap::Args)]
pub struct Fetch {
    /// SDK key that reads [default: a new one, in a project made for it, which takes an operator token]
    #[arg(long, value_name = "KEY", env = "MERIDIAN_SDK_KEY", hide_env_values = true, value_parser = reader::secret)]
    key: Option<Secret>,

    /// Size of the config, where no key is given
    #[arg(long, value_name = "BYTES", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(64..=4_190_000))]
    size: u32,

    /// Ask for something newer than what is served: the answer is that there is nothing
    #[arg(long)]
    not_modified: bool,

    /// Fetches a second, over all nodes
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,

    /// Measured time, e.g. 30s, 500ms, 2m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = up_to_an_hour)]
    duration: Duration,

    /// The same load before, which does not count
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = up_to_an_hour)]
    warm_up: Duration,

    /// Connections; each carries many fetches at a time, and nodes get them in turn
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    connections: u16,

    /// Unanswered fetches, at most; what is due past them is left out, and told
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: u32,

    #[command(flatten)]
    picture: Picture,
}

pub(super) async fn run(global: &Global, args: Fetch) -> anyhow::Result<()> {
    let options = global.options()?;
    let Reader { credential, version } = match &args.key {
        Some(key) => Reader::with(key, &options).await?,
        None => Reader::in_new_project(&options, args.size as usize).await?,
    };
    let load = flood::Flood {
        targets: reader::targets(global, args.connections).await?,
        windows: Windows::default(),
        question: if args.not_modified { Question::Newer(version) } else { Question::Fetch },
        credential: Box::new(move || credential.clone()),
        schedule: Schedule::Rate { per_second: args.rate, in_flight: args.in_flight as usize },
        duration: args.warm_up + args.duration,
        requests: u64::MAX,
    };
    let report = super::until_interrupted(load.start()?, args.warm_up).await?;
    args.picture.show(global.output, &report, || report.text(), || report.panels())?;
    ensure!(report.served.count > 0, "nothing was served");
    Ok(())
}
