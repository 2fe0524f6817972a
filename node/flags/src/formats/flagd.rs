//! Rules for flagd flag sets.
//!
//! Providers disagree about bad documents: one rejects the set where another skips a flag, and `{}` wipes the
//! flags of all. Anything that the providers for Python or Node reject or skip is an error. What only another
//! provider rejects is a warning.

mod evaluators;
mod excerpt;
mod expression;
mod logic;
mod objects;
mod portability;
mod rules;
mod stop;
mod target;
mod values;

use std::borrow::Cow;
use std::collections::BTreeSet;

use evaluators::Evaluators;
use expression::Expression;
use meridian_model::document::Format;

use super::dialect::{Dialect, TopLevel};
use super::shape::{ANY, Field, OBJECT, Rules, SCALAR, STRING, Shape, optional, required};
use super::{Findings, MAX_PORTABLE_LEVELS, slips};
use crate::findings::rule;
use crate::json::path::{Path, Quoted};
use crate::json::{Kind, Members, Node, find};
use crate::objects::structure::Structure;
use crate::objects::{SAFE_VALUE, STOP_RECORD, Type};

pub(super) static DIALECT: Dialect = Dialect {
    structure: Structure {
        format: Format::Flagd,
        scan: objects::scan,
        // Only a list of flags has it.
        volatile: |of_type| if of_type == Type::Flag { &["key"] } else { &[] },
        order: None,
        conditions: None,
        stop: &stop::STOPPING,
        target_hint: "name it in `metadata.flagSetId`",
        payload: objects::payload,
    },
    title: "a flagd flag set",
    empty: r#"{"flags":{}}"#,
    envelope_bytes: 0,
    check,
    expands: true,
    can_check_apart: excerpt::has_separate_flags,
    top_level: Some(TopLevel {
        names: top_level_names,
        object_parts: &FLAG_PARTS,
        is_object: is_flag,
        maps: "\"flags\"",
    }),
    leftovers: |_, _| Vec::new(),
    effect: |_, _, is_on| {
        if is_on { "its rules apply" } else { "each application gets its own default" }.to_owned()
    },
    fails_while_off: |_, _| false,
    reports_missing_names: false,
    typed_values: Some(&["flags", "*", "variants"]),
    values: values::of_flag,
    may_name_targets: |document| document.contains("flagSetId"),
    rules: Some(&rules::GRAMMAR),
};

const FLAGS: &str = "flags";

const RULES: Rules = Rules {
    missing_key: rule::FLAGD_MISSING_KEY,
    wrong_type: rule::FLAGD_WRONG_TYPE,
    out_of_range: rule::FLAGD_OUT_OF_RANGE,
    unknown_value: rule::FLAGD_UNKNOWN_VALUE,
    unknown_key: rule::FLAGD_UNKNOWN_KEY,
    readers: "providers",
};

static FLAG_SET: [Field; 3] = [
    required(FLAGS, Shape::Of(&[Kind::Object, Kind::Array])),
    optional("$evaluators", OBJECT),
    optional("metadata", Shape::Map(&SCALAR)),
];

/// The set and its `flags`.
const LEVELS_AROUND_FLAG: usize = 2;

const STATES: [&str; 2] = ["ENABLED", "DISABLED"];

static FLAG: [Field; 11] = [
    required("state", Shape::OneOf(&STATES)),
    required("variants", Shape::Map(&VARIANT)),
    optional("defaultVariant", STRING),
    optional("targeting", OBJECT),
    optional("metadata", Shape::Map(&SCALAR)),
    optional("description", ANY),
    optional("key", ANY),
    optional("selector", ANY),
    optional("source", ANY),
    optional(STOP_RECORD, OBJECT),
    optional(SAFE_VALUE, ANY),
];

/// What a flag has besides when `flags` is a list.
static LISTED_FLAG: [Field; 1] = [required("key", STRING)];

/// Null is not a value of any type that an application can request.
const VARIANT: Shape = Shape::Of(&[Kind::Bool, Kind::Number, Kind::String, Kind::Array, Kind::Object]);

/// The members of a flag that make no sense at the top level.
const FLAG_PARTS: [&str; 4] = ["state", "variants", "defaultVariant", "targeting"];

fn top_level_names() -> Vec<&'static str> {
    FLAG_SET.iter().map(|field| field.name).collect()
}

/// Whether these are the members of a flag, valid or not.
fn is_flag(members: &Members<'_>) -> bool {
    members.iter().any(|(key, value)| match &**key {
        "variants" | "defaultVariant" => true,
        "state" => value.string().is_some_and(|state| STATES.iter().any(|it| state.eq_ignore_ascii_case(it))),
        _ => false,
    })
}

/// Whether a member of a flag is another flag, which is indented too far.
fn is_nested_flag(key: &str, value: Node<'_>) -> bool {
    FLAG.iter().all(|field| field.name != key) && slips::holds_objects(Format::Flagd, value)
}

fn check(root: Node<'_>, findings: &mut Findings) {
    RULES.check(&Shape::Open(&FLAG_SET), root, &Path::Root, findings);
    let members = root.members();
    slips::check_strays(Format::Flagd, &RULES, &members, findings);
    if find(&members, "metadata").is_some_and(|metadata| metadata.kind() == Kind::Null) {
        let text = format_args!("must be an object, is null: leave it out");
        findings.error(RULES.wrong_type, &Path::Root.key("metadata"), text);
    }
    check_metadata(&members, &Path::Root, findings);
    portability::check_lengths(root, findings);
    let mut evaluators = Evaluators::of(root);
    for (name, (rule, _)) in findings.until_cancelled(&evaluators.by_name) {
        logic::check(rule, &Path::Root.key("$evaluators").key(name), &evaluators, findings);
    }

    let Some(flags) = find(&members, FLAGS) else { return };
    let path = &Path::Root.key(FLAGS);
    if flags.is_empty() {
        findings.warning(
            rule::FLAGD_NO_FLAGS,
            path,
            format_args!("no flags: every client falls back to its own defaults"),
        );
    }
    for (name, flag) in findings.until_cancelled(flags.members()) {
        check_name(&name, &path.key(&name), findings);
        check_flag(flag, &path.key(&name), &mut evaluators, findings);
    }
    if flags.kind() == Kind::Array {
        if root.member("$schema").and_then(Node::string).is_some_and(|schema| schema.ends_with("/flags.json"))
        {
            let text =
                format_args!("is a list, which the $schema flags.json does not allow: name flagd.json there");
            findings.warning(RULES.wrong_type, path, text);
        }
        check_list(flags, path, &mut evaluators, findings);
    }
}

fn check_list(flags: Node<'_>, path: &Path<'_>, evaluators: &mut Evaluators<'_>, findings: &mut Findings) {
    let mut keys = BTreeSet::new();
    for (index, flag) in findings.until_cancelled(flags.items()).enumerate() {
        let path = &path.index(index);
        check_flag(flag, path, evaluators, findings);
        if flag.kind() == Kind::Object {
            RULES.check(&Shape::Open(&LISTED_FLAG), flag, path, findings);
        }
        let Some(key) = flag.member("key").and_then(Node::string) else { continue };
        check_name(&key, &path.key("key"), findings);
        if let Some(key) = keys.replace(key) {
            let text =
                format_args!("{} is in the list twice: give each flag set its own environment", Quoted(&key));
            findings.error(rule::FLAGD_DUPLICATE_KEY, &path.key("key"), text);
        }
    }
}

fn check_flag(flag: Node<'_>, path: &Path<'_>, evaluators: &mut Evaluators<'_>, findings: &mut Findings) {
    RULES.check(&Shape::Record(&FLAG), flag, path, findings);
    let members = flag.members();
    check_metadata(&members, path, findings);
    portability::check_strings(&members, path, findings);
    let mut levels = flag.levels();
    let variants = check_variants(flag, path, findings);
    if let Some(targeting) = flag.member("targeting").map(Expression::of) {
        let path = &path.key("targeting");
        logic::check(&targeting, path, evaluators, findings);
        if evaluators.fit(&targeting, path, findings) {
            levels = levels.max(1 + evaluators.levels(&targeting));
            if let Some(variants) = variants {
                logic::check_results(&targeting, path, &variants, evaluators, findings);
            }
        }
    }
    if LEVELS_AROUND_FLAG + levels > MAX_PORTABLE_LEVELS {
        let text = format_args!(
            "nests over {MAX_PORTABLE_LEVELS} levels with its evaluators in place, so the provider for .NET refuses the whole set \
             and stops syncing: flatten it, for example into one \"if\" with several conditions"
        );
        findings.warning(rule::DOCUMENT_NOT_PORTABLE, path, text);
    }
}

fn check_name(name: &str, path: &Path<'_>, findings: &mut Findings) {
    if name.is_empty() {
        findings.warning(rule::FLAGD_EMPTY_KEY, path, format_args!("the name is empty"));
    }
}

fn check_metadata(of: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    target::check(of, path, findings);
    portability::check_metadata(of, path, findings);
    if find(of, "metadata").is_some_and(|metadata| metadata.member("").is_some()) {
        let text = format_args!("a key of metadata is empty: the whole set is rejected for it");
        findings.error(rule::FLAGD_EMPTY_KEY, &path.key("metadata").key(""), text);
    }
}

/// Returns their names, if the flag has variants.
fn check_variants<'a>(
    flag: Node<'a>,
    path: &Path<'_>,
    findings: &mut Findings,
) -> Option<BTreeSet<Cow<'a, str>>> {
    let variants = flag.member("variants").filter(|variants| variants.kind() == Kind::Object)?.members();
    let Some((_, first)) = variants.first() else {
        let text = format_args!("a flag has at least one variant");
        findings.error(rule::FLAGD_NO_VARIANTS, &path.key("variants"), text);
        return None;
    };
    if let Some((name, other)) = variants.iter().find(|(_, value)| value.kind() != first.kind()) {
        let text = format_args!(
            "all variants of a flag have one type: the first is {}, this {}",
            first.kind(),
            other.kind()
        );
        findings.error(rule::FLAGD_MIXED_VARIANTS, &path.key("variants").key(name), text);
    }
    let names: BTreeSet<_> = variants.into_iter().map(|(name, _)| name).collect();
    names.iter().for_each(|name| check_name(name, &path.key("variants").key(name), findings));
    let chosen = flag.member("defaultVariant").and_then(Node::string);
    if let Some(chosen) = chosen.filter(|chosen| !names.contains(chosen)) {
        let text = format_args!("{} is not among the variants", Quoted(&chosen));
        findings.error(rule::FLAGD_UNKNOWN_VARIANT, &path.key("defaultVariant"), text);
    }
    Some(names)
}
