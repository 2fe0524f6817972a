//! The relay to Statsig, which gets whole batches with their metadata, under the operator's key.

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use reqwest::Client;
use reqwest::header::CONTENT_TYPE;

use super::forward::{self, Delivery, Destination, ForwardError, Forwarding, Outbox, RESPONSE_TIMEOUT};
use super::metrics::{Metrics, Recipient};
use super::relay::{A_WEB_PAGE, is_web_page, read_key};
use super::spool::Chunk;
use super::{Received, gzip, part_of_batch};
use crate::config::EventRelay;
use crate::outbound;

pub(super) struct Statsig {
    relay: EventRelay,
    client: Client,
}

pub fn spawn(
    relay: &EventRelay,
    directory: &Path,
    spool_bytes: u64,
    metrics: &Metrics,
) -> Result<(Outbox, Forwarding), ForwardError> {
    let client = outbound::client([&*relay.url], RESPONSE_TIMEOUT)?;
    let at = &relay.environment;
    let directory = directory.join(at.project.as_str()).join(at.environment.as_str());
    forward::start(Statsig { relay: relay.clone(), client }, &directory, spool_bytes, metrics)
}

impl Destination for Statsig {
    const RECIPIENT: Recipient = Recipient::Vendor;
    const EXTENSION: &'static str = "json.gz";

    fn chunks(received: &Received<'_>) -> Vec<Chunk> {
        let events = received.batch.events.len() as u64;
        vec![Chunk { events, content: gzip([&*received.well_formed_json()]).into() }]
    }

    fn open(content: Bytes, part: Option<Range<usize>>) -> io::Result<Bytes> {
        match part {
            Some(part) => part_of_batch(&content, part),
            None => Ok(content),
        }
    }

    fn name(&self) -> String {
        format!("{} for {}", self.relay.url, self.relay.environment)
    }

    async fn deliver(&self, chunk: Chunk) -> Delivery {
        let key = match read_key(&self.relay.key_file).await {
            Ok(key) => key,
            Err(why) => return Delivery::Failed(why),
        };
        let request = self.client.post(format!("{}/log_event", self.relay.url.trim_end_matches('/')));
        let request = request
            .header(CONTENT_TYPE, "application/json")
            .header("statsig-api-key", key)
            .header("statsig-event-count", chunk.events)
            .body(chunk.content);
        forward::post(request, async |response| {
            if is_web_page(&response) {
                Delivery::Failed(A_WEB_PAGE.to_owned())
            } else {
                forward::classify(response.status())
            }
        })
        .await
    }
}
