//! Content negotiation and ETags.
//!
//! Each coding of a document has its own strong ETag: the digest, followed by the coding unless that is
//! `identity`. A client that has any acceptable coding gets 304 with the ETag of that coding.

use axum::http::header::{ACCEPT_ENCODING, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue};
use meridian_model::Digest;

use crate::render::coding::{Coding, MAX_UNCOMPRESSED_BYTES};

/// In order of preference.
const CODINGS: [Coding; 3] = [Coding::Zstd, Coding::Gzip, Coding::Identity];

/// The client's weight for each of [`CODINGS`], in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted([u16; CODINGS.len()]);

impl Accepted {
    /// Parses `Accept-Encoding` and ignores malformed members. Without the header only `identity` is
    /// accepted.
    pub fn from_headers(headers: &HeaderMap) -> Self {
        /// The default weight of `identity`.
        const LAST_RESORT: u16 = 1;
        let (mut named, mut others) = ([None; CODINGS.len()], None);
        let values = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
        for member in values.flat_map(|value| value.split(',')) {
            let (name, weight) = match member.split_once(';') {
                Some((name, weight)) => (name, thousandths(weight)),
                None => (member, Some(1_000)),
            };
            let Some(weight) = weight else { continue };
            match name.trim() {
                "*" => others = Some(weight),
                name => {
                    let name = if name.eq_ignore_ascii_case("x-gzip") { Coding::Gzip.name() } else { name };
                    let index = CODINGS.iter().position(|coding| name.eq_ignore_ascii_case(coding.name()));
                    index.into_iter().for_each(|index| named[index] = Some(weight));
                }
            }
        }
        let default_weight =
            |coding| others.unwrap_or(if coding == Coding::Identity { LAST_RESORT } else { 0 });
        Self(std::array::from_fn(|index| named[index].unwrap_or_else(|| default_weight(CODINGS[index]))))
    }

    /// The best coding for a document of this size, or `None` if the client accepts none.
    pub fn choose(&self, size_bytes: u64) -> Option<Coding> {
        let accepted = || self.accepted();
        if size_bytes <= MAX_UNCOMPRESSED_BYTES && accepted().any(|(coding, _)| coding == Coding::Identity) {
            return Some(Coding::Identity);
        }
        // The first one wins a tie.
        let best = accepted().reduce(|best, other| if other.1 > best.1 { other } else { best });
        best.map(|(coding, _)| coding)
    }

    /// The coding of a stream of events, which is never zstd.
    pub(crate) fn choose_for_stream(&self) -> Coding {
        let [_zstd, gzip, identity] = self.0;
        if gzip > 0 && gzip >= identity { Coding::Gzip } else { Coding::Identity }
    }

    fn accepted(&self) -> impl Iterator<Item = (Coding, u16)> {
        CODINGS.into_iter().zip(self.0).filter(|(_, weight)| *weight > 0)
    }
}

/// `q=0.5` is 500.
fn thousandths(weight: &str) -> Option<u16> {
    let (name, value) = weight.split_once('=')?;
    let value: f32 = value.trim().parse().ok()?;
    let is_weight = name.trim().eq_ignore_ascii_case("q") && (0.0..=1.0).contains(&value);
    is_weight.then(|| (value * 1_000.0).round() as u16)
}

/// The ETag of a document in a coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag {
    pub digest: Digest,
    pub coding: Coding,
}

impl Tag {
    pub fn header(&self) -> HeaderValue {
        let text = match self.coding {
            Coding::Identity => format!("\"{}\"", self.digest),
            Coding::Gzip | Coding::Zstd => format!("\"{}-{}\"", self.digest, self.coding.name()),
        };
        HeaderValue::try_from(text).expect("hex digits in quotes are header text")
    }
}

/// The `If-None-Match` and `Accept-Encoding` headers of a request.
#[derive(Clone, Debug)]
pub struct Preconditions {
    accepted: Accepted,
    tags: Vec<HeaderValue>,
}

impl Preconditions {
    pub fn from_headers(headers: &HeaderMap) -> Self {
        let tags = headers.get_all(IF_NONE_MATCH).iter().cloned().collect();
        Self { accepted: Accepted::from_headers(headers), tags }
    }

    pub fn has_tags(&self) -> bool {
        !self.tags.is_empty()
    }

    pub fn accepted(&self) -> &Accepted {
        &self.accepted
    }

    /// The coding in which the client has this document. Weak ETags match, because a proxy that recodes a
    /// response weakens its ETag. Malformed ETags are ignored.
    pub fn find(&self, digest: &Digest, size_bytes: u64) -> Option<Coding> {
        let mut held = [false; CODINGS.len()];
        for sent in self.tags.iter().flat_map(|tags| tags.as_bytes().split(|byte| *byte == b',')) {
            match sent.trim_ascii() {
                b"*" => return self.accepted.choose(size_bytes),
                sent => {
                    let named = named_coding(sent, digest);
                    held = std::array::from_fn(|index| held[index] || named == Some(CODINGS[index]));
                }
            }
        }
        let index = (0..CODINGS.len()).find(|index| held[*index] && self.accepted.0[*index] > 0)?;
        Some(CODINGS[index])
    }
}

/// The coding that an ETag names, if it is one of this document.
fn named_coding(tag: &[u8], digest: &Digest) -> Option<Coding> {
    let tag = tag.strip_prefix(b"W/").unwrap_or(tag).strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    let mut digits = [0; 64];
    hex::encode_to_slice(digest.0, &mut digits).ok()?;
    match tag.strip_prefix(&digits)? {
        b"" => Some(Coding::Identity),
        suffix => {
            let name = suffix.strip_prefix(b"-")?;
            [Coding::Zstd, Coding::Gzip].into_iter().find(|coding| coding.name().as_bytes() == name)
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use Coding::{Gzip, Identity, Zstd};

    use super::*;

    const LARGE: u64 = 100_000;

    fn headers(name: &axum::http::HeaderName, values: &[&str]) -> HeaderMap {
        let value = |value: &&str| HeaderValue::from_bytes(value.as_bytes()).unwrap();
        values.iter().map(|sent| (name.clone(), value(sent))).collect()
    }

    #[test]
    fn negotiation_picks_best_accepted_coding() {
        for (sent, large, small) in [
            (&[][..], Some(Identity), Some(Identity)),
            (&[""], Some(Identity), Some(Identity)),
            (&["gzip"], Some(Gzip), Some(Identity)),
            (&["x-gzip"], Some(Gzip), Some(Identity)),
            (&["gzip, deflate, br, zstd"], Some(Zstd), Some(Identity)),
            (&["gzip", "zstd"], Some(Zstd), Some(Identity)),
            (&["GZIP;Q=1.0 , zstd; q=0.5"], Some(Gzip), Some(Identity)),
            (&["gzip;q=0.5, identity"], Some(Identity), Some(Identity)),
            (&["br"], Some(Identity), Some(Identity)),
            (&["*"], Some(Zstd), Some(Identity)),
            (&["zstd;q=0, *"], Some(Gzip), Some(Identity)),
            (&["gzip, identity;q=0"], Some(Gzip), Some(Gzip)),
            (&["gzip, *;q=0"], Some(Gzip), Some(Gzip)),
            (&["br, identity;q=0"], None, None),
            (&["*;q=0"], None, None),
            // Malformed members are ignored.
            (&["gzip;q=much"], Some(Identity), Some(Identity)),
            (&["gzip;q=2, zstd;q=-1"], Some(Identity), Some(Identity)),
            (&["gzip;q=NaN;;=,,\u{e9}"], Some(Identity), Some(Identity)),
        ] {
            let accepted = Accepted::from_headers(&headers(&ACCEPT_ENCODING, sent));
            assert_eq!((accepted.choose(LARGE), accepted.choose(10)), (large, small), "{sent:?}");
        }
    }

    #[test]
    fn etag_matches_only_accepted_codings() {
        let digest = Digest::of(b"{}");
        for (accepts, sent, expected) in [
            ("", &[r#""D""#][..], Some(Identity)),
            ("", &[r#"W/"D""#], Some(Identity)),
            ("", &[r#""x", "D""#], Some(Identity)),
            ("", &[r#""x""#, r#""D""#], Some(Identity)),
            ("", &["*"], Some(Identity)),
            ("gzip", &["*"], Some(Gzip)),
            // Only acceptable codings match.
            ("gzip", &[r#""D""#], Some(Identity)),
            ("gzip", &[r#""D-gzip""#], Some(Gzip)),
            ("gzip, zstd", &[r#""D-gzip", "D""#], Some(Gzip)),
            ("", &[r#""D-gzip""#], None),
            ("gzip, identity;q=0", &[r#""D""#], None),
            ("", &[], None),
            ("", &[""], None),
            ("", &["D"], None),
            ("", &[r#""D0""#], None),
            ("", &["\""], None),
            ("", &["W/"], None),
            ("", &[",,\",W/\"\u{e9}"], None),
        ] {
            let sent: Vec<_> = sent.iter().map(|tag| tag.replace('D', &digest.to_string())).collect();
            let sent: Vec<_> = sent.iter().map(String::as_str).collect();
            let mut all = headers(&IF_NONE_MATCH, &sent);
            all.insert(ACCEPT_ENCODING, accepts.parse().unwrap());
            assert_eq!(
                Preconditions::from_headers(&all).find(&digest, LARGE),
                expected,
                "{accepts:?}, {sent:?}"
            );
        }
    }
}
