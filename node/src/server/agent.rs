//! Starts an agent: an edge whose upstream sends only what one SDK key may read.

use std::io;

use anyhow::{Context as _, anyhow};
use meridian_ctl::Connection;
use meridian_model::KeyHash;
use meridian_serve::config::Config;
use tokio::runtime::{self, Runtime};

use super::edge::{Listeners, run_with};
use super::edge_upstream::Follower;
use super::reload::Reloader;
use super::{Process, asked_to_stop};

/// Each thread keeps memory, and a sidecar sees all cores of its machine.
const THREADS: usize = 2;

pub fn runtime() -> io::Result<Runtime> {
    runtime::Builder::new_multi_thread().worker_threads(THREADS).thread_name("serve").enable_all().build()
}

/// Runs an agent until a signal arrives or stdin closes.
pub fn process(
    config: Config,
    upstream: Connection,
    reloader: Reloader,
    until_stdin_closes: bool,
) -> Process {
    Box::pin(async move {
        let stop = asked_to_stop(until_stdin_closes)?;
        let key =
            KeyHash::of(upstream.options.token.as_ref().context("an agent needs an sdk key")?.trimmed()).id();
        let listeners = Listeners::bind(&config.listen)
            .map_err(|error| anyhow!("{error:#}; --base-port moves all ports of the agent"))?;
        run_with(config, upstream, Follower::Agent { key }, listeners, stop, Some(reloader)).await
    })
}
