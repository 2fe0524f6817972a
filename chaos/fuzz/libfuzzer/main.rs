//! Fuzzes the target that `MERIDIAN_FUZZ_TARGET` names.
#![no_main]

use std::sync::LazyLock;

use meridian_fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    meridian_fuzz::hide_caught_panics();
    let wanted = std::env::var("MERIDIAN_FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.into_iter().find(|(name, _)| *name == wanted);
    found.expect("MERIDIAN_FUZZ_TARGET names a directory of chaos/fuzz/seeds").1
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| TARGET(input));
