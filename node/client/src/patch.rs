//! Applies a zstd patch to the document that the client holds.

use std::io;

use bytes::Bytes;
use meridian_proto::config::Release;
use sha2::{Digest as _, Sha256};
use zstd::zstd_safe::{DCtx, get_error_name};

use crate::stubs::MAX_MESSAGE_BYTES;

/// After this error the client fetches the whole document.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PatchError {
    #[error("it claims to make {0} bytes, more than any document has")]
    TooLarge(u64),
    #[error("it does not decompress")]
    Damaged(#[source] io::Error),
    /// It was made for another document than the one held, most likely.
    #[error("its result does not match the version's digest")]
    WrongDigest,
}

/// Returns the document of `release`. Allocates no more than the release's size.
pub(crate) fn apply(held: &[u8], patch: &[u8], release: &Release) -> Result<Bytes, PatchError> {
    let size = usize::try_from(release.size_bytes).ok().filter(|size| *size <= MAX_MESSAGE_BYTES);
    let size = size.ok_or(PatchError::TooLarge(release.size_bytes))?;
    let damaged = |code| PatchError::Damaged(io::Error::other(get_error_name(code)));
    let mut document = Vec::with_capacity(size);
    let mut context = DCtx::create();
    context.ref_prefix(held).map_err(damaged)?;
    context.decompress(&mut document, patch).map_err(damaged)?;
    if hex::encode(Sha256::digest(&document)) == release.digest {
        Ok(document.into())
    } else {
        Err(PatchError::WrongDigest)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use zstd::bulk::Compressor;

    use super::*;

    fn release(document: &[u8]) -> Release {
        let digest = hex::encode(Sha256::digest(document));
        Release { digest, size_bytes: document.len() as u64, ..Release::default() }
    }

    fn patch(old: &[u8], new: &[u8]) -> Vec<u8> {
        let mut compressor = Compressor::default();
        compressor.context_mut().ref_prefix(old).unwrap();
        compressor.compress(new).unwrap()
    }

    #[test]
    fn patch_applies_only_to_its_base() {
        let old: Vec<u8> = (0..100_000_u32).flat_map(|n| n.wrapping_mul(n).to_le_bytes()).collect();
        let new = [&old[..200_000], b"changed", &old[200_000..]].concat();
        let patch = patch(&old, &new);
        assert!(patch.len() * 100 < new.len(), "{}", patch.len());
        assert_eq!(apply(&old, &patch, &release(&new)).unwrap(), new);
        for other in [&old[..200_000], b"", &new] {
            assert!(apply(other, &patch, &release(&new)).is_err());
        }
        assert!(matches!(
            apply(&old, &patch, &release(&old)),
            Err(PatchError::Damaged(_) | PatchError::WrongDigest)
        ));
    }

    #[test]
    fn patch_decompression_bomb_is_refused() {
        let huge = vec![0; 64 << 20];
        let bomb = patch(b"{}", &huge);
        assert!(bomb.len() < 10_000);
        assert!(matches!(apply(b"{}", &bomb, &release(b"{}")), Err(PatchError::Damaged(_))));
        assert!(matches!(apply(b"{}", &bomb, &release(&huge)), Err(PatchError::TooLarge(_))));
    }

    proptest! {
        #[test]
        fn patch_arbitrary_bytes_do_not_panic(held: Vec<u8>, bytes: Vec<u8>, size_bytes in 0..1_000_u64) {
            let release = Release { size_bytes, ..Release::default() };
            let framed = [&[0x28, 0xb5, 0x2f, 0xfd][..], &bytes].concat();
            for patch in [bytes, framed] {
                prop_assert!(apply(&held, &patch, &release).is_err());
            }
        }
    }
}
