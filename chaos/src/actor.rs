//! Sends one request and records it. Chaos runs and the simulation call these steps from their own loops.

use meridian_client::proto::admin::PublishRequest;
use meridian_client::proto::config;
use meridian_client::{Client, Event, Watch};

use crate::document;
use crate::recording::{self, Delivery, Demand, Publish, PublishOutcome, Read, ReadOutcome, WatchLink};

/// The clock of a run, and the sink of its events.
pub trait Record: Sync {
    fn now_us(&self) -> u64;
    fn record(&self, event: recording::Event);
}

/// One client of one environment.
#[derive(Clone, Copy)]
pub struct Actor<'a> {
    pub history: &'a dyn Record,
    pub client: u32,
    pub region: u16,
    pub environment: u32,
}

impl Actor<'_> {
    pub async fn read(self, demand: Demand, intended_us: u64, read: impl Future<Output = ReadOutcome>) {
        let Self { history, client, region, environment } = self;
        let (sent_us, outcome, ended_us) = (history.now_us(), read.await, history.now_us());
        let read = Read { client, region, environment, demand, intended_us, sent_us, ended_us, outcome };
        history.record(read.into());
    }

    /// Publishes, by default as JSON, including the client's retries. Returns the acknowledged version, or 0.
    pub async fn publish(self, sender: &Client, mut request: PublishRequest, intended_us: u64) -> u64 {
        let Self { history, client, environment, .. } = self;
        if request.format() == config::Format::Unspecified {
            request.set_format(config::Format::Json);
        }
        let (expect_version, digest) = (request.expect_version, document::digest(&request.document));
        let (sent_us, result, ended_us) = (history.now_us(), sender.publish(request).await, history.now_us());
        let outcome = PublishOutcome::of(result.as_ref());
        let publish =
            Publish { client, environment, expect_version, digest, intended_us, sent_us, ended_us, outcome };
        history.record(publish.into());
        result.map_or(0, |published| published.release.version)
    }

    /// Records deliveries until the watch connects or disconnects. Awaits `pause` after an error.
    pub async fn next_link(self, watch: &mut Watch, pause: impl Future<Output = ()>) -> WatchLink {
        let Self { history, client, region, environment } = self;
        loop {
            let (event, at_us) = (watch.next().await, history.now_us());
            let connected = match event {
                Ok(Event::Config(config)) => {
                    let (version, digest) = (config.release.version, document::digest(&config.document));
                    history.record(Delivery { client, region, environment, version, digest, at_us }.into());
                    continue;
                }
                Ok(Event::Connected { .. }) => true,
                Ok(Event::Disconnected { .. }) => false,
                Err(_) => {
                    pause.await;
                    false
                }
            };
            return WatchLink { client, region, environment, connected, at_us };
        }
    }
}

impl From<Demand> for config::Demand {
    fn from(demand: Demand) -> Self {
        match demand {
            Demand::Any => Self::default(),
            Demand::MaxStalenessMs(bound_ms) => Self { max_staleness_ms: Some(bound_ms), ..Self::default() },
            Demand::Linearizable => Self { linearizable: true, ..Self::default() },
        }
    }
}
