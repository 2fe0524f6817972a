//! Sends one request and records it. Chaos runs and the simulation call these steps from their own loops.

use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::config;
use meridian_client::{Client, Error, Event, Watch};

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

    /// Sends the write of a document, including the client's retries. Returns the acknowledged version, or 0.
    pub async fn publish(self, sender: &Client, request: WriteRequest, intended_us: u64) -> u64 {
        let Self { history, client, environment, .. } = self;
        let Some(What::Document(published)) = &request.what else {
            panic!("the history records only documents")
        };
        let digest = document::digest(&published.content);
        let expect_version = request.options.as_ref().and_then(|options| options.expect_version);
        let (sent_us, result, ended_us) = (history.now_us(), sender.write(request).await, history.now_us());
        let result =
            result.and_then(|written| written.release.ok_or(Error::Malformed { missing: "Release" }));
        let outcome = PublishOutcome::of(result.as_ref());
        let publish =
            Publish { client, environment, expect_version, digest, intended_us, sent_us, ended_us, outcome };
        history.record(publish.into());
        result.map_or(0, |release| release.version)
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
