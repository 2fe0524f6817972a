//! Rules for Unleash's features, as `/api/client/features` gives them.
//!
//! One member of the wrong type costs the Python SDK the whole document, silently. A missing list or map makes the
//! Node SDK throw into the application. Both are errors. A mistake that costs only one strategy is a warning.

mod objects;
mod rules;
mod stop;
pub(super) mod strategies;
mod values;

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_model::document::Format;

use super::dialect::{Dialect, TopLevel};
use super::shape::{
    ANY, BOOL, Field, I64, OBJECT, Rules, STRING, STRINGS, Shape, U32, U64, only_in_go, optional, required,
};
use super::{Findings, slips};
use crate::findings::rule;
use crate::json::path::{Path, Quoted};
use crate::json::text::name_of;
use crate::json::{Members, Node, find};
use crate::objects::structure::Structure;
use crate::objects::{SAFE_VALUE, STOP_RECORD, Type};

pub(super) static DIALECT: Dialect = Dialect {
    structure: Structure {
        format: Format::Unleash,
        scan: objects::scan,
        volatile: |of_type| if of_type == Type::Rest { &ABOUT_DOWNLOAD } else { &["lastSeenAt"] },
        order: Some(&["meta", "revisionId"]),
        conditions: None,
        stop: &stop::STOPPING,
        target_hint: "name it in a feature's `project`",
        payload: objects::payload,
    },
    title: "a list of Unleash's features",
    empty: r#"{"version":2,"features":[],"segments":[]}"#,
    envelope_bytes: 0,
    check,
    expands: false,
    can_check_apart: |_, _| true,
    top_level: Some(TopLevel {
        names: || DOCUMENT.iter().map(|field| field.name).collect(),
        object_parts: &["enabled", "strategies", "variants", "constraints"],
        is_object: |members| ["strategies", "constraints"].iter().any(|key| find(members, key).is_some()),
        maps: "\"features\" and \"segments\"",
    }),
    leftovers: |_, _| Vec::new(),
    effect: |_, _, is_on| if is_on { "its strategies apply" } else { "all users get false" }.to_owned(),
    fails_while_off: |_, _| true,
    reports_missing_names: false,
    typed_values: None,
    values: values::of_flag,
    may_name_targets: |document| document.contains("\"project\""),
    rules: Some(&rules::GRAMMAR),
};

/// The top-level members that describe one download. They change with each change of any project.
const ABOUT_DOWNLOAD: [&str; 2] = ["meta", "query"];

const FEATURES: &str = "features";
const SEGMENTS: &str = "segments";

const RULES: Rules = Rules {
    missing_key: rule::UNLEASH_MISSING_KEY,
    wrong_type: rule::UNLEASH_WRONG_TYPE,
    out_of_range: rule::UNLEASH_OUT_OF_RANGE,
    unknown_value: rule::UNLEASH_UNKNOWN_VALUE,
    unknown_key: rule::UNLEASH_UNKNOWN_KEY,
    readers: "SDKs",
};

const I32: Shape = Shape::Integer(i32::MIN as i128, i32::MAX as i128);
const CONSTRAINTS: Shape = Shape::List(&Shape::Record(&CONSTRAINT));
const VARIANTS: Shape = Shape::List(&Shape::Record(&VARIANT));

static DOCUMENT: [Field; 5] = [
    required("version", U32),
    required(FEATURES, Shape::List(&Shape::Record(&FEATURE))),
    optional(SEGMENTS, Shape::List(&Shape::Record(&SEGMENT))),
    optional("meta", Shape::Open(&META)),
    optional("query", Shape::Open(&QUERY)),
];

static META: [Field; 3] =
    [optional("etag", STRING), optional("queryHash", STRING), optional("revisionId", U64)];

static QUERY: [Field; 5] = [
    optional("environment", STRING),
    optional("inlineSegmentConstraints", BOOL),
    optional("namePrefix", STRING),
    optional("projects", STRINGS),
    optional("tags", Shape::List(&STRINGS)),
];

static FEATURE: [Field; 17] = [
    required("name", STRING),
    required("enabled", BOOL),
    required("strategies", Shape::List(&Shape::Record(&STRATEGY))),
    optional("createdAt", STRING),
    optional("dependencies", Shape::List(&Shape::Record(&DEPENDENCY))),
    optional("description", STRING),
    optional("impressionData", BOOL),
    optional("lastSeenAt", STRING),
    optional("project", STRING),
    optional("stale", BOOL),
    optional("tags", ANY),
    optional("type", STRING),
    optional("variants", VARIANTS),
    optional(STOP_RECORD, OBJECT),
    optional(SAFE_VALUE, ANY),
    only_in_go("parameters", OBJECT),
    only_in_go("strategy", STRING),
];

static DEPENDENCY: [Field; 3] =
    [required("feature", STRING), optional("enabled", BOOL), optional("variants", STRINGS)];

static STRATEGY: [Field; 10] = [
    required("name", STRING),
    optional("constraints", CONSTRAINTS),
    optional("disabled", ANY),
    optional("id", ANY),
    optional("parameters", Shape::Map(&STRING)),
    optional(SEGMENTS, Shape::List(&I32)),
    optional("sortOrder", I32),
    optional("title", ANY),
    optional("variants", VARIANTS),
    only_in_go("id", I64),
];

const CONSTRAINT: [Field; 6] = [
    required("contextName", STRING),
    required("operator", STRING),
    optional("caseInsensitive", BOOL),
    optional("inverted", BOOL),
    optional("value", STRING),
    optional("values", STRINGS),
];

const VARIANT: [Field; 8] = [
    required("name", STRING),
    required("weight", Shape::Integer(0, i32::MAX as i128)),
    optional(
        "overrides",
        Shape::List(&Shape::Record(&[required("contextName", STRING), required("values", STRINGS)])),
    ),
    optional("payload", Shape::Record(&[required("type", STRING), required("value", STRING)])),
    optional("stickiness", STRING),
    optional("weightType", Shape::OneOf(&["fix", "variable"])),
    only_in_go("enabled", BOOL),
    only_in_go("featureEnabled", BOOL),
];

static SEGMENT: [Field; 4] = [
    required("id", I32),
    required("constraints", CONSTRAINTS),
    optional("description", ANY),
    optional("name", ANY),
];

/// The features or the segments of a document.
type ByName<'a> = BTreeMap<Cow<'a, str>, Node<'a>>;

fn check(root: Node<'_>, findings: &mut Findings) {
    let members = root.members();
    if let Some(what) = other_document(&members) {
        let text = format_args!(
            "this is {what}: download the features from /api/client/features, with a backend token"
        );
        return findings.error(rule::DOCUMENT_OTHER_FORMAT, &Path::Root, text);
    }
    RULES.check(&Shape::Open(&DOCUMENT), root, &Path::Root, findings);
    slips::check_strays(Format::Unleash, &RULES, &members, findings);
    check_portable(&members, findings);
    let features = by_name(Type::Feature, &members, findings);
    by_name(Type::Segment, &members, findings);
    let has_dependencies = |feature: &Node<'_>| !items(&feature.members(), "dependencies").is_empty();
    let parents: BTreeMap<_, _> =
        features.iter().map(|(name, feature)| (&**name, has_dependencies(feature))).collect();
    let path = Path::Root.key(FEATURES);
    for (index, feature) in findings.until_cancelled(items(&members, FEATURES)).enumerate() {
        let (path, feature) = (path.index(index), feature.members());
        check_times(&feature, &path, findings);
        check_dependencies(&feature, &parents, &path.key("dependencies"), findings);
        for (index, strategy) in findings.until_cancelled(items(&feature, "strategies")).enumerate() {
            strategies::check(&strategy.members(), &path.key("strategies").index(index), findings);
        }
    }
    for (index, segment) in findings.until_cancelled(items(&members, SEGMENTS)).enumerate() {
        strategies::check_constraints(&segment.members(), &Path::Root.key(SEGMENTS).index(index), findings);
    }
}

/// Names what Unleash gives at another address. Its oldest exports pass, because they have whole features.
fn other_document(members: &Members<'_>) -> Option<&'static str> {
    let has = |key| find(members, key).is_some();
    let is_whole =
        || has("version") && items(members, FEATURES).iter().all(|it| it.member("enabled").is_some());
    if has("featureStrategies") && !is_whole() {
        Some("an export from Unleash, which SDKs cannot read")
    } else if has("toggles") && !has(FEATURES) {
        Some("an answer of Unleash's frontend API, which has no rules")
    } else {
        None
    }
}

fn check_portable(root: &Members<'_>, findings: &mut Findings) {
    if find(root, "events").is_some() {
        let text = format_args!(
            "the SDK for Go takes a document with \"events\" for a list of changes, and reads no feature: remove it"
        );
        findings.warning(rule::DOCUMENT_NOT_PORTABLE, &Path::Root.key("events"), text);
    }
    if find(root, "version").and_then(Node::integer) == Some(0) {
        let text = format_args!("the SDK for Ruby refuses a document of version 0: write 2");
        findings.warning(rule::DOCUMENT_NOT_PORTABLE, &Path::Root.key("version"), text);
    }
}

/// The items of a member. Empty if it is not a list.
fn items<'a>(members: &Members<'a>, key: &str) -> Vec<Node<'a>> {
    find(members, key).map_or_else(Vec::new, Node::items)
}

/// Refuses a second object of one name, because a switch would reach only one of them.
fn by_name<'a>(of_type: Type, root: &Members<'a>, findings: &mut Findings) -> ByName<'a> {
    let mut named = ByName::new();
    let (Some(list), Some(key)) = (of_type.map(), of_type.item_key()) else { return named };
    for (index, item) in findings.until_cancelled(items(root, list)).enumerate() {
        let Some(name) = name_of(item, key) else { continue };
        if named.insert(name.clone(), item).is_some() {
            let text = format_args!("{} is in the list twice: remove one", Quoted(&name));
            findings.error(
                rule::UNLEASH_DUPLICATE_KEY,
                &Path::Root.key(list).index(index).key(key.member),
                text,
            );
        }
    }
    named
}

/// `parents` tells for each feature whether it has dependencies itself.
fn check_dependencies(
    feature: &Members<'_>,
    parents: &BTreeMap<&str, bool>,
    path: &Path<'_>,
    findings: &mut Findings,
) {
    for (index, dependency) in findings.until_cancelled(items(feature, "dependencies")).enumerate() {
        let Some(parent) = dependency.member("feature").and_then(Node::string) else { continue };
        let (rule, problem) = match parents.get(&*parent) {
            Some(false) => continue,
            Some(true) => (rule::UNLEASH_NESTED_DEPENDENCY, "has dependencies itself"),
            None => (rule::OBJECTS_DANGLING, "is not in features"),
        };
        let text = format_args!("{} {problem}, so this feature is off for all users", Quoted(&parent));
        findings.warning(rule, &path.index(index).key("feature"), text);
    }
}

fn check_times(feature: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    for key in ["createdAt", "lastSeenAt"] {
        let Some(time) = find(feature, key).and_then(Node::string) else { continue };
        if !is_time(&time) {
            let text = format_args!("must be a time such as \"2026-01-31T09:30:00Z\", is {}", Quoted(&time));
            findings.error(RULES.wrong_type, &path.key(key), text);
        } else if key == "createdAt" && (time.contains([' ', 't', 'z']) || time.contains(":60")) {
            let text = format_args!(
                "the SDK for Go refuses the whole document for a space, a small letter or a leap second: write a time such as \"2026-01-31T09:30:00Z\""
            );
            findings.warning(rule::DOCUMENT_NOT_PORTABLE, &path.key(key), text);
        }
    }
}

/// Whether this is a time of RFC 3339, on a day that exists.
fn is_time(text: &str) -> bool {
    // chrono also takes a typographic minus before the offset, which RFC 3339 does not.
    text.is_ascii() && chrono::DateTime::parse_from_rfc3339(text).is_ok()
}

#[cfg(test)]
mod tests;
