//! Renders a flagd flag set: its normal form, plus `metadata.scope` if that is missing.
//!
//! Without a scope, providers report their selector with each evaluation. The selector is an SDK key, which
//! would leak into the application's traces. The added scope is `project/environment`.

use bytes::Bytes;
use meridian_model::EnvironmentRef;
use meridian_model::bounds::max_derived_bytes;
use meridian_replication::reads::catalog::Served;
use serde::de::Error as _;

use super::normalize::normalize;
use crate::render::cache::{self, Renderings, Variant};
use crate::render::coding::Coding;
use crate::render::object::Object;

static EMPTY: Bytes = Bytes::from_static(br#"{"flags":{}}"#);

/// Renders a release through the cache.
pub async fn cached(
    renderings: &Renderings,
    served: &Served,
    at: &EnvironmentRef,
    coding: Coding,
) -> Result<Bytes, cache::Error> {
    let scope = at.clone();
    renderings
        .foreign(served, Variant::Environment(at.clone()), coding, move |document| {
            Ok(render(&document.plain, &scope)?)
        })
        .await
}

/// The scope adds at most 160 bytes, for which the document size limit leaves a margin. Fails if the document is
/// damaged or was validated by other rules.
pub fn render(document: &Bytes, at: &EnvironmentRef) -> Result<Bytes, serde_json::Error> {
    render_part(document, document.len(), at)
}

/// Renders some flags of a document of `whole_bytes`, whose size has decided how far their evaluators may expand.
pub(super) fn render_part(
    document: &Bytes,
    whole_bytes: usize,
    at: &EnvironmentRef,
) -> Result<Bytes, serde_json::Error> {
    let published = Object::parse(str::from_utf8(document).map_err(serde_json::Error::custom)?)?;
    let mut metadata = published.object("metadata")?;
    if metadata.json("scope").is_none() {
        metadata.set("scope", at.to_string());
    }
    let mut set = normalize(&published, max_derived_bytes(whole_bytes))?;
    set.set_json("metadata", metadata.to_string());
    Ok(set.to_string().into())
}

/// Served when an environment has no release, so that applications start with defaults.
pub fn empty(at: &EnvironmentRef) -> Bytes {
    render(&EMPTY, at).expect("it is a flag set")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn flag_set_gets_scope_unless_present() {
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        for (published, served) in [
            (r#"{"flags":{}}"#, r#"{"flags":{},"metadata":{"scope":"shop/live"}}"#),
            (r#"{"metadata": {"team":"é"} }"#, r#"{"flags":{},"metadata":{"scope":"shop/live","team":"é"}}"#),
            (r#"{"flags":{},"metadata":{"scope":"ours"}}"#, r#"{"flags":{},"metadata":{"scope":"ours"}}"#),
        ] {
            let document = Bytes::copy_from_slice(published.as_bytes());
            assert_eq!(render(&document, &at).unwrap(), served, "{published}");
        }
        assert_eq!(empty(&at), r#"{"flags":{},"metadata":{"scope":"shop/live"}}"#);
        for damaged in ["", "{", "[]", "1", r#"{"metadata":[]}"#] {
            assert!(render(&Bytes::copy_from_slice(damaged.as_bytes()), &at).is_err(), "{damaged}");
        }
    }
}
