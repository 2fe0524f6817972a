//! Random documents and changes. A seed determines them.

use std::sync::Arc;

use fastrand::Rng;
use meridian_flags::edits::Change;
use meridian_flags::formats;
use meridian_flags::objects::{Id, Index, Type};
use meridian_model::Format;
use serde_json::{Value, json};

/// Few, so that references meet objects, and types share names.
pub(super) const NAMES: [&str; 7] = ["a", "b", "c/d", "", "<i>\"\\", "\u{202e}\n", "ü, {"];

pub(super) struct Random {
    rng: Rng,
    pub(super) format: Format,
}

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            format: [Format::Statsig, Format::Flagd, Format::Statsig, Format::Json][seed as usize % 4],
        }
    }

    /// A document on one line, indented, or with tabs and Windows line ends.
    pub(super) fn index(&mut self) -> Arc<Index> {
        let document = self.document();
        let text = match self.rng.u8(..3) {
            0 => document.to_string(),
            1 => format!("{document:#}\n"),
            _ => format!(" {document:#}").replace('\n', "\r\n").replace("  ", "\t").replace("\": ", "\" :"),
        };
        // A round trip through a parser would lose these spellings.
        Arc::new(
            formats::index(self.format, text.replace("1.5", "1.50e0").replace('ü', "\\u00fc").into())
                .unwrap(),
        )
    }

    pub(super) fn change(&mut self, index: &Index) -> (Id, Change) {
        let of_type = *self.rng.choice(self.format.types()).unwrap();
        let id = of_type.id(self.name());
        let change = match (self.rng.u8(..6), index.get(&id)) {
            (0 | 1, Some(object)) if let Some(on) = object.enabled => Change::Switch(!on),
            (2, Some(_)) => Change::Delete,
            (3, Some(_)) => Change::Merge(r#"{"share": null, "note": {"a": [1], "b": null}}"#.into()),
            (4, _) => Change::AsIn(self.index()),
            _ => Change::Put(self.object(of_type, Self::condition).to_string().into()),
        };
        (id, change)
    }

    fn document(&mut self) -> Value {
        let mut document = match self.format {
            Format::Json => return self.map(|random| random.object(Type::Entry, Self::key)),
            Format::Flagd => json!({"metadata": self.metadata()}),
            Format::Statsig => json!({
                "condition_map": Value::from_iter(NAMES.map(|key| (key, self.condition()))),
                "experiment_to_layer": self.map(Self::key),
                "overrides": self.map(|random| json!([{"new_config_name": random.name(), "rules": [{"rule_name": random.name()}]}])),
                "override_rules": {"a": {"conditions": self.list(Self::key)}},
                "session_replay_info": {"targeting_gate": self.name()},
            }),
            other => panic!("there are no random documents of the format {other}"),
        };
        for &of_type in self.format.types() {
            document[of_type.map().unwrap()] = self.map(|random| random.object(of_type, Self::key));
        }
        if self.format == Format::Flagd && self.rng.bool() {
            let flags = document["flags"].as_object().unwrap().clone().into_iter().map(|(key, mut flag)| {
                flag["key"] = key.into();
                flag
            });
            document["flags"] = flags.collect();
        }
        document
    }

    fn object(&mut self, of_type: Type, condition: fn(&mut Self) -> Value) -> Value {
        let (enabled, targets) = (self.rng.bool(), self.list(Self::key));
        match of_type {
            Type::Gate | Type::Config | Type::Layer => {
                let rules = self.list(
                    |random| json!({"conditions": random.list(condition), "configDelegate": random.name()}),
                );
                json!({"enabled": enabled, "share": 1.5, "rules": rules, "targetAppIDs": targets})
            }
            Type::Bandit => {
                json!({"enabled": enabled, "targetingGateName": self.name(), "targetAppIDs": targets})
            }
            Type::Store => {
                let fields = ["gate_name", "config_name", "experiment_name", "layer_name"];
                json!({"parameters": self.map(|random| json!({random.rng.choice(fields).unwrap(): random.name()}))})
            }
            Type::Flag => {
                let state = if enabled { "ENABLED" } else { "DISABLED" };
                json!({"state": state, "share": 1.5, "targeting": self.logic(), "metadata": self.metadata()})
            }
            Type::Evaluator => self.logic(),
            _ => self
                .rng
                .choice([json!({"enabled": enabled, "share": 1.5}), json!(null), json!({}), targets])
                .unwrap(),
        }
    }

    fn condition(&mut self) -> Value {
        let name = self.name();
        match self.rng.u8(..6) {
            0 => json!({"type": "pass_gate", "targetValue": name}),
            1 => json!({"type": "fail_gate", "targetValue": name}),
            2 => json!({"type": "experiment_group", "field": name}),
            3 => json!({"type": "unit_id", "operator": "not_in_segment_list", "targetValue": name}),
            _ => json!({"type": "public"}),
        }
    }

    fn logic(&mut self) -> Value {
        if self.rng.bool() { json!({"$ref": self.name()}) } else { json!({"or": self.list(Self::logic)}) }
    }

    fn metadata(&mut self) -> Value {
        if self.rng.bool() { json!({"flagSetId": self.name()}) } else { json!({}) }
    }

    fn name(&mut self) -> &'static str {
        self.rng.choice(NAMES).unwrap()
    }

    fn key(&mut self) -> Value {
        self.name().into()
    }

    fn list(&mut self, item: impl Fn(&mut Self) -> Value) -> Value {
        (0..self.rng.u8(..3)).map(|_| item(self)).collect()
    }

    fn map(&mut self, value: impl Fn(&mut Self) -> Value) -> Value {
        (0..self.rng.u8(..6)).map(|_| (self.name(), value(self))).collect()
    }
}
