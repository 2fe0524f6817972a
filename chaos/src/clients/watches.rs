//! A watch: follows one environment from the first release to the end of the run.

use std::time::Duration;

use meridian_client::Client;
use tokio::time::sleep;

use super::Group;
use super::{PROJECT, environment_name};

/// The publisher has client id 0.
const FIRST_CLIENT_ID: u32 = 1;

/// The pause after an error that the client library does not retry.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn run(group: Group, client: Client, number: u32) {
    let environment = number % group.environments;
    let mut stop = group.stop.clone();
    let mut watch = client.watch(PROJECT, &environment_name(environment), 0);
    let actor = group.actor(group.client(FIRST_CLIENT_ID + number), environment);
    let mut is_connected = false;
    loop {
        let link = tokio::select! {
            link = actor.next_link(&mut watch, async { sleep(RETRY_PAUSE).await }) => link,
            _ = stop.changed() => return,
        };
        if link.connected != is_connected {
            is_connected = link.connected;
            group.recorder.record(link);
        }
    }
}
