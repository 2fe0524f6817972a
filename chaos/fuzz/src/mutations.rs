//! Runs a target on random changes of its seeds, in the build of the tests. Unlike libFuzzer, it sees no coverage.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fs};

use fastrand::Rng;

use crate::TARGETS;

/// Pieces at which readers of JSON have failed.
const PIECES: [&[u8]; 14] = [
    br"\ud83d",
    br"\ude00",
    br"\uD800",
    br"\u",
    br"\\",
    br"\",
    b"\"",
    b"\xd8\x3d\xde\x00",
    b"\xf0\x9f",
    "é".as_bytes(),
    b"null",
    b"1e999",
    b"[[[[[[[[",
    b"99999999999999999999",
];

#[test]
fn reader_of_contexts_survives_changed_seeds() {
    run("user_context", 1, |inputs| inputs < 1_000);
}

#[test]
#[ignore = "runs MERIDIAN_FUZZ_TARGET for MERIDIAN_FUZZ_SECONDS"]
fn named_target_survives_changed_seeds() {
    let name = env::var("MERIDIAN_FUZZ_TARGET").expect("set MERIDIAN_FUZZ_TARGET");
    let seconds = env::var("MERIDIAN_FUZZ_SECONDS").ok().and_then(|seconds| seconds.parse().ok());
    let end = Instant::now() + Duration::from_secs(seconds.expect("set MERIDIAN_FUZZ_SECONDS"));
    run(&name, fastrand::u64(..), |_| Instant::now() < end);
}

fn run(name: &str, random_seed: u64, goes_on: impl Fn(u64) -> bool) {
    let (_, target) = TARGETS.into_iter().find(|(known, _)| *known == name).expect("the target exists");
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(name);
    let files = fs::read_dir(&directory).unwrap();
    let mut seeds: Vec<_> = files.map(|file| fs::read(file.unwrap().path()).unwrap()).collect();
    seeds.sort();
    let mut random = Rng::with_seed(random_seed);
    let mut inputs = 0;
    while goes_on(inputs) {
        let mut input = random.choice(&seeds).unwrap().clone();
        for _ in 0..1 << random.u32(..4) {
            let other = random.choice(&seeds).unwrap();
            change(&mut input, other, &mut random);
        }
        if std::panic::catch_unwind(|| target(&input)).is_err() {
            let found = directory.join(format!("found-{random_seed}"));
            fs::write(&found, input).unwrap();
            panic!("{name} breaks on the new seed {}", found.display());
        }
        inputs += 1;
    }
    println!("{name} survived {inputs} inputs");
}

/// Replaces up to 8 bytes.
fn change(input: &mut Vec<u8>, other: &[u8], random: &mut Rng) {
    let start = random.usize(..=input.len());
    let end = input.len().min(start + random.choice([0, 0, 1, 2, 8]).unwrap());
    let replacement = match random.u8(..5) {
        0 => Vec::new(),
        1 => vec![random.u8(..)],
        2 => other.iter().copied().skip(random.usize(..=other.len())).take(random.usize(..64)).collect(),
        _ => random.choice(PIECES).unwrap().repeat(random.choice([1, 1, 1, 2, 20]).unwrap()),
    };
    input.splice(start..end, replacement);
}
