//! Rules and contexts: a publisher's rule meets an untrusted context.
//!
//! An input that begins with `{` is a document and a context, on a line each. Any other input is a series of choices
//! from which a generator makes both, because changed bytes seldom give a valid rule.

pub mod flagd;
pub mod unleash;

use meridian_evaluation::{Budget, Context, Review};
use meridian_model::Format;
use serde_json::{Value, json};

/// A sixty-fourth of a node's budget, so that a costly case ends soon.
const STEPS: usize = 1 << 20;

/// What a node accepts.
pub const MAX_CONTEXT_BYTES: usize = 16 << 10;

/// A flag that each generated document has beside the random ones. It must never fail.
pub const NEIGHBOUR: &str = "~neighbour";

pub struct Case {
    pub document: Vec<u8>,
    pub context: Context,
}

/// Reads bytes as choices. After the last byte it takes the first option, so a generator ends with its input.
pub struct Choices<'a>(pub &'a [u8]);

impl Case {
    fn of_text(input: &[u8]) -> Option<Self> {
        let (document, context) = std::str::from_utf8(input).ok()?.split_once('\n')?;
        if context.len() > MAX_CONTEXT_BYTES {
            return None;
        }
        let context = serde_json::from_str(context).ok()?;
        Some(Self { document: document.into(), context })
    }
}

impl Choices<'_> {
    pub fn below(&mut self, count: usize) -> usize {
        usize::from(*self.0.split_off_first().unwrap_or(&0)) % count
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == count - 1
    }

    pub fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())].clone()
    }

    pub fn list(&mut self, most: usize, mut item: impl FnMut(&mut Self) -> Value) -> Value {
        (0..self.below(most + 1)).map(|_| item(self)).collect()
    }

    /// Leaves out the members that would make it too large.
    fn context(&mut self, names: &[&str], mut value: impl FnMut(&mut Self) -> Value) -> Context {
        let mut context = Context::new();
        for name in names {
            context.insert((*name).to_owned(), value(self));
            if json!(context).to_string().len() > MAX_CONTEXT_BYTES {
                context.remove(*name);
            }
        }
        context
    }
}

fn budget() -> Budget {
    Budget::new(STEPS)
}

/// All flags together take the budget, and the half that is reserved for them.
fn must_be_kept(budget: &Budget) {
    assert!(budget.spent() <= STEPS + STEPS / 2, "{} steps", budget.spent());
}

fn review(format: Format, document: &[u8]) -> Review {
    let review = Review::new(format, document, &Review::default());
    assert_eq!(
        Review::new(format, document, &review).faults(),
        review.faults(),
        "what it remembers changes nothing"
    );
    review
}
