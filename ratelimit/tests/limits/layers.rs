//! The guard layer in front of an axum router.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::routing::post;
use bytes::Bytes;
use http::Request;
use http::request::Parts;
use http_body::{Body, Frame};
use http_body_util::BodyExt as _;
use meridian_ratelimit::limiter::Options;
use meridian_ratelimit::{GuardLayer, LimitError, Limiter, Peer, Quota, RetryAfter};
use tower::ServiceExt as _;

/// A body that must not be read.
struct Untouchable;

impl Body for Untouchable {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        panic!("the body of a refused request was read")
    }
}

fn one_per_peer() -> impl Fn(&mut Parts) -> Result<(), LimitError> + Clone + Send + Sync + 'static {
    let options = Options { peer: Quota::new(1.0, 1).ok(), ..Options::default() };
    let limits: Limiter<(), ()> = Limiter::new(options, RetryAfter::default());
    let limits = Arc::new(limits);
    move |head: &mut Parts| {
        limits.enter(head.extensions.get::<IpAddr>().map_or(Peer::Unknown, |from| (*from).into()))
    }
}

fn request<B>(from: Option<u8>, body: B) -> Request<B> {
    let mut request = Request::post("/").body(body).unwrap();
    if let Some(last) = from {
        request.extensions_mut().insert(IpAddr::V4(Ipv4Addr::new(192, 0, 2, last)));
    }
    request
}

#[tokio::test(start_paused = true)]
async fn guard_rejects_without_reading_body() {
    let router =
        Router::new().route("/", post(|body: String| async move { body })).layer(GuardLayer(one_per_peer()));
    for from in [Some(1), Some(2), None] {
        let admitted = router.clone().oneshot(request(from, axum::body::Body::from("hello"))).await.unwrap();
        assert_eq!(admitted.status(), 200);
        assert_eq!(admitted.into_body().collect().await.unwrap().to_bytes(), "hello");

        let refused =
            router.clone().oneshot(request(from, axum::body::Body::new(Untouchable))).await.unwrap();
        assert_eq!(refused.status(), 429);
        assert_eq!(refused.headers()["ratelimit-policy"], r#""peer";q=1;w=1"#);
        let body = refused.into_body().collect().await.unwrap().to_bytes();
        assert!(
            body.starts_with(
                br#"{"error":"too many requests from this address (limit 1/s, burst 1): retry in"#
            )
        );
    }
}
