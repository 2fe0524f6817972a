//! What the engine cannot evaluate, and the checks that find it while a project is compiled.

use super::condition::{Condition, Test};
use super::project::{Project, SpecId};
use crate::MAX_ENGINE_BYTES;
use crate::budget::affordable;

/// Server Core gives up at this depth. It also bounds the recursion of a walk.
pub(super) const MAX_DEPTH: usize = 64;

/// Half of an engine's memory is for patterns. Reading them gets the same bound.
const PATTERNS_BYTES: usize = MAX_ENGINE_BYTES / 2;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    #[error("nodes do not know the condition {0}")]
    Type(String),
    #[error("nodes do not know the operator \"{0}\"")]
    Operator(String),
    #[error("the condition {0} does not exist")]
    MissingCondition(String),
    #[error("a pattern is invalid, too costly, or has syntax that nodes do not read, such as a look-around")]
    Pattern,
    #[error("a bandit decides, and nodes do not evaluate bandits")]
    Bandit,
    #[error("a rule asks for a country, which nodes cannot look up")]
    Country,
    #[error("it needs a gate or a config that depends on itself")]
    Cycle,
    #[error("its gates are nested more than {MAX_DEPTH} deep, which is too costly")]
    Depth,
}

impl Flaw {
    pub(super) fn way_out(&self) -> &'static str {
        match self {
            Self::Type(_) | Self::Operator(_) | Self::MissingCondition(_) => {
                "correct or remove the condition"
            }
            Self::Pattern => "write a simpler pattern",
            Self::Country => {
                "set countries.header or countries.file on each node and edge, or give each user a country"
            }
            Self::Bandit => "evaluate it on a server",
            Self::Cycle | Self::Depth => "remove one of the rules that ask another gate",
        }
    }
}

/// Marks the patterns that do not parse, or for which the engine has no memory left.
pub(super) fn check_patterns(conditions: &mut [Condition]) {
    let cost = |bytes: &dyn Fn(usize, &crate::pattern::Source) -> usize| {
        let sources = conditions.iter().map(Condition::pattern_source).enumerate();
        sources.map(|(index, source)| source.map_or(0, |source| bytes(index, source))).collect::<Vec<_>>()
    };
    let is_read = affordable(&cost(&|_, source| source.reading_bytes()), PATTERNS_BYTES);
    let compiled_bytes = cost(&|index, source| {
        is_read[index].then(|| source.compiled_bytes().ok()).flatten().unwrap_or(usize::MAX)
    });
    for (condition, fits) in conditions.iter_mut().zip(affordable(&compiled_bytes, PATTERNS_BYTES)) {
        if !fits {
            condition.test = Test::Flawed(Flaw::Pattern);
        }
    }
}

/// Marks the specs that lie on a cycle, behind one, or too deep. Returns the others, each after its dependencies.
pub(super) fn check_depths(project: &mut Project) -> Vec<SpecId> {
    let count = project.specs.len();
    let mut dependents = vec![Vec::new(); count];
    let mut open_dependencies = vec![0_usize; count];
    for (id, open) in open_dependencies.iter_mut().enumerate() {
        for dependency in project.dependencies(id) {
            dependents[dependency].push(id);
            *open += 1;
        }
    }
    let mut depths = vec![0; count];
    let mut order: Vec<_> = (0..count).filter(|id| open_dependencies[*id] == 0).collect();
    let mut done = 0;
    while let Some(&id) = order.get(done) {
        done += 1;
        for &dependent in &dependents[id] {
            depths[dependent] = depths[dependent].max(depths[id] + 1);
            open_dependencies[dependent] -= 1;
            if open_dependencies[dependent] == 0 {
                order.push(dependent);
            }
        }
    }
    for (id, spec) in project.specs.iter_mut().enumerate() {
        if open_dependencies[id] > 0 {
            spec.flaw = Some(Flaw::Cycle);
        } else if depths[id] > MAX_DEPTH {
            spec.flaw = Some(Flaw::Depth);
        }
    }
    order
}
