//! Lets pages of the allowed origins read the responses of the HTTP listener.

use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, ORIGIN, VARY,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::response::Response;

use crate::config::WebOrigin;

/// Saves a polling page every second request. Each response still names the origin that may read it.
const PREFLIGHT_MAX_AGE_S: u32 = 3_600;

const ALL: HeaderValue = HeaderValue::from_static("*");

pub enum Cors {
    AnyOrigin,
    Origins(Vec<HeaderValue>),
}

impl Cors {
    /// `None` if there are no origins.
    pub fn new(origins: &[WebOrigin]) -> Option<Self> {
        let origins: Vec<_> = origins.iter().map(|origin| origin.0.clone()).collect();
        if origins.contains(&ALL) {
            Some(Self::AnyOrigin)
        } else {
            (!origins.is_empty()).then_some(Self::Origins(origins))
        }
    }

    /// The request's origin, if the configuration lists it.
    pub(super) fn listed_origin(&self, request: &Parts) -> Option<HeaderValue> {
        match self {
            Self::AnyOrigin => None,
            Self::Origins(origins) => request.headers.get(ORIGIN).filter(|it| origins.contains(it)).cloned(),
        }
    }

    pub(super) fn preflight(&self, request: &Parts) -> Option<Response> {
        if request.method != Method::OPTIONS {
            return None;
        }
        let mut response = Response::default();
        let headers = response.headers_mut();
        self.allow(self.listed_origin(request), headers);
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET,HEAD,POST"));
        headers.insert(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE_S.into());
        // A wildcard does not cover `authorization`.
        if let Some(asked) = request.headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, asked.clone());
        }
        Some(response)
    }

    pub(super) fn allow(&self, listed_origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        if !headers.contains_key(ACCESS_CONTROL_EXPOSE_HEADERS) {
            self.write_constant(headers);
        }
        if let Some(origin) = listed_origin {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
    }

    /// The headers that are equal for all requests. A cached head has them, because adding to its copy reallocates it.
    pub(super) fn write_constant(&self, headers: &mut HeaderMap) {
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, ALL);
        match self {
            Self::AnyOrigin => {
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, ALL);
            }
            // This adds a second `vary` line. A cache that reads only the last one must still separate keys.
            Self::Origins(_) => {
                headers.append(VARY, HeaderValue::from_static("origin, accept-encoding, authorization"));
            }
        }
    }
}
