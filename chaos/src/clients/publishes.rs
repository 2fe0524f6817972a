//! The publisher of one region: a new document at fixed times, in one environment after the other.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use meridian_client::Client;
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::documents::Format;
use tokio::task::JoinSet;

use super::Group;
use super::{PROJECT, environment_name};
use crate::document;
use crate::random::Random;

const DOCUMENT_BYTES: usize = 1_024;

/// One in this many publishes is a compare-and-set.
const COMPARE_AND_SET_PERIOD: usize = 5;

pub(super) struct Publisher {
    group: Group,
    client: Client,
    /// Of each document's filling. Documents then differ only in their ids, and snapshots store them as patches.
    seed: u64,
}

impl Publisher {
    pub(super) fn new(group: Group, client: Client, seed: u64) -> Self {
        Self { group, client, seed }
    }

    /// `per_s` is the rate of all regions together. The deadline bounds the publishes in flight.
    pub(super) async fn run(self, per_s: u32) {
        let publisher = Arc::new(self);
        let mut publishes = JoinSet::new();
        let mut times = publisher.group.times(per_s);
        for (number, environment) in (0..publisher.group.environments).cycle().enumerate() {
            let intended = times.tick().await;
            if publisher.group.is_over() {
                break;
            }
            while publishes.try_join_next().is_some() {}
            let publisher = publisher.clone();
            publishes.spawn(async move {
                let newest = publisher.group.newest[environment as usize].load(Ordering::Relaxed);
                let expect_version =
                    (number % COMPARE_AND_SET_PERIOD == COMPARE_AND_SET_PERIOD - 1).then_some(newest);
                let intended_us = publisher.group.recorder.at_us(intended);
                publisher.publish(environment, intended_us, expect_version).await;
            });
        }
        while publishes.join_next().await.is_some() {}
    }

    /// Records one publish, including the client's retries.
    pub(super) async fn publish(&self, environment: u32, intended_us: u64, expect_version: Option<u64>) {
        let request_id = uuid::Uuid::new_v4().to_string();
        let document = document::json(&request_id, DOCUMENT_BYTES, &mut Random::new(self.seed, 1));
        let document = What::document(Format::Json, document);
        let mut message = WriteRequest::new(PROJECT, environment_name(environment), document)
            .with_options(|it| it.expect_version = expect_version);
        message.request_id = request_id;
        let actor = self.group.actor(self.group.client(0), environment);
        let version = actor.publish(&self.client, message, intended_us).await;
        self.group.newest[environment as usize].fetch_max(version, Ordering::Relaxed);
    }
}
