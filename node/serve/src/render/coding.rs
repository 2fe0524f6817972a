//! The codings of HTTP bodies and gRPC messages.

use bytes::Bytes;
use meridian_model::Document;
use meridian_model::document::Encoding;

use super::cache::Error;
use super::gzip;

/// A document up to this size is not compressed, because it fits into one packet.
pub(crate) const MAX_UNCOMPRESSED_BYTES: u64 = 1 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Coding {
    Identity,
    Gzip,
    /// The window is within the 8 MB of RFC 9659, because no level in use takes more than 2 MB.
    Zstd,
}

impl Coding {
    /// Its name in `Accept-Encoding` and `Content-Encoding`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
        }
    }

    /// Verifies the digest and encodes a stored document. Reuses the stored bytes if they have this coding.
    pub(super) fn apply(self, document: &Document) -> Result<Bytes, Error> {
        let plain = document.open()?;
        match (self, document.encoding) {
            (Self::Zstd, Encoding::Zstd) => Ok(document.stored.clone()),
            _ => self.pack(plain),
        }
    }

    pub(super) fn pack(self, plain: Bytes) -> Result<Bytes, Error> {
        self.pack_at(flate2::Compression::default(), plain)
    }

    /// For a response that only one client gets.
    pub(crate) fn pack_quickly(self, plain: Bytes) -> Result<Bytes, Error> {
        self.pack_at(gzip::QUICK, plain)
    }

    fn pack_at(self, gzip_level: flate2::Compression, plain: Bytes) -> Result<Bytes, Error> {
        let packed = match self {
            Self::Identity => return Ok(plain),
            Self::Gzip => gzip::pack(&plain, gzip_level),
            Self::Zstd => zstd::bulk::compress(&plain, 0),
        };
        packed.map(Bytes::from).map_err(Error::Pack)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Read;

    use meridian_model::Format;
    use meridian_model::bounds::MAX_DOCUMENT_BYTES;

    use super::*;

    /// The largest window that HTTP clients accept.
    const WINDOW_LOG: u32 = 23;

    fn opened(coding: Coding, mut bytes: &[u8]) -> Vec<u8> {
        let mut decoder: Box<dyn Read + '_> = match coding {
            Coding::Identity => Box::new(&mut bytes),
            Coding::Gzip => Box::new(flate2::read::GzDecoder::new(bytes)),
            Coding::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::new(bytes).unwrap();
                decoder.window_log_max(WINDOW_LOG).unwrap();
                Box::new(decoder)
            }
        };
        let mut plain = Vec::new();
        decoder.read_to_end(&mut plain).unwrap();
        plain
    }

    #[test]
    fn codings_round_trip() {
        // Noise is stored uncompressed, and a document of megabytes needs the largest window.
        let mut random = fastrand::Rng::with_seed(7);
        let noise: Vec<u8> = (0..2_000).map(|_| random.u8(..)).collect();
        let large: Vec<u8> = (0..MAX_DOCUMENT_BYTES).map(|_| random.u8(b'a'..b'e')).collect();
        for plain in [Vec::new(), b"{}".to_vec(), noise, large] {
            let document = Document::seal(Format::Json, Bytes::from(plain.clone()));
            for coding in [Coding::Identity, Coding::Gzip, Coding::Zstd] {
                let coded = coding.apply(&document).unwrap();
                assert!(opened(coding, &coded) == plain, "{coding:?} of {} bytes", plain.len());
                let is_shared = coded.as_ptr() == document.stored.as_ptr();
                let is_stored = match document.encoding {
                    Encoding::Identity => coding == Coding::Identity,
                    Encoding::Zstd => coding == Coding::Zstd,
                };
                assert_eq!(is_shared, is_stored, "{coding:?} of {} bytes", plain.len());
            }
        }
    }

    #[test]
    fn damaged_document_fails_in_every_coding() {
        let good = Document::seal(Format::Json, vec![b'a'; 10_000].into());
        let damaged =
            Document { stored: Document::seal(Format::Json, vec![b'b'; 10_000].into()).stored, ..good };
        for coding in [Coding::Identity, Coding::Gzip, Coding::Zstd] {
            assert!(matches!(coding.apply(&damaged), Err(Error::Open(_))), "{coding:?}");
        }
    }
}
