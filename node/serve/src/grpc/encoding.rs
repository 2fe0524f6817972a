//! Agrees with a client on the compression of a response's messages.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Response};

use crate::render::coding::Coding;

pub(super) static ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The first of `codings` that the client offers, or `Identity`.
pub(crate) fn choose(headers: &HeaderMap, codings: &[Coding]) -> Coding {
    let lists = headers.get_all(&ACCEPT_ENCODING);
    let is_offered = |coding: &Coding| {
        let mut names = lists.iter().flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
        names.any(|name| name.trim_ascii() == coding.name().as_bytes())
    };
    codings.iter().copied().find(is_offered).unwrap_or(Coding::Identity)
}

/// Each message still says whether it is compressed.
pub(super) fn announce<T>(coding: Coding, response: &mut Response<T>) {
    if coding != Coding::Identity {
        response.headers_mut().insert(ENCODING, HeaderValue::from_static(coding.name()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_prefers_its_first_coding_among_those_offered() {
        for (lists, expected) in [
            (&[][..], Coding::Identity),
            (&["identity,deflate"], Coding::Identity),
            (&["gzip2, xgzip"], Coding::Identity),
            (&["identity, deflate, gzip"], Coding::Gzip),
            (&["gzip,gzip,br", "zstd"], Coding::Zstd),
        ] {
            let values = lists.iter().map(|list| (ACCEPT_ENCODING.clone(), HeaderValue::from_static(list)));
            assert_eq!(choose(&values.collect(), &[Coding::Zstd, Coding::Gzip]), expected, "{lists:?}");
        }
    }
}
