//! Distinct counts in bounded memory, by HyperLogLog sketches.

use std::fmt;

use datasketches::error::Error;
use datasketches::hll::{HllSketch, HllType, HllUnion};

/// 2^14 registers of six bits: 12 KiB, and a standard error of 0.8 % for merged sketches.
const LG_REGISTERS: u8 = 14;

const IN_RANGE: &str = "4 to 21 are allowed";

/// Counts distinct texts.
pub(super) struct Uniques(HllSketch);

impl Default for Uniques {
    fn default() -> Self {
        Self(HllSketch::new(LG_REGISTERS, HllType::Hll6).expect(IN_RANGE))
    }
}

impl fmt::Debug for Uniques {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "about {:.0}", self.0.estimate())
    }
}

impl Uniques {
    pub(super) fn add(&mut self, text: &str) {
        self.0.update(text);
    }

    /// Adds an encoded sketch, unless it is unreadable.
    pub(super) fn restore(&mut self, encoded: &[u8]) {
        let mut merged = Merged::default();
        if merged.add(encoded).is_ok() {
            merged.0.update(&self.0);
            self.0 = merged.0.to_sketch(HllType::Hll6);
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.0.serialize()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.estimated_size() as u64
    }
}

/// The union of sketches: a text that is in several counts once.
pub(super) struct Merged(HllUnion);

impl Default for Merged {
    fn default() -> Self {
        Self(HllUnion::new(LG_REGISTERS).expect(IN_RANGE))
    }
}

impl Merged {
    pub(super) fn add(&mut self, encoded: &[u8]) -> Result<(), Error> {
        self.0.update(&HllSketch::deserialize(encoded)?);
        Ok(())
    }

    pub(super) fn estimate(&self) -> u64 {
        self.0.estimate().round() as u64
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Three nodes see a third of them each, and the last tenth is seen by all.
    fn merged(uniques: u64, salt: u64) -> (u64, usize) {
        let mut nodes = [Uniques::default(), Uniques::default(), Uniques::default()];
        for n in 0..uniques {
            let text = format!("user-{salt}-{n}");
            match n % 10 {
                9 => nodes.iter_mut().for_each(|node| node.add(&text)),
                _ => nodes[(n % 3) as usize].add(&text),
            }
        }
        let mut merged = Merged::default();
        let mut largest = 0;
        for node in &nodes {
            let encoded = node.encode();
            largest = largest.max(encoded.len()).max(node.bytes() as usize);
            merged.add(&encoded).unwrap();
        }
        (merged.estimate(), largest)
    }

    #[test]
    fn million_uniques_are_within_two_percent_in_16_kib() {
        for (uniques, salt) in [(0, 0), (1, 0), (100, 0), (10_000, 1), (100_000, 2), (1_000_000, 3)] {
            let (estimate, bytes) = merged(uniques, salt);
            let error = estimate.abs_diff(uniques) as f64 / uniques.max(1) as f64;
            assert!(error <= 0.02, "{estimate} instead of {uniques}");
            assert!(bytes <= 16 << 10, "{bytes} bytes for {uniques}");
        }
    }

    #[test]
    fn malformed_sketch_is_refused() {
        let mut sketch = Uniques::default();
        (0..10_000).for_each(|n| sketch.add(&n.to_string()));
        let whole = sketch.encode();
        for broken in [&[][..], &[0xff; 40], &whole[..whole.len() / 2], b"hello"] {
            assert!(Merged::default().add(broken).is_err());
        }
    }
}
