//! Finds the objects that operators changed since the last `apply`, and that a file would change back.
//!
//! This protects an environment until it has a source, because pins know nothing of earlier changes. The history is
//! the only record: the message of a change of objects begins with what it did, and that of the first `apply` after
//! it begins with [`RECONCILED`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meridian_client::Client;
use meridian_client::proto::bounds::MAX_RELEASES;
use meridian_client::proto::config::Release;
use meridian_client::proto::documents::{Format, STOP_RECORD, Type};
use meridian_client::proto::formats::quoted_id;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pins::Stop;
use crate::commands::history;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::clean;

pub(super) const RECONCILED: &str = "[reconciled]";

/// All that an environment retains.
pub(super) const MAX_HISTORY: u32 = MAX_RELEASES as u32;

type Objects = BTreeMap<String, Value>;

/// An object whose change a file would undo.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ChangedByHand {
    pub(super) id: String,
    /// Absent if no message names the object.
    change: Option<Authorship>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Authorship {
    version: u64,
    author: String,
    message: String,
}

impl ChangedByHand {
    /// Takes the author and the message from the pin's release, unless the history has dropped that.
    pub(super) fn pinned(pin: &Stop, history: &[Release]) -> Self {
        let release = history.iter().find(|release| release.version == pin.version);
        let author = release.map_or(&pin.by, |release| &release.author).clone();
        let message = release.map_or(&pin.reason, |release| &release.message).clone();
        Self { id: pin.id.clone(), change: Some(Authorship { version: pin.version, author, message }) }
    }
}

impl fmt::Display for ChangedByHand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} was changed by hand", clean(&self.id))?;
        let Some(Authorship { version, author, message }) = &self.change else { return Ok(()) };
        write!(f, " (version {version} by {}: {})", clean(author), clean(message))
    }
}

/// `None` if no object was changed since the last `apply`. `history` begins with the newest release.
pub(super) async fn undone_by(
    client: &Client,
    environment: &EnvironmentName,
    history: &[Release],
    format: Format,
    file: &[u8],
) -> Result<Option<Vec<ChangedByHand>>, CommandError> {
    let (changes, base) = since_last_apply(history);
    if changes.is_empty() {
        return Ok(None);
    }
    // Without a base, all objects count as made by hand.
    let (mut before, mut now) = (Objects::new(), Objects::new());
    for (found, release) in [(&mut before, base), (&mut now, history.first())] {
        if let Some(release) = release {
            let stored = history::release(client, environment, release.version).await?;
            let format = Format::from_proto(release.format);
            *found = format.map(|format| objects(format, &stored.document)).unwrap_or_default();
        }
    }
    Ok(Some(undone(&changes, &before, &now, &objects(format, file))))
}

/// Whether an object was changed since the last `apply`.
pub(super) fn has_any(history: &[Release]) -> bool {
    !since_last_apply(history).0.is_empty()
}

/// Whether the leader writes such a message for a change of objects, as in `gate/checkout off: cart is slow`.
pub(super) fn is_change_of_objects(message: &str) -> bool {
    // A long message leaves no space for ids.
    if let Some((count, _)) = message.strip_prefix("and ").and_then(|rest| rest.split_once(" more")) {
        return count.parse::<u32>().is_ok();
    }
    let mut quoted = serde_json::Deserializer::from_str(message).into_iter::<String>();
    let (id, rest) = match quoted.next() {
        Some(Ok(id)) => (id, &message[quoted.byte_offset()..]),
        _ => message.split_once(' ').map(|(id, rest)| (id.to_owned(), rest)).unwrap_or_default(),
    };
    let is_type = |of_type| Format::ALL.iter().any(|format| format.types().contains(&of_type));
    let is_id = id == "rest" || Type::split(&id).is_some_and(|(of_type, _)| is_type(of_type));
    let verb = rest.split([',', ':', '(']).next().unwrap_or_default().trim();
    let is_rollback = verb.strip_prefix("as in ").is_some_and(|version| version.parse::<u64>().is_ok());
    is_id && (is_rollback || ["off", "on", "set", "deleted"].contains(&verb))
}

/// The changes of objects that the newest release descends from, newest first, and the release before them.
/// The walk skips what a revert took away, so a reverted `apply` does not count as the last one.
fn since_last_apply(history: &[Release]) -> (Vec<&Release>, Option<&Release>) {
    let (mut changes, mut base, mut place) = (Vec::new(), None, 0);
    while let Some(release) = history.get(place) {
        if release.rollback_of != 0 {
            place += 1 + history[place + 1..].partition_point(|older| older.version > release.rollback_of);
        } else if is_change_of_objects(&release.message) {
            // A switch in the middle of a rollout makes two releases, each from the one two before it.
            let is_twin = |other: &Release| {
                other.time_ms.abs_diff(release.time_ms) <= 1 && other.message == release.message
            };
            let has_twin = history[..place].last().into_iter().chain(history.get(place + 1)).any(is_twin);
            place += if has_twin { 2 } else { 1 };
            changes.push(release);
            base = history.get(place);
        } else if release.message.starts_with(RECONCILED) {
            break;
        } else {
            place += 1;
        }
    }
    (changes, base)
}

fn undone(changes: &[&Release], before: &Objects, now: &Objects, file: &Objects) -> Vec<ChangedByHand> {
    let ids: BTreeSet<_> =
        before.keys().chain(now.keys()).filter(|id| now.get(*id) != file.get(*id)).collect();
    let undone = ids.into_iter().filter_map(|id| {
        let naming = |verb: &str| {
            let text = format!("{} {verb}", quoted_id(id));
            changes.iter().find(|change| change.message.contains(&text))
        };
        let [before, now, file] = [before, now, file].map(|objects| objects.get(id));
        // An object that was switched on and off again equals its base.
        let undoes_switch = switch(id, now) != switch(id, file) && naming("off").is_some();
        (undoes_switch || loses_change(before, now, file)).then(|| ChangedByHand {
            id: id.clone(),
            change: naming("").map(|release| Authorship {
                version: release.version,
                author: release.author.clone(),
                message: release.message.clone(),
            }),
        })
    });
    undone.collect()
}

fn switch<'a>(id: &str, object: Option<&'a Value>) -> Option<&'a Value> {
    object?.get(Type::split(id)?.0.switch()?.member)
}

/// Compares field by field, so that a file which keeps a switch may change the rules beside it.
fn loses_change(before: Option<&Value>, now: Option<&Value>, file: Option<&Value>) -> bool {
    match (before, now, file) {
        (Some(Value::Object(before)), Some(Value::Object(now)), Some(Value::Object(file))) => before
            .keys()
            .chain(now.keys())
            // The leader adds this to each document while the flag is stopped.
            .filter(|key| *key != STOP_RECORD)
            .any(|key| loses_change(before.get(key), now.get(key), file.get(key))),
        _ => before != now && now != file,
    }
}

fn objects(format: Format, document: &[u8]) -> Objects {
    let Ok(Value::Object(mut rest)) = serde_json::from_slice(document) else { return Objects::new() };
    if format.types() == [Type::Entry] {
        return rest.into_iter().map(|(name, value)| (format!("entry/{name}"), value)).collect();
    }
    let mut objects = Objects::new();
    for of_type in format.types() {
        let id = |name: &str| format!("{}/{name}", of_type.as_str());
        match of_type.map().and_then(|map| rest.remove(map)) {
            Some(Value::Object(members)) => {
                objects.extend(members.into_iter().map(|(name, it)| (id(&name), it)))
            }
            Some(Value::Array(items)) => {
                let id_of = |item: &Value| match item.get(of_type.item_key()?.member)? {
                    Value::String(name) => Some(id(name)),
                    number => Some(id(&number.as_i64()?.to_string())),
                };
                objects.extend(items.into_iter().filter_map(|item| Some((id_of(&item)?, item))));
            }
            _ => {}
        }
    }
    // A changed condition gets another id, so it shows in the object that uses it.
    rest.remove("condition_map");
    objects.insert("rest".to_owned(), rest.into());
    objects
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const OFF: &str = "flag/a off: slow";

    /// Messages from version 1 on. A number is a rollback to that version.
    fn history(messages: &[&str]) -> Vec<Release> {
        let release = |(place, message): (usize, &&str)| Release {
            version: place as u64 + 1,
            message: (*message).to_owned(),
            rollback_of: message.parse().unwrap_or(0),
            ..Release::default()
        };
        messages.iter().enumerate().map(release).rev().collect()
    }

    #[test]
    fn by_hand_follows_lineage_to_last_apply() {
        for (messages, expected, expected_base) in [
            (&["", "rest api: set it", "config/shop: turn on checkout"][..], &[][..], None),
            (&["", OFF, "a whole publish", "flag/b set (why)"], &[4, 2], Some(1)),
            (&["", OFF, RECONCILED, ""], &[], None),
            (&["", OFF, RECONCILED, "2"], &[2], Some(1)),
            (&["", OFF, "1"], &[], None),
            (&["", "staged", OFF, OFF], &[4], Some(2)),
            (&["", "staged", OFF, OFF, "3"], &[3], Some(1)),
            (&["and 1 more: long"], &[1], None),
        ] {
            let history = history(messages);
            let (changes, base) = since_last_apply(&history);
            assert_eq!(
                changes.iter().map(|change| change.version).collect::<Vec<_>>(),
                expected,
                "{messages:?}"
            );
            assert_eq!(base.map(|base| base.version), expected_base, "{messages:?}");
        }
    }

    #[test]
    fn by_hand_names_only_what_file_undoes() {
        let on = r#"{"a": {"state": "ENABLED"}}"#;
        let off = r#"{"a": {"state": "DISABLED"}}"#;
        let edited = r#"{"a": {"defaultVariant": "x", "state": "DISABLED"}, "b": {}}"#;
        let listed = r#"[{"key": "a", "state": "DISABLED"}]"#;
        for (documents, expected) in [
            ([on, off, on], &["flag/a"][..]),
            ([on, off, edited], &[]),
            ([on, off, listed], &[]),
            ([off, off, on], &["flag/a"]),
            ([on, "{}", on], &["flag/a"]),
            ([off, edited, off], &["flag/a", "flag/b"]),
        ] {
            let [before, now, file] =
                documents.map(|flags| objects(Format::Flagd, format!(r#"{{"flags": {flags}}}"#).as_bytes()));
            let found = undone(&[&history(&[OFF])[0]], &before, &now, &file);
            assert_eq!(found.iter().map(|object| &*object.id).collect::<Vec<_>>(), expected, "{documents:?}");
        }
    }
}
