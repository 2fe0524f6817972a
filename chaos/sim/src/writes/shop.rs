//! Builds flags with rules in the words that all formats share, and asks the evaluator what a sample of users gets.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use meridian_client::proto::admin::{ObjectChange, object_change};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self as v2, edit::Content};
use meridian_evaluation::explain::{Outcome, Subject, Surroundings};
use meridian_flags::edits::{self, Change, Rewording};
use meridian_flags::objects::Index;
use meridian_flags::{formats, rules};
use meridian_model::Format;
use meridian_model::queue::{Edit, EditKind};
use serde_json::{Map, Value, json};

pub(super) const USERS: usize = 12;
pub(super) const COUNTRIES: [&str; 4] = ["DE", "FR", "US", "JP"];

/// What a user gets if the flag leaves the value to the application.
pub(super) const NO_VALUE: &str = "the application's default";

/// A flag, the number of a user, and the value with its variant.
pub(super) type Gifts = BTreeSet<(&'static str, usize, String)>;

/// What each user gets from a flag, in the order of their numbers.
pub(super) fn values(index: &Index, name: &str) -> Result<Vec<String>> {
    let Ok(id) = rules::find(index, name) else { return Ok(vec![NO_VALUE.to_owned(); USERS]) };
    let subject = Subject::new(index, &id)?;
    let value = |number: usize| {
        let user = [
            ("id", user(number)),
            ("country", COUNTRIES[number % COUNTRIES.len()].to_owned()),
            ("plan", if number.is_multiple_of(3) { "staff" } else { "free" }.to_owned()),
        ];
        let user: Map<_, _> = user.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect();
        let tried = subject.try_user(&user, &Surroundings { now_ms: 0, id_list: &|_, _| None })?;
        ensure!(tried.outcome != Outcome::CannotTell, "{name} cannot be judged, because {}", tried.because);
        // Only in Unleash's format does a variant tell the application more than the value.
        Ok(match (tried.value, tried.variant.filter(|_| index.format() == Format::Unleash)) {
            (Some(value), Some(variant)) => format!("{value} {variant}"),
            (Some(value), None) if value != json!({}) => value.to_string(),
            _ => NO_VALUE.to_owned(),
        })
    };
    (0..USERS).map(value).collect()
}

pub(super) fn user(number: usize) -> String {
    format!("user-{number}")
}

pub(super) fn attribute(name: &str, value: &str) -> Value {
    json!({"kind": "attribute", "attribute": name, "operator": "is_one_of", "values": [value]})
}

pub(super) fn in_country(country: &str, share: u64) -> Value {
    json!({"conditions": [attribute("country", country)], "share": share})
}

/// The JSON of a setting's value.
pub(super) fn amount(amount: u64) -> String {
    json!({ "amount": amount }).to_string()
}

/// Adds a flag or a segment with these rules.
pub(super) fn add(index: &Index, name: &str, mut flag: Value) -> Result<Index> {
    flag["name"] = name.into();
    let edit = Edit { kind: EditKind::Create, json: flag.to_string().into(), active: None };
    let (id, change) = Rewording::resolve(name, edit, &[index])?;
    with(index, &id, change)
}

/// The document after a change of one object.
pub(super) fn with(index: &Index, name: &str, change: Change) -> Result<Index> {
    let id = rules::find(index, name).unwrap_or_else(|_| name.into());
    Ok(formats::index(index.format(), edits::edit(index, &[(id, change)])?)?)
}

pub(super) fn document(index: &Index) -> What {
    let mut document = v2::Document::default();
    (document.format, document.content) = (index.format().as_str().into(), index.document().clone());
    What::Document(document)
}

pub(super) fn adjust(id: &str, adjustment: &Value) -> What {
    edit(id, |edit| edit.content = Some(Content::Adjust(adjustment.to_string().into())))
}

pub(super) fn edit(id: &str, fill: impl FnOnce(&mut v2::Edit)) -> What {
    let mut edit = v2::Edit::default();
    edit.id = id.into();
    fill(&mut edit);
    let mut objects = v2::Objects::default();
    objects.edits = vec![edit];
    What::Objects(objects)
}

pub(super) fn change(id: &str, change: object_change::Change) -> What {
    let mut objects = v2::Objects::default();
    objects.changes = vec![ObjectChange { id: id.into(), change: Some(change) }];
    What::Objects(objects)
}
