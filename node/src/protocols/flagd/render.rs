//! Renders a flagd flag set: the published bytes, plus `metadata.scope` if that is missing.
//!
//! Without a scope, providers report their selector with each evaluation. The selector is an SDK key, which
//! would leak into the application's traces. The added scope is `project/environment`.

use bytes::Bytes;
use meridian_model::EnvironmentRef;
use meridian_replication::reads::catalog::Served;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::render::cache::{self, Renderings};
use crate::render::coding::Coding;

static EMPTY: Bytes = Bytes::from_static(br#"{"flags":{}}"#);

/// Renders a release through the cache.
pub async fn cached(
    renderings: &Renderings,
    served: &Served,
    at: &EnvironmentRef,
) -> Result<Bytes, cache::Error> {
    let scope = at.clone();
    renderings
        .foreign(served, Some(at), Coding::Identity, move |document| Ok(render(document, &scope)?))
        .await
}

/// Adds at most 160 bytes, for which the document size limit leaves room. Fails if the document is damaged or
/// was validated by other rules.
pub fn render(document: &Bytes, at: &EnvironmentRef) -> Result<Bytes, serde_json::Error> {
    #[derive(Deserialize)]
    struct FlagSet<'a> {
        #[serde(borrow)]
        metadata: Option<&'a RawValue>,
    }
    #[derive(Deserialize)]
    struct Metadata {
        scope: Option<IgnoredAny>,
    }

    let set: FlagSet<'_> = serde_json::from_slice(document)?;
    let Some(metadata) = set.metadata.map(RawValue::get) else {
        return Ok(with_first_member(document, 0, &format!(r#""metadata":{{"scope":"{at}"}}"#)));
    };
    if serde_json::from_str::<Metadata>(metadata)?.scope.is_some() {
        return Ok(document.clone());
    }
    // A raw value borrows from the input, so its address gives its offset.
    let offset = metadata.as_ptr().addr() - document.as_ptr().addr();
    Ok(with_first_member(document, offset, &format!(r#""scope":"{at}""#)))
}

/// Served when an environment has no release, so that applications start with defaults.
pub fn empty(at: &EnvironmentRef) -> Bytes {
    render(&EMPTY, at).expect("it is a flag set")
}

/// Inserts a first member into the first object at or after `offset`.
fn with_first_member(text: &[u8], offset: usize, member: &str) -> Bytes {
    let is_brace = |byte: &u8| *byte == b'{';
    let inside = offset + text[offset..].iter().position(is_brace).map_or(0, |brace| brace + 1);
    let (before, after) = text.split_at(inside);
    let comma: &[u8] = if after.trim_ascii_start().starts_with(b"}") { b"" } else { b"," };
    [before, member.as_bytes(), comma, after].concat().into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn flag_set_gets_scope_unless_present() {
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        for (published, served) in [
            (r#"{"flags":{}}"#, r#"{"metadata":{"scope":"shop/live"},"flags":{}}"#),
            (r#" { "flags" : { } } "#, r#" {"metadata":{"scope":"shop/live"}, "flags" : { } } "#),
            (
                r#"{"flags":{"metadata":{"variants":{}}},"metadata": {"team":"é"} }"#,
                r#"{"flags":{"metadata":{"variants":{}}},"metadata": {"scope":"shop/live","team":"é"} }"#,
            ),
            (r#"{"metadata":{ },"flags":{}}"#, r#"{"metadata":{"scope":"shop/live" },"flags":{}}"#),
            (r#"{"flags":{},"metadata":{"scope":"ours"}}"#, r#"{"flags":{},"metadata":{"scope":"ours"}}"#),
        ] {
            let document = Bytes::copy_from_slice(published.as_bytes());
            assert_eq!(render(&document, &at).unwrap(), served, "{published}");
        }
        assert_eq!(empty(&at), r#"{"metadata":{"scope":"shop/live"},"flags":{}}"#);
        for damaged in ["", "{", "[]", "1", r#"{"metadata":[]}"#] {
            assert!(render(&Bytes::copy_from_slice(damaged.as_bytes()), &at).is_err(), "{damaged}");
        }
    }
}
