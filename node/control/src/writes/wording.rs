//! The pieces that refusals, warnings and the messages of releases share.

use meridian_flags::objects::REST;
use meridian_model::pin::{Cause, Pin, Pinned};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_model::{EnvironmentRef, Shown};
use meridian_proto::formats::quoted_id;

pub(super) fn and_more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" and {count} more") }
}

/// Who did what, and why. A text has no objects, so the id of its pin means nothing to an operator.
pub(crate) fn describe_pin(pin: &Pin) -> String {
    match &pin.pinned {
        Pinned::Object { fields, .. } if &*pin.id == REST && fields.iter().all(|it| it.path.is_empty()) => {
            Pin { id: "the document".into(), ..pin.clone() }.to_string()
        }
        Pinned::Ids { .. } => format!("{pin} ({})", pin.summary()),
        Pinned::Object { .. }
            if pin.cause == Cause::ByHand
                && let Some(names) = pin.field_names() =>
        {
            format!("{pin} ({names})")
        }
        Pinned::Object { .. } | Pinned::WholeList => pin.to_string(),
    }
}

/// An id as a word of a command to paste. A shell would split or run some ids, and long ones are cut.
pub(super) fn as_argument(id: &str) -> &str {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-@:".contains(&byte));
    if is_plain && Shown(id).to_string() == id { id } else { "ID" }
}

/// The command that stops a flag with this variant or JSON. It has a placeholder for a value that is unsafe to paste.
pub(super) fn stop_command(at: &EnvironmentRef, id: &str, value: Option<&str>) -> String {
    const MAX_VALUE_BYTES: usize = 200;
    let is_quotable = |c: char| (c == ' ' || c.is_ascii_graphic()) && !"'`".contains(c);
    let option = match value.filter(|value| (1..=MAX_VALUE_BYTES).contains(&value.len())) {
        Some(value) if value.starts_with('-') && value.parse::<f64>().is_ok() => format!("--value {value}"),
        Some(value) if value.starts_with('-') => "--value VALUE".to_owned(),
        Some(value) if as_argument(value) == value => format!("--value {value}"),
        Some(value) if value.chars().all(is_quotable) => format!("--value '{value}'"),
        Some(_) | None => "--value VALUE".to_owned(),
    };
    format!("`meridian flag stop {at} {} {option}`", as_argument(id))
}

/// Names the changes, switches first. It allows for a colon and a space within `most_bytes`.
pub(super) fn what_was_done<'a>(
    changes: impl Iterator<Item = (&'a str, &'a ObjectChange)>,
    most_bytes: usize,
) -> String {
    let mut changes: Vec<_> = changes.collect();
    changes.sort_by_key(|(_, change)| change.switch().is_none());
    let mut remaining_bytes = most_bytes - "and 10000 more: ".len();
    let parts = changes.iter().map_while(|(id, change)| {
        let id = quoted_id(id);
        let part = match (change.switch(), change) {
            (Some(true), _) => format!("{id} on"),
            (Some(false), _) => format!("{id} off"),
            (None, ObjectChange::AsInVersion(version)) => format!("{id} as in {version}"),
            (None, _) if change.intent() == Intent::Delete => format!("{id} deleted"),
            (None, ObjectChange::Resume) => format!("{id} resumed"),
            (None, _) => format!("{id} set"),
        };
        remaining_bytes = remaining_bytes.checked_sub(part.len() + ", ".len())?;
        Some(part)
    });
    let mut parts: Vec<_> = parts.collect();
    if parts.len() < changes.len() {
        parts.push(format!("and {} more", changes.len() - parts.len()));
    }
    parts.join(", ")
}
