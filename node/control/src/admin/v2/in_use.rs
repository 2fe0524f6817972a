//! Looks for the clients of an environment before it is deleted. A member or an edge that does not answer may have some.

use meridian_model::rollout::duration_text;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyId};
use meridian_proto::raft::ActivityRequest;
use meridian_proto::reason;
use meridian_serve::now_ms;
use tonic::{Code, Status};

use crate::admin::caller::Caller;
use crate::rollout::{EdgeClients, Survey};
use crate::status;

/// A job that runs once a day is a client too.
const RECENT_USE_MS: u64 = 24 * 3_600 * 1_000;

/// Keeps a refusal within its header.
const MAX_SIGNS: usize = 5;

pub(super) async fn must_be_unused(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
) -> Result<(), Status> {
    let keys: Vec<_> = directory.keys_of(at).map(|key| key.hash.id()).collect();
    let head = directory.head(at);
    let edges = async {
        // Without keys, only operators can read, so an edge that is down stops no cleanup.
        if keys.is_empty() {
            return Vec::new();
        }
        Survey::take(caller.handle(), [(at.clone(), head)]).await.clients_of_edges(at, head)
    };
    let (mut signs, edges) = tokio::join!(signs_on_members(caller, at, &keys), edges);
    let mut is_counting = false;
    for (edge, clients) in edges {
        match clients {
            EdgeClients::Counted(0) => {}
            EdgeClients::Counted(count) => signs.push(format!("{edge} has clients ({count})")),
            EdgeClients::Silent => signs.push(format!("{edge} does not answer")),
            EdgeClients::NotYet => is_counting = true,
        }
    }
    if signs.is_empty() && is_counting {
        return Err(status::busy(format!("the edges are still counting the clients of {at}")));
    }
    if signs.is_empty() {
        return Ok(());
    }
    if let Some(more @ 1..) = signs.len().checked_sub(MAX_SIGNS) {
        signs.truncate(MAX_SIGNS);
        signs.push(format!("and {more} more"));
    }
    let text = format!("{at} may be in use: {}", signs.join("; "));
    Err(status::because(Code::FailedPrecondition, reason::IN_USE, text))
}

/// A phrase for the open streams, for each key in recent use, and for each member that cannot tell.
async fn signs_on_members(caller: &Caller, at: &EnvironmentRef, keys: &[KeyId]) -> Vec<String> {
    let query = ActivityRequest {
        project: at.project.to_string(),
        streams_of: at.environment.to_string(),
        last_use_of: keys.iter().map(|id| u64::from_be_bytes(id.0)).collect(),
        ..Default::default()
    };
    let mut streams = 0;
    let mut last_uses_ms = vec![0; keys.len()];
    let mut silent = Vec::new();
    for (node, activity) in caller.handle().activity(|_| query.clone()).await {
        let activity = activity.unwrap_or_default();
        // Without keys, only operators can read, so a member that is down stops no cleanup.
        if activity.last_used_at_ms.len() != keys.len() {
            silent.push(format!("node {node} does not report the use of keys"));
        }
        streams += activity.streams.unwrap_or(0);
        for (newest_ms, time_ms) in last_uses_ms.iter_mut().zip(activity.last_used_at_ms) {
            *newest_ms = time_ms.max(*newest_ms);
        }
    }
    let open = (streams > 0).then(|| format!("it has open streams ({streams})"));
    let ages = last_uses_ms.into_iter().map(|time_ms| now_ms().saturating_sub(time_ms));
    let used = keys.iter().zip(ages).filter(|(_, age_ms)| *age_ms < RECENT_USE_MS);
    let used = used.map(|(id, age_ms)| format!("key {id} was used {} ago", duration_text(age_ms / 1_000)));
    open.into_iter().chain(used).chain(silent).collect()
}
