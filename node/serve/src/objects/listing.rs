//! Lists objects for people: who gets what, and what changed last. A search reads no document, because the words of
//! all objects are kept.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::slice::from_ref;
use std::sync::Arc;

use meridian_flags::objects::{self, Id, Index, Object, REST, Type};
use meridian_flags::rule_model::Reach;
use meridian_flags::rules;
use meridian_flags::stop_values::{declared, needs_value};
use meridian_model::facts::ObjectEdit;
use meridian_model::{Digest, EnvironmentRef, Format, Release};
use meridian_proto::admin::{self, ListObjectsResponse};
use meridian_proto::admin_v2::{DescribeObjectsRequest, DescribeObjectsResponse, KindCount, ObjectAdditions};

use super::questions::{self, MAX_ANSWER_BYTES, MAX_PAGE_SIZE};
use super::{Error, Objects, QuestionError, words};
use crate::derived::{Charge, Kind, Owner};

const ROLES: [&str; 3] = ["flag", "segment", "other"];

/// Of a description, so that a page of 1,000 objects fits into a message. The rules have all of it.
const MAX_DESCRIPTION_BYTES: usize = 2 << 10;

/// More than a person reads.
const MAX_NESTED: usize = 200;

/// More words would only cost time.
const MAX_SEARCH_WORDS: usize = 16;

/// What a list says about an object.
#[derive(Debug, PartialEq)]
pub struct Row {
    pub name: String,
    pub role: &'static str,
    pub summary: String,
    reach: &'static str,
    description: String,
    needs_stop_value: bool,
    safe_value: String,
    /// The name and the description in lowercase.
    searched: String,
}

/// A row for each object of a document's index, in its order.
pub struct Rows {
    document: (Format, Digest),
    /// Of all that is outside of the objects.
    rest: Option<Digest>,
    rows: Vec<StampedRow>,
}

struct StampedRow {
    id: Id,
    /// Of the object, and of the references from and to it.
    stamp: u128,
    row: Arc<Row>,
}

/// The release that has changed an object last.
pub struct LastChange {
    pub release: Arc<Release>,
    pub edit: ObjectEdit,
}

impl Row {
    pub fn of(index: &Index, object: &Object) -> Self {
        let mut safe_value = declared(index, object).unwrap_or_default();
        safe_value.truncate(safe_value.floor_char_boundary(MAX_DESCRIPTION_BYTES));
        let Some(mut brief) = rules::brief(index, &object.id) else {
            let value = (object.of_type == Type::Entry).then(|| objects::short_value(index.source(object)));
            return Self {
                name: object.name().to_owned(),
                role: "other",
                summary: value.unwrap_or_default(),
                reach: "",
                description: String::new(),
                needs_stop_value: false,
                safe_value,
                searched: object.name().to_lowercase(),
            };
        };
        brief.description.truncate(brief.description.floor_char_boundary(MAX_DESCRIPTION_BYTES));
        Self {
            role: brief.kind.as_str(),
            reach: brief.reach.map_or("", Reach::as_str),
            searched: format!("{} {} {}", object.name(), brief.name, brief.description).to_lowercase(),
            name: brief.name,
            summary: brief.summary,
            description: brief.description,
            needs_stop_value: needs_value(index, object),
            safe_value,
        }
    }

    fn additions(&self, object: &Object) -> ObjectAdditions {
        let mut additions = ObjectAdditions::default();
        additions.name.clone_from(&self.name);
        self.role.clone_into(&mut additions.role);
        additions.summary.clone_from(&self.summary);
        self.reach.clone_into(&mut additions.reach);
        additions.description.clone_from(&self.description);
        additions.needs_stop_value = self.needs_stop_value;
        additions.safe_value.clone_from(&self.safe_value);
        additions.stopped = object.is_stopped;
        additions
    }
}

impl Rows {
    /// A row also speaks of the objects that its own uses or is used by. So it is taken from `earlier` only if no chain of
    /// references in one direction leads to a change.
    fn new(document: (Format, Digest), index: &Index, earlier: Option<&Self>) -> Self {
        let rest = index.get(REST).map(|rest| rest.digest);
        let earlier = earlier.filter(|earlier| earlier.document.0 == document.0 && earlier.rest == rest);
        let stamp = |id: &Id| index.stamp(from_ref(id));
        let (same, changed): (Vec<_>, Vec<_>) =
            earlier.iter().flat_map(|earlier| &earlier.rows).partition(|old| old.stamp == stamp(&old.id));
        let mut same: HashMap<_, _> = same.into_iter().map(|old| (&old.id, old)).collect();
        let added = index.objects().iter().map(|object| &object.id).filter(|id| !same.contains_key(id));
        let changed: HashSet<&str> = changed.iter().map(|old| &old.id).chain(added).map(|id| &**id).collect();
        let changed = Vec::from_iter(changed);
        let users = index.indirectly_to(&changed, |_| true).into_iter().map(|reference| &reference.from);
        let used = index.indirectly_from(&changed, |_| true).into_iter().map(|reference| &reference.to);
        for id in users.chain(used) {
            same.remove(id);
        }
        let rows = index.objects().iter().map(|object| {
            let id = object.id.clone();
            match same.get(&id) {
                Some(old) => StampedRow { id, stamp: old.stamp, row: old.row.clone() },
                None => StampedRow { stamp: stamp(&id), id, row: Arc::new(Row::of(index, object)) },
            }
        });
        Self { document, rest, rows: rows.collect() }
    }

    fn iter(&self) -> impl Iterator<Item = &Row> + Clone {
        self.rows.iter().map(|stamped| &*stamped.row)
    }
}

impl Objects {
    pub async fn rows(
        &self,
        at: &EnvironmentRef,
        release: &Release,
        index: Arc<Index>,
    ) -> Result<Arc<Rows>, Error> {
        let document = (release.format, release.digest);
        if let Some(rows) = self.0.rows.get(at).filter(|rows| rows.document == document) {
            return Ok(rows);
        }
        let (objects, at) = (self.clone(), at.clone());
        // The earlier rows are read in the work's turn, because another request may have made these meanwhile.
        self.work(move || {
            let rows = Arc::new(Rows::new(document, &index, objects.0.rows.get(&at).as_deref()));
            objects.0.rows.insert(at, rows.clone());
            rows
        })
        .await
    }
}

pub(super) fn charge(at: &EnvironmentRef, rows: &Arc<Rows>) -> Charge {
    let texts = rows.iter().flat_map(|row| [&row.name, &row.summary, &row.description, &row.searched]);
    let bytes = rows.rows.len() * size_of::<(StampedRow, Row)>() + texts.map(String::capacity).sum::<usize>();
    Charge { owner: Owner::Environment(at.clone()), kind: Kind::Listing, bytes }
}

/// One page of objects, without their last changes. Blocks.
pub fn page(
    request: &DescribeObjectsRequest,
    index: &Index,
    rows: &Rows,
    last_changes: &HashMap<Id, LastChange>,
) -> Result<DescribeObjectsResponse, QuestionError> {
    let base = request.base.clone().unwrap_or_default();
    if request.by_last_change && !base.after.is_empty() {
        return Err(QuestionError::Invalid("after needs the order by name: page with offset".to_owned()));
    }
    let takes = questions::filter(&base, index)?;
    let role = questions::one_of("role", &request.role, &ROLES, |role| role)?;
    let search = request.search.to_lowercase();
    let words =
        search.split(|c: char| c.is_whitespace() || c.is_ascii_punctuation()).filter(|word| !word.is_empty());
    let words: Vec<_> = words.take(MAX_SEARCH_WORDS).collect();
    let all = index.objects().iter().zip(rows.iter());
    let mut matches: Vec<_> = all
        .clone()
        .filter(|(object, row)| {
            role.is_none_or(|role| role == row.role)
                && words.iter().all(|word| row.searched.contains(word))
                && takes(object)
        })
        .collect();
    let skipped = request.offset as usize + matches.partition_point(|(object, _)| *object.id <= *base.after);
    if request.by_last_change {
        matches.sort_by_cached_key(|(object, _)| {
            Reverse(last_changes.get(&object.id).map(|last| last.release.version))
        });
    }
    let listed = questions::list(
        &base,
        index,
        &matches.iter().map(|(object, _)| *object).collect::<Vec<_>>(),
        skipped,
    )?;

    let mut response = DescribeObjectsResponse::default();
    let shown = matches.iter().skip(skipped).take(listed.objects.len());
    response.additions = shown.map(|(object, row)| row.additions(object)).collect();
    response.base = Some(listed);
    let mut counts = BTreeMap::<_, u32>::new();
    all.for_each(|(object, row)| *counts.entry((&*object.kind, row.role)).or_default() += 1);
    for ((kind, role), number) in counts.into_iter().take(MAX_PAGE_SIZE) {
        let mut count = KindCount::default();
        kind.clone_into(&mut count.kind);
        role.clone_into(&mut count.role);
        count.count = number;
        response.counts.push(count);
    }
    Ok(response)
}

/// One object with its text and its rules. Blocks.
pub fn one(index: &Index, id: &str) -> Result<DescribeObjectsResponse, QuestionError> {
    let object = index.get(id).ok_or_else(|| objects::ObjectError::Unknown(id.to_owned()))?;
    let mut additions = Row::of(index, object).additions(object);
    additions.rules = words::rules(index, id);
    additions.nested = index.nested_in(id).take(MAX_NESTED).map(|flag| flag.id.to_string()).collect();
    let text = index.text(object).into();
    let described = admin::Object { id: id.to_owned(), text, ..questions::summary(index, object) };
    let mut response = DescribeObjectsResponse::default();
    response.base = Some(ListObjectsResponse { objects: vec![described], total: 1, ..Default::default() });
    response.additions = vec![additions];
    questions::fit(response, &mut { MAX_ANSWER_BYTES })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_flags::formats;
    use proptest::prelude::*;
    use serde_json::{Map, Value, json};

    use super::*;

    /// A flag or a shared part, which refers to another in one of several ways.
    #[derive(Clone, Copy, Debug)]
    struct Part {
        other: usize,
        form: usize,
    }

    fn document(format: Format, parts: &BTreeMap<usize, Part>) -> Value {
        let named = |make: &dyn Fn(usize, Part) -> Value| -> Map<_, _> {
            parts.iter().map(|(own, part)| (format!("n{own}"), make(*own, *part))).collect()
        };
        let listed = |make: &dyn Fn(usize, Part) -> Value| named(make).into_values().collect::<Vec<_>>();
        match format.as_str() {
            "statsig" => json!({
                "feature_gates": named(&|own, Part { form, .. }| json!({
                    "enabled": form != 0, "defaultValue": false, "entity": if form == 1 { "segment" } else { "feature_gate" },
                    "rules": [{"conditions": [format!("n{own}")], "passPercentage": 100, "returnValue": form != 2}],
                })),
                "condition_map": named(&|_, Part { other, form }| json!({
                    "type": if form == 3 { "fail_gate" } else { "pass_gate" }, "targetValue": format!("n{other}"),
                })),
            }),
            "flagd" => json!({
                "flags": named(&|own, _| json!({
                    "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
                    "targeting": {"if": [{"$ref": format!("n{own}")}, "on", "off"]},
                })),
                "$evaluators": named(&|_, Part { other, form }| {
                    if form < 2 { json!({"$ref": format!("n{other}")}) } else { json!({"==": [{"var": "plan"}, form]}) }
                }),
            }),
            _ => json!({
                "features": listed(&|own, Part { other, form }| json!({
                    "name": format!("n{own}"), "enabled": true, "strategies": [{"name": "default", "segments": [other]}],
                    "dependencies": [{"feature": format!("n{other}"), "enabled": form != 3}],
                })),
                "segments": listed(&|own, Part { form, .. }| json!({"id": own, "name": format!("s{form}"), "constraints": []})),
            }),
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn reused_rows_equal_fresh_ones(
            edits in prop::collection::vec((0..6_usize, prop::option::weighted(0.8, (0..6_usize, 0..5_usize))), 1..30),
        ) {
            for format in Format::ALL.into_iter().filter(|format| format.has_flags()) {
                let (mut parts, mut earlier) = (BTreeMap::new(), None);
                for (own, part) in &edits {
                    match *part {
                        Some((other, form)) => parts.insert(*own, Part { other, form }),
                        None => parts.remove(own),
                    };
                    let text = document(format, &parts).to_string();
                    let index = formats::index(format, text.clone().into()).unwrap();
                    let rows = Rows::new((format, Digest::of(text.as_bytes())), &index, earlier.as_ref());
                    let fresh = Rows::new(rows.document, &index, None);
                    prop_assert_eq!(rows.iter().collect::<Vec<_>>(), fresh.iter().collect::<Vec<_>>(), "{}", text);
                    earlier = Some(rows);
                }
            }
        }
    }
}
