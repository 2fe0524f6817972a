//! The one model of the rules of flags and segments, into which each format translates its own (ADR 0037).

pub(crate) mod countries;
pub(crate) mod grammar;
mod operator;
mod types;
pub mod vocabulary;
pub(crate) mod weighted;

pub use grammar::Abilities;
pub use operator::{Operator, Takes};
pub use types::{Case, Condition, Flag, Kind, Part, Reach, Rule, State, Test, ValueType, Variant};
pub use weighted::{Payload, WeightedVariant};
