//! The API that 0.5.0 added.

use std::time::Duration;

use futures::future::BoxFuture;
use meridian_client::proto::admin::{CreateKeyRequest, Finding, ListKeysRequest, SdkKey};
use meridian_client::proto::admin_v2::KeyKind;
use meridian_client::{Answer, Client, Endpoint, History, Reporter};

#[test]
fn functions_keep_their_signatures() {
    type Issued<'a> = Answer<'a, (SdkKey, Vec<Finding>)>;

    let _: fn(&Client, CreateKeyRequest, Vec<String>, KeyKind) -> Issued<'_> =
        Client::issue_key_without_history;
    let _: fn(&Client, ListKeysRequest) -> Answer<'_, Vec<String>> = Client::keys_without_history;
    let _: fn(&Client) -> Duration = Client::attempt_timeout;
    let _: fn(&Client) -> BoxFuture<'_, Vec<History>> = Client::compare_histories;
    let _: fn(&Client) -> BoxFuture<'_, ()> = Client::prefer_latest_history;
    let _: fn(History) -> (u64, Vec<Endpoint>) = |history| (history.continued_at, history.endpoints);
    let _: fn(&Reporter, u64) = Reporter::recovered;
}
