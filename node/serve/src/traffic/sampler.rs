//! Chooses the admitted requests that are counted.
//!
//! The first requests of a key in a window all count, so that a quiet key has exact numbers. The chance then halves
//! step by step. A chosen request counts for all that it stands for, so the sum is an unbiased estimate.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use meridian_model::KeyId;

/// Keys that share a slot only have a thinner sample.
const SLOTS: usize = 1_024;

/// The chance halves after this many chosen requests.
const SAMPLES_PER_STEP: u32 = 32;

/// The lowest chance is one in 64, at which counting costs a request a few instructions.
const MAX_STEP: u32 = 6;

/// The chosen requests of the current window, by slot.
#[derive(Debug)]
pub(super) struct Sampler(Box<[AtomicU32; SLOTS]>);

impl Default for Sampler {
    fn default() -> Self {
        Self(Box::new([const { AtomicU32::new(0) }; SLOTS]))
    }
}

impl Sampler {
    /// The number of requests for which this one counts. `None` if it is not chosen.
    #[inline]
    pub(super) fn draw(&self, key: KeyId) -> Option<u32> {
        // An id is a part of a hash.
        let samples = &self.0[u64::from_le_bytes(key.0) as usize % SLOTS];
        let weight = 1 << (samples.load(Relaxed) / SAMPLES_PER_STEP).min(MAX_STEP);
        if fastrand::u32(..) & (weight - 1) != 0 {
            return None;
        }
        samples.fetch_add(1, Relaxed);
        Some(weight)
    }

    pub(super) fn reset(&self) {
        self.0.iter().for_each(|samples| samples.store(0, Relaxed));
    }
}
