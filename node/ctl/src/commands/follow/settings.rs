//! Compares what files say, whatever their spacing.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use serde_json::Value;

/// Other spacing or order does not change a JSON document.
pub(super) fn says_the_same(one: &[u8], other: &[u8]) -> bool {
    one == other || json(one).is_some_and(|value| json(other) == Some(value))
}

/// Whether `found` lacks each change from `old` to `new`, as the file of a program does that saves its settings when
/// it ends. Such a program may add settings of its own.
pub(super) fn has_old_settings(found: &[u8], old: &[u8], new: &[u8]) -> bool {
    let files = [found, old, new];
    let settings = match files.map(json) {
        [Some(found), Some(old), Some(new)] => [found, old, new].map(|value| leaves(0, &value)),
        _ => files.map(lines),
    };
    let [found, old, new] = settings.map(BTreeSet::from_iter);
    old != new && old.symmetric_difference(&new).all(|it| found.contains(it) == old.contains(it))
}

fn json(text: &[u8]) -> Option<Value> {
    serde_json::from_slice(text).ok()
}

/// Each plain value with its path. Both are hashed, because a long name may be above many values.
fn leaves(path: u64, value: &Value) -> Vec<u64> {
    match value {
        Value::Object(members) => {
            members.iter().flat_map(|(name, it)| leaves(hash((path, name)), it)).collect()
        }
        Value::Array(items) => {
            items.iter().enumerate().flat_map(|(index, it)| leaves(hash((path, index)), it)).collect()
        }
        plain => vec![hash((path, plain.to_string()))],
    }
}

/// Only the letters and digits of each line count, because a program chooses its own quotes and spaces.
fn lines(text: &[u8]) -> Vec<u64> {
    let text = String::from_utf8_lossy(text);
    text.lines().map(|line| hash(line.replace(|it: char| !it.is_alphanumeric(), ""))).collect()
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follow_tells_saved_old_settings_from_the_work_of_a_formatter() {
        let json = [r#"{"a": true, "b": false}"#, r#"{"a": false, "b": true}"#];
        let text = ["a = 1\nb = 2\n", "a = 1\nb = 3\n"];
        for ([old, new], found, expected) in [
            (json, r#"{"b": false, "own": [1], "a": true}"#, true),
            (json, r#"{"b": true, "own": [1], "a": false}"#, false),
            (json, r#"{"a": true, "b": true}"#, false),
            (text, "b='2'\r\na='1'\r\nown=3\r\n", true),
            (text, "b='3'\r\na='1'\r\nown=2\r\n", false),
            (text, "another format", false),
            ([text[0], text[0]], "a=1\nb=2\n", false),
        ] {
            assert_eq!(
                has_old_settings(found.as_bytes(), old.as_bytes(), new.as_bytes()),
                expected,
                "{found}"
            );
        }
    }
}
