//! Adds the time of the last use to listed keys and tokens.

use meridian_client::Client;
use meridian_client::proto::admin::GetLastUseRequest;
use serde::Serialize;

use crate::output::Output;

#[derive(Serialize)]
pub(super) struct WithLastUse<T> {
    #[serde(flatten)]
    pub(super) item: T,
    pub(super) last_used_at_ms: Option<u64>,
    /// False if a member did not report, so that there may be a later use.
    pub(super) last_use_complete: bool,
}

impl<T> WithLastUse<T> {
    pub(super) fn text(&self, now_ms: u64) -> String {
        match self.last_used_at_ms {
            None if !self.last_use_complete => "?".to_owned(),
            time_ms => crate::text::age(now_ms, time_ms.unwrap_or(0)),
        }
    }
}

/// Never fails, because an operator needs the list to revoke a key even while members are down.
pub(super) async fn add<T>(
    client: &Client,
    output: Output,
    items: Vec<T>,
    id: fn(&T) -> &String,
) -> Vec<WithLastUse<T>> {
    if items.is_empty() {
        return Vec::new();
    }
    let call = client.last_use(GetLastUseRequest { ids: items.iter().map(id).cloned().collect() });
    // One attempt only, because the client would otherwise hold the list back until its deadline.
    let response = tokio::time::timeout(client.attempt_timeout(), call).await.ok().and_then(Result::ok);
    let last_use_complete = response.as_ref().is_some_and(|response| response.missing_nodes.is_empty());
    if !last_use_complete {
        output.note("not every member reported its last uses: there may be later ones");
    }
    let times = response.unwrap_or_default().last_used_at_ms;
    let row = |item| WithLastUse { last_used_at_ms: times.get(id(&item)).copied(), last_use_complete, item };
    items.into_iter().map(row).collect()
}
