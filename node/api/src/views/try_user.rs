//! What one user gets from a flag.

use meridian_proto::admin_v2::{Trial, TryUserResponse};
use serde::Serialize;
use serde_json::Value;

use super::Freshness;

#[derive(Serialize)]
pub struct Tried {
    #[serde(skip)]
    pub has_changes: bool,
    #[serde(skip)]
    pub texts: [String; 2],
    pub version: u64,
    pub published: Value,
    pub changed: Value,
    pub freshness: Option<Freshness>,
    /// What an answer for another time takes for granted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub assumptions: Vec<String>,
}

impl From<TryUserResponse> for Tried {
    fn from(response: TryUserResponse) -> Self {
        let explanations = [response.published, response.changed].map(Option::unwrap_or_default);
        let [published, changed] =
            explanations.each_ref().map(|explanation| super::parsed(&explanation.json));
        Self {
            has_changes: false,
            texts: explanations.map(|Trial { text, .. }| text),
            version: response.version,
            published,
            changed,
            assumptions: response.assumptions,
            freshness: response.freshness.map(Freshness::from),
        }
    }
}
