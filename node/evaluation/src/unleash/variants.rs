//! Chooses a user's variant, with Yggdrasil's hash.

use unleash_types::client_features::{self as published, Override, Payload, StrategyVariant};
use unleash_yggdrasil::strategy_parsing::normalized_hash;

use super::User;
use crate::budget::{Exceeded, Meter, text_steps};

/// All of Unleash's SDKs hash variants with this seed.
const SEED: u32 = 86_028_157;

/// Their weights add up to more than zero.
pub(super) struct Variants {
    variants: Vec<Variant>,
    total_weight: u32,
    stickiness: String,
    /// `None` for the name of the feature.
    group: Option<String>,
    /// The price of comparing all overrides.
    steps: usize,
}

pub(super) struct Variant {
    pub(super) name: String,
    pub(super) payload: Option<Payload>,
    weight: i32,
    overrides: Vec<Override>,
}

impl Variants {
    pub(super) fn of_feature(variants: Vec<published::Variant>) -> Option<Self> {
        let stickiness = variants.first()?.stickiness.clone();
        let variants = variants.into_iter().map(|variant| Variant {
            name: variant.name,
            payload: variant.payload,
            weight: variant.weight,
            overrides: variant.overrides.unwrap_or_default(),
        });
        Self::new(variants.collect(), stickiness, None)
    }

    /// They follow the stickiness and the group of the strategy.
    pub(super) fn of_strategy(strategy: published::Strategy) -> Option<Self> {
        let mut parameters = strategy.parameters.unwrap_or_default();
        let variants =
            strategy.variants?.into_iter().map(|StrategyVariant { name, weight, payload, .. }| Variant {
                name,
                payload,
                weight,
                overrides: Vec::new(),
            });
        Self::new(variants.collect(), parameters.remove("stickiness"), parameters.remove("groupId"))
    }

    fn new(variants: Vec<Variant>, stickiness: Option<String>, group: Option<String>) -> Option<Self> {
        let mut weights = variants.iter().map(|variant| u32::try_from(variant.weight).ok());
        let total_weight =
            weights.try_fold(0_u32, |sum, weight| sum.checked_add(weight?)).filter(|sum| *sum > 0)?;
        let overrides = variants.iter().flat_map(|variant| &variant.overrides);
        let texts = overrides.flat_map(|it| it.values.iter().chain([&it.context_name]));
        let steps = variants.len() + texts.map(|text| text_steps(text.len())).sum::<usize>();
        let stickiness = stickiness.unwrap_or_else(|| "default".to_owned());
        Some(Self { variants, total_weight, stickiness, group, steps })
    }

    /// The size of the largest one.
    pub(super) fn answer_bytes(&self) -> usize {
        let payload_bytes = |payload: &Payload| payload.payload_type.len() + payload.value.len();
        let sizes =
            self.variants.iter().map(|it| it.name.len() + it.payload.as_ref().map_or(0, payload_bytes));
        sizes.max().unwrap_or(0)
    }

    pub(super) fn choose(&self, feature: &str, user: &User, meter: &mut Meter) -> Result<&Variant, Exceeded> {
        let group = self.group.as_deref().unwrap_or(feature);
        let id = user.id(&self.stickiness);
        meter
            .charge(self.steps + text_steps(group.len() + self.stickiness.len() + id.map_or(0, str::len)))?;
        let has_user =
            |it: &Override| user.get(&it.context_name).is_some_and(|own| it.values.iter().any(|v| v == own));
        if let Some(overridden) = self.variants.iter().find(|variant| variant.overrides.iter().any(has_user))
        {
            return Ok(overridden);
        }
        let hashed = id.and_then(|id| normalized_hash(group, id, self.total_weight, SEED).ok());
        let position = hashed.unwrap_or_else(|| fastrand::u32(1..=self.total_weight));
        let mut end = 0;
        let chosen = self.variants.iter().find(|variant| {
            end += variant.weight.unsigned_abs();
            position <= end
        });
        Ok(chosen.expect("the position is within the total weight"))
    }
}
