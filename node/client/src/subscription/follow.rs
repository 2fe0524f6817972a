//! Updates a subscription from a stream, and polls while there is none.
//!
//! Dropping the subscription aborts the task. Errors appear in its status.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::config::{Demand, Freshness, GetConfigRequest, Release};
use tokio::time::timeout;

use super::state::State;
use super::{Link, Source};
use crate::watch::Update;
use crate::{Client, Endpoint, Event, Fetched, Watch};

/// Gives a lost stream time to move to another node before polling starts.
const POLL_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Follow {
    pub(super) client: Client,
    pub(super) project: String,
    pub(super) environment: String,
    pub(super) demand: Option<Demand>,
    pub(super) poll_every: Duration,
    pub(super) state: Arc<State>,
}

impl Follow {
    pub(super) async fn run(self, watch: Watch) {
        tokio::join!(self.stream(watch), self.poll());
    }

    async fn stream(&self, watch: Watch) {
        let mut watch = watch.patched(self.state.peek().config());
        if let Some(demand) = self.demand {
            watch = watch.consistency(demand);
        }
        // The snapshots report, because a config is applied only when the application can read it.
        watch.manual_reports();
        watch.reporter = self.state.peek().reporter.0.clone();
        let mut endpoint = None;
        loop {
            match watch.listen().await {
                Ok(Update::Event(Event::Connected { endpoint: connected })) => endpoint = Some(connected),
                Ok(Update::Event(Event::Config(config))) => {
                    self.state.offer(config, Link::Streaming, endpoint.as_ref()).await;
                }
                Ok(Update::Heartbeat { freshness, serves }) => {
                    self.confirm(serves, &freshness, Link::Streaming, endpoint.as_ref()).await;
                }
                Ok(Update::Event(Event::Disconnected { endpoint, why, .. })) => {
                    self.state.lost(format!("{endpoint}: {why}"));
                    // A poll may have brought a newer one.
                    if let Some(config) = self.state.peek().config() {
                        watch.hold(config);
                    }
                }
                Err(error) => self.state.lost(error.to_string()),
            }
        }
    }

    async fn poll(&self) {
        let mut streaming = self.state.streaming();
        // The sender is in `self`, so waiting never fails.
        loop {
            let _ = streaming.wait_for(|streaming| !streaming).await;
            if timeout(POLL_AFTER, streaming.wait_for(|streaming| *streaming)).await.is_ok() {
                continue;
            }
            while !*streaming.borrow_and_update() {
                self.poll_once().await;
                let pause = self.poll_every.mul_f64(0.5 + fastrand::f64());
                let _ = timeout(pause, streaming.wait_for(|streaming| *streaming)).await;
            }
        }
    }

    /// Handles "not modified". A file may have the served version with other bytes, if it was written for a key
    /// with other targets.
    async fn confirm(
        &self,
        serves: Option<Release>,
        freshness: &Freshness,
        link: Link,
        endpoint: Option<&Endpoint>,
    ) {
        let current = self.state.current();
        let serves = serves.filter(|release| release.version >= current.version());
        if current.source() != Source::Live
            && serves
                .as_ref()
                .zip(current.config())
                .is_some_and(|(served, held)| served.digest != held.release.digest)
            && let Ok(Fetched::Config(config)) = self.client.get_config(self.request(0)).await
        {
            return self.state.offer(config, link, endpoint).await;
        }
        self.state.confirm(serves.as_ref(), freshness, link, endpoint).await;
    }

    fn request(&self, since_version: u64) -> GetConfigRequest {
        let (project, environment) = (self.project.clone(), self.environment.clone());
        GetConfigRequest {
            project,
            environment,
            since_version,
            demand: self.demand,
            ..GetConfigRequest::default()
        }
    }

    async fn poll_once(&self) {
        let current = self.state.current();
        let message = self.request(current.version());
        let held = current.config().map(|config| config.document.clone());
        let response = self.client.fetch(message, held).await.and_then(|response| {
            let serves = response.release.clone();
            Ok((serves, response.try_into()?))
        });
        match response {
            Ok((_, Fetched::Config(config))) => self.state.offer(config, Link::Polling, None).await,
            Ok((serves, Fetched::NotModified(freshness))) => {
                self.confirm(serves, &freshness, Link::Polling, None).await;
            }
            Err(error) => self.state.poll_failed(error.to_string()),
        }
    }
}
