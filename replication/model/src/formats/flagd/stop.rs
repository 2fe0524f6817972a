//! Stops a flag for all users: its targeting becomes `{"if":[true,"off",OLD]}`.
//!
//! `DISABLED` cannot do that, because each application then gets its own default, which may be true.

use std::borrow::Cow;

use crate::formats::dialect::Stopping;
use crate::formats::json::{Kind, Members, Node, find};
use crate::objects::Type;
use crate::objects::text::{quoted, rewrite};

const TARGETING: &str = "targeting";

pub(super) const STOPPING: Stopping = Stopping {
    of_type: Type::Flag,
    member: TARGETING,
    gives: |flag| Some(read(flag)?.variant.into_owned()),
    add,
    remove,
};

pub(super) struct Stop<'a> {
    pub(super) variant: Cow<'a, str>,
    /// The targeting before the stop. `null` stands for `{}`, which is not an expression.
    pub(super) old: Option<Node<'a>>,
}

/// The stop of a flag with these members. The same form is not a stop if it gives true to all users.
pub(super) fn read<'a>(flag: &Members<'a>) -> Option<Stop<'a>> {
    // Spares most flags the parsing, because each index asks.
    let targeting = find(flag, TARGETING).filter(|targeting| targeting.text().contains("true"))?;
    let members = targeting.members();
    let items = find(&members, "if").filter(|_| members.len() == 1)?.items();
    let ([test, variant] | [test, variant, _]) = items[..] else { return None };
    let variant = variant.string().filter(|_| test.text() == "true")?;
    let gives = find(flag, "variants")?.member(&variant)?;
    (gives.text() != "true").then(|| Stop { variant, old: items.get(2).copied() })
}

pub(super) fn write(variant: &str, old: Option<&str>) -> String {
    let old = old.map(|old| format!(",{old}")).unwrap_or_default();
    format!(r#"{{"if":[true,{}{old}]}}"#, quoted(variant))
}

/// All users get the variant that is false, or else the default one.
fn add(flag: Node<'_>) -> Option<String> {
    let members = flag.members();
    let variants = find(&members, "variants")?.members();
    let default = find(&members, "defaultVariant").and_then(Node::string);
    let is_default = |name: &str, value: Node<'_>| Some(name) == default.as_deref() && value.text() != "true";
    let off = variants.iter().find(|(_, value)| value.text() == "false");
    let (variant, _) = off.or_else(|| variants.iter().find(|(name, value)| is_default(name, *value)))?;
    let old = find(&members, TARGETING).filter(|old| old.kind() != Kind::Null);
    let old = old.map(|old| if old.text().starts_with('{') && old.is_empty() { "null" } else { old.text() });
    Some(with_targeting(flag, Some(write(variant, old))))
}

fn remove(flag: Node<'_>) -> String {
    let Some(Stop { old, .. }) = read(&flag.members()) else { return flag.text().to_owned() };
    with_targeting(flag, old.map(|old| if old.kind() == Kind::Null { "{}" } else { old.text() }.to_owned()))
}

/// Changes no other byte, so that a flag has its former digest after the stop.
fn with_targeting(flag: Node<'_>, targeting: Option<String>) -> String {
    let added = targeting.clone().filter(|_| flag.member(TARGETING).is_none());
    let added = Vec::from_iter(added.map(|targeting| (TARGETING.to_owned(), targeting)));
    rewrite(
        flag,
        |key, old| if key == TARGETING { targeting.clone().map(Cow::from) } else { Some(old.text().into()) },
        &added,
    )
}
