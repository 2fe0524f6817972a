//! Updates a subscription from a stream, and polls while there is none.
//!
//! Dropping the subscription aborts the task. Errors appear in its status.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::config::{Demand, GetConfigRequest};
use tokio::time::timeout;

use super::Link;
use super::state::State;
use crate::watch::Update;
use crate::{Client, Event, Fetched, Watch};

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
                    self.state.confirm(serves.as_ref(), &freshness, Link::Streaming, endpoint.as_ref()).await;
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

    async fn poll_once(&self) {
        let current = self.state.current();
        let message = GetConfigRequest {
            project: self.project.clone(),
            environment: self.environment.clone(),
            since_version: current.version(),
            demand: self.demand,
            ..GetConfigRequest::default()
        };
        let response = self.client.fetch(message, current.config()).await.and_then(|response| {
            let serves = response.release.clone();
            Ok((serves, response.try_into()?))
        });
        match response {
            Ok((_, Fetched::Config(config))) => self.state.offer(config, Link::Polling, None).await,
            Ok((serves, Fetched::NotModified(freshness))) => {
                self.state.confirm(serves.as_ref(), &freshness, Link::Polling, None).await;
            }
            Err(error) => self.state.poll_failed(error.to_string()),
        }
    }
}
