//! Proves from two sets of rules that each user keeps their value or gets the safe one.

use crate::formats::dialect;
use crate::json::text::canonical;
use crate::objects::Index;
use crate::rule_model::{Condition, Flag, Rule, Test};

/// Finer than the shares of each format.
const BUCKETS: u32 = 1_000_000;

/// The time to read and to compare rules grows with the square of their parts.
const MAX_PARTS: usize = 1_000;

/// The comparison of rules with different variants takes cubic time.
const MAX_RULES_WITH_VARIANTS: usize = 32;

/// What the rules of a flag give to which users.
pub(crate) struct Choices {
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
    /// A user who lacks this attribute is in no bucket.
    by: Option<String>,
    detail: String,
}

struct Span {
    start: u32,
    end: u32,
    /// Canonical JSON, or a text that only an equal custom rule has. Empty for the application's default.
    value: String,
}

impl Choices {
    pub(crate) fn of(index: &Index, flag: Flag) -> Option<Self> {
        let grammar = dialect(index.format()).rules?;
        let text = index.text(index.get(&flag.id)?);
        let parts: usize = flag.rules.iter().map(|rule| 1 + rule.conditions.len() + rule.also.len()).sum();
        let work_bytes = parts.saturating_mul(text.len());
        if parts > MAX_PARTS || work_bytes > super::MAX_COMPARED_BYTES {
            return None;
        }
        let for_others = Rule { share: 0.0, ..Rule::default() };
        let branches = flag.rules.iter().chain([&for_others]).map(|rule| {
            let seed = grammar.buckets(&text, rule);
            let spans = spans(&flag, rule, &seed);
            Branch {
                conditions: rule.conditions.clone(),
                spans,
                seed,
                by: rule.by.clone(),
                detail: rule.detail.clone(),
            }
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
                && (safe == Some("false") || new.includes(self))
                && self.keeps_variants(new);
        }
        let after: Vec<_> = new.reached(self).collect();
        self.reached(new).all(|old| {
            let mut met = after.iter().filter(|new| new.position <= old.latest && old.position <= new.latest);
            met.all(|new| old.branch.only_moves_to(safe, new.branch) || old.branch.excludes(new.branch))
        })
    }

    pub(crate) fn give_only(&self, values: &[&str]) -> bool {
        self.branches.iter().flat_map(|branch| &branch.spans).all(|span| values.contains(&&*span.value))
    }

    /// The number of conditions that ask about this segment or flag.
    pub(crate) fn conditions_on(&self, id: &str) -> usize {
        self.branches.iter().flat_map(|branch| branch.negations_of(id)).count()
    }

    /// Whether each user who leaves this segment keeps their value or gets `safe`, where the first matching rule decides.
    pub(crate) fn follow_to(&self, id: &str, safe: &str) -> bool {
        self.branches.iter().enumerate().all(|(position, branch)| {
            let is_no_news = |span: &Span| span.value == safe || branch.gives_only(Some(&span.value));
            branch.negations_of(id).all(|is_negated| {
                if is_negated {
                    branch.gives_only(Some(safe))
                } else {
                    self.branches[position + 1..].iter().flat_map(|later| &later.spans).all(is_no_news)
                }
            })
        })
    }

    /// Whether each user who gets true from `other` also gets it here.
    fn includes(&self, other: &Self) -> bool {
        admitting(&other.branches).all(|branch| {
            self.branches.iter().any(|own| own.detail == branch.detail && own.admits_users_of(&[branch]))
        })
    }

    /// Whether each user who gets true from `new` has the same variant as here. It comes from the first rule that lets them in.
    fn keeps_variants(&self, new: &Self) -> bool {
        let all: Vec<_> = admitting(&self.branches).chain(admitting(&new.branches)).collect();
        if all.iter().all(|branch| branch.has_variants_of(all[0])) {
            return true;
        }
        let is_kept = |(position, is): (usize, &Branch)| {
            let is_hidden =
                |was: &Branch| new.branches[..position].iter().any(|it| it.admits_users_of(&[was, is]));
            let last = self.branches.iter().position(|was| was.admits_users_of(&[is]));
            is.gives_only(Some("false"))
                || last.is_some_and(|last| {
                    admitting(&self.branches[..=last]).all(|was| was.has_variants_of(is) || is_hidden(was))
                })
        };
        self.branches.len().max(new.branches.len()) <= MAX_RULES_WITH_VARIANTS
            && new.branches.iter().enumerate().all(is_kept)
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

    /// Whether no user meets the conditions of both.
    fn excludes(&self, other: &Self) -> bool {
        self.conditions.iter().any(|own| {
            other
                .conditions
                .iter()
                .any(|it| !(own.holds_if_missing && it.holds_if_missing) && own.test.excludes(&it.test))
        })
    }

    /// Whether it gives true to each user who gets that from the first of these branches, and meets the conditions of all.
    fn admits_users_of(&self, others: &[&Self]) -> bool {
        let met = || others.iter().flat_map(|other| &other.conditions);
        self.conditions.iter().all(|wide| met().any(|narrow| implies(narrow, wide)))
            && self.only_moves_to(Some("false"), others[0])
    }

    fn has_variants_of(&self, other: &Self) -> bool {
        self.detail == other.detail && (self.detail.is_empty() || self.seed == other.seed)
    }

    /// For each condition that asks about this segment or flag, whether it is negated.
    fn negations_of(&self, id: &str) -> impl Iterator<Item = bool> {
        self.conditions.iter().filter_map(move |condition| match &condition.test {
            Test::Segment { segment, negated } if segment == id => Some(*negated),
            _ => None,
        })
    }

    fn only_moves_to(&self, safe: Option<&str>, new: &Self) -> bool {
        let keeps_unit = self.by.is_none() || self.by == new.by;
        new.spans.iter().filter(|after| Some(&*after.value) != safe).all(|after| {
            let shares_users = |before: &&Span| {
                self.seed != new.seed || before.start < after.end && after.start < before.end
            };
            keeps_unit && self.spans.iter().filter(shares_users).all(|before| before.value == after.value)
        })
    }
}

/// The branches that give true to some users.
fn admitting(branches: &[Branch]) -> impl Iterator<Item = &Branch> {
    branches.iter().filter(|branch| !branch.gives_only(Some("false")))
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
