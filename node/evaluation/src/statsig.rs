//! Evaluates a Statsig project as Server Core 0.24 evaluates what nodes serve (ADR 0046).
//!
//! One [`walk`] serves the answers for browsers and phones, and the explanations of `flag try`. It evaluates each gate and
//! each condition at most once for a user.

use crate::explain::Surroundings;
use crate::guard::with_stack;
use crate::review::COMPILING_OPERATORS;
use crate::{Budget, MAX_QUICK_RULE_BYTES, Unreadable};

mod answer;
mod condition;
mod device;
mod disputes;
pub(crate) mod explain;
mod flaw;
mod name;
mod operand;
mod operator;
mod project;
pub(crate) mod review;
mod user;
mod user_agent;
mod walk;

pub use answer::{Answer, Question};
pub use device::Device;
pub use name::NameHash;
use project::Project;
pub use user::{CountryOf, UnknownCountry, User, Visit};

/// A compiled project.
#[derive(Default)]
pub struct Engine {
    project: Project,
    source_bytes: usize,
}

impl Engine {
    /// Blocks.
    pub fn new(document: &[u8]) -> Result<Self, Unreadable> {
        Self::default().edited(document)
    }

    /// Equals a new engine of another document, and reads only the specs that differ. Blocks.
    pub fn edited(&self, document: &[u8]) -> Result<Self, Unreadable> {
        with_stack(COMPILING_OPERATORS, || {
            let project = self.project.edited(document)?;
            // The first request would otherwise compile them outside of the budget.
            project.conditions.iter().for_each(|condition| condition.compile_pattern());
            Ok(Self { project, source_bytes: document.len() })
        })
    }

    /// All flags of one user. It leaves out a flag that the engine cannot evaluate for this user, or cannot afford.
    pub fn answer(
        &self,
        question: &Question<'_>,
        surroundings: &Surroundings<'_>,
        budget: &mut Budget,
    ) -> Answer {
        with_stack(walk::STACK_OPERATORS, || answer::write(&self.project, question, surroundings, budget))
    }

    /// Whether an answer takes some tens of microseconds. The first look into an ID list reads the whole list.
    pub fn is_quick(&self) -> bool {
        let is_slow = |it: &condition::Condition| it.list().is_some() || it.reads_user_agent();
        self.source_bytes <= MAX_QUICK_RULE_BYTES && !self.project.conditions.iter().any(is_slow)
    }

    /// An estimate.
    pub fn memory_bytes(&self) -> usize {
        self.project.memory_bytes(self.source_bytes)
    }
}
