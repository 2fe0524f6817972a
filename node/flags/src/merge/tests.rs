#![allow(clippy::unwrap_used)]

use meridian_model::Format;
use serde_json::{Value, json};

use super::*;

#[derive(Debug)]
enum Expected {
    Sent,
    /// The base with both patches.
    Both,
    Conflict(&'static [&'static str]),
}

fn patched(flag: &Value, patch: &Value) -> Value {
    let Value::Object(members) = patch else { return patch.clone() };
    let mut flag = flag.as_object().cloned().unwrap_or_default();
    for (key, patch) in members {
        let value = patched(flag.get(key).unwrap_or(&Value::Null), patch);
        if value.is_null() {
            flag.remove(key)
        } else {
            flag.insert(key.clone(), value)
        };
    }
    flag.into()
}

fn document(format: Format, id: &Id, flag: &Value) -> Index {
    let empty = formats::empty_index(format);
    let put = Change::Put(flag.to_string().into());
    empty.edited(edits::edit(&empty, &[(id.clone(), put)]).unwrap()).unwrap()
}

/// Each case has the colleague's patch and the author's.
#[track_caller]
fn check(format: Format, id: &str, base: &Value, cases: &[(Value, Value, Expected)]) {
    let id: Id = id.into();
    for (theirs, mine, expected) in cases {
        let [then, current, sent] =
            [base.clone(), patched(base, theirs), patched(base, mine)].map(|it| document(format, &id, &it));
        let merged = merge(&id, &Base::between(&then, &current, &id), &current, &sent);
        let case = format!("{theirs} and {mine}");
        match (merged, expected) {
            (Merged::Sent, Expected::Sent) => {}
            (Merged::Text(text), Expected::Both) => {
                let both = patched(&patched(base, mine), theirs);
                assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), both, "{case}");
            }
            (Merged::Conflict(fields), Expected::Conflict(expected)) => {
                assert_eq!(fields.iter().map(|path| path.join(".")).collect::<Vec<_>>(), *expected, "{case}");
            }
            (merged, expected) => panic!("{case}: {merged:?}, and not {expected:?}"),
        }
    }
}

#[test]
fn plain_json_merges_by_field_and_a_list_is_one_field() {
    use Expected::{Both, Conflict, Sent};
    let base = json!({"enabled": true, "hosts": ["a"], "limits": {"daily": 1, "total": 2}, "price": 10});
    check(
        Format::Json,
        "entry/shop",
        &base,
        &[
            (json!({"price": 12}), json!({}), Both),
            (json!({"price": 12}), json!({"price": 12, "hosts": []}), Sent),
            (json!({"price": 12}), json!({"price": 11}), Conflict(&["price"])),
            (json!({"limits": {"daily": 5}}), json!({"limits": {"total": 6}}), Both),
            (json!({"limits": {"hourly": 5}}), json!({"limits": null}), Conflict(&["limits.hourly"])),
            (json!({"hosts": ["a", "b"]}), json!({"hosts": ["c", "a"]}), Conflict(&["hosts"])),
            (json!({"price": null}), json!({"hosts": []}), Both),
            (json!({"enabled": false}), json!({"price": 11}), Both),
            (json!({"price": 12}), json!({"enabled": false}), Both),
            (json!({"price": 12}), Value::Null, Conflict(&[])),
            (Value::Null, json!({"price": 11}), Conflict(&[])),
            (Value::Null, json!({}), Both),
            (Value::Null, Value::Null, Sent),
        ],
    );
}

fn for_countries(countries: &[&str]) -> Value {
    json!({"targeting": {"if": [{"in": [{"var": "country"}, countries]}, "large"]}})
}

fn flagd_setting() -> Value {
    let flag = json!({"state": "ENABLED", "variants": {"usual": 3, "large": 9}, "defaultVariant": "usual"});
    patched(&flag, &for_countries(&["DE"]))
}

#[test]
fn change_that_an_edit_could_hide_is_a_conflict_unless_users_get_the_same() {
    use Expected::{Both, Conflict, Sent};
    let five = || json!({"variants": {"value-1": 5}, "defaultVariant": "value-1"});
    let split = json!({"targeting": {"if": null, "fractional": [["usual", 50], ["large", 50]]}});
    let owner = |name: &str| json!({"metadata": {"owner": name}});
    check(
        Format::Flagd,
        "flag/retries",
        &flagd_setting(),
        &[
            (five(), json!({}), Both),
            (five(), owner("ann"), Both),
            (five(), json!({"variants": {"usual": 5}}), Sent),
            (five(), json!({"variants": {"usual": 7}}), Conflict(&["defaultVariant", "variants"])),
            (five(), json!({"variants": {"unused": 7}}), Both),
            (five(), json!({"state": "DISABLED"}), Both),
            (json!({"variants": {"large": 8}}), json!({"variants": {"usual": 4}}), Both),
            (json!({"variants": {"unused": 8}}), for_countries(&["FR"]), Both),
            (for_countries(&["DE", "AT"]), for_countries(&["FR"]), Conflict(&["targeting"])),
            (split.clone(), for_countries(&["FR"]), Conflict(&["targeting"])),
            (for_countries(&["FR"]), split.clone(), Conflict(&["targeting"])),
            (split, owner("ann"), Both),
            (owner("bob"), owner("ann"), Conflict(&["metadata"])),
        ],
    );
}

#[test]
fn switch_off_conflicts_with_no_change_of_rules() {
    let rule = |country: &str| json!({"if": [{"==": [{"var": "country"}, country]}, "on"]});
    let flag = |targeting: Value| {
        let variants = json!({"on": true, "off": false});
        json!({"state": "ENABLED", "variants": variants, "defaultVariant": "off", "targeting": targeting})
    };
    let id: Id = "flag/wallet".into();
    let on = |country| document(Format::Flagd, &id, &flag(rule(country)));
    let off = |country| {
        let on = on(country);
        on.edited(edits::edit(&on, &[(id.clone(), Change::Disable)]).unwrap()).unwrap()
    };
    for (then, current, sent) in
        [(on("DE"), off("DE"), on("FR")), (on("DE"), on("FR"), off("DE")), (off("DE"), off("FR"), off("DE"))]
    {
        let Merged::Text(text) = merge(&id, &Base::between(&then, &current, &id), &current, &sent) else {
            panic!("no merge")
        };
        let merged = document(Format::Flagd, &id, &serde_json::from_str(&text).unwrap());
        assert_eq!(ObjectValue::of(&merged, &id), ObjectValue::of(&off("FR"), &id));
    }
}

#[test]
fn rules_of_statsig_and_unleash_are_one_field() {
    use Expected::{Both, Conflict};
    let rules = |share: u32| {
        let condition = json!({"type": "public", "idType": "userID"});
        json!({"rules": [{
            "id": "r", "name": "r", "salt": "s", "idType": "userID", "passPercentage": share, "returnValue": true,
            "conditions": [condition],
        }]})
    };
    let gate = json!({
        "type": "feature_gate", "entity": "feature_gate", "enabled": true, "defaultValue": false, "salt": "x",
        "idType": "userID",
    });
    check(
        Format::Statsig,
        "gate/wallet",
        &patched(&gate, &rules(10)),
        &[
            (rules(50), json!({"description": "Pay"}), Both),
            (rules(50), json!({"enabled": false}), Both),
            (rules(50), rules(20), Conflict(&["rules"])),
            (rules(50), json!({"salt": "y"}), Conflict(&["rules", "salt"])),
        ],
    );
    let disabled = patched(&gate, &json!({"enabled": false}));
    let launch = (json!({"defaultValue": true}), json!({"description": "Pay"}), Both);
    check(Format::Statsig, "gate/wallet", &disabled, &[launch]);
    let strategies = |share: &str| {
        let parameters = json!({"rollout": share, "groupId": "x", "stickiness": "default"});
        json!({"strategies": [{"name": "flexibleRollout", "parameters": parameters}]})
    };
    check(
        Format::Unleash,
        "feature/wallet",
        &patched(&json!({"name": "wallet", "enabled": true}), &strategies("10")),
        &[
            (strategies("50"), json!({"description": "Pay"}), Both),
            (json!({"enabled": false}), strategies("20"), Both),
            (strategies("50"), strategies("20"), Conflict(&["strategies"])),
        ],
    );
}

#[test]
fn only_the_first_edit_of_a_field_tells_its_old_value() {
    let id: Id = "entry/shop".into();
    let shop = |price: u32| document(Format::Json, &id, &json!({"price": price}));
    let edit =
        |old, new| ObjectValue::of(&shop(old), &id).fields_changed_in(&ObjectValue::of(&shop(new), &id));
    for (last, sent, expected) in [
        (7, 3, Merged::Text(r#"{"price":7}"#.to_owned())),
        (7, 5, Merged::Conflict(vec![vec!["price".to_owned()]])),
        (3, 5, Merged::Sent),
    ] {
        let base = Base::of_edits(&id, [&edit(3, 5)[..], &edit(5, last)]);
        assert_eq!(merge(&id, &base, &shop(last), &shop(sent)), expected, "{last}, {sent}");
    }
}

#[test]
fn file_undoes_a_change_only_with_the_value_that_it_replaced() {
    let plain = |json: &str| formats::index(Format::Json, json.to_owned().into()).unwrap();
    let then = plain(r#"{"shop": {"price": 10, "limit": 5}, "chat": false, "old": 1}"#);
    let current = plain(r#"{"shop": {"price": 12, "limit": 5}, "chat": true, "new": 1}"#);
    for (sent, expected) in [
        (r#"{"shop": {"price": 12, "limit": 7}, "chat": true, "new": 1}"#, &[][..]),
        (r#"{"shop": {"price": 11, "limit": 7}, "chat": true, "new": 2}"#, &[]),
        (r#"{"shop": {"price": 10, "limit": 7}, "chat": true, "new": 1}"#, &["entry/shop"]),
        (r#"{"shop": {"price": 12, "limit": 5}, "chat": false, "new": 1}"#, &[]),
        (r#"{"chat": true, "old": 1}"#, &["entry/new", "entry/old"]),
    ] {
        let undone = undone([&then, &current], &current, &plain(sent));
        assert_eq!(undone.iter().map(|id| &**id).collect::<Vec<_>>(), expected, "{sent}");
    }
}
