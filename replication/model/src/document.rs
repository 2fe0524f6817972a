//! The bytes of a config, sealed with their digest for storage and replication.
//!
//! A document is compressed once, when it is published. Digest, size and bounds refer to the plain bytes.

use std::cell::RefCell;
use std::fmt;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
pub use meridian_proto::documents::Format;
use zstd::bulk::Compressor;

use crate::bounds::{MAX_DOCUMENT_BYTES, MAX_LARGE_DOCUMENT_BYTES, SWITCH_HEADROOM_BYTES};
use crate::ids::Digest;

pub(crate) const MAX_OPENED_BYTES: usize = MAX_LARGE_DOCUMENT_BYTES + SWITCH_HEADROOM_BYTES;

/// How [`Document::stored`] is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Uncompressed, because the document is small or does not shrink.
    Identity,
    /// One zstd frame.
    Zstd,
}

/// A sealed document. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    pub format: Format,
    /// SHA-256 of the plain bytes.
    pub digest: Digest,
    /// Length of the plain bytes.
    pub size_bytes: u64,
    pub encoding: Encoding,
    pub stored: Bytes,
}

/// Plain bytes that SHA-256 has read, so that a digest of them with a suffix takes no second pass.
pub struct Hashed {
    pub plain: Bytes,
    state: Context,
}

impl fmt::Debug for Hashed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Hashed({} bytes)", self.plain.len())
    }
}

impl Hashed {
    pub fn new(plain: Bytes) -> Self {
        let mut state = Context::new(&SHA256);
        state.update(&plain);
        Self { plain, state }
    }

    /// The digest of the bytes, followed by `suffix`.
    pub fn digest_with(&self, suffix: &[u8]) -> Digest {
        let mut state = self.state.clone();
        state.update(suffix);
        Digest(state.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

/// The stored bytes do not yield the sealed document.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Detected before any allocation.
    #[error("document {digest} claims {size_bytes} bytes, over the limit of {MAX_OPENED_BYTES}")]
    TooLarge { digest: Digest, size_bytes: u64 },
    #[error("document {digest} does not decompress")]
    Damaged {
        digest: Digest,
        #[source]
        source: std::io::Error,
    },
    #[error("document {digest} is damaged: its bytes have digest {found}")]
    WrongDigest { digest: Digest, found: Digest },
}

impl Document {
    /// Documents up to this size stay uncompressed, because compression would cost more than applying the
    /// publish, and every reader would have to decompress.
    pub const PLAIN_BYTES: usize = 2 << 10;

    /// Seals plain bytes. The caller has validated them.
    pub fn seal(format: Format, plain: Bytes) -> Self {
        Self::seal_as(format, Digest::of(&plain), plain)
    }

    /// Like [`Self::seal`], for bytes whose digest is known.
    pub(crate) fn seal_as(format: Format, digest: Digest, plain: Bytes) -> Self {
        let size_bytes = plain.len() as u64;
        // zstd fails if it cannot allocate its window. The plain bytes are a valid fallback.
        let packed = (plain.len() > Self::PLAIN_BYTES).then(|| pack(&plain).ok()).flatten();
        let (encoding, stored) = match packed.filter(|packed| packed.len() < plain.len()) {
            // The buffer has space for the plain bytes, and lives as long as the release.
            Some(packed) => (Encoding::Zstd, Bytes::copy_from_slice(&packed)),
            None => (Encoding::Identity, plain),
        };
        Self { format, digest, size_bytes, encoding, stored }
    }

    /// Whether it needs state version 4, because earlier programs cannot open it.
    pub fn is_large(&self) -> bool {
        self.size_bytes > MAX_DOCUMENT_BYTES as u64
    }

    /// Returns the plain bytes after verifying their digest. Allocates no more than the largest document has.
    pub fn open(&self) -> Result<Bytes, OpenError> {
        self.open_hashed().map(|opened| opened.plain)
    }

    /// Like [`Self::open`], for a caller that needs a further digest of the document.
    pub fn open_hashed(&self) -> Result<Hashed, OpenError> {
        let digest = self.digest;
        if self.size_bytes > MAX_OPENED_BYTES as u64 {
            return Err(OpenError::TooLarge { digest, size_bytes: self.size_bytes });
        }
        let plain = match self.encoding {
            Encoding::Identity => self.stored.clone(),
            Encoding::Zstd => zstd::bulk::decompress(&self.stored, self.size_bytes as usize)
                .map_err(|source| OpenError::Damaged { digest, source })?
                .into(),
        };
        let hashed = Hashed::new(plain);
        match hashed.digest_with(&[]) {
            found if found == digest => Ok(hashed),
            found => Err(OpenError::WrongDigest { digest, found }),
        }
    }
}

/// Compresses to one zstd frame. Each thread keeps a context, because creating one costs more than
/// compressing a small document.
fn pack(plain: &[u8]) -> std::io::Result<Vec<u8>> {
    // Level 1 is a third faster than 3, and leaves a real project 5 % larger. A large document keeps 3, because it is
    // refused unless it compresses to the size of a log entry.
    let level = if plain.len() > MAX_DOCUMENT_BYTES { 3 } else { 1 };
    thread_local! {
        static PACKER: std::io::Result<RefCell<Compressor<'static>>> = Compressor::new(0).map(RefCell::new);
    }
    PACKER.with(|packer| match packer {
        Ok(packer) => {
            let mut packer = packer.borrow_mut();
            packer.set_compression_level(level)?;
            packer.compress(plain)
        }
        Err(error) => Err(error.kind().into()),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn document_round_trips() {
        for plain in [&b""[..], b"{}", &[b'a'; 100_000]] {
            let document = Document::seal(Format::Json, Bytes::copy_from_slice(plain));
            assert_eq!(document.open().unwrap(), plain);
            assert!(document.stored.len() <= plain.len());
        }
    }

    #[test]
    fn open_rejects_damage_and_false_sizes() {
        let good = Document::seal(Format::Json, vec![b'a'; 100_000].into());
        let cut = Document { stored: good.stored.slice(..good.stored.len() - 1), ..good.clone() };
        assert!(matches!(cut.open(), Err(OpenError::Damaged { .. })));
        let other = Document { digest: Digest::of(b"other"), ..good.clone() };
        assert!(matches!(other.open(), Err(OpenError::WrongDigest { .. })));
        let lies_low = Document { size_bytes: 10, ..good.clone() };
        assert!(matches!(lies_low.open(), Err(OpenError::Damaged { .. })));
        let lies_high = Document { size_bytes: u64::MAX, ..good };
        assert!(matches!(lies_high.open(), Err(OpenError::TooLarge { .. })));
    }
}
