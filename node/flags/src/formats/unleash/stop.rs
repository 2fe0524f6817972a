//! Stops a feature: it is off. A feature whose safe value is true is on, with one strategy for all users.

use crate::json::text::canonical;
use crate::json::{Members, Node, find};
use crate::objects::STOP_RECORD;
use crate::objects::stop::{Forcing, SafeValue, Stopping, Targets};
use crate::objects::switch::Position;
use crate::rule_model::grammar::{as_in, set};

const STRATEGIES: &str = "strategies";
const DEPENDENCIES: &str = "dependencies";

/// Canonical.
const FOR_ALL: &str = r#"[{"constraints":[],"name":"default","parameters":{}}]"#;

pub(super) static STOPPING: Stopping = Stopping {
    position: |feature, is_on| if is_on && !is_forced_on(feature) { Position::On } else { Position::Stopped },
    gives,
    safe_value: |_, _| Some(SafeValue::unnamed("false")),
    named_value: |_, word| SafeValue::of_switch(word),
    other_value: |_, _| None,
    needs_record: true,
    force,
    unwrap: |feature| feature.text().to_owned(),
    rules_member: None,
    stub: |feature, _| set(r#"{"enabled":false,"strategies":[]}"#, as_in(feature, &["name", "type"])),
    targets: Targets::One("project"),
    has_exceptions: |_, _| false,
    is_inverted: |feature| feature.member("type").and_then(Node::string).as_deref() == Some("kill-switch"),
    experiments: None,
};

fn is_forced_on(feature: &Members<'_>) -> bool {
    find(feature, STOP_RECORD).is_some()
        && find(feature, STRATEGIES).is_some_and(|strategies| canonical(strategies.text()) == FOR_ALL)
        && !has_dependencies(feature)
}

fn has_dependencies(feature: &Members<'_>) -> bool {
    find(feature, DEPENDENCIES).is_some_and(|parents| !parents.items().is_empty())
}

fn gives(feature: Node<'_>) -> Option<SafeValue> {
    let members = feature.members();
    let state = find(&members, "enabled")?;
    (state.is_false() || is_forced_on(&members)).then(|| SafeValue::unnamed(state.text()))
}

fn force(forcing: &mut Forcing<'_>, value: &SafeValue) -> Option<()> {
    let is_on = value.json == "true";
    forcing.switch(is_on);
    if is_on {
        forcing.needs_record = true;
        forcing.replace(STRATEGIES, FOR_ALL);
        if has_dependencies(&forcing.object().members()) {
            forcing.replace(DEPENDENCIES, "[]");
        }
    }
    Some(())
}
