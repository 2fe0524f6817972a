//! Rejections as HTTP 429 responses.
//!
//! Every rejection has `Retry-After`. If the quota is the client's own, `RateLimit-Policy` and `RateLimit`
//! (draft-ietf-httpapi-ratelimit-headers-10) describe it.

use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};

use crate::quota::Quota;
use crate::rejection::LimitError;

pub const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");

pub const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");

/// Adds the retry delay and the quota to `headers`.
pub fn write(refused: &LimitError, headers: &mut HeaderMap) {
    // Rounded up, so that no client retries too early.
    let seconds = refused.retry_after.as_nanos().div_ceil(1_000_000_000) as u64;
    headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
    let Some(quota) = &refused.quota else { return };
    let name = refused.limit.as_str();
    let fields = [
        (RATE_LIMIT_POLICY, format!("\"{name}\";{}", policy(quota))),
        (RATE_LIMIT, format!("\"{name}\";r=0;t={seconds}")),
    ];
    for (field, value) in fields {
        headers.insert(field, value.try_into().expect("names and numbers are header text"));
    }
}

/// A quota as requests per window of whole seconds. A burst that fills within a second is shown as the rate.
fn policy(quota: &Quota) -> String {
    let fill_s = quota.fill().as_secs_f64();
    if fill_s < 1.0 {
        format!("q={};w=1", quota.rate_per_s().floor())
    } else {
        format!("q={};w={}", quota.burst(), fill_s.round())
    }
}

/// A rejection with a JSON body.
pub fn response<B: From<String>>(refused: &LimitError) -> Response<B> {
    // The text contains no character that JSON escapes.
    let body = format!(r#"{{"error":"{refused}","hint":"come back when retry-after is over"}}"#);
    let mut response = Response::new(B::from(without_denial_codes(&body)));
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    write(refused, response.headers_mut());
    response
}

/// Writes "401" and "403" with an escape, which leaves the JSON equal if they are inside of strings.
///
/// Statsig's forward proxy ignores the status of an error. It takes a body with these digits, as in "retry in
/// 0.401 s", for a refused key.
pub fn without_denial_codes(json: &str) -> String {
    json.replace("401", r"40\u0031").replace("403", r"40\u0033")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;
    use crate::rejection::Limit;

    #[test]
    fn http_rejection_has_delay_and_policy() {
        let check = |limit, after_ms, quota: Option<(f64, i64)>, expected: [Option<&str>; 3]| {
            let quota = quota.map(|(rate, burst)| Quota::new(rate, burst).unwrap());
            let refused = LimitError::new(limit, Duration::from_millis(after_ms), quota);
            let response: Response<String> = response(&refused);
            assert_eq!(response.status(), 429);
            let shown = [RETRY_AFTER, RATE_LIMIT_POLICY, RATE_LIMIT]
                .map(|field| response.headers().get(field).map(|value| value.to_str().unwrap().to_owned()));
            assert_eq!(shown.each_ref().map(Option::as_deref), expected);
            let text = r#"{"error":"too many requests"#;
            assert_eq!(response.body().starts_with(text), quota.is_some(), "{}", response.body());
        };
        let fields = |after, policy, left| [Some(after), Some(policy), Some(left)];
        check(Limit::Key, 1, Some((100.0, 200)), fields("1", r#""key";q=200;w=2"#, r#""key";r=0;t=1"#));
        check(Limit::Peer, 2_001, Some((300.0, 30)), fields("3", r#""peer";q=300;w=1"#, r#""peer";r=0;t=3"#));
        check(
            Limit::Project,
            60_000,
            Some((0.1, 1)),
            fields("60", r#""project";q=1;w=10"#, r#""project";r=0;t=60"#),
        );
        check(Limit::Total, 1_500, None, [Some("2"), None, None]);
    }
}
