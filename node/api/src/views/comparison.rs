//! The differences between two environments.

use meridian_proto::admin_v2::difference::Side;
use meridian_proto::admin_v2::{self, CompareObjectsResponse, edit};
use serde::Serialize;
use serde_json::{Value, json};

use super::Freshness;

#[derive(Serialize)]
pub struct Comparison {
    pub source_version: u64,
    pub destination_version: u64,
    pub format: String,
    pub differences: Vec<Difference>,
    pub total: u32,
    pub alike: u32,
    pub copies: Vec<Value>,
    pub differing: Vec<String>,
    pub remarks: Vec<CopyRemark>,
    pub freshness: Option<Freshness>,
}

#[derive(Serialize)]
pub struct CopyRemark {
    pub id: String,
    pub kind: String,
    pub text: String,
}

#[derive(Serialize)]
pub struct Difference {
    pub id: String,
    pub name: String,
    pub role: String,
    pub state: &'static str,
    /// `None` where the object is absent.
    pub source: Option<String>,
    pub destination: Option<String>,
    pub source_enabled: Option<bool>,
    pub destination_enabled: Option<bool>,
    pub needs: Vec<String>,
}

impl From<CompareObjectsResponse> for Comparison {
    fn from(response: CompareObjectsResponse) -> Self {
        let copies = response.copies.iter().filter_map(|copy| match &copy.content {
            Some(edit::Content::Text(text)) => {
                Some(json!({"id": copy.id, "text": String::from_utf8_lossy(text)}))
            }
            _ => None,
        });
        Self {
            source_version: response.source_version,
            destination_version: response.destination_version,
            format: response.format,
            differences: response.differences.into_iter().map(Difference::from).collect(),
            total: response.total,
            alike: response.alike,
            copies: copies.collect(),
            differing: response.differing,
            remarks: response
                .remarks
                .into_iter()
                .map(|admin_v2::CopyRemark { id, kind, text, .. }| CopyRemark { id, kind, text })
                .collect(),
            freshness: response.freshness.map(Freshness::from),
        }
    }
}

impl From<admin_v2::Difference> for Difference {
    fn from(
        admin_v2::Difference { id, name, role, source, destination, needs, .. }: admin_v2::Difference,
    ) -> Self {
        let state = match (&source, &destination) {
            (_, None) => "only_source",
            (None, _) => "only_destination",
            _ => "differs",
        };
        let [source_enabled, destination_enabled] =
            [&source, &destination].map(|side| side.as_ref()?.enabled);
        let [source, destination] =
            [source, destination].map(|side| side.map(|Side { summary, .. }| summary));
        Self { id, name, role, state, source, destination, source_enabled, destination_enabled, needs }
    }
}
