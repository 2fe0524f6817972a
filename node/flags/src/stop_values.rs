//! Chooses the value of a stop. It never guesses, because a flag's default may be the very value that causes the incident.

use std::fmt;

use meridian_model::pin::Numbered;

pub use crate::formats::safe_value::declared;
use crate::json::Node;
use crate::mitigation::{is_group_of_users, may_launch_another};
use crate::objects::{Id, Index, Object, ObjectError, SAFE_VALUE, SafeValue, why_no_flag};
use crate::pins::held;
use crate::stops::{Stop, is_inverted};

/// Why a flag cannot be stopped without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    NotBoolean,
    /// It stops something by being on.
    Inverted,
    OpensAnother,
}

pub enum Choice {
    /// The flag's safe value, or that of its present stop.
    Known(Stop),
    /// Another value, which could be a launch.
    Named(Stop),
    Unknown(Doubt),
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self {
            Self::NotBoolean => "it is not a boolean",
            Self::Inverted => "it stops something by being on",
            Self::OpensAnother => "false could turn another flag on",
        };
        write!(f, "{cause}, and it declares no {SAFE_VALUE}")
    }
}

/// `None` if the flag declares a safe value or is an ordinary boolean, and for an object without a switch.
pub fn doubt(index: &Index, id: &Id) -> Option<Doubt> {
    match Stop::new(index, id, None).ok()? {
        Some(stop) if stop.is_declared => None,
        Some(stop) if stop.value.json == "false" => {
            if is_inverted(index, id) {
                Some(Doubt::Inverted)
            } else {
                may_launch_another(index, id, "false").then_some(Doubt::OpensAnother)
            }
        }
        Some(_) | None => Some(Doubt::NotBoolean),
    }
}

/// What users get whom no rule matches.
pub fn default_value(index: &Index, id: &Id) -> Option<SafeValue> {
    let flag = Node::of(index.source(index.get(id)?));
    let variant = flag.member("defaultVariant").and_then(|variant| variant.string());
    Some(Stop::new(index, id, variant.as_deref()).ok()??.value)
}

/// Whether a list marks the object. A segment is not worth a mark, because an operator stops the flags that use it.
pub fn needs_value(index: &Index, object: &Object) -> bool {
    !is_group_of_users(object) && !object.is_stopped && doubt(index, &object.id).is_some()
}

/// The stop of a flag that one of the `documents` has. The first that has the flag decides its safe value, so during a
/// rollout the settled document comes first. Otherwise a stop could launch what is only in its first stage.
pub fn choose(
    id: &Id,
    named: Option<&str>,
    documents: &[&Index],
    pins: &[Numbered],
) -> Result<Choice, ObjectError> {
    let (own, others): (Vec<&Index>, Vec<&Index>) = documents.iter().partition(|it| it.get(id).is_some());
    if let Some(error) = others.iter().find_map(|document| why_no_flag(document, id)) {
        return Err(error);
    }
    let first = *own.first().ok_or_else(|| ObjectError::Unknown(id.to_string()))?;
    // A rollout may change the format, and with it the flag's id.
    let versions: Vec<_> = documents.iter().filter_map(|it| Some((*it, it.counterpart(id)?))).collect();
    let (tested, tested_id) = versions.first().ok_or_else(|| ObjectError::NoSwitch(id.clone()))?;

    let mut stops = pins.iter().filter(|(_, pin)| pin.id == *tested_id);
    let present = stops.find_map(|(_, pin)| held(tested, pin)).map(|stop| Stop::clone(&stop));
    let safe = match Stop::new(tested, tested_id, None)? {
        Some(stop) if stop.is_declared => Ok(stop),
        stop => match versions.iter().find_map(|(document, id)| doubt(document, id)) {
            Some(doubt) => Err(doubt),
            None => stop.ok_or(Doubt::NotBoolean),
        },
    };
    if let Some(word) = named {
        let stop = Stop::named(&own, id, word)?;
        let is_known = present.iter().chain(&safe).any(|known| known.value.json == stop.value.json);
        return Ok(if is_known { Choice::Known(stop) } else { Choice::Named(stop) });
    }
    // An operator who repeats a stop to be sure must not change the value that a colleague has named.
    Ok(match present.map_or(safe, Ok) {
        Ok(stop) if tested_id == id => Choice::Known(stop),
        Ok(stop) => Choice::Known(Stop::named(&[first], id, &stop.value.json)?),
        Err(doubt) => Choice::Unknown(doubt),
    })
}
