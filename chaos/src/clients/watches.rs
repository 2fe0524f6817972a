//! A watch: follows one environment from the first release to the end of the run.

use std::time::Duration;

use meridian_client::{Client, Event};
use tokio::time::sleep;

use super::Group;
use super::{PROJECT, environment_name};
use crate::document;
use crate::recording::{Delivery, WatchLink};

/// The publisher has client id 0.
const FIRST_CLIENT_ID: u32 = 1;

/// The pause after an error that the client library does not retry.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn run(mut group: Group, client: Client, number: u32) {
    let environment = number % group.environments;
    let region = group.region;
    let recorder = group.recorder.clone();
    let mut watch = client.watch(PROJECT, &environment_name(environment), 0);
    let client = group.client(FIRST_CLIENT_ID + number);
    let mut is_connected = false;
    loop {
        let event = tokio::select! {
            event = watch.next() => event,
            _ = group.stop.changed() => return,
        };
        let at_us = recorder.now_us();
        let connected = match event {
            Ok(Event::Config(config)) => {
                let version = config.release.version;
                let digest = document::digest(&config.document);
                recorder.record(Delivery { client, region, environment, version, digest, at_us });
                continue;
            }
            Ok(Event::Connected { .. }) => true,
            Ok(Event::Disconnected { .. }) => false,
            Err(_) => {
                sleep(RETRY_PAUSE).await;
                false
            }
        };
        if connected != is_connected {
            is_connected = connected;
            recorder.record(WatchLink { client, region, environment, connected, at_us });
        }
    }
}
