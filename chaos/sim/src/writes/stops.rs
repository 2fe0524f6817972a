//! Lets a run keep its objects as flagd flags, whose kill switch is a stop. The model must not notice the difference.

use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin_v2::{Edit, WriteRequest, write_request};
use serde_json::{Map, Value, json};

use super::words::{PRICE, SWITCH};

/// Turns a write of plain JSON into the same write of a flag set.
pub(super) fn translate(mut request: WriteRequest) -> WriteRequest {
    let parse = |json: &[u8]| serde_json::from_slice::<Map<String, Value>>(json).unwrap_or_default();
    match &mut request.what {
        Some(write_request::What::Document(document)) => {
            let flags = Map::from_iter(
                parse(&document.content).into_iter().map(|(name, plain)| (name, flag(&plain))),
            );
            document.format = "flagd".into();
            document.content = json!({ "flags": flags }).to_string().into();
        }
        Some(write_request::What::Objects(objects)) => {
            for mut named in std::mem::take(&mut objects.changes) {
                match &mut named.change {
                    Some(Change::Enabled(false)) => {
                        let mut stop = Edit::default();
                        stop.id = named.id;
                        stop.active = Some(false);
                        objects.edits.push(stop);
                        continue;
                    }
                    Some(Change::Merge(json)) => {
                        *json = json!({ "metadata": parse(json) }).to_string().into()
                    }
                    _ => {}
                }
                objects.changes.push(named);
            }
        }
        _ => {}
    }
    request
}

/// The plain JSON that a flag set stands for. Any other document stays as it is.
pub(super) fn plain(document: Value) -> Value {
    let Some(flags) = document["flags"].as_object() else { return document };
    let plain = |flag: &Value| {
        let is_stopped = flag["state"] == "ENABLED" && flag["targeting"] == stop();
        let mut plain = flag.get("metadata").cloned().unwrap_or_else(|| json!({}));
        plain[SWITCH] = json!(!is_stopped);
        plain
    };
    Value::from_iter(flags.iter().map(|(name, flag)| (name.clone(), plain(flag))))
}

fn flag(plain: &Value) -> Value {
    let mut flag = json!({
        "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on",
        "targeting": if plain[SWITCH] == true { rule() } else { stop() },
    });
    if let Some(price) = plain.get(PRICE) {
        flag["metadata"] = json!({ PRICE: price });
    }
    flag
}

fn rule() -> Value {
    json!({"if": [{"==": [{"var": "plan"}, "free"]}, "off"]})
}

fn stop() -> Value {
    json!({"if": [true, "off", rule()]})
}
