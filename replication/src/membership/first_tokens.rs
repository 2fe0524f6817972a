//! Tells the log which first tokens the voters' files list, so that it retires those that have left all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::Mutation;
use meridian_model::fleet::TokenPrefix;

use super::Coordinator;
use super::execute::CLUSTER;

/// The next comparison of clocks tries again.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// `listed` must come from all voters, because a silent one may still have a token.
pub(super) async fn record(cluster: &Coordinator, listed: BTreeSet<TokenPrefix>) {
    let is_news = cluster.catalog.view().directory.fleet().first_tokens().after(&listed).is_some();
    let mutation = Mutation::ListFirstTokens { listed };
    if is_news
        && cluster.raft.is_leader()
        && cluster.state_version() >= mutation.state_version()
        && let Err(error) = cluster.raft.commit(CLUSTER, "", mutation, COMMIT_TIMEOUT).await
    {
        tracing::debug!(%error, "the first tokens are not recorded yet");
    }
}
