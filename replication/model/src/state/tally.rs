//! An incremental digest of the stored rows.

use std::fmt;

use crate::checksum::{self, Checksum};

/// The digest and count of the stored rows, independent of the order of changes.
///
/// Checksums do not cancel out, because each key occurs once. The tally detects accidents and divergence, but
/// not deliberate collisions.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Exclusive or of the rows' checksums.
    pub digest: Checksum,
    pub rows: u64,
}

impl Tally {
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.toggle(key, value);
        self.rows = self.rows.wrapping_add(1);
    }

    pub fn remove(&mut self, key: &[u8], value: &[u8]) {
        self.toggle(key, value);
        self.rows = self.rows.wrapping_sub(1);
    }

    fn toggle(&mut self, key: &[u8], value: &[u8]) {
        // The length keeps `ab` + `c` apart from `a` + `bc`.
        let row = checksum::of([&(key.len() as u64).to_be_bytes(), key, value]);
        checksum::toggle(&mut self.digest, row);
    }
}

impl fmt::Debug for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} over {} rows", hex::encode(&self.digest[..8]), self.rows)
    }
}
