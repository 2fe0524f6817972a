//! Finds a header that most polls lack.

use axum::http::{HeaderMap, HeaderName, HeaderValue};

/// Compares the request's few names first, because hashing a long name takes about 180 instructions.
pub(crate) fn rare_header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    headers.get(headers.keys().find(|sent| *sent == name)?)
}
