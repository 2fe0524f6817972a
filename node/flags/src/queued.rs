//! Gives an edit the form in which it waits in the queue, so that it still means the same after other edits of its flag
//! (ADR 0062). All of this blocks.

use std::collections::BTreeSet;

use meridian_model::queue::{Edit, EditKind, ObjectChange};
use serde::Serialize;
use serde_json::{Value, json};

use crate::edits::{self, Rewording, refusal};
use crate::json::Node;
use crate::mitigation::gives_the_same;
use crate::objects::{Id, Index, ObjectError, differs_in_value};
use crate::rule_model::{Flag, Test};
use crate::rules::{self, Instruction};

/// The change without the number of any rule. Whole rules that only set a percentage become an instruction too, because a
/// merge takes all rules as one field. The documents are those before and after the change.
pub fn instruction(
    [old, new]: [&Index; 2],
    id: &Id,
    change: &ObjectChange,
) -> Result<ObjectChange, ObjectError> {
    let (ObjectChange::Edit(edit @ Edit { kind: EditKind::Adjust | EditKind::Rules, .. }), Some(flag)) =
        (change, rules::read(old, id))
    else {
        return Ok(change.clone());
    };
    let sent = adjustment_of(edit);
    let candidates = match &sent {
        Some(sent) => removals_of_users(&flag, sent),
        None => Vec::from_iter(rules::read(new, id).and_then(|new| change_of_share(&flag, &new))),
    };
    let has_same_result = |candidate: &Value| {
        after(old, id, &Edit { active: edit.active, ..edit_of(EditKind::Adjust, candidate) })
            .is_ok_and(|other| !differs_in_value(new, &other, id))
    };
    let Some(adjustment) = candidates.into_iter().find(has_same_result).or(sent) else {
        return Ok(change.clone());
    };
    let named = match Instruction::new(&flag, &adjustment) {
        Ok(Some(instruction)) => edit_of(EditKind::Instruction, &instruction),
        Ok(None) => edit_of(EditKind::Adjust, &adjustment),
        Err(_) if edit.kind == EditKind::Rules => edit.clone(),
        Err(refused) => return Err(refusal(id, refused)),
    };
    Ok(ObjectChange::Edit(Edit { active: edit.active, ..named }))
}

/// The end of an `--until`: the change that undoes this one, which switches a flag on or sets its value in `old`.
pub fn end(old: &Index, id: &Id, change: &ObjectChange) -> Result<ObjectChange, ObjectError> {
    let impossible = |problem: &str| ObjectError::Impossible { id: id.clone(), problem: problem.to_owned() };
    let misplaced =
        || impossible("only switching it on or setting its value can have an end: leave out --until");
    let edit = match change {
        ObjectChange::Switch(true) => return Ok(ObjectChange::Switch(false)),
        ObjectChange::Edit(edit @ Edit { active: None, .. }) => edit,
        _ => return Err(misplaced()),
    };
    let sent = adjustment_of(edit)
        .filter(|it| it["value"]["value"].is_object() && it["value"]["safe_value"].is_null());
    let sent = sent.ok_or_else(misplaced)?;
    let field = sent["value"]["value"]["field"].as_str();
    let during = after(old, id, edit)?;
    let restores = |flag: Flag| {
        let value = Node::of(flag.usual_value()?);
        let text = field.map_or(Some(value), |field| value.member(field))?.text();
        let end = edit_of(EditKind::Adjust, &json!({"value": {"value": {"text": text, "field": field}}}));
        gives_the_same(old, &after(&during, id, &end).ok()?, id).then_some(ObjectChange::Edit(end))
    };
    rules::read(old, id).and_then(restores).ok_or_else(|| {
        impossible("no single value could bring back what its users get now: schedule the end as a change of its own with --at")
    })
}

/// Whether a queued step would bring back a rule that a write removes. The documents are those before the write, after it, and
/// after the step.
pub fn revives_rule(documents: [&Index; 3], id: &Id) -> bool {
    let [before, without, after] = documents.map(|index| {
        let rules = rules::read(index, id).into_iter().flat_map(|flag| flag.rules);
        rules.filter(|rule| !rule.is_list).map(|rule| rule.users()).collect::<BTreeSet<_>>()
    });
    before.difference(&without).any(|removed| after.contains(removed))
}

fn after(old: &Index, id: &Id, edit: &Edit) -> Result<Index, ObjectError> {
    Ok(old.edited(edits::edit(old, &[Rewording::resolve(id, edit.clone(), &[old])?])?)?)
}

fn adjustment_of(edit: &Edit) -> Option<Value> {
    (edit.kind == EditKind::Adjust).then(|| serde_json::from_slice(&edit.json).ok()).flatten()
}

fn edit_of(kind: EditKind, content: &impl Serialize) -> Edit {
    Edit { kind, json: serde_json::to_vec(content).expect("its keys are texts").into(), active: None }
}

/// The removal of a list means the users who are on it now, because each `flag allow` changes its conditions.
fn removals_of_users(flag: &Flag, adjustment: &Value) -> Vec<Value> {
    let number = adjustment["remove_rule"]["number"].as_u64();
    let list = (1..).zip(&flag.rules).find(|(own, rule)| Some(*own) == number && rule.is_list);
    match list.and_then(|(_, list)| list.conditions.first()).map(|condition| &condition.test) {
        Some(Test::Attribute { values, .. }) => {
            vec![json!({"remove_allowed": {"users": values}}), json!({"remove_denied": {"users": values}})]
        }
        _ => Vec::new(),
    }
}

/// A guess at the edit of `flag ramp`, which sets the share of one rule or adds a last rule for everybody.
fn change_of_share(old: &Flag, new: &Flag) -> Option<Value> {
    if old.rules.len() == new.rules.len() {
        let mut rules = (1..).zip(old.rules.iter().zip(&new.rules));
        let (number, (_, rule)) = rules.find(|(_, (was, is))| was.share != is.share)?;
        return Some(json!({"set_share": {"number": number, "share": rule.share}}));
    }
    let last = new.rules.last()?;
    let value = json!({"text": new.value(&last.gives)?});
    Some(json!({"add_rule": {"conditions": [], "share": last.share, "value": value}}))
}
