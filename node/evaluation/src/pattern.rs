//! Regular expressions whose memory and time are known before they are compiled or run.
//!
//! They have the syntax and the results of the crate `regex`, which Unleash's and Statsig's engines use. That crate
//! keeps megabytes of cache for each pattern and thread, which a client's texts can fill. This one keeps none.

use regex::RegexBuilder;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind};

use crate::budget::{Exceeded, Meter};

/// A pattern of 256 KB, or one with 2,000 classes.
const MAX_READING_BYTES: usize = 16 << 20;

/// More than any pattern that `regex` compiles, such as `\w{200}`.
const MAX_COMPILED_BYTES: usize = 32 << 20;

/// `regex` compiles each pattern up to this size.
const SURELY_PORTABLE_BYTES: usize = 1 << 20;

/// A pattern as a document has it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Source {
    pub(crate) text: String,
    pub(crate) ignores_case: bool,
}

pub(crate) struct Pattern {
    machine: PikeVM,
    positions: usize,
}

/// Why a pattern matches nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unusable {
    Syntax,
    TooLarge,
}

/// The size of a pattern with its repetitions written out.
#[derive(Clone, Copy)]
struct Size {
    /// A match is at this many places at once, at most.
    positions: usize,
    bytes: usize,
}

impl Source {
    /// The cost of parsing it, as memory. A class such as `\w` has hundreds of ranges, and to ignore its case takes
    /// milliseconds.
    pub(crate) fn reading_bytes(&self) -> usize {
        let text = &self.text;
        let is_class = |pair: &&[u8]| pair[0] == b'\\' && pair[1].is_ascii_alphabetic();
        let escapes = text.as_bytes().windows(2).filter(is_class).count();
        let sets: usize = ["[", "--", "&&", "~~"].iter().map(|mark| text.matches(mark).count()).sum();
        let may_ignore_case = self.ignores_case || text.replace("(?:", "").contains("(?");
        let folds_unicode = may_ignore_case && (escapes > 0 || !text.is_ascii());
        let class_bytes: usize = if folds_unicode { 128 << 10 } else { 8 << 10 };
        (escapes + sets).saturating_mul(class_bytes).saturating_add(64 * text.len())
    }

    /// An estimate of its memory once it is compiled.
    pub(crate) fn compiled_bytes(&self) -> Result<usize, Unusable> {
        Ok(Size::of(&self.parse()?).bytes)
    }

    /// Whether SDKs compile it too, within the bound of `regex`. Its time grows with [`Self::compiled_bytes`].
    pub(crate) fn is_portable(&self, compiled_bytes: usize) -> bool {
        compiled_bytes <= SURELY_PORTABLE_BYTES
            || RegexBuilder::new(&self.text).case_insensitive(self.ignores_case).build().is_ok()
    }

    pub(crate) fn compile(&self) -> Result<Pattern, Unusable> {
        let parsed = self.parse()?;
        // The machine would otherwise keep each group for each position.
        let config = Config::new().which_captures(WhichCaptures::Implicit);
        let states = Compiler::new().configure(config).build_from_hir(&parsed).ok();
        let machine =
            states.and_then(|states| PikeVM::new_from_nfa(states).ok()).ok_or(Unusable::TooLarge)?;
        Ok(Pattern { machine, positions: Size::of(&parsed).positions })
    }

    fn parse(&self) -> Result<Hir, Unusable> {
        if self.reading_bytes() > MAX_READING_BYTES {
            return Err(Unusable::TooLarge);
        }
        let mut parser = ParserBuilder::new().case_insensitive(self.ignores_case).build();
        let parsed = parser.parse(&self.text).map_err(|_| Unusable::Syntax)?;
        if Size::of(&parsed).bytes > MAX_COMPILED_BYTES { Err(Unusable::TooLarge) } else { Ok(parsed) }
    }
}

impl Pattern {
    pub(crate) fn is_match(&self, text: &str, meter: &mut Meter) -> Result<bool, Exceeded> {
        // The cache has space for each state.
        meter.charge(self.machine.get_nfa().states().len())?;
        meter.charge((2 * self.positions).saturating_mul(text.len() + 1))?;
        Ok(self.machine.is_match(&mut self.machine.create_cache(), text))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.machine.get_nfa().memory_usage()
    }
}

impl Size {
    const ONE: Self = Self { positions: 1, bytes: 32 };

    /// The parser bounds the recursion at 250 levels.
    fn of(pattern: &Hir) -> Self {
        match pattern.kind() {
            HirKind::Empty | HirKind::Look(_) => Self::ONE,
            HirKind::Literal(literal) => Self::ONE.times(literal.0.len()),
            HirKind::Class(Class::Bytes(class)) => {
                Self { positions: 1, bytes: 32 + 8 * class.ranges().len() }
            }
            HirKind::Class(Class::Unicode(class)) => {
                let utf8_bytes = if class.is_ascii() { 0 } else { 256 };
                Self { positions: 1, bytes: utf8_bytes + 64 * (1 + class.ranges().len()) }
            }
            HirKind::Repetition(repeated) => {
                let copies = repeated.max.unwrap_or(repeated.min).max(1);
                Self::of(&repeated.sub).plus(Self::ONE).times(copies as usize)
            }
            HirKind::Capture(group) => Self::of(&group.sub),
            HirKind::Concat(parts) | HirKind::Alternation(parts) => {
                parts.iter().map(Self::of).fold(Self::ONE, Self::plus)
            }
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            positions: self.positions.saturating_add(other.positions),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    fn times(self, copies: usize) -> Self {
        Self { positions: self.positions.saturating_mul(copies), bytes: self.bytes.saturating_mul(copies) }
    }
}
