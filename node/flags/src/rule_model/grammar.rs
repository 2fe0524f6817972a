//! What a format supplies for the model of rules, and the tools that its reader and writer share.

use std::borrow::Cow;
use std::collections::HashMap;

use serde::{Serialize, Serializer};

pub(crate) use super::types::{OFF, ON};
use meridian_model::ids::Digest;

use super::vocabulary::Vocabulary;
use super::{Condition, Flag, Kind, Operator, Rule, Takes, Test, ValueType};
use crate::json::path::Quoted;
use crate::json::text::{Layout, canonical, quoted};
use crate::json::{self, Node, find};
use crate::objects::{Id, Index, Type};

/// A longer value is cut, or called by the name of its variant.
pub(crate) const MAX_VALUE_BYTES: usize = 40;

pub(crate) struct Grammar {
    pub(crate) abilities: Abilities,
    pub(crate) vocabulary: Vocabulary,
    /// Takes any JSON object. `None` if it has no rules.
    pub(crate) read: fn(&Source<'_>) -> Option<Flag>,
    /// The id of a new object with this name.
    pub(crate) id: fn(&Index, &str, Kind, ValueType) -> Id,
    /// The JSON of a new object with this salt, and without rules.
    pub(crate) blank: fn(&Flag, &str) -> String,
    /// Takes only what the check has passed.
    pub(crate) write: fn(&Writing<'_>) -> String,
    /// The JSON of an object with the ids that its segments have in another document.
    pub(crate) renumber: fn(&str, Node<'_>, &Renumbering<'_>) -> String,
    /// The first object with the salts, targets and switch of the second. The list pairs their rules.
    pub(crate) adopt: fn(Type, Node<'_>, Node<'_>, &[Option<usize>]) -> String,
    /// The members of an object that hold its rules, variants and default.
    pub(crate) rule_members: &'static [&'static str],
    /// The further members that decide what an object gives.
    pub(crate) deciding_members: &'static [&'static str],
    /// The members of an object and of its [`Rule::source`] that decide which users are in the rule's share.
    pub(crate) seed: for<'a> fn(Node<'a>, Node<'a>) -> Vec<Option<Node<'a>>>,
    /// What a condition may name: its kind and name. `None` for any other id.
    pub(crate) segment: fn(&Index, &str) -> Option<(Kind, String)>,
    /// A line of JavaScript that reads the flag.
    pub(crate) code: fn(&Flag) -> String,
    /// Whether SDKs read this text as a version or a time.
    pub(crate) fits: fn(Takes, &str) -> bool,
    /// Takes the stored flag and the wanted one. Gives the same results by rules that this format should hold.
    pub(crate) restate: fn(&Flag, Flag) -> Flag,
    /// Whether a segment is stored as mere conditions.
    pub(crate) segment_needs_condition: bool,
    /// Whether a list of texts matches in any case, unless its condition says otherwise.
    pub(crate) ignores_case: bool,
}

impl Grammar {
    /// A text that two rules share if their percentages put each user into the same bucket. `object` is the JSON of their flag.
    pub(crate) fn buckets(&self, object: &str, rule: &Rule) -> String {
        let source = if rule.source.is_empty() { "{}" } else { &rule.source };
        let members = (self.seed)(Node::of(object), Node::of(source));
        format!(
            "{:?}",
            members.into_iter().map(|member| member.map(|it| canonical(it.text()))).collect::<Vec<_>>()
        )
    }
}

pub(crate) type Renumbering<'a> = dyn Fn(&str) -> Id + 'a;

/// What a form may offer for a format.
#[derive(Clone, Copy, Debug, Serialize)]
#[non_exhaustive]
pub struct Abilities {
    /// The types of a new flag.
    pub value_types: &'static [ValueType],
    /// Each with the format's name for it.
    #[serde(serialize_with = "describe")]
    pub operators: &'static [(Operator, &'static str)],
    /// Common attributes, the user's id first.
    pub attributes: &'static [&'static str],
    /// In percent.
    pub share_step: f64,
    pub negates_segments: bool,
    pub describes_segments: bool,
    /// Whether a rule may have several parts.
    pub splits: bool,
    /// Whether a rule may give variants together with on.
    #[serde(skip)]
    pub weighs_variants: bool,
    /// Whether the format stores variants by name. If not, it has only the values that its rules give.
    pub names_variants: bool,
    /// If not, each rule gives on, and all other users get off.
    pub sets_otherwise: bool,
    /// Whether users outside of a rule's share go on to the next rule.
    pub falls_through: bool,
    /// A sentence about these users.
    pub rest: &'static str,
    pub max_targets: Option<usize>,
    pub max_segment_rules: Option<usize>,
}

impl Abilities {
    /// The first operator that the format calls so.
    pub(crate) fn operator(&self, word: &str) -> Option<Operator> {
        self.operators.iter().find(|(_, known)| *known == word).map(|(operator, _)| *operator)
    }

    /// The format's name for an operator.
    pub(crate) fn word(&self, operator: Operator) -> Option<&'static str> {
        self.operators.iter().find(|(known, _)| *known == operator).map(|(_, word)| *word)
    }
}

fn describe<S: Serializer>(operators: &[(Operator, &str)], serializer: S) -> Result<S::Ok, S::Error> {
    let row =
        |name: Operator| serde_json::json!({"name": name, "words": name.words(), "takes": name.takes()});
    serializer.collect_seq(operators.iter().map(|(operator, _)| row(*operator)))
}

/// An object to read. It need not be in the index.
pub(crate) struct Source<'a> {
    pub(crate) index: &'a Index,
    pub(crate) of_type: Type,
    pub(crate) name: &'a str,
    pub(crate) node: Node<'a>,
    /// How much text of shared conditions the reader may take in.
    pub(crate) shared_bytes: usize,
    members: Vec<(Cow<'a, str>, Node<'a>)>,
}

impl<'a> Source<'a> {
    pub(crate) fn new(
        index: &'a Index,
        of_type: Type,
        name: &'a str,
        text: &'a str,
        shared_bytes: usize,
    ) -> Option<Self> {
        let node = Node::of(text);
        let source = Self { index, of_type, name, node, shared_bytes, members: node.members() };
        (node.kind() == json::Kind::Object).then_some(source)
    }

    pub(crate) fn member(&self, key: &str) -> Option<Node<'a>> {
        find(&self.members, key)
    }
}

/// An object to change.
pub(crate) struct Writing<'a> {
    /// The stored JSON, which `old` was read from.
    pub(crate) node: Node<'a>,
    pub(crate) old: &'a Flag,
    pub(crate) new: &'a Flag,
    pub(crate) rules: Vec<Pair<'a>>,
    pub(crate) seed: &'a str,
}

/// A rule to write, and the stored one with its id.
pub(crate) struct Pair<'a> {
    pub(crate) new: &'a Rule,
    pub(crate) old: Option<&'a Rule>,
    /// `None` also for a copied rule, whose `old` is stored in another environment.
    pub(crate) old_position: Option<usize>,
}

impl<'a> Writing<'a> {
    pub(crate) fn new(text: &'a str, old: &'a Flag, new: &'a Flag, seed: &'a str) -> Self {
        let mut unused: HashMap<_, _> = old.rules.iter().map(|rule| &rule.id).zip(0..).collect();
        // Of two rules with one id, the second is new, so that it gets its own id.
        let pair = |new: &'a Rule| {
            let old_position: Option<usize> = unused.remove(&new.id);
            Pair { new, old: old_position.map(|position| &old.rules[position]), old_position }
        };
        Self { node: Node::of(text), old, new, rules: new.rules.iter().map(pair).collect(), seed }
    }

    /// The seed for a new rule, so that a larger share takes the flag from nobody. It is that of the stored rule which divides
    /// the same users now, or else that of another one. `seed` has none for a rule that goes by another unit.
    pub(crate) fn shared_seed<T>(&self, new: &Rule, seed: impl Fn(&'a Rule) -> Option<T>) -> Option<T> {
        let mut stored: Vec<_> = self.old.rules.iter().collect();
        stored.sort_by_cached_key(|rule| (!rule.is_partial(), !rule.covers(new)));
        stored.into_iter().find_map(seed)
    }

    /// The change of the description, for [`set`].
    pub(crate) fn description(&self) -> Option<Member> {
        let text = &self.new.description;
        (*text != self.old.description).then(|| ("description", (!text.is_empty()).then(|| quoted(text))))
    }

    /// The change of the only target, for [`set`].
    pub(crate) fn target(&self, key: &'static str) -> Option<Member> {
        (self.new.targets != self.old.targets).then(|| (key, self.new.targets.first().map(|it| quoted(it))))
    }
}

impl Pair<'_> {
    pub(crate) fn keeps_conditions(&self) -> bool {
        self.old.is_some_and(|old| self.new.has_conditions_of(old))
    }

    pub(crate) fn keeps_result(&self) -> bool {
        self.old.is_some_and(|old| self.new.has_result_of(old))
    }

    /// The stored JSON of a condition that this rule has already.
    pub(crate) fn stored(&self, test: &Test) -> Option<&str> {
        self.old?.conditions.iter().find(|old| old.test == *test).map(|old| &*old.source)
    }

    /// The stored JSON of a condition on this attribute. A change keeps its other members.
    pub(crate) fn similar(&self, name: &str) -> Option<&str> {
        let is_similar = |old: &&Condition| old.test.attribute_name() == Some(name);
        self.old?.conditions.iter().find(is_similar).map(|old| &*old.source)
    }
}

/// A key with its JSON. `None` removes the member.
pub(crate) type Member = (&'static str, Option<String>);

/// Sets members of a JSON object. Any other value counts as an empty object.
pub(crate) fn set(object: &str, members: impl IntoIterator<Item = Member>) -> String {
    let object = Some(Node::of(object)).filter(|node| node.kind() == json::Kind::Object);
    let members: Vec<_> = members.into_iter().map(|(key, value)| (Cow::from(key), value)).collect();
    Layout::default().set(object.unwrap_or(Node::of("{}")), None, &members)
}

/// These members as another object has or lacks them, for [`set`].
pub(crate) fn as_in(other: Node<'_>, keys: &[&'static str]) -> Vec<Member> {
    let members = other.members();
    keys.iter().map(|key| (*key, find(&members, key).map(|value| value.text().to_owned()))).collect()
}

pub(crate) fn list<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<_> = items.into_iter().collect();
    format!("[{}]", items.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(","))
}

pub(crate) fn list_of_texts(texts: &[String]) -> String {
    list(texts.iter().map(|text| quoted(text)))
}

/// Empty unless the value is a string.
pub(crate) fn text(value: Option<Node<'_>>) -> String {
    value.and_then(Node::string).unwrap_or_default().into_owned()
}

/// `None` unless the value is a list of strings.
pub(crate) fn texts(value: Node<'_>) -> Option<Vec<String>> {
    serde_json::from_str(value.text()).ok()
}

/// Empty unless the value is a list.
pub(crate) fn items(value: Option<Node<'_>>) -> Vec<Node<'_>> {
    value.map_or_else(Vec::new, Node::items)
}

pub(crate) fn compact(json: &str) -> String {
    Layout::default().write(json)
}

/// A user's text in a sentence. It has quotes unless it is one plain word.
pub(crate) fn word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "@._-+:$/".contains(c);
    let is_short = (1..=MAX_VALUE_BYTES).contains(&text.len());
    if is_short && text.chars().all(is_plain) { text.to_owned() } else { Quoted(text).to_string() }
}

/// A value for [`Rule::detail`]. A missing, null or empty one counts as nothing.
pub(crate) fn detail(value: Option<Node<'_>>) -> String {
    let value = value.filter(|value| value.kind() != json::Kind::Null && !value.is_empty());
    value.map(|value| canonical(value.text())).unwrap_or_default()
}

/// A stored condition. Without a test, it is a custom one.
pub(crate) fn condition(source: &str, test: Option<Test>) -> Condition {
    let test = test.unwrap_or_else(|| Test::Custom { json: compact(source) });
    Condition { source: source.to_owned(), ..test.into() }
}

/// Whether this is a version with so many numbers, and an optional label such as `-beta.1`.
pub(crate) fn is_version(text: &str, numbers: std::ops::RangeInclusive<usize>) -> bool {
    let (core, label) = text.split_once('-').unwrap_or((text, "0"));
    let is_number = |part: &str| part.parse::<u32>().is_ok_and(|number| number.to_string() == part);
    let is_word = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    numbers.contains(&core.split('.').count())
        && core.split('.').all(is_number)
        && label.split('.').all(is_word)
}

pub(crate) fn salt(seed: &str, id: &str, purpose: &str) -> String {
    const DIGITS: usize = 20;
    Digest::of([seed, id, purpose].join("\n").as_bytes()).to_hex()[..DIGITS].to_owned()
}

/// Whether the id has a number instead of the object's name.
pub(crate) fn is_numbered(id: &str) -> bool {
    Type::split(id).and_then(|(of_type, _)| of_type.item_key()).is_some_and(|key| key.is_number)
}

/// Names the rules by their positions, if they lack an id of their own.
pub(crate) fn number_rules(rules: &mut [Rule]) {
    let mut seen = std::collections::HashSet::new();
    for (position, rule) in rules.iter_mut().enumerate() {
        if rule.id.is_empty() || rule.id.starts_with('#') || !seen.insert(rule.id.clone()) {
            rule.id = format!("#{}", position + 1);
        }
    }
}
