//! Rules for flagd flag sets.
//!
//! Providers disagree about bad documents: one rejects the set where another skips a flag, and `{}` wipes the
//! flags of all. Anything that a provider rejects or skips is an error. Tested with the Python and Node
//! providers.

mod logic;

use std::borrow::Cow;

use super::json::{Kind, Node};
use super::path::{Path, Quoted};
use super::shape::{Field, OBJECT, Rules, SCALAR, STRING, Shape, optional, required};
use super::{Findings, rule};

const RULES: Rules = Rules {
    missing_key: rule::FLAGD_MISSING_KEY,
    wrong_type: rule::FLAGD_WRONG_TYPE,
    out_of_range: rule::FLAGD_OUT_OF_RANGE,
    unknown_value: rule::FLAGD_UNKNOWN_VALUE,
};

static FLAG_SET: [Field; 3] = [
    required("flags", Shape::Map(&Shape::Record(&FLAG))),
    optional("$evaluators", OBJECT),
    optional("metadata", Shape::Map(&SCALAR)),
];

static FLAG: [Field; 5] = [
    required("state", Shape::OneOf(&["ENABLED", "DISABLED"])),
    required("variants", Shape::Map(&VARIANT)),
    optional("defaultVariant", STRING),
    optional("targeting", OBJECT),
    optional("metadata", Shape::Map(&SCALAR)),
];

/// Null is not a value of any type that an application can request.
const VARIANT: Shape = Shape::Of(&[Kind::Bool, Kind::Number, Kind::String, Kind::Array, Kind::Object]);

/// The Python provider rejects the whole set for any other member of a flag.
const FLAG_MEMBERS: [&str; 7] =
    ["state", "variants", "defaultVariant", "targeting", "metadata", "source", "selector"];

pub(super) fn check(root: Node<'_>, findings: &mut Findings) {
    RULES.check(&Shape::Record(&FLAG_SET), root, &Path::Root, findings);
    if root.member("metadata").is_some_and(|metadata| metadata.kind() == Kind::Null) {
        let text = format_args!("must be an object, is null: leave it out");
        findings.error(RULES.wrong_type, &Path::Root.key("metadata"), text);
    }
    check_metadata(root, &Path::Root, findings);
    let evaluators = check_evaluators(root, findings);

    let Some(flags) = root.member("flags").filter(|flags| flags.kind() == Kind::Object) else { return };
    let path = &Path::Root.key("flags");
    let flags = flags.members();
    if flags.is_empty() {
        findings.warning(
            rule::FLAGD_NO_FLAGS,
            path,
            format_args!("no flags: every client falls back to its own defaults"),
        );
    }
    for (name, flag) in flags {
        let path = &path.key(&name);
        for (member, _) in flag.members().iter().filter(|(member, _)| !FLAG_MEMBERS.contains(&&**member)) {
            let text = format_args!("no member of a flag: the whole set is rejected for it");
            findings.error(rule::FLAGD_UNKNOWN_KEY, &path.key(member), text);
        }
        check_metadata(flag, path, findings);
        check_variants(flag, path, findings);
        if let Some(targeting) = flag.member("targeting") {
            logic::check(targeting, &path.key("targeting"), &evaluators, findings);
        }
    }
}

fn check_metadata(of: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    if of.member("metadata").is_some_and(|metadata| metadata.member("").is_some()) {
        let text = format_args!("a key of metadata is empty: the whole set is rejected for it");
        findings.error(rule::FLAGD_EMPTY_KEY, &path.key("metadata").key(""), text);
    }
}

/// Returns the evaluators' names. Providers substitute evaluators into the flags' text in order, by regular
/// expression.
fn check_evaluators<'a>(root: Node<'a>, findings: &mut Findings) -> Vec<Cow<'a, str>> {
    let path = &Path::Root.key("$evaluators");
    let evaluators = root.member("$evaluators").map_or_else(Vec::new, Node::members);
    let names: Vec<_> = evaluators.iter().map(|(name, _)| name.clone()).collect();
    for (index, (name, rule)) in evaluators.iter().enumerate() {
        let path = &path.key(name);
        if !survives_replacing(rule.text()) {
            let text = format_args!(
                "has a character that providers stumble over in $evaluators: use printable ASCII without a backslash, and \
                 no $ before one of $ & ` ', or write the rule into the flags"
            );
            findings.error(rule::FLAGD_EVALUATOR_TEXT, path, text);
        }
        logic::check(*rule, path, &names[index + 1..], findings);
    }
    names
}

/// Whether a rule is safe as a regex replacement. The Python provider treats backslashes as escapes, also
/// those that it generates for non-ASCII text, and then stops listening for good. The Node provider expands
/// some `$` patterns.
fn survives_replacing(rule: &str) -> bool {
    let bytes = rule.as_bytes();
    let is_special = |pair: &[u8]| match pair {
        [b'\\', after] => !b"\"/".contains(after),
        [b'$', after] => b"$&`'".contains(after),
        _ => false,
    };
    bytes.iter().all(|byte| byte.is_ascii() && *byte != 0x7f) && !bytes.windows(2).any(is_special)
}

fn check_variants(flag: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    let Some(variants) = flag.member("variants").filter(|variants| variants.kind() == Kind::Object) else {
        return;
    };
    let variants = variants.members();
    let Some((_, first)) = variants.first() else {
        let text = format_args!("a flag has at least one variant");
        return findings.error(rule::FLAGD_NO_VARIANTS, &path.key("variants"), text);
    };
    if let Some((name, other)) = variants.iter().find(|(_, value)| value.kind() != first.kind()) {
        let text = format_args!(
            "all variants of a flag have one type: the first is {}, this {}",
            first.kind(),
            other.kind()
        );
        findings.error(rule::FLAGD_MIXED_VARIANTS, &path.key("variants").key(name), text);
    }
    let chosen = flag.member("defaultVariant").and_then(Node::string);
    if let Some(chosen) = chosen.filter(|chosen| variants.iter().all(|(name, _)| name != chosen)) {
        let text = format_args!("{} is not among the variants", Quoted(&chosen));
        findings.error(rule::FLAGD_UNKNOWN_VARIANT, &path.key("defaultVariant"), text);
    }
}
