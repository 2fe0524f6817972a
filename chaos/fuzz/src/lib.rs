//! Fuzz targets for every parser that reads bytes from the network, the disk or an operator.
//!
//! A target must not panic, hang or violate the property that it states. `libfuzzer/` runs the targets with a
//! nightly compiler. The test below replays their `seeds/` with the stable one.
//!
//! | module | source of the bytes |
//! |---|---|
//! | [`documents`] | publishers |
//! | [`evaluation`] | publishers, and anyone with a public key |
//! | [`context`] | anyone with a public key |
//! | [`config`] | operators |
//! | [`state`] | the log and snapshots |
//! | [`wire`] | peers, readers, and SDKs that send events |

pub mod config;
pub mod context;
pub mod documents;
pub mod evaluation;
#[cfg(test)]
mod mutations;
#[cfg(test)]
mod seeds;
pub mod state;
pub mod wire;

/// Keeps the current hook from the panics that an engine catches, as a node does. libFuzzer's hook would end the process, and
/// the backtrace of the default hook takes tens of megabytes.
pub fn hide_caught_panics() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !meridian_evaluation::holds_context() {
                report(panic);
            }
        }));
    });
}

pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 18] = [
    ("publish_json", documents::publish_json),
    ("publish_statsig", documents::publish_statsig),
    ("publish_flagd", documents::publish_flagd),
    ("stored_document", documents::stored_document),
    ("evaluate_flagd", evaluation::flagd::evaluate),
    ("evaluate_unleash", evaluation::unleash::evaluate),
    ("config_file", config::file),
    ("config_value", config::value),
    ("operator_words", config::operator_words),
    ("commands", state::commands),
    ("catalog_rows", state::catalog_rows),
    ("snapshot_file", state::snapshot_file),
    ("audit_chain", state::audit_chain),
    ("peer_message", wire::peer_message),
    ("reader_headers", wire::reader_headers),
    ("sent_events", wire::sent_events),
    ("statsig_user", wire::statsig_user),
    ("user_context", context::read),
];

/// Splits the input into parts with a two-byte length prefix. The last part may be truncated.
fn parts(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some((length, rest)) = input.split_first_chunk() {
        let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
        let (part, rest) = rest.split_at(length);
        parts.push(part);
        input = rest;
    }
    parts
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;

    /// Every input that found a bug becomes a seed.
    #[test]
    fn every_target_survives_its_seeds() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        for (name, target) in TARGETS {
            let seeds = fs::read_dir(root.join("seeds").join(name)).expect("each target has seeds");
            let seeds: Vec<_> = seeds.map(|seed| seed.expect("the directory can be read").path()).collect();
            let breaks = |path: &PathBuf| {
                let seed = fs::read(path).expect("a seed can be read");
                std::panic::catch_unwind(|| target(&seed)).is_err()
            };
            let broken: Vec<_> = seeds.iter().filter(|path| breaks(path)).collect();
            assert!(broken.is_empty(), "{name} breaks on {broken:?}");
            assert!(!seeds.is_empty(), "{name} has no seeds");
            target(&[]);
        }
    }
}
