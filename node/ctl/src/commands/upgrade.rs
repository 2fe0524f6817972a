//! `meridian upgrade`.

mod check;
mod splits;

use clap::Subcommand;
use meridian_client::Client;
use meridian_client::proto::formats::STATE;
use serde::Serialize;

use crate::error::CommandError;
use crate::exit::examples;
use crate::output::{Exit, Output};
use crate::view::line;

#[derive(Clone, Copy, Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Before an upgrade from 0.7.0, list the flagd splits whose users it would move, and show how to prevent that
    ///
    /// Run it with the new program against the old cluster, and with a token that reads all projects. It changes nothing.
    /// It exits with 10 if a user with an ASCII id could get another variant from a node.
    #[command(after_help = examples!("meridian upgrade check"))]
    Check,
    /// Raise the cluster's state version, which enables the features of the new release. Older releases cannot run the
    /// cluster afterwards
    ///
    /// Run it when all nodes and edges are upgraded. It needs an admin, and is safe to repeat. It fails unless the
    /// cluster then has the newest state version.
    #[command(after_help = examples!("meridian upgrade finish"))]
    Finish,
}

#[derive(Serialize)]
struct Finished {
    state_version_before: u32,
    state_version: u32,
    /// Whether the cluster has the newest state version that this command knows.
    finished: bool,
}

pub(crate) async fn run(client: &Client, command: UpgradeCommand, output: Output) -> Result<(), Exit> {
    match command {
        UpgradeCommand::Check => check::run(client, output).await,
        UpgradeCommand::Finish => finish(client, output).await,
    }
}

async fn finish(client: &Client, output: Output) -> Result<(), Exit> {
    let response = client.finish_upgrade().await?;
    let finished = Finished {
        state_version_before: response.state_version_before,
        state_version: response.state_version,
        finished: response.state_version >= STATE,
    };
    let error = CommandError::local(format!(
        "the upgrade is not finished, because the leader allows only state version {}, and this release has {STATE}",
        finished.state_version
    ))
    .hint("upgrade all nodes, remove any `max_state_version`, and repeat `meridian upgrade finish`");
    let failure = (!finished.finished).then(|| output.error(&error));
    let shown = output.show(&line(
        finished,
        |&Finished { state_version_before: before, state_version: now, .. }, _| {
            if before == now {
                format!("unchanged: the cluster is at state version {now}")
            } else {
                format!("raised the state version from {before} to {now}")
            }
        },
    ));
    failure.map_or(shown, |code| Err(Exit::Code(code)))
}
