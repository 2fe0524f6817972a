//! Stops a gate, a config, a layer or a bandit: it is disabled, and its `defaultValue` is the stop's value.
//!
//! A disabled spec keeps its holdouts and overrides (ADR 0006). Nodes serve one with a stop's record without them.

use crate::formats::safe_value;
use crate::json::{Kind, Members, Node, find};
use crate::objects::stop::{Experiments, Forcing, SafeValue, Stopping, Targets};
use crate::objects::switch::Position;
use crate::objects::{Connection, Index, Object, STOP_RECORD, Type};
use crate::rule_model::grammar::set;

const DEFAULT: &str = "defaultValue";
const ACTIVE: &str = "isActive";

pub(super) static STOPPING: Stopping = Stopping {
    position,
    gives: |spec| spec.member("enabled").filter(|it| it.is_false()).and(default_value(spec)),
    safe_value: |of_type, spec| match of_type {
        Type::Gate => Some(SafeValue::unnamed("false")),
        _ => default_value(spec),
    },
    named_value,
    other_value: |_, _| None,
    needs_record: true,
    force,
    unwrap: |spec| spec.text().to_owned(),
    rules_member: None,
    stub,
    targets: Targets::Several("targetAppIDs"),
    has_exceptions: |index, spec| {
        has_holdout(index, spec)
            || index.references_from(&spec.id).iter().any(|found| found.connection == Connection::ReplacedBy)
    },
    is_inverted: |_| false,
    experiments: Some(Experiments {
        of_type: Type::Config,
        activity_member: ACTIVE,
        is_abandoned,
        switch_off: r#"{"enabled":false,"isActive":false}"#,
    }),
};

/// Statsig keeps an ended experiment enabled. Its last rule is then `abandoned`, `prestart` after a reset, or `launchedGroup`.
fn is_abandoned(spec: Node<'_>) -> bool {
    let is_launch =
        |rule: &Node<'_>| rule.member("id").and_then(Node::string).as_deref() == Some("launchedGroup");
    spec.member(ACTIVE).is_some_and(Node::is_false)
        && !spec.member("rules").map_or_else(Vec::new, Node::items).iter().any(is_launch)
}

pub(super) fn has_holdout(index: &Index, spec: &Object) -> bool {
    index.references_from(&spec.id).iter().any(|reference| {
        reference.connection == Connection::Passes
            && index.get(&reference.to).is_some_and(|gate| &*gate.kind == "holdout")
    })
}

/// Statsig sends a launched gate as disabled, with the default `true`.
fn position(spec: &Members<'_>, is_on: bool) -> Position {
    let is_launched = || find(spec, DEFAULT).is_some_and(|default| default.text() == "true");
    if is_on {
        Position::On
    } else if is_launched() && find(spec, STOP_RECORD).is_none() {
        Position::Off
    } else {
        Position::Stopped
    }
}

fn default_value(spec: Node<'_>) -> Option<SafeValue> {
    spec.member(DEFAULT).map(|default| SafeValue::unnamed(default.text()))
}

fn named_value(spec: Node<'_>, word: &str) -> Result<SafeValue, String> {
    if spec.member(DEFAULT).is_some_and(|default| default.kind() == Kind::Bool) {
        return SafeValue::of_switch(word);
    }
    let object = safe_value::parse(word).filter(|value| value.json.starts_with('{'));
    object.ok_or_else(|| r#"a JSON object, such as {"limit": 0}"#.to_owned())
}

fn force(forcing: &mut Forcing<'_>, value: &SafeValue) -> Option<()> {
    forcing.object().member(DEFAULT)?;
    forcing.switch(false);
    forcing.replace(DEFAULT, &value.json);
    forcing.needs_record |= value.json == "true";
    Some(())
}

fn stub(spec: Node<'_>, value: &SafeValue) -> String {
    let emptied = ["rules", "groups"].into_iter().filter(|key| spec.member(key).is_some());
    let removed = ["checksum", "config", "fieldsUsed", "targetingGateName", STOP_RECORD];
    let members = emptied.map(|key| (key, Some("[]".to_owned()))).chain(removed.map(|key| (key, None)));
    set(
        spec.text(),
        members.chain([("enabled", Some("false".to_owned())), (DEFAULT, Some(value.json.clone()))]),
    )
}
