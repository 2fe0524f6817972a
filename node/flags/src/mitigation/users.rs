//! Proves from two sets of rules that each user keeps their value or gets the safe one.

use crate::formats::dialect;
use crate::json::Node;
use crate::json::text::canonical;
use crate::objects::Index;
use crate::rule_model::{Condition, Flag, Rule};

/// Finer than the shares of each format.
const BUCKETS: u32 = 1_000_000;

/// The time to read and to compare rules grows with the square of their parts.
const MAX_PARTS: usize = 1_000;

/// What the rules of a flag give to which users.
pub(super) struct Choices {
    /// The last one takes all other users.
    branches: Vec<Branch>,
    /// A user gets true if any rule gives that. Otherwise the first rule whose conditions hold decides.
    falls_through: bool,
    detail: String,
    work_bytes: usize,
}

struct Branch {
    conditions: Vec<Condition>,
    /// They cover all buckets in order, and none is empty.
    spans: Vec<Span>,
    /// Branches with one seed put a user into the same bucket.
    seed: String,
    detail: String,
}

struct Span {
    start: u32,
    end: u32,
    /// Canonical JSON, or a text that only an equal custom rule has. Empty for the application's default.
    value: String,
}

impl Choices {
    pub(super) fn of(index: &Index, flag: Flag) -> Option<Self> {
        let grammar = dialect(index.format()).rules?;
        let text = index.text(index.get(&flag.id)?);
        let parts: usize = flag.rules.iter().map(|rule| 1 + rule.conditions.len() + rule.also.len()).sum();
        let work_bytes = parts.saturating_mul(text.len());
        if parts > MAX_PARTS || work_bytes > super::MAX_COMPARED_BYTES {
            return None;
        }
        let for_others = Rule { share: 0.0, ..Rule::default() };
        let branches = flag.rules.iter().chain([&for_others]).map(|rule| {
            let source = Node::of(if rule.source.is_empty() { "{}" } else { &rule.source });
            let seed = (grammar.seed)(Node::of(&text), source).into_iter();
            let seed =
                format!("{:?}", seed.map(|part| part.map(|it| canonical(it.text()))).collect::<Vec<_>>());
            let spans = spans(&flag, rule, &seed);
            Branch { conditions: rule.conditions.clone(), spans, seed, detail: rule.detail.clone() }
        });
        let branches = branches.collect();
        let falls_through = grammar.abilities.falls_through;
        Some(Self { branches, falls_through, detail: flag.facts.detail, work_bytes })
    }

    pub(super) fn work_bytes(&self) -> usize {
        self.work_bytes
    }

    /// Whether `new` gives each user the same value as these, or else `safe`.
    pub(super) fn only_move_to(&self, safe: Option<&str>, new: &Self) -> bool {
        if self.detail != new.detail {
            return safe != Some("true") && new.branches.iter().all(|branch| branch.gives_only(safe));
        }
        if self.falls_through {
            return (safe == Some("true") || self.includes(new))
                && (safe == Some("false") || new.includes(self));
        }
        let after: Vec<_> = new.reached(self).collect();
        self.reached(new).all(|old| {
            let mut met = after.iter().filter(|new| new.position <= old.latest && old.position <= new.latest);
            met.all(|new| old.branch.only_moves_to(safe, new.branch))
        })
    }

    /// Whether each user who gets true from `other` also gets it here.
    fn includes(&self, other: &Self) -> bool {
        other.branches.iter().filter(|branch| !branch.gives_only(Some("false"))).all(|branch| {
            self.branches.iter().any(|own| {
                own.detail == branch.detail && branch.implies(own) && own.only_moves_to(Some("false"), branch)
            })
        })
    }

    /// The branches that no earlier one hides.
    fn reached<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Reached<'a>> {
        self.branches.iter().enumerate().filter_map(move |(position, branch)| {
            let latest =
                |choices: &Self| choices.branches.iter().take_while(|it| !branch.implies(it)).count();
            (latest(self) == position).then(|| Reached { branch, position, latest: latest(other) })
        })
    }
}

struct Reached<'a> {
    branch: &'a Branch,
    position: usize,
    /// Its users get no further than this position in the other rules.
    latest: usize,
}

impl Branch {
    fn gives_only(&self, value: Option<&str>) -> bool {
        self.spans.iter().all(|span| Some(&*span.value) == value)
    }

    /// Whether each of its users meets the conditions of `other`.
    fn implies(&self, other: &Self) -> bool {
        other.conditions.iter().all(|wide| self.conditions.iter().any(|narrow| implies(narrow, wide)))
    }

    fn only_moves_to(&self, safe: Option<&str>, new: &Self) -> bool {
        new.spans.iter().filter(|after| Some(&*after.value) != safe).all(|after| {
            let shares_users = |before: &&Span| {
                self.seed != new.seed || before.start < after.end && after.start < before.end
            };
            self.spans.iter().filter(shares_users).all(|before| before.value == after.value)
        })
    }
}

fn spans(flag: &Flag, rule: &Rule, seed: &str) -> Vec<Span> {
    if let Some(custom) = &rule.custom {
        let value = format!("{:?}", (canonical(custom), seed, &flag.variants, &flag.facts.default));
        return vec![Span { start: 0, end: BUCKETS, value }];
    }
    let value = |variant: &str| flag.value(variant).map(canonical).unwrap_or_default();
    let mut spans = Vec::new();
    let mut start = 0;
    for part in rule.parts() {
        let end = start + (part.share * f64::from(BUCKETS / 100)).round() as u32;
        spans.push(Span { start, end, value: value(&part.gives) });
        start = end;
    }
    spans.push(Span { start, end: BUCKETS, value: flag.otherwise.as_deref().map(value).unwrap_or_default() });
    spans.retain(|span| span.start < span.end);
    spans
}

fn implies(narrow: &Condition, wide: &Condition) -> bool {
    narrow.holds_if_missing == wide.holds_if_missing && narrow.test.implies(&wide.test)
}
