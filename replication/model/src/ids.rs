//! Names, versions and digests. They are validated once, on construction.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use sha2::{Digest as _, Sha256};

/// The name of a project, an environment or a region: 1 to 64 of `a-z 0-9 . _ -`, starting with a letter or
/// digit. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

/// Longest [`Name`], in bytes.
pub const NAME_BYTES: usize = 64;

/// Quotes only the beginning of the input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{shown:?} is not a name: use 1 to {NAME_BYTES} characters of a-z, 0-9, '.', '_' and '-', starting with a letter \
     or digit ({length} bytes were given)"
)]
pub struct NameError {
    shown: String,
    length: usize,
}

impl Name {
    /// The smallest name in sort order.
    pub(crate) fn first() -> Self {
        Self("0".into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let valid = (1..=NAME_BYTES).contains(&text.len())
            && text.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
            && text.as_bytes()[0].is_ascii_alphanumeric();
        if valid {
            Ok(Self(text.into()))
        } else {
            Err(NameError { shown: beginning_of(text), length: text.len() })
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

/// Shortens input for quoting, so that huge input does not make a huge error.
pub(crate) fn beginning_of(text: &str) -> String {
    const SHOWN_CHARACTERS: usize = 60;
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// One environment of one project, written `project/environment`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EnvironmentRef {
    pub project: Name,
    pub environment: Name,
}

impl EnvironmentRef {
    /// The smallest reference of a project in sort order.
    pub(crate) fn first_of(project: &Name) -> Self {
        Self { project: project.clone(), environment: Name::first() }
    }

    pub fn parse(project: &str, environment: &str) -> Result<Self, NameError> {
        Ok(Self { project: project.parse()?, environment: environment.parse()? })
    }
}

impl fmt::Display for EnvironmentRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.project, self.environment)
    }
}

/// The number of a release within its environment: 1, 2, 3 … Only a restore or a recovery leaves a gap.
pub type Version = u64;

/// SHA-256 of a document's plain bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Digest(pub [u8; 32]);

impl Ord for Digest {
    /// The order of the bytes. Large maps have digests as keys, and their first bytes nearly always spare the call of `memcmp`.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let start = |Self([a, b, c, d, ..]): &Self| u32::from_be_bytes([*a, *b, *c, *d]);
        start(self).cmp(&start(other)).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for Digest {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Digest {
    pub fn of(bytes: &[u8]) -> Self {
        Self::of_parts(&[bytes])
    }

    /// The digest of the parts in a row.
    pub fn of_parts(parts: &[&[u8]]) -> Self {
        // Unlike `sha2`, this library uses vector instructions on a processor without instructions for SHA-256.
        let mut context = Context::new(&SHA256);
        parts.iter().for_each(|part| context.update(part));
        Self(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    /// Avoids [`hex::encode`], which appends character by character, because every response has a digest.
    pub fn to_hex(&self) -> String {
        let mut digits = vec![0; 2 * self.0.len()];
        hex::encode_to_slice(self.0, &mut digits).expect("there is room for two digits of each byte");
        String::from_utf8(digits).expect("digits are ASCII")
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_hex())
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// SHA-256 of an SDK key's secret. The secret itself is never kept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(pub [u8; 32]);

impl KeyHash {
    pub fn of(secret: &str) -> Self {
        Self(Sha256::digest(secret).into())
    }

    pub fn id(&self) -> KeyId {
        let [a, b, c, d, e, f, g, h, ..] = self.0;
        KeyId([a, b, c, d, e, f, g, h])
    }
}

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id())
    }
}

/// The public id of a credential: the first 8 bytes of its hash, shown as 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub [u8; 8]);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a key's id: give the 16 hex digits that listing the keys shows")]
pub struct KeyIdError(String);

impl KeyId {
    /// The range of hashes that have this id.
    pub(crate) fn hashes(self) -> std::ops::RangeInclusive<KeyHash> {
        let [mut low, mut high] = [KeyHash([0; 32]), KeyHash([0xff; 32])];
        low.0[..8].copy_from_slice(&self.0);
        high.0[..8].copy_from_slice(&self.0);
        low..=high
    }
}

impl FromStr for KeyId {
    type Err = KeyIdError;

    fn from_str(text: &str) -> Result<Self, KeyIdError> {
        let mut id = [0; 8];
        match hex::decode_to_slice(text, &mut id) {
            Ok(()) => Ok(Self(id)),
            Err(_) => Err(KeyIdError(beginning_of(text))),
        }
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// A UUID chosen by the client. It identifies a request across retries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub [u8; 16]);

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn name_accepts_only_its_alphabet() {
        for good in ["a", "7", "web-checkout", "a.b_c-d", &"x".repeat(64)] {
            assert_eq!(good.parse::<Name>().unwrap().as_str(), good);
        }
        for bad in ["", "-a", ".a", "A", "a b", "a/b", "a\0", "ä", &"x".repeat(65)] {
            assert!(bad.parse::<Name>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn key_id_is_hash_prefix() {
        let hash = KeyHash::of("secret-aaaaaaaaaaaa");
        assert_eq!(hash.id().to_string().parse(), Ok(hash.id()));
        assert!(hash.id().hashes().contains(&hash));
        assert!(!KeyId([0; 8]).hashes().contains(&hash));
        for bad in ["", "0123", "0123456789abcdeg", "0123456789abcdef0"] {
            assert!(bad.parse::<KeyId>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn name_error_for_huge_input_is_short() {
        let error = "x".repeat(10 << 20).parse::<Name>().unwrap_err().to_string();
        assert!(error.len() < 400, "{} bytes", error.len());
        assert!(error.contains("10485760 bytes"), "{error}");
    }
}
