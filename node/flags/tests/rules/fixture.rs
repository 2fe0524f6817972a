//! Documents, and changes of them that pass the whole check.

use bytes::Bytes;
use meridian_flags::edits::{self, Change, Rewording};
use meridian_flags::findings::Finding;
use meridian_flags::formats::change::Accepted;
use meridian_flags::formats::{self, Options};
use meridian_flags::objects::{Id, Index};
use meridian_flags::rule_model::{Flag, Kind, Rule, ValueType};
use meridian_flags::rules;
use meridian_model::Format;
use meridian_model::queue::{Edit, EditKind};
use serde_json::{Value, json};

pub const FORMATS: [Format; 3] = [Format::Flagd, Format::Statsig, Format::Unleash];

pub fn index(format: Format, document: &Value) -> Index {
    formats::index(format, serde_json::to_vec_pretty(document).unwrap().into()).unwrap()
}

pub fn change(old: &Index, changes: &[(Id, Change)]) -> (Index, Vec<Finding>) {
    let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled: &|| false };
    edits::check(old, changes, edits::edit(old, changes).unwrap(), options).unwrap()
}

pub fn put(old: &Index, id: &str, json: impl Into<Bytes>) -> (Index, Vec<Finding>) {
    change(old, &[(id.into(), Change::Put(json.into()))])
}

/// Sends the flag through its JSON, as the console does.
pub fn write(old: &Index, flag: &Flag) -> Index {
    let sent = serde_json::from_str(&serde_json::to_string(flag).unwrap()).unwrap();
    let seed = format!("seed {}", old.document().len());
    put(old, &flag.id, rules::write(old, &sent, &seed).unwrap()).0
}

pub fn edit(old: &Index, id: &str, change: impl FnOnce(&mut Flag)) -> Index {
    let mut flag = rules::read(old, id).unwrap();
    change(&mut flag);
    write(old, &flag)
}

/// Adds an object that is on or off, and returns its id too.
pub fn create(old: &Index, name: &str, kind: Kind, rules: Value) -> (Index, String) {
    let flag = Flag { rules: rules_of(rules), ..rules::blank(old, name, kind, ValueType::Boolean).unwrap() };
    (write(old, &flag), flag.id)
}

pub fn send(old: &Index, kind: EditKind, name: &str, json: &Value) -> Result<Index, String> {
    let edit = Edit { kind, json: json.to_string().into(), active: None };
    let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled: &|| false };
    let made = Rewording::resolve(name, edit, &[old]).and_then(|change| {
        let changes = [change];
        edits::check(old, &changes, edits::edit(old, &changes)?, options)
    });
    made.map(|(new, _)| new).map_err(|error| format!("{error:?}"))
}

pub fn adjust(old: &Index, adjustment: Value) -> Index {
    send(old, EditKind::Adjust, "f", &adjustment).unwrap()
}

/// A document whose only object is named `f`.
pub fn create_f(format: Format, mut flag: Value) -> Result<Index, String> {
    flag["name"] = "f".into();
    send(&formats::empty_index(format), EditKind::Create, "f", &flag)
}

pub fn said(index: &Index) -> String {
    summary(index, &rules::find(index, "f").unwrap()).replace(" (in exactly this case)", "")
}

pub fn rules_of(json: Value) -> Vec<Rule> {
    serde_json::from_value(json).unwrap()
}

pub fn attribute(name: &str, operator: &str, values: &[&str]) -> Value {
    json!({"kind": "attribute", "attribute": name, "operator": operator, "values": values})
}

pub fn country(code: &str) -> Value {
    attribute("country", "is_one_of", &[code])
}

pub fn segment(id: &str) -> Value {
    json!({"kind": "segment", "segment": id})
}

pub fn staff(old: &Index) -> (Index, String) {
    let rules = json!([{"conditions": [attribute("email", "ends_with", &["@shop.example"])]}]);
    create(old, "staff", Kind::Segment, rules)
}

pub fn summary(index: &Index, id: &str) -> String {
    let summary = rules::read(index, id).unwrap().summary;
    assert_eq!(rules::brief(index, id).unwrap().summary, summary);
    summary
}

pub fn object(index: &Index, id: &str) -> Value {
    serde_json::from_str(&index.text(index.get(id).unwrap())).unwrap()
}

/// A flag set with `flag/f`, which is on or off unless `members` say otherwise.
pub fn flagd(members: Value) -> Index {
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off"});
    index(Format::Flagd, &json!({"flags": {"f": with(flag, members)}}))
}

/// A list with `feature/f` and `feature/parent`.
pub fn unleash(members: Value) -> Index {
    let feature = |name| json!({"name": name, "enabled": true, "strategies": []});
    index(
        Format::Unleash,
        &json!({"version": 2, "features": [with(feature("f"), members), feature("parent")]}),
    )
}

pub fn gate(members: Value) -> Value {
    let gate = json!({"type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true,
        "defaultValue": false, "idType": "userID", "rules": []});
    with(gate, members)
}

pub fn gate_rule(id: &str, condition: Value, members: Value) -> Value {
    let rule = json!({"name": id, "id": id, "salt": id, "passPercentage": 100, "returnValue": true,
        "idType": "userID", "conditions": [with(json!({"idType": "userID"}), condition)]});
    with(rule, members)
}

/// A project with `gate/f` and `gate/holdout`.
pub fn statsig(members: Value) -> Index {
    let holdout = gate(json!({"entity": "holdout"})).to_string();
    let (project, _) = put(&formats::empty_index(Format::Statsig), "gate/holdout", holdout);
    put(&project, "gate/f", gate(members).to_string()).0
}

fn with(mut object: Value, members: Value) -> Value {
    object.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    object
}
