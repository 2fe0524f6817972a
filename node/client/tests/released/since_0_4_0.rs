//! The API that 0.4.0 added.

use std::time::Duration;

use meridian_client::proto::relay::{PassEventsRequest, PassEventsResponse};
use meridian_client::{Client, Error, FreshnessProver, Tls, Upstream};

#[test]
fn functions_keep_their_signatures() {
    fn renews(_: impl AsyncFn(&Client) -> Result<bool, Error>) {}
    fn passes(
        _: impl AsyncFn(&FreshnessProver, PassEventsRequest, Duration) -> Result<PassEventsResponse, Error>,
    ) {
    }

    renews(Client::renew_token);
    passes(FreshnessProver::pass_events);
    let _: fn(&Client, &Tls) -> Result<(), Error> = Client::replace_certificates;
    let _: fn(Upstream) -> Upstream = Upstream::taking_patches;
}
