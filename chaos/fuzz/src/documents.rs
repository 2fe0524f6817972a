//! Documents: published, checked, stored, rendered.

use bytes::Bytes;
use meridian_flags::formats::{self, STATSIG_ENVELOPE_BYTES};
use meridian_model::bounds::MAX_DOCUMENT_BYTES;
use meridian_model::{Document, EnvironmentRef, Format, wire};
use meridian_serve::protocols::flagd::render as flagd;
use meridian_serve::protocols::statsig::render as statsig;

/// An accepted document is JSON and round-trips through storage.
pub fn publish_json(input: &[u8]) {
    if accepted(Format::Json, input) {
        serde_json::from_slice::<&serde_json::value::RawValue>(input).expect("an accepted document is JSON");
    }
}

/// An accepted project renders, and grows by at most its envelope.
pub fn publish_statsig(input: &[u8]) {
    if accepted(Format::Statsig, input) {
        let shown = statsig::render(input, 1_700_000_000_000).expect("an accepted project renders");
        assert!(shown.len() <= input.len() + STATSIG_ENVELOPE_BYTES, "it grew to {} bytes", shown.len());
        serde_json::from_str::<&serde_json::value::RawValue>(&shown).expect("a rendered project is JSON");
    } else {
        // A version with other rules may have stored it, so rendering must not panic.
        let _ = statsig::render(input, 0);
    }
}

/// An accepted flag set renders, and fits a provider's message.
pub fn publish_flagd(input: &[u8]) {
    let at = EnvironmentRef::parse("shop", "live").expect("two names");
    let shown = flagd::render(&Bytes::copy_from_slice(input), &at);
    if accepted(Format::Flagd, input) {
        let shown = shown.expect("an accepted flag set renders");
        assert!(shown.len() <= MAX_DOCUMENT_BYTES + 160, "it grew to {} bytes", shown.len());
        serde_json::from_slice::<&serde_json::value::RawValue>(&shown).expect("a rendered flag set is JSON");
    }
}

/// A stored document either matches its digest or fails to open.
pub fn stored_document(input: &[u8]) {
    if let Ok(document) = wire::decode_document(Bytes::copy_from_slice(input))
        && let Ok(plain) = document.open()
    {
        assert_eq!(meridian_model::Digest::of(&plain), document.digest);
    }
}

fn accepted(format: Format, input: &[u8]) -> bool {
    let report = formats::check(format, input);
    if !report.is_accepted() {
        assert!(report.errors().next().is_some(), "it was refused without a reason");
        return false;
    }
    let document = Document::seal(format, Bytes::copy_from_slice(input));
    let stored =
        wire::decode_document(wire::encode_document(&document)).expect("an own document can be read");
    assert_eq!(stored.open().expect("a sealed document opens"), input);
    true
}
