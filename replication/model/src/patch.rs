//! Patches between documents (ADR 0018). A patch is one zstd frame with its base as prefix, as `zstd --patch-from` makes it.

use std::cell::RefCell;
use std::io;

use bytes::Bytes;
use zstd::bulk::Compressor;
use zstd::zstd_safe::{CCtx, CParameter, DCtx, compress_bound, get_error_name, get_frame_content_size};

use crate::document::{Document, Format, Hashed, MAX_OPENED_BYTES, OpenError};
use crate::ids::Digest;

/// A patch is used only if the compressed document is at least this many times larger.
const MIN_SAVING_RATIO: usize = 2;

/// Fits two of the largest documents, and zstd lowers it for smaller ones. Decompressors accept up to 27 by default.
const WINDOW_LOG: u32 = 26;

/// The matches that matter are long ones, which a higher level does not improve.
const LEVEL: i32 = 1;

// A snapshot patches thousands of small documents, and a new context costs more than one of those. zstd reads a base as raw
// content, because UTF-8 cannot begin with the magic number of a dictionary.
thread_local! {
    static SMALL_PACKER: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static UNPACKER: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// A document for an edge or an agent that has its base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patch {
    pub format: Format,
    /// Of the result.
    pub digest: Digest,
    pub base: Digest,
    pub frame: Bytes,
}

impl Patch {
    /// Applies the patch to the plain bytes of its base. Fails unless the result has the digest.
    pub fn rebuild(&self, base: &[u8]) -> Result<(Document, Hashed), OpenError> {
        let digest = self.digest;
        let opened =
            Hashed::new(apply(base, &self.frame).map_err(|source| OpenError::Damaged { digest, source })?);
        match opened.digest_with(&[]) {
            found if found == digest => {
                Ok((Document::seal_as(self.format, digest, opened.plain.clone()), opened))
            }
            found => Err(OpenError::WrongDigest { digest, found }),
        }
    }
}

pub fn is_worthwhile(patch_bytes: usize, stored_bytes: usize) -> bool {
    patch_bytes * MIN_SAVING_RATIO <= stored_bytes
}

/// Makes the frame that turns `base` into `plain`.
pub fn make(base: &[u8], plain: &[u8]) -> io::Result<Bytes> {
    if base.len().max(plain.len()) <= Document::PLAIN_BYTES {
        let mut frame = Vec::with_capacity(compress_bound(plain.len()));
        SMALL_PACKER
            .with_borrow_mut(|it| it.compress_using_dict(&mut frame, plain, base, LEVEL))
            .map_err(failure)?;
        return Ok(Bytes::copy_from_slice(&frame));
    }
    let mut compressor = Compressor::default();
    compressor.set_parameter(CParameter::CompressionLevel(LEVEL))?;
    compressor.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
    // Finds content that moved by megabytes.
    compressor.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
    compressor.set_parameter(CParameter::ChecksumFlag(true))?;
    compressor.context_mut().ref_prefix(base).map_err(failure)?;
    // The buffer has space for the whole document.
    Ok(Bytes::copy_from_slice(&compressor.compress(plain)?))
}

/// Allocates no more than the largest document has. The caller checks the digest of the result.
pub fn apply(base: &[u8], frame: &[u8]) -> io::Result<Bytes> {
    let size = get_frame_content_size(frame).ok().flatten().filter(|size| *size <= MAX_OPENED_BYTES as u64);
    let size = size.ok_or_else(|| io::Error::other("the patch does not name the size of a document"))?;
    let mut plain = Vec::with_capacity(size as usize);
    UNPACKER.with_borrow_mut(|it| it.decompress_using_dict(&mut plain, frame, base)).map_err(failure)?;
    Ok(plain.into())
}

fn failure(code: usize) -> io::Error {
    io::Error::other(get_error_name(code))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn patch_rebuilds_only_its_own_document() {
        let old: Vec<_> = (0..50_000_u32).flat_map(|n| n.wrapping_mul(n).to_le_bytes()).collect();
        let new = [&old[..100_000], b"changed", &old[100_000..]].concat();
        let frame = make(&old, &new).unwrap();
        let [old, new] = [old, new].map(|plain| Document::seal(Format::Json, plain.into()));
        assert!(frame.len() < 200, "{}", frame.len());

        let patch = Patch { format: Format::Json, digest: new.digest, base: old.digest, frame };
        let base = old.open().unwrap();
        assert_eq!(patch.rebuild(&base).unwrap().0, new);
        patch.rebuild(&new.open().unwrap()).unwrap_err();
        let misfiled = Patch { digest: old.digest, ..patch };
        assert!(matches!(misfiled.rebuild(&base), Err(OpenError::WrongDigest { .. })));
    }

    /// Earlier releases apply a patch with its base as a prefix.
    #[test]
    fn small_patch_is_an_ordinary_frame_with_a_prefix() {
        let base = Digest::of(b"").to_hex().repeat(2) + &Digest::of(b"a").to_hex();
        for plain in [base.replace('a', "A"), base.clone() + "!", String::new()] {
            let frame = make(base.as_bytes(), plain.as_bytes()).unwrap();
            let mut earlier = DCtx::create();
            earlier.ref_prefix(base.as_bytes()).unwrap();
            let mut rebuilt = Vec::with_capacity(plain.len());
            earlier.decompress(&mut rebuilt, &frame).unwrap();
            assert_eq!(rebuilt, plain.as_bytes());
            assert_eq!(apply(base.as_bytes(), &frame).unwrap(), plain);
        }
    }

    #[test]
    fn patch_that_expands_past_the_largest_document_is_refused() {
        let bomb = make(b"{}", &vec![0; MAX_OPENED_BYTES + 1]).unwrap();
        assert!(apply(b"{}", &bomb).unwrap_err().to_string().contains("size"));
    }
}
