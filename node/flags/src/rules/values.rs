//! Finds the variant for a value that a person has typed, and adds one if the flag has none.

use std::borrow::Cow;

use meridian_model::Shown;
use serde::Deserialize;

use super::{Refused, check};
use crate::formats::safe_value;
use crate::json::path::Quoted;
use crate::json::text::{Layout, canonical, quoted};
use crate::json::{Kind, Node};
use crate::objects::{Index, ObjectError};
use crate::rule_model::grammar::Grammar;
use crate::rule_model::{Flag, ValueType, Variant};
use crate::stops::Stop;

/// Begins the name of a variant that no person has named.
pub(super) const UNNAMED: &str = "value-";

/// A refusal names no more.
pub(super) const MAX_CHOICES: usize = 10;

/// A refusal quotes no longer value.
const MAX_QUOTED_BYTES: usize = 200;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Typed {
    /// The name of a variant, or a value. A text needs no quotes.
    text: String,
    /// The member of a JSON value to set. The others stay as most users have them.
    field: Option<String>,
}

impl Typed {
    /// `None` if it sets a field.
    pub(super) fn name(&self) -> Option<&str> {
        self.field.is_none().then_some(&self.text)
    }
}

pub(super) struct Values<'a> {
    index: &'a Index,
    /// The canonical JSON that the stored flag declares as safe.
    safe: Option<String>,
    /// The variants without a name of their own that the stored flag does not use. Their author may yet.
    spare: Vec<String>,
}

/// The `meridianSafeValue` that stands for a variant.
pub(super) fn as_safe_value(grammar: &Grammar, flag: &Flag, variant: &str) -> Option<String> {
    if grammar.abilities.names_variants {
        Some(quoted(variant))
    } else {
        flag.value(variant).map(str::to_owned)
    }
}

impl<'a> Values<'a> {
    pub(super) fn of(index: &'a Index, flag: &Flag) -> Self {
        let safe = index.get(&flag.id).and_then(|object| safe_value::declared(index, object));
        let spare = flag.variants.iter().filter(|it| !flag.uses(&it.name)).map(|it| it.name.clone());
        Self { index, safe, spare: spare.collect() }
    }

    pub(super) fn variant(&self, flag: &mut Flag, typed: &Typed) -> Result<String, Refused> {
        self.variant_from(flag, typed, None)
    }

    /// The other fields of a safe value stay as they are, and not as most users have them.
    pub(super) fn safe_variant(&self, flag: &mut Flag, typed: &Typed) -> Result<String, Refused> {
        self.variant_from(flag, typed, self.safe.as_deref())
    }

    fn variant_from(&self, flag: &mut Flag, typed: &Typed, base: Option<&str>) -> Result<String, Refused> {
        let Typed { text, field } = typed;
        if field.is_none() && flag.variants.iter().any(|variant| variant.name == *text) {
            return Ok(text.clone());
        }
        let names =
            flag.variants.iter().map(|variant| &variant.name).filter(|name| !name.starts_with(UNNAMED));
        let names: Vec<_> = names.take(MAX_CHOICES).map(|name| Shown(name).to_string()).collect();
        let is_new_text = !text.starts_with('"') && flag.variants.iter().all(|it| it.value != quoted(text));
        // A misspelt name would otherwise be served as a text.
        if flag.value_type == ValueType::Text && names.len() > 1 && is_new_text {
            let (text, names) = (Quoted(text), names.join(", "));
            let why = format!(
                "{text} is not one of the variants {names}: name one, or write a new text as '{text}'"
            );
            return Err(Refused::at("value", why));
        }
        let is_whole = flag.value_type != ValueType::Json || text.trim_start().starts_with('{');
        let json = if field.is_some() || !is_whole {
            with_member(flag, base, field.as_deref(), text)
        } else {
            // A stop reads its value in the same way.
            Stop::named(&[self.index], &flag.id.as_str().into(), text).map(|stop| stop.value.json).map_err(
                |error| {
                    match error {
 _ if flag.value_type == ValueType::Number => "write a number, and a whole one if all its values are, because applications then read an integer".to_owned(),
 ObjectError::Impossible { problem, .. } => problem,
 _ => "write on or off".to_owned(),
}
                },
            )
        };
        Ok(variant_with(flag, &json.map_err(|why| Refused::at("value", why))?))
    }

    /// The variant of the users that a launch has not reached: false, or the safe value of another type.
    pub(super) fn unlaunched(&self, flag: &mut Flag) -> Result<String, Refused> {
        Ok(variant_with(flag, self.unlaunched_json(flag)?))
    }

    /// Without a typed value, the only one beside [`Self::unlaunched`].
    pub(super) fn chosen_or_launched(
        &self,
        flag: &mut Flag,
        typed: Option<&Typed>,
    ) -> Result<String, Refused> {
        if let Some(typed) = typed {
            return self.variant(flag, typed);
        } else if flag.value_type == ValueType::Boolean {
            return Ok(variant_with(flag, "true"));
        }
        let unlaunched = self.unlaunched_json(flag).ok();
        let others = flag.variants.iter().filter(|it| Some(&*canonical(&it.value)) != unlaunched);
        match others.collect::<Vec<_>>()[..] {
            [only] if unlaunched.is_some() => Ok(only.name.clone()),
            _ => {
                Err(Refused::at("value", "it is unclear which value these users get: add --value".to_owned()))
            }
        }
    }

    /// Drops the unnamed variants that have lost their last use, so that changes of a value leave nothing behind.
    pub(super) fn drop_unused(&self, flag: &mut Flag) {
        let is_safe = |variant: &Variant| {
            let names = [quoted(&variant.name), canonical(&variant.value)];
            flag.safe_value.as_deref().is_some_and(|safe| names.contains(&canonical(safe)))
        };
        let is_needed = |it: &&Variant| {
            !it.name.starts_with(UNNAMED)
                || flag.uses(&it.name)
                || is_safe(it)
                || self.spare.contains(&it.name)
        };
        flag.variants = flag.variants.iter().filter(is_needed).cloned().collect();
    }

    fn unlaunched_json(&self, flag: &Flag) -> Result<&str, Refused> {
        if flag.value_type == ValueType::Boolean {
            return Ok("false");
        }
        let text = "it has no safe value for these users, so declare one first";
        self.safe.as_deref().ok_or_else(|| Refused::at("safe_value", text.to_owned()))
    }
}

pub(super) fn variant_with(flag: &mut Flag, json: &str) -> String {
    let wanted = canonical(json);
    if let Some(variant) = flag.variants.iter().find(|variant| canonical(&variant.value) == wanted) {
        return variant.name.clone();
    }
    let mut names = (1..).map(|number| format!("{UNNAMED}{number}"));
    let name = names.find(|name| flag.value(name).is_none()).unwrap_or_default();
    flag.variants.push(Variant { name: name.clone(), value: json.to_owned() });
    name
}

/// `base`, or else the JSON object that most users get, with another value in one member. An object with one member needs no `field`.
fn with_member(flag: &Flag, base: Option<&str>, field: Option<&str>, text: &str) -> Result<String, String> {
    let object = Node::of(base.or_else(|| flag.usual_value()).unwrap_or("{}"));
    if object.kind() != Kind::Object {
        return Err("its values have no fields: leave out --field".to_owned());
    }
    let members = object.members();
    let field = match (field, &members[..]) {
        (Some(field), _) => Cow::from(field),
        (None, [(only, _)]) => only.clone(),
        (None, _) => {
            return Err(format!(
                "its value is a JSON object: add --field with a name, such as {}",
                fields(object)
            ));
        }
    };
    let own_kind = check::not_json(text.as_bytes()).is_none().then(|| Node::of(text.trim()).kind());
    let stored = object.member(&field).filter(|stored| stored.kind() != Kind::Null);
    let json = match (stored.map(Node::kind), own_kind) {
        (None, Some(_)) => text.trim().to_owned(),
        (Some(stored), Some(own)) if stored == own => text.trim().to_owned(),
        (None | Some(Kind::String), _) => quoted(text),
        (Some(_), _) => {
            return Err(format!("{} has another type than the field {}", Quoted(text), Quoted(&field)));
        }
    };
    let changed = Layout::default().set(object, None, &[(field.clone(), Some(json))]);
    let mut values = flag.variants.iter().map(|variant| Node::of(&variant.value)).chain([object]);
    if values.any(|value| value.member(&field).is_some()) {
        return Ok(changed);
    }
    // Applications would keep reading the field that was meant.
    let choice = if members.is_empty() { String::new() } else { format!("name {}, or ", fields(object)) };
    let is_quotable =
        changed.len() <= MAX_QUOTED_BYTES && !changed.contains(|c: char| c == '\'' || c.is_control());
    let example = if is_quotable { format!(", as in '{changed}'") } else { String::new() };
    Err(format!(
        "none of its values has the field {}: {choice}add the field by giving the whole value without --field{example}",
        Quoted(&field)
    ))
}

fn fields(object: Node<'_>) -> String {
    let names = object.members().into_iter().take(MAX_CHOICES).map(|(name, _)| Shown(&name).to_string());
    names.collect::<Vec<_>>().join(" or ")
}
