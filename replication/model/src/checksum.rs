//! Checksums that detect accidents: flipped bits, lost rows, diverged nodes.
//!
//! They are unkeyed 128-bit [SipHash-1-3](https://www.aumasson.jp/siphash/siphash.pdf), because a publish
//! hashes about ten rows and SHA-256 takes over ten times as long without hardware support. They do not
//! resist an attacker. Content addresses ([`Digest`](crate::Digest)) and the audit chain use SHA-256.

use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};

pub type Checksum = [u8; 16];

/// The checksum of the concatenated parts.
pub fn of<const N: usize>(parts: [&[u8]; N]) -> Checksum {
    let mut hasher = SipHasher13::new();
    parts.iter().for_each(|part| hasher.write(part));
    hasher.finish128().as_bytes()
}

/// Adds a member to the checksum of a set, or removes it. XOR makes the order irrelevant.
pub fn toggle(set: &mut Checksum, member: Checksum) {
    set.iter_mut().zip(member).for_each(|(all, one)| *all ^= one);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checksums are stored on disk and compared between nodes.
    #[test]
    fn checksum_is_pinned() {
        let whole = of([b"one, two, three"]);
        assert_eq!(hex::encode(whole), "788813b31557f209424c76878f7e92d8");
        assert_eq!(of([b"one", b", two, ", b"", b"three"]), whole);
        assert_ne!(of([b"one, two, thref"]), whole);
    }
}
