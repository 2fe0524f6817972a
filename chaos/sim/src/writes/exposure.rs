//! Flags with a share of the users, and who is *exposed*: the users who get a flag's unsafe value from the evaluator.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use meridian_client::proto::admin::{ObjectChange, object_change};
use meridian_client::proto::admin_v2 as v2;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_evaluation::explain::{Surroundings, try_user};
use meridian_flags::formats;
use meridian_model::Format;
use serde_json::{Map, Value, json};

use super::flags::{self, FLAGS, Flag};

const USERS: usize = 16;
pub(super) const FORMATS: [Format; 3] = [Format::Statsig, Format::Flagd, Format::Unleash];

/// Flags by name, each with the number of a user.
pub(super) type Exposed = BTreeSet<(&'static str, usize)>;

pub(super) struct Exposure {
    format: Format,
    /// By the JSON of a flag, because an evaluation is slow.
    evaluated: BTreeMap<(Flag, String), Exposed>,
}

impl Exposure {
    pub(super) fn new(format: Format) -> Self {
        Self { format, evaluated: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, document: &[u8]) -> Result<Exposed> {
        let index = formats::index(self.format, document.to_vec().into())?;
        let surroundings = Surroundings { now_ms: 0, id_list: &|_, _| None };
        let mut exposed = Exposed::new();
        for flag in FLAGS {
            let is_exposed = |number: &usize| {
                let user = Map::from_iter([("id".to_owned(), json!(format!("user-{number}")))]);
                let tried = try_user(&index, &flags::id(self.format, flag.name), &user, &surroundings);
                tried.ok().and_then(|tried| tried.value?.as_bool()) != Some(flag.safe_value)
            };
            let users = || (0..USERS).filter(is_exposed).map(|number| (flag.name, number)).collect();
            let json = flags::find(self.format, document, flag.name).to_string();
            exposed.extend(self.evaluated.entry((flag, json)).or_insert_with(users).iter());
        }
        Ok(exposed)
    }
}

pub(super) fn format_of(seed: u64) -> Format {
    FORMATS[seed as usize % FORMATS.len()]
}

pub(super) fn put(format: Format, names: &[&str], share: u64) -> What {
    let mut objects = v2::Objects::default();
    for name in names {
        let change = object_change::Change::Put(with_share(format, name, share).to_string().into());
        objects.changes.push(ObjectChange { id: flags::id(format, name), change: Some(change) });
    }
    What::Objects(objects)
}

pub(super) fn with_share(format: Format, name: &str, share: u64) -> Value {
    match format {
        Format::Statsig => {
            let rule = json!({"name": "r", "id": "r", "salt": "r", "passPercentage": share, "returnValue": true, "conditions": [], "idType": "userID"});
            json!({"type": "feature_gate", "entity": "feature_gate", "salt": name, "enabled": true, "defaultValue": false, "rules": [rule], "idType": "userID"})
        }
        Format::Flagd => json!({
            "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
            "targeting": {"fractional": [["on", share], ["off", 100 - share]]},
        }),
        _ => {
            let parameters = json!({"rollout": share.to_string(), "stickiness": "default", "groupId": name});
            json!({"name": name, "enabled": true, "strategies": [{"name": "flexibleRollout", "parameters": parameters}]})
        }
    }
}

pub(super) fn stop_or_resume(flag: Flag, resume: bool) -> What {
    let mut edit = v2::Edit::default();
    edit.id = flag.name.into();
    edit.resume = resume;
    edit.active = (!resume).then_some(false);
    let mut objects = v2::Objects::default();
    objects.edits = vec![edit];
    What::Objects(objects)
}
