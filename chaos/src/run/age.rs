//! Gives a new cluster the history of an old one, in a project of its own.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use meridian_client::proto::admin::CreateEnvironmentRequest;
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::documents::Format;

use crate::fault::tenant::Tenant;

/// An environment keeps no more.
const RELEASES_PER_ENVIRONMENT: u64 = 1_000;

/// Hides the round trips between the regions.
const PUBLISHES_AT_ONCE: usize = 16;

/// Publishes small documents, in so many environments that all releases are kept.
pub(super) async fn publish(tenant: &Tenant, releases: u64) -> Result<(), meridian_client::Error> {
    let environments = releases.div_ceil(RELEASES_PER_ENVIRONMENT);
    let name = |number: u64| format!("aged-{}", number % environments);
    for number in 0..environments {
        let project = tenant.project.clone();
        let request = CreateEnvironmentRequest { project, environment: name(number), ..Default::default() };
        tenant.operator.create_environment(request).await?;
    }
    let publishes = stream::iter(0..releases).map(|number| {
        let document = What::document(Format::Json, format!(r#"{{"build": {number}}}"#));
        tenant.operator.write(WriteRequest::new(&tenant.project, name(number), document))
    });
    publishes.buffer_unordered(PUBLISHES_AT_ONCE).map_ok(drop).try_collect().await
}
