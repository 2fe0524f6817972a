//! Lets pages of the allowed origins read the responses of the HTTP listener.

use std::time::Duration;

use axum::Router;
use axum::http::Method;
use axum::http::header::{ACCEPT_ENCODING, AUTHORIZATION, ORIGIN};
use tower_http::cors::{AllowHeaders, AllowOrigin, Any, CorsLayer};

use crate::config::WebOrigin;

/// Saves a polling page every second request. Each response still names the origin that may read it.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_secs(3_600);

/// Comes after all other layers, so that pages can read refusals too. Adds nothing if there are no origins.
pub fn allow(origins: &[WebOrigin], router: Router) -> Router {
    if origins.is_empty() {
        return router;
    }
    let cors = CorsLayer::new()
        .allow_methods([Method::GET, Method::HEAD, Method::POST])
        // A wildcard does not cover `authorization`.
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
        .max_age(PREFLIGHT_MAX_AGE);
    router.layer(match origins.iter().any(|origin| origin.0 == "*") {
        true => cors.allow_origin(Any).vary([]),
        false => cors
            .allow_origin(AllowOrigin::list(origins.iter().map(|origin| origin.0.clone())))
            // This adds a second `vary` line. A cache that reads only the last one must still separate keys.
            .vary([ORIGIN, ACCEPT_ENCODING, AUTHORIZATION]),
    })
}
