//! Finds the flags of a document that an engine cannot compile or afford, with the engine's own compiler.
//!
//! A review remembers each flag by the hash of its text, so the next review compiles only what has changed.

use meridian_flags::json::path::Path;
use meridian_flags::objects::{Id, REST};
use meridian_model::Format;

use crate::engine::Engine;
use crate::guard::with_stack;
use crate::{flagd, statsig, unleash};

/// Compiling a pattern and reading a rule recurse a few hundred levels, with small frames.
pub(crate) const COMPILING_OPERATORS: usize = 64;

#[derive(Default)]
pub struct Review {
    faults: Vec<Fault>,
    flagd: flagd::review::Known,
    statsig: statsig::review::Known,
    unleash: unleash::review::Known,
}

/// A flag that a node cannot evaluate as its author has written it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fault {
    pub id: Id,
    /// The JSON path of the cause, which may lie in a segment.
    pub path: String,
    /// Names the flag, the readers who lose it, the value and the way out.
    pub message: String,
    /// No reader notices the fault of a flag that is switched off.
    pub is_enabled: bool,
}

impl Review {
    /// Whether nodes evaluate the flags of this format.
    pub fn covers(format: Format) -> bool {
        Engine::of(format).is_some()
    }

    /// `earlier` only saves time, and may be the review of any document. Blocks.
    pub fn new(format: Format, document: &[u8], earlier: &Self) -> Self {
        Self::for_node(format, document, earlier, true)
    }

    /// Like [`Self::new`], for a node that may have no source of users' countries.
    pub fn for_node(format: Format, document: &[u8], earlier: &Self, knows_countries: bool) -> Self {
        let mut review = Self::default();
        let faults = with_stack(COMPILING_OPERATORS, || match Engine::of(format) {
            Some(Engine::Flagd) => review.flagd.review(document, &earlier.flagd),
            Some(Engine::Unleash) => review.unleash.review(document, &earlier.unleash),
            Some(Engine::Statsig) => review.statsig.review(document, &earlier.statsig, knows_countries),
            None => Ok(Vec::new()),
        });
        review.faults = faults.unwrap_or_else(|error| {
            let message = format!("browsers and phones get no flag, because {error}");
            vec![Fault { id: REST.into(), path: Path::Root.to_string(), message, is_enabled: true }]
        });
        review.faults.sort_by(|a, b| a.id.cmp(&b.id));
        review
    }

    /// Why the engine cannot compile what a form adds to one object. `old` and `new` are its JSON. The forms for flagd
    /// write only what its engine reads. Blocks.
    pub fn new_flaw(format: Format, old: Option<&str>, new: &str) -> Option<String> {
        matches!(Engine::of(format), Some(Engine::Unleash)).then(|| unleash::new_flaw(old, new))?
    }

    /// At most one for each flag, sorted by id.
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    pub fn fault(&self, id: &str) -> Option<&Fault> {
        self.faults.get(self.faults.binary_search_by_key(&id, |fault| &fault.id).ok()?)
    }

    /// An estimate.
    pub fn memory_bytes(&self) -> usize {
        let faults =
            self.faults.iter().map(|it| size_of::<Fault>() + it.id.len() + it.path.len() + it.message.len());
        faults.sum::<usize>()
            + self.flagd.memory_bytes()
            + self.statsig.memory_bytes()
            + self.unleash.memory_bytes()
    }
}
