//! Stops a flag for all users: its targeting becomes `{"if":[true,"off",OLD]}`.
//!
//! `DISABLED` cannot do that, because each application then gets its own default, which may be true.

use std::borrow::Cow;

use meridian_model::Shown;

use crate::formats::safe_value;
use crate::json::text::{canonical, quoted, rewrite};
use crate::json::{Kind, Members, Node, find};
use crate::objects::stop::{ADDED_VARIANT, Forcing, SafeValue, Stopping, Targets};
use crate::objects::switch::Position;

const TARGETING: &str = "targeting";
const VARIANTS: &str = "variants";

/// The test of a stop whose value is true. With the test `true`, that form is an author's "on for all".
const TEST_OF_TRUE: &str = r#""stop""#;

/// More names would not fit into a refusal.
const MAX_CHOICES: usize = 20;

pub(super) static STOPPING: Stopping = Stopping {
    position: |flag, is_on| {
        if !is_on {
            Position::Off
        } else if read(flag).is_some() {
            Position::Stopped
        } else {
            Position::On
        }
    },
    gives,
    safe_value: |_, flag| safe_value(flag),
    named_value,
    other_value,
    needs_record: true,
    force,
    unwrap,
    rules_member: Some(TARGETING),
    stub,
    targets: Targets::One("metadata.flagSetId"),
    has_exceptions: |_, _| false,
    is_inverted: |_| false,
    experiments: None,
};

pub(super) struct Stop<'a> {
    pub(super) variant: Cow<'a, str>,
    value: Node<'a>,
    /// The targeting before the stop. `null` stands for `{}`, which is not an expression.
    pub(super) old: Option<Node<'a>>,
}

impl Stop<'_> {
    /// The targeting with this stop before other rules.
    pub(super) fn before(&self, rules: Option<&str>) -> String {
        write(&self.variant, self.value.text(), rules)
    }
}

/// The stop of a flag with these members.
pub(super) fn read<'a>(flag: &Members<'a>) -> Option<Stop<'a>> {
    read_in(flag, find(flag, TARGETING)?)
}

pub(super) fn read_in<'a>(flag: &Members<'a>, targeting: Node<'a>) -> Option<Stop<'a>> {
    // Spares most flags the parsing, because each index asks.
    let may_stop =
        |targeting: &Node<'_>| ["true", TEST_OF_TRUE].iter().any(|it| targeting.text().contains(it));
    let members = Some(targeting).filter(may_stop)?.members();
    if members.len() != 1 {
        return None;
    }
    let items = find(&members, "if")?.items();
    let ([test, variant] | [test, variant, _]) = items[..] else { return None };
    let variant = variant.string()?;
    let value = find(flag, VARIANTS)?.member(&variant)?;
    (test.text() == test_for(value.text())).then(|| Stop { variant, value, old: items.get(2).copied() })
}

fn test_for(value: &str) -> &'static str {
    if value == "true" { TEST_OF_TRUE } else { "true" }
}

fn write(variant: &str, value: &str, old: Option<&str>) -> String {
    let old = old.map(|old| format!(",{old}")).unwrap_or_default();
    format!(r#"{{"if":[{},{}{old}]}}"#, test_for(value), quoted(variant))
}

fn gives(flag: Node<'_>) -> Option<SafeValue> {
    let members = flag.members();
    find(&members, "state")?.string().filter(|state| state == "ENABLED")?;
    read(&members).map(|stop| value_of(&stop.variant, stop.value))
}

fn variants(flag: Node<'_>) -> Vec<SafeValue> {
    let variants = flag.member(VARIANTS).into_iter().flat_map(Node::members);
    variants.map(|(name, value)| value_of(&name, value)).collect()
}

fn value_of(variant: &str, value: Node<'_>) -> SafeValue {
    SafeValue { json: canonical(value.text()), variant: Some(variant.to_owned()) }
}

/// False, or else the variant `off`, or else the default one.
fn safe_value(flag: Node<'_>) -> Option<SafeValue> {
    let variants = variants(flag);
    let with_value = |json: &str| variants.iter().find(|it| it.json == json);
    if with_value("false").or(with_value("true")).is_some() {
        return Some(with_value("false").cloned().unwrap_or_else(|| SafeValue::unnamed("false")));
    }
    let named = |name: &str| variants.iter().find(|it| it.variant.as_deref() == Some(name));
    named("off").or_else(|| named(&flag.member("defaultVariant")?.string()?)).cloned()
}

fn named_value(flag: Node<'_>, word: &str) -> Result<SafeValue, String> {
    let variants = variants(flag);
    let json = safe_value::parse(word).map(|value| value.json);
    let named = variants.iter().find(|it| it.variant.as_deref() == Some(word));
    let found = named.or_else(|| variants.iter().find(|it| Some(&it.json) == json.as_ref())).cloned();
    // A flag that is on or off may have only one of the two variants, as a stub does.
    let is_switch = |json: &str| Node::of(json).kind() == Kind::Bool;
    let other = json.filter(|json| is_switch(json) && variants.first().is_some_and(|it| is_switch(&it.json)));
    found.or(other.as_deref().map(SafeValue::unnamed)).ok_or_else(|| {
        let names =
            variants.iter().take(MAX_CHOICES).filter_map(|it| Some(Shown(it.variant.as_ref()?).to_string()));
        let more = if variants.len() > MAX_CHOICES { ", …" } else { "" };
        format!(
            "one of the variants {}{more}, or a value of their type",
            names.collect::<Vec<_>>().join(", ")
        )
    })
}

/// A text needs no quotes. Providers refuse a fraction for a flag that applications read as an integer.
fn other_value(flag: Node<'_>, word: &str) -> Option<SafeValue> {
    let variants = variants(flag);
    let kind = Node::of(&variants.first()?.json).kind();
    let is_integer = |value: &SafeValue| value.json.parse::<i64>().is_ok();
    match safe_value::parse(word).filter(|value| Node::of(&value.json).kind() == kind) {
        None if kind == Kind::String => Some(SafeValue::unnamed(&quoted(word))),
        parsed => parsed.filter(|value| is_integer(value) || !variants.iter().all(is_integer)),
    }
}

fn force(forcing: &mut Forcing<'_>, value: &SafeValue) -> Option<()> {
    let variants = variants(forcing.object());
    let found =
        variants.iter().find(|it| *it == value).or_else(|| variants.iter().find(|it| it.json == value.json));
    let variant = match found.and_then(|found| found.variant.as_deref()) {
        Some(variant) => variant,
        // Providers refuse a flag whose variants have different types.
        None if Node::of(&variants.first()?.json).kind() != Node::of(&value.json).kind() => return None,
        None => {
            forcing.replace(&format!("{VARIANTS}.{ADDED_VARIANT}"), &value.json);
            ADDED_VARIANT
        }
    };
    let flag = forcing.object();
    let old = flag.member(TARGETING).filter(|old| old.kind() != Kind::Null);
    let old = old.map(|old| if old.text().starts_with('{') && old.is_empty() { "null" } else { old.text() });
    forcing.text = with_targeting(flag, Some(write(variant, &value.json, old)));
    forcing.switch(true);
    Some(())
}

fn unwrap(flag: Node<'_>) -> String {
    let Some(Stop { old, .. }) = read(&flag.members()) else { return flag.text().to_owned() };
    with_targeting(flag, old.map(|old| if old.kind() == Kind::Null { "{}" } else { old.text() }.to_owned()))
}

fn stub(_: Node<'_>, value: &SafeValue) -> String {
    let variant = quoted(value.variant.as_deref().unwrap_or(ADDED_VARIANT));
    format!(r#"{{"state":"ENABLED","variants":{{{variant}:{}}},"defaultVariant":{variant}}}"#, value.json)
}

/// Changes no other byte, so that a flag has its former digest after the stop.
fn with_targeting(flag: Node<'_>, targeting: Option<String>) -> String {
    let added = match &targeting {
        Some(targeting) if flag.member(TARGETING).is_none() => {
            vec![(TARGETING.to_owned(), targeting.clone())]
        }
        _ => Vec::new(),
    };
    rewrite(
        flag,
        |key, old| if key == TARGETING { targeting.clone().map(Cow::from) } else { Some(old.text().into()) },
        &added,
    )
}
