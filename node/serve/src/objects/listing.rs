//! Lists objects for people: who gets what, and what changed last. A search reads no document, because the words of
//! all objects are kept.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use meridian_flags::objects::{self, Id, Index, Object, Type};
use meridian_flags::rule_model::Reach;
use meridian_flags::rules;
use meridian_flags::stop_values::needs_value;
use meridian_model::facts::ObjectEdit;
use meridian_model::{Digest, Format, Release};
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
pub struct Row {
    pub name: String,
    pub role: &'static str,
    pub summary: String,
    reach: &'static str,
    description: String,
    needs_stop_value: bool,
    /// The name and the description in lowercase.
    searched: String,
}

/// The release that has changed an object last.
pub struct LastChange {
    pub release: Arc<Release>,
    pub edit: ObjectEdit,
}

impl Row {
    pub fn of(index: &Index, object: &Object) -> Self {
        let Some(mut brief) = rules::brief(index, &object.id) else {
            let value = (object.of_type == Type::Entry).then(|| objects::short_value(index.source(object)));
            return Self {
                name: object.name().to_owned(),
                role: "other",
                summary: value.unwrap_or_default(),
                reach: "",
                description: String::new(),
                needs_stop_value: false,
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
        additions.stopped = object.is_stopped;
        additions
    }
}

impl Objects {
    /// One row for each object of a release's index. Concurrent requests make them once.
    pub async fn rows(&self, release: &Release, index: Arc<Index>) -> Result<Arc<[Row]>, Error> {
        let make = self.work(move || index.objects().iter().map(|object| Row::of(&index, object)).collect());
        self.0.rows.get_or_make(&(release.format, release.digest), make).await
    }
}

pub(super) fn charge((_, digest): &(Format, Digest), rows: &Arc<[Row]>) -> Charge {
    let texts = rows.iter().flat_map(|row| [&row.name, &row.summary, &row.description, &row.searched]);
    let bytes = size_of_val(&**rows) + texts.map(String::capacity).sum::<usize>();
    Charge { owner: Owner::Document(*digest), kind: Kind::Listing, bytes }
}

/// One page of objects, without their last changes. Blocks.
pub fn page(
    request: &DescribeObjectsRequest,
    index: &Index,
    rows: &[Row],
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
    let all = index.objects().iter().zip(rows);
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
