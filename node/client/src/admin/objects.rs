//! Repeats a change of objects that another write has overtaken.

use std::time::Duration;

use meridian_proto::reason;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::call::{AnyRequest, AnyResponse};
use crate::change::Effect;
use crate::{Client, Error};

/// Only a steady stream of whole publishes overtakes a change more often.
const MAX_REPEATS: usize = 5;

/// Added to each attempt, because the change waits for those before it. A new attempt would lose its place.
const TURN_TIME: Duration = Duration::from_secs(3);

impl Client {
    /// Sends a change of objects, and sends it again with the next request id if another write overtakes it.
    pub(super) async fn repeat_if_overtaken(
        &self,
        mut id: String,
        is_dry_run: bool,
        with_id: impl Fn(String) -> AnyRequest,
    ) -> Result<AnyResponse, Error> {
        let started = Instant::now();
        let mut repeats = 0..MAX_REPEATS;
        let time_left = || self.caller.deadline.saturating_sub(started.elapsed());
        loop {
            let effect = if is_dry_run { Effect::None } else { Effect::Change(&id) };
            match self.caller.follow_leader(effect, time_left(), TURN_TIME, with_id(id.clone())).await {
                Err(Error::Refused { reason, .. })
                    if matches!(&*reason, reason::VERSION_CONFLICT | reason::ROLLOUT_MOVED)
                        && repeats.next().is_some()
                        && !time_left().is_zero() =>
                {
                    id = next_request_id(&id);
                }
                answer => return answer,
            }
        }
    }
}

/// The request ids under which a change of objects may be sent: its own, and one for each repeat after another write has
/// overtaken it. A caller that has lost the answer of [`Client::write`] settles them in this order.
pub fn request_ids(first: &str) -> impl Iterator<Item = String> + use<> {
    std::iter::successors(Some(first.to_owned()), |id| Some(next_request_id(id))).take(1 + MAX_REPEATS)
}

fn next_request_id(id: &str) -> String {
    // The node has parsed the id, or it would not have reached the log.
    let digest = Sha256::digest(uuid::Uuid::try_parse(id).unwrap_or_default());
    uuid::Builder::from_random_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
        .into_uuid()
        .to_string()
}
