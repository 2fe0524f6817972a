//! Gives `node/tests/sdk/projects.py` the model of rules and their explanations, without an HTTP request for each user.
//!
//! It reads one [`Job`] from stdin, and prints its result as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::{Write as _, stdin, stdout};
use std::time::UNIX_EPOCH;

use meridian_evaluation::Context;
use meridian_evaluation::explain::{Outcome, Subject, Surroundings};
use meridian_flags::edits::{Change, edit};
use meridian_flags::objects::Index;
use meridian_flags::rule_model::{Flag, State, Test};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Job {
    Abilities {
        format: String,
    },
    /// Gives a document. A condition names an earlier segment by its name.
    Write {
        format: String,
        flags: Vec<Flag>,
    },
    /// Gives the rules and the explanations of each object.
    Try {
        format: String,
        document: String,
        ids: Vec<String>,
        users: Vec<Context>,
        id_lists: IdLists,
    },
}

type IdLists = BTreeMap<String, BTreeSet<String>>;

fn main() -> Result<(), Box<dyn Error>> {
    let known = |name: &str| Format::from_name(name).ok_or("unknown format");
    let result = match serde_json::from_str(&std::io::read_to_string(stdin())?)? {
        Job::Abilities { format } => json!(rules::abilities(known(&format)?)),
        Job::Write { format, flags } => serde_json::from_slice(write(known(&format)?, flags)?.document())?,
        Job::Try { format, document, ids, users, id_lists } => {
            let index = formats::index(known(&format)?, document.into())?;
            ids.iter().map(|id| try_users(&index, id, &users, &id_lists)).collect::<Result<_, _>>()?
        }
    };
    Ok(stdout().write_all(&serde_json::to_vec(&result)?)?)
}

fn write(format: Format, flags: Vec<Flag>) -> Result<Index, Box<dyn Error>> {
    let mut index = formats::empty_index(format);
    let mut ids = BTreeMap::<String, String>::new();
    for mut flag in flags {
        flag.id = rules::blank(&index, &flag.name, flag.kind, flag.value_type)?.id;
        ids.insert(flag.name.clone(), flag.id.clone());
        for condition in flag.rules.iter_mut().flat_map(|rule| &mut rule.conditions) {
            if let Test::Segment { segment, .. } = &mut condition.test {
                *segment = ids[segment].clone();
            }
        }
        let put = Change::Put(rules::write(&index, &flag, &flag.name)?);
        for change in [put].into_iter().chain((flag.state == State::Off).then_some(Change::Switch(false))) {
            index = formats::index(format, edit(&index, &[(flag.id.as_str().into(), change)])?)?;
        }
    }
    Ok(index)
}

fn try_users(
    index: &Index,
    id: &str,
    users: &[Context],
    id_lists: &IdLists,
) -> Result<Value, Box<dyn Error>> {
    let surroundings = Surroundings {
        now_ms: UNIX_EPOCH.elapsed()?.as_millis().try_into()?,
        id_list: &|name, entry| Some(id_lists.get(name)?.contains(entry)),
    };
    let subject = Subject::new(index, id)?;
    let mut explanations = Vec::new();
    for user in users {
        let explanation = subject.try_user(user, &surroundings)?;
        explanations.push(match explanation.outcome {
            Outcome::CannotTell => explanation.because.into(),
            _ => json!([explanation.value, explanation.variant, explanation.rule, explanation.because]),
        });
    }
    Ok(Value::from_iter([("flag", json!(rules::read(index, id))), ("trials", explanations.into())]))
}
