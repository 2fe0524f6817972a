//! An item of `http.allowed_origins`.

use std::fmt;

use axum::http::HeaderValue;
use reqwest::Url;

use super::parse::ListItem;

/// `*`, or an origin exactly as browsers send it, because origins are compared byte for byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebOrigin(pub(crate) HeaderValue);

impl ListItem for WebOrigin {
    const PLURAL: &str = "origins";

    fn parse(text: &str) -> Result<Self, String> {
        let origin = if text == "*" { Some(text.to_owned()) } else { serialized(text) };
        origin.and_then(|origin| origin.try_into().ok()).map(Self).ok_or_else(|| {
            format!(
                "holds {text:?}: write origins such as https://shop.example, without a path, or * for all"
            )
        })
    }
}

impl fmt::Display for WebOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_bytes().escape_ascii().fmt(f)
    }
}

fn serialized(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    let origin = format!("{}://{}{port}", url.scheme(), url.host_str()?);
    (url.as_str().trim_end_matches('/') == origin && !origin.contains('*')).then_some(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_origin_is_normalized_or_refused() {
        for (text, expected) in [
            ("*", Some("*")),
            ("https://Shop.example:443/", Some("https://shop.example")),
            ("http://[::1]:3000", Some("http://[::1]:3000")),
            ("capacitor://localhost", Some("capacitor://localhost")),
            ("shop.example", None),
            ("localhost:3000", None),
            ("https://shop.example/cart", None),
            ("https://*.example", None),
            ("null", None),
        ] {
            let origin = WebOrigin::parse(text).ok().map(|origin| origin.to_string());
            assert_eq!(origin.as_deref(), expected, "{text}");
        }
    }
}
