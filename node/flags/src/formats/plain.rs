//! Plain JSON. Each top-level member is an object. Its switch is `enabled` in it, or its own `true` or `false`.

use meridian_model::document::Format;

use super::Findings;
use super::dialect::Dialect;
use super::slips::resembles;
use crate::findings::rule;
use crate::json::path::{Path, Quoted};
use crate::json::{Kind, Members, Node};
use crate::objects::scan::{Extras, Scan};
use crate::objects::stop::{Forcing, SafeValue, Stopping, Targets};
use crate::objects::structure::Structure;
use crate::objects::switch::{self, Position};
use crate::objects::{TooManyObjects, Type};

pub(super) static DIALECT: Dialect = Dialect {
    structure: Structure {
        format: Format::Json,
        scan,
        volatile: |_| &[],
        order: None,
        conditions: None,
        stop: &STOPPING,
        target_hint: "plain JSON has no targets",
        // `rest` stays out too, because that may be the whole document.
        payload: |_, _| "{}".to_owned(),
    },
    title: "plain JSON",
    empty: "{}",
    envelope_bytes: 0,
    check: check_switches,
    expands: false,
    can_check_apart: |_, _| true,
    top_level: None,
    leftovers: |_, _| Vec::new(),
    effect: |index, entry, is_on| match Node::of(index.source(entry)).kind() {
        Kind::Bool => format!("applications read {is_on}"),
        _ => format!("applications read \"{SWITCH}\": {is_on}"),
    },
    fails_while_off: |_, _| false,
    reports_missing_names: false,
    typed_values: Some(&[]),
    values: super::dialect::Placed::only,
    may_name_targets: |_| false,
    rules: None,
};

const SWITCH: &str = "enabled";

static STOPPING: Stopping = Stopping {
    position: |_, is_on| if is_on { Position::On } else { Position::Stopped },
    gives: |entry| switch::get(Type::Entry, entry).map(|is_on| SafeValue::unnamed(&is_on.to_string())),
    safe_value: |_, _| Some(SafeValue::unnamed("false")),
    named_value: |_, word| SafeValue::of_switch(word),
    other_value: |_, _| None,
    needs_record: false,
    force,
    unwrap: |entry| entry.text().to_owned(),
    rules_member: None,
    stub: |entry, _| if entry.kind() == Kind::Bool { "false" } else { r#"{"enabled":false}"# }.to_owned(),
    targets: Targets::None,
    has_exceptions: |_, _| false,
    is_inverted: |_| false,
    experiments: None,
};

fn force(forcing: &mut Forcing<'_>, value: &SafeValue) -> Option<()> {
    matches!(forcing.object().kind(), Kind::Bool | Kind::Object).then(|| forcing.switch(value.json == "true"))
}

fn scan<'a>(scan: &mut Scan<'a>, parts: &Members<'a>) -> Result<(), TooManyObjects> {
    for (name, entry) in parts {
        if !scan.reuse(&Type::Entry.id(name), *entry, None) {
            scan.add(Type::Entry, name, *entry, &entry.members(), Extras::default())?;
        }
    }
    Ok(())
}

/// Warns about an entry of plain JSON that only seems to be switched. Most languages take `"false"` for true.
fn check_switches(root: Node<'_>, findings: &mut Findings) {
    // Spares most documents a second reading.
    if !root.text().contains("\"enabled\"") {
        return;
    }
    for (name, entry) in findings.until_cancelled(root.members()) {
        let (path, members) = (Path::Root.key(&name), entry.members());
        let Some((_, switch)) = members.iter().find(|(key, _)| key == SWITCH) else { continue };
        let is_state =
            |text: &str| ["true", "false", "on", "off"].iter().any(|it| text.eq_ignore_ascii_case(it));
        if let Some(text) = switch.string().filter(|text| is_state(text)) {
            let text =
                format_args!("{} is a string, so it is not a switch: write true or false", Quoted(&text));
            findings.warning(rule::JSON_NOT_A_SWITCH, &path.key(SWITCH), text);
        }
        for (key, value) in members.iter().filter(|(key, _)| key != SWITCH) {
            if value.kind() == Kind::Bool && resembles(key, SWITCH) {
                let text = format_args!("{} is not the switch: set \"{SWITCH}\"", Quoted(key));
                findings.warning(rule::JSON_NOT_A_SWITCH, &path.key(key), text);
            }
        }
    }
}
