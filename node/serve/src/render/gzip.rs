//! gzip (RFC 1952) whose compressed blocks also fit into the gzip of a message or of a whole stream.
//!
//! A poll gets the file as it is. A stream puts its own few bytes before the blocks, in a stored block (RFC 1951,
//! 3.2.4). Both thus share one compression. A second gzip member would be simpler, but some gRPC libraries read only the
//! first.

use std::io;

use bytes::Bytes;
use crc32fast::Hasher;
use flate2::{Compress, FlushCompress};

/// Level 1 of zlib-rs has only the fixed Huffman codes, which leave JSON much larger.
pub(crate) const QUICK: flate2::Compression = flate2::Compression::new(2);

/// Names deflate, and no time, file or operating system.
pub(crate) const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];

/// An empty last block, and the [`Checksum`].
pub(crate) const TRAILER_BYTES: usize = 10;

pub(crate) const STORED_HEADER_BYTES: usize = 5;

const MAX_STORED_BYTES: usize = u16::MAX as usize;

/// The CRC-32 and the length of uncompressed bytes. The length wraps at 4 GiB, as in gzip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checksum {
    crc: u32,
    pub(crate) plain_bytes: u32,
}

impl Checksum {
    pub(crate) fn of(plain: &[u8]) -> Self {
        Self { crc: crc32fast::hash(plain), plain_bytes: plain.len() as u32 }
    }

    /// The checksum of these bytes, followed by the next ones.
    pub(crate) fn then(self, next: Self) -> Self {
        let mut hasher = Hasher::new_with_initial(self.crc);
        hasher.combine(&Hasher::new_with_initial_len(next.crc, next.plain_bytes.into()));
        Self { crc: hasher.finalize(), plain_bytes: self.plain_bytes.wrapping_add(next.plain_bytes) }
    }

    pub(crate) fn trailer(self) -> [u8; TRAILER_BYTES] {
        let [a, b, c, d] = self.crc.to_le_bytes();
        let [e, f, g, h] = self.plain_bytes.to_le_bytes();
        [3, 0, a, b, c, d, e, f, g, h]
    }
}

pub(super) fn pack(plain: &[u8], level: flate2::Compression) -> io::Result<Vec<u8>> {
    // Has space for the worst case of nine bits a byte, because a flush is complete only if space is left.
    let mut file = Vec::with_capacity(plain.len() + plain.len() / 8 + 1_024);
    file.extend(HEADER);
    let mut deflate = Compress::new(level, false);
    deflate.compress_vec(plain, &mut file, FlushCompress::Sync)?;
    if deflate.total_in() != plain.len() as u64 || file.len() == file.capacity() {
        return Err(io::Error::other("deflate has run out of room"));
    }
    file.extend(Checksum::of(plain).trailer());
    // The cache counts only the length.
    file.shrink_to_fit();
    Ok(file)
}

/// Deflate blocks that refer to no earlier byte. The last one is empty, and other blocks may follow it.
#[derive(Clone, Debug)]
pub(crate) struct Blocks {
    pub(crate) bytes: Bytes,
    pub(crate) checksum: Checksum,
}

impl Blocks {
    /// Takes a file of [`pack`].
    pub(super) fn of(file: &Bytes) -> Option<Self> {
        let (bytes, trailer) = file.strip_prefix(&HEADER)?.split_last_chunk::<TRAILER_BYTES>()?;
        let [_, _, a, b, c, d, e, f, g, h] = *trailer;
        let crc = u32::from_le_bytes([a, b, c, d]);
        let plain_bytes = u32::from_le_bytes([e, f, g, h]);
        Some(Self { bytes: file.slice_ref(bytes), checksum: Checksum { crc, plain_bytes } })
    }
}

/// Precedes up to 65,535 uncompressed bytes.
pub(crate) fn stored_header(bytes: usize) -> [u8; STORED_HEADER_BYTES] {
    let [low, high] = u16::try_from(bytes).expect("the bytes fit into one block").to_le_bytes();
    [0, low, high, !low, !high]
}

/// Writes a gzip stream in pieces, and copies no document.
pub(crate) struct Writer {
    pieces: Vec<Bytes>,
    checksum: Checksum,
}

impl Writer {
    pub(crate) fn new() -> Self {
        Self { pieces: vec![Bytes::from_static(&HEADER)], checksum: Checksum::default() }
    }

    /// Adds bytes without compressing them.
    pub(crate) fn store(&mut self, plain: &Bytes) {
        for block in plain.chunks(MAX_STORED_BYTES) {
            self.pieces.push(Bytes::copy_from_slice(&stored_header(block.len())));
            self.pieces.push(plain.slice_ref(block));
        }
        // Go's reader holds its output back until an empty block comes.
        self.pieces.push(Bytes::copy_from_slice(&stored_header(0)));
        self.checksum = self.checksum.then(Checksum::of(plain));
    }

    pub(crate) fn append(&mut self, blocks: Blocks) {
        self.pieces.push(blocks.bytes);
        self.checksum = self.checksum.then(blocks.checksum);
    }

    /// The pieces since the last call. A client can read all that they hold.
    pub(crate) fn flush(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.pieces)
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.pieces.push(Bytes::copy_from_slice(&self.checksum.trailer()));
        self.pieces
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Write as _;

    use flate2::write::GzDecoder;

    use super::*;

    #[test]
    fn each_flush_of_a_stream_is_readable_and_its_end_is_checked() {
        let document = Bytes::from("the same words, ".repeat(10_000));
        let blocks = Blocks::of(&pack(&document, flate2::Compression::default()).unwrap().into()).unwrap();
        let mut writer = Writer::new();
        let mut reader = GzDecoder::new(Vec::new());
        let mut expected = Vec::new();
        for stored in ["", "event: a\n", &"b".repeat(MAX_STORED_BYTES), &"c".repeat(2 * MAX_STORED_BYTES + 1)]
        {
            writer.store(&Bytes::copy_from_slice(stored.as_bytes()));
            writer.append(blocks.clone());
            expected.extend([stored.as_bytes(), &document].concat());
            reader.write_all(&writer.flush().concat()).unwrap();
            reader.flush().unwrap();
            assert!(*reader.get_ref() == expected, "after {} stored bytes", stored.len());
        }
        reader.write_all(&writer.finish().concat()).unwrap();
        assert!(reader.finish().unwrap() == expected);
    }
}
