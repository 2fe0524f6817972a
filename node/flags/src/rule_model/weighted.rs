//! The variants that a rule of Unleash gives together with on. They divide the rule's users by their weights.

use serde::{Deserialize, Serialize};

/// What Unleash lets the weights of a strategy add up to.
pub(crate) const TOTAL_WEIGHT: u32 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightedVariant {
    pub name: String,
    pub weight: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload {
    /// Such as `string` or `json`.
    #[serde(rename = "type")]
    pub of_type: String,
    pub value: String,
}

/// The variants from which the new rules of a flag take theirs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Stock {
    /// All that the flag has. A name can occur several times.
    pub(crate) all: Vec<WeightedVariant>,
    /// What its rules give. Empty if they differ.
    pub(crate) usual: Vec<WeightedVariant>,
    /// Whether its rules would give one user different variants.
    pub(crate) rules_differ: bool,
}
