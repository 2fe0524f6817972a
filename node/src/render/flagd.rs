//! flagd flag sets as their providers receive them: the published text, and where it is from.
//!
//! Providers put their selector into what they tell of each evaluation, as `scope`, unless the flags have one. With us the
//! selector is an SDK key, and applications send what they are told on to traces. So a set without a `scope` in its
//! `metadata` gets one: its `project/environment`. All else is served byte for byte.

use bytes::Bytes;
use meridian_model::EnvironmentRef;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// The set of an environment without a release: an application starts at once, and every flag has its default.
static EMPTY: Bytes = Bytes::from_static(br#"{"flags":{}}"#);

/// Renders a published flag set. Grows by 160 bytes at most, which the limit of documents leaves free. Fails on what is none:
/// it was one when it was published, so it is damaged or was checked by other rules.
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
    // A raw value is a slice of the text it was read from, so its address tells its place.
    let place = metadata.as_ptr().addr() - document.as_ptr().addr();
    Ok(with_first_member(document, place, &format!(r#""scope":"{at}""#)))
}

/// What is served where nothing is published.
pub fn empty(at: &EnvironmentRef) -> Bytes {
    render(&EMPTY, at).expect("it is a flag set")
}

/// Puts a member before the others of the first object from `place` on.
fn with_first_member(text: &[u8], place: usize, member: &str) -> Bytes {
    let is_brace = |byte: &u8| *byte == b'{';
    let inside = place + text[place..].iter().position(is_brace).map_or(0, |brace| brace + 1);
    let (before, after) = text.split_at(inside);
    let comma: &[u8] = if after.trim_ascii_start().starts_with(b"}") { b"" } else { b"," };
    [before, member.as_bytes(), comma, after].concat().into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_set_says_where_it_is_from_unless_it_says_so_itself() {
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
