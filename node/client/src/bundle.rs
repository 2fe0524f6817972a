//! A config in a signed file, for an application whose first start must work without a reachable node.
//!
//! A bundle is three lines and the document behind them, as it was published:
//!
//! ```text
//! meridian-bundle 1
//! {"cluster_id":"acme","project":"shop","environment":"live","format":"json","version":7,…}
//! 5c0d6f…
//! ```
//!
//! The third line is the Ed25519 signature of the first two, including line ends, in hex. The second line
//! holds the document's SHA-256. So `head`, `tail` and `openssl` can verify a bundle too.
//!
//! Nodes sign with the operator's key. The reader lists the public keys that it trusts: several during a key
//! rotation.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use bytes::Bytes;
use meridian_proto::documents::Format;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::Config;
use crate::metadata::{MAX_FILE_BYTES, Metadata};

mod key;

pub use key::{KeyError, PublicKey, Signer};

/// The first line of a bundle, with the format version.
const MAGIC: &str = "meridian-bundle 1";

/// A config and its origin.
#[derive(Clone, Debug, PartialEq)]
pub struct Bundle {
    /// The cluster that published it.
    pub cluster_id: String,
    /// The project that it belongs to.
    pub project: String,
    /// The environment that it belongs to.
    pub environment: String,
    /// The config as the node served it, without the node's staleness.
    pub config: Config,
}

/// Why a bundle is not used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error("it cannot be read: {0}")]
    Unread(String),
    /// The file is truncated or is not a bundle.
    #[error("it is not a complete bundle: {0}")]
    Malformed(&'static str),
    /// The signing key is not trusted. It may be retired or belong to another cluster.
    #[error("it is signed with {signer}, which is none of the keys that count here")]
    Untrusted {
        /// The key that it names.
        signer: String,
    },
    /// The signature does not match the header.
    #[error("its signature does not fit: it was changed after it was signed")]
    Forged,
    /// The document does not match its digest.
    #[error("its document is not the one that was signed: it was changed, or broke off")]
    Document,
}

#[derive(Serialize, Deserialize)]
struct Header {
    cluster_id: String,
    project: String,
    environment: String,
    format: String,
    #[serde(flatten)]
    metadata: Metadata,
    signed_with: String,
}

impl Bundle {
    /// Returns the contents of the signed file.
    pub fn sign(&self, signer: &Signer) -> Bytes {
        let header = serde_json::to_string(&Header::of(self, signer.public_key()));
        let header = header.expect("strings and numbers are always JSON");
        let signed = format!("{MAGIC}\n{header}\n");
        let signature = hex::encode(signer.sign(signed.as_bytes()));
        [signed.as_bytes(), signature.as_bytes(), b"\n", &self.config.document].concat().into()
    }

    /// Reads a file, and opens it as [`Bundle::open`] does. Blocks.
    pub fn read(path: &Path, keys: &[PublicKey]) -> Result<(Self, PublicKey), Error> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
            .map_err(|error| Error::Unread(error.to_string()))?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(Error::Malformed("it is too large"));
        }
        Self::open(&bytes.into(), keys)
    }

    /// Verifies and parses a bundle. Also returns the key that signed it.
    pub fn open(file: &Bytes, keys: &[PublicKey]) -> Result<(Self, PublicKey), Error> {
        let mut lines = file.splitn(4, |byte| *byte == b'\n');
        if lines.next() != Some(MAGIC.as_bytes()) {
            return Err(Error::Malformed("it begins otherwise"));
        }
        let (Some(header), Some(signature), Some(document)) = (lines.next(), lines.next(), lines.next())
        else {
            return Err(Error::Malformed("it has too few lines"));
        };
        let signed = &file[..MAGIC.len() + header.len() + 2];
        let signature =
            hex::decode(signature).map_err(|_| Error::Malformed("its third line is not a signature"))?;
        let signer = keys.iter().find(|key| key.has_signed(signed, &signature));
        let header: Header = serde_json::from_slice(header)
            .map_err(|_| Error::Malformed("its second line is of another format"))?;
        let Some(signer) = signer else {
            let is_known = keys.iter().any(|key| key.to_string() == header.signed_with);
            return Err(if is_known {
                Error::Forged
            } else {
                Error::Untrusted { signer: header.signed_with }
            });
        };
        if hex::encode(Sha256::digest(document)) != header.metadata.digest {
            return Err(Error::Document);
        }
        Ok((header.bundle(file.slice_ref(document)), *signer))
    }
}

impl Header {
    fn of(bundle: &Bundle, signer: PublicKey) -> Self {
        let Bundle { cluster_id, project, environment, config } = bundle.clone();
        let format =
            Format::from_proto(config.release.format).map_or("unspecified", Format::as_str).to_owned();
        let (metadata, signed_with) = (Metadata::of(&config), signer.to_string());
        Self { cluster_id, project, environment, format, metadata, signed_with }
    }

    fn bundle(self, document: Bytes) -> Bundle {
        let format = Format::from_name(&self.format.to_lowercase()).map_or(0, Format::number);
        let Self { cluster_id, project, environment, metadata, .. } = self;
        let config = metadata.into_config(format, document, "read from a bundle");
        Bundle { cluster_id, project, environment, config }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::config::{Freshness, Release};
    use proptest::prelude::*;

    use super::key::testing::signer;
    use super::*;

    fn bundle(document: &'static [u8]) -> Bundle {
        let release = Release {
            version: 7,
            digest: hex::encode(Sha256::digest(document)),
            format: Format::Statsig.number(),
            size_bytes: document.len() as u64,
            author: "ann".into(),
            message: "line\nbreak".into(),
            time_ms: 5,
            rollback_of: 3,
        };
        let freshness = Freshness {
            revision: 9,
            fresh_as_of_ms: 8,
            region: "a".into(),
            node: 1,
            degraded: "read from a bundle".into(),
            staleness_ms: None,
        };
        Bundle {
            cluster_id: "acme".into(),
            project: "shop".into(),
            environment: "live".into(),
            config: Config { release, freshness, document: Bytes::from_static(document) },
        }
    }

    #[test]
    fn bundle_round_trips() {
        let (ours, next) = (signer(1), signer(2));
        let keys = [next.public_key(), ours.public_key()];
        for document in [&b"{}"[..], b"", b"\n\n\0\xff\n"] {
            let bundle = bundle(document);
            assert_eq!(Bundle::open(&bundle.sign(&ours), &keys), Ok((bundle.clone(), ours.public_key())));
            assert_eq!(Bundle::open(&bundle.sign(&next), &keys), Ok((bundle, next.public_key())));
        }
    }

    #[test]
    fn bundle_flipped_or_truncated_is_refused() {
        let ours = signer(1);
        let keys = [ours.public_key()];
        let good = bundle(br#"{"a":1}"#).sign(&ours);
        for at in 0..good.len() {
            for mask in [0x01, 0x20, 0x80, 0xff] {
                let mut bytes = good.to_vec();
                bytes[at] ^= mask;
                // Hex is the same in capitals.
                let is_same = hex_is_same(&good, &bytes, at);
                assert_eq!(Bundle::open(&bytes.into(), &keys).is_ok(), is_same, "byte {at} ^ {mask}");
            }
            assert!(Bundle::open(&good.slice(..at), &keys).is_err(), "cut at {at}");
        }
        assert_eq!(Bundle::open(&[&good[..], b"x"].concat().into(), &keys), Err(Error::Document));
    }

    fn hex_is_same(good: &[u8], changed: &[u8], at: usize) -> bool {
        let line = good[..at].iter().filter(|byte| **byte == b'\n').count();
        line == 2 && good[at].is_ascii_alphabetic() && changed[at] == good[at].to_ascii_uppercase()
    }

    #[test]
    fn bundle_with_untrusted_key_names_the_key() {
        let (ours, theirs) = (signer(1), signer(2));
        let file = bundle(b"{}").sign(&theirs);
        let signer = theirs.public_key().to_string();
        for keys in [&[][..], &[ours.public_key()]] {
            let refused = Bundle::open(&file, keys).unwrap_err();
            assert_eq!(refused, Error::Untrusted { signer: signer.clone() });
            assert!(refused.to_string().contains("none of the keys"), "{refused}");
        }
    }

    proptest! {
        #[test]
        fn bundle_arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let keys = [signer(1).public_key()];
            for begin in [&b""[..], b"meridian-bundle 1\n", b"meridian-bundle 1\n{}\n00\n"] {
                prop_assert!(Bundle::open(&[begin, &bytes].concat().into(), &keys).is_err());
            }
        }
    }
}
