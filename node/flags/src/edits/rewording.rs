//! Changes what an object says and leaves its switch alone, so that an edit never undoes a colleague's kill switch.

use bytes::Bytes;
use meridian_model::Shown;
use meridian_model::queue::{Edit, EditKind};
use serde_json::{Map, Value};

use super::{Change, edit};
use crate::findings::{Finding, rule};
use crate::json::Node;
use crate::json::text::Layout;
use crate::objects::switch::Position;
use crate::objects::{Id, Index, ObjectError, Type};
use crate::rule_model::{Flag, Kind};
use crate::rules::{self, Adjustment, Instruction, Problem, Refused};
use crate::stops;

#[derive(Clone, Debug)]
pub struct Rewording {
    pub content: Content,
    /// Sets the switch too. `false` stops the flag.
    pub active: Option<bool>,
}

#[derive(Clone, Debug)]
pub enum Content {
    Rules(Box<Flag>),
    Text(Bytes),
}

impl Rewording {
    /// The change that an edit of `name` stands for, with its id. The newest of the `documents` is the first.
    pub fn resolve(name: &str, edit: Edit, documents: &[&Index]) -> Result<(Id, Change), ObjectError> {
        let malformed = |error: serde_json::Error| ObjectError::Impossible {
            id: name.into(),
            problem: format!("its rules are malformed: {}", Shown(&error.to_string())),
        };
        let change = |content| Change::Reword(Self { content, active: edit.active });
        let change = match edit.kind {
            EditKind::Text => change(Content::Text(edit.json.clone())),
            EditKind::Rules => change(Content::Rules(serde_json::from_slice(&edit.json).map_err(malformed)?)),
            EditKind::Create => {
                let Flag { name: new, kind, value_type, .. } =
                    serde_json::from_slice(&edit.json).map_err(malformed)?;
                let blank =
                    rules::blank(documents[0], &new, kind, value_type).map_err(|it| refusal(name, it))?;
                let flag = overlay(&blank, &edit.json).map_err(malformed)?;
                let flag = rules::as_new(documents[0], flag).map_err(|it| refusal(name, it))?;
                return Ok((blank.id.as_str().into(), change(Content::Rules(Box::new(flag)))));
            }
            EditKind::Adjust => {
                let adjustment: Adjustment = serde_json::from_slice(&edit.json).map_err(malformed)?;
                let id = rules::find(documents[0], name)?;
                let flag = adjustment.apply(documents[0], &id).map_err(|it| refusal(&id, it))?;
                return Ok((id, change(Content::Rules(Box::new(flag)))));
            }
            EditKind::Instruction => {
                let instruction: Instruction = serde_json::from_slice(&edit.json).map_err(malformed)?;
                let id = rules::find(documents[0], name)?;
                let flag = instruction.apply(documents[0], &id).map_err(|it| refusal(&id, it))?;
                return Ok((id, change(Content::Rules(Box::new(flag)))));
            }
        };
        Ok((change.resolve(name, documents)?, change))
    }

    /// The whole object. `with_segments` is the document with the segments that the same request adds.
    pub(super) fn json(
        &self,
        index: &Index,
        with_segments: Option<&Index>,
        id: &Id,
    ) -> Result<Bytes, ObjectError> {
        let flag = match &self.content {
            Content::Text(json) => return Ok(json.clone()),
            Content::Rules(flag) => Flag { id: id.to_string(), ..Flag::clone(flag) },
        };
        // Not random, so that `flag try`, a dry run, the write and its retry all put the same users into a new rule.
        let seed = format!("{id} {}", index.get(id).map(|old| old.digest.to_hex()).unwrap_or_default());
        let is_new_segment = index.get(id).is_none() && flag.kind == Kind::Segment;
        let index = if is_new_segment { index } else { with_segments.unwrap_or(index) };
        rules::write(index, &flag, &seed).map_err(|refused| refusal(id, refused))
    }

    /// Gives the `new` text the switch that the operator has asked for, or else that of the `old` text.
    pub(super) fn with_switch(
        &self,
        (id, of_type): (&Id, Type),
        old: Option<&str>,
        new: String,
        layout: Layout<'_>,
    ) -> Result<String, ObjectError> {
        let object = Node::of(&new);
        Ok(match (self.active, old) {
            (Some(_), _) if stops::position(of_type, object).is_none() => {
                return Err(ObjectError::NoSwitch(id.clone()));
            }
            (Some(true), _) => stops::enabled(of_type, object, layout),
            (Some(false), _) => stops::stop_or_switch_off(of_type, object, layout),
            // The writers of rules keep the switch, and only a JSON object has space for it.
            (None, Some(old)) if matches!(self.content, Content::Text(_)) && new.starts_with('{') => {
                stops::as_in(of_type, Node::of(old), object, layout)
            }
            (None, _) => new,
        })
    }

    /// Tells the operator that the switch in a text has not counted.
    pub(crate) fn warning(&self, new: &Index, id: &Id) -> Option<Finding> {
        let (Content::Text(json), None) = (&self.content, self.active) else { return None };
        let object = new.get(id)?;
        let given = stops::position(object.of_type, Node::checked(json))? == Position::On;
        let kept = if object.enabled.filter(|kept| *kept != given)? { "on" } else { "off" };
        let text = format!("{} stays {kept}, because an edit leaves the switch alone", Shown(id));
        Some(Finding::warning(rule::OBJECTS_SWITCH_KEPT, text))
    }
}

/// The document with the new segments among `changes`, if the rules of another change may name them.
pub(super) fn with_new_segments(
    index: &Index,
    changes: &[(Id, Change)],
) -> Result<Option<Index>, ObjectError> {
    let kind = |change: &Change| match change {
        Change::Reword(Rewording { content: Content::Rules(flag), .. }) => Some(flag.kind),
        _ => None,
    };
    let (new, others): (Vec<_>, Vec<_>) =
        changes.iter().partition(|(id, change)| index.get(id).is_none() && kind(change) != Some(Kind::Flag));
    if new.is_empty() || others.iter().all(|(_, change)| kind(change).is_none()) {
        return Ok(None);
    }
    Ok(Some(index.edited(edit(index, &new.into_iter().cloned().collect::<Vec<_>>())?)?))
}

/// A new flag with the members that the operator has given.
fn overlay(blank: &Flag, given: &[u8]) -> serde_json::Result<Flag> {
    let mut flag: Map<String, Value> = serde_json::from_value(serde_json::to_value(blank)?)?;
    flag.extend(serde_json::from_slice::<Map<String, Value>>(given)?);
    serde_json::from_value(flag.into())
}

pub(crate) fn refusal(id: &str, refused: Refused) -> ObjectError {
    let finding =
        |Problem { path, message }| Finding::error(rule::OBJECTS_RULES, message).at(format!("{id}#{path}"));
    ObjectError::Invalid(refused.problems.into_iter().map(finding).collect())
}
