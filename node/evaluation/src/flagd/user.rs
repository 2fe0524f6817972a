//! A context, and one run of a rule on it within the bounds of stack, memory and time.

use datalogic_rs::DataValue;
use datalogic_rs::bumpalo::Bump;
use serde_json::Value;

use super::Failure;
use super::metering::{charge_print, metered};
use super::operators::{FLAG_KEY, Hashing, PROPERTIES};
use super::rules::Rule;
use crate::Context;
use crate::budget::Meter;
use crate::guard::{guarded, with_stack};

/// Bounds a loop that builds ever longer texts or lists.
const MAX_ARENA_BYTES: usize = 16 << 20;

/// A context, with the memory for its evaluations.
pub struct User {
    context: Context,
    counts: Counts,
    unix_seconds: i64,
    arena: Bump,
}

/// Of a whole context.
#[derive(Clone, Copy, Default)]
struct Counts {
    values: usize,
    members: usize,
}

impl User {
    /// `unix_seconds` is the value of `$flagd.timestamp`.
    pub fn new(mut context: Context, unix_seconds: u64) -> Self {
        // Providers give the default of a `var` for null too.
        context.retain(|name, value| name != PROPERTIES && !value.is_null());
        let mut counts = Counts { values: 0, members: context.len() };
        context.values().for_each(|value| counts.add(value));
        let arena = Bump::new();
        arena.set_allocation_limit(Some(MAX_ARENA_BYTES));
        Self { context, counts, unix_seconds: unix_seconds.try_into().unwrap_or(i64::MAX), arena }
    }

    /// Turns the attribute `a.b` into the member `b` of `a`, where `var` looks for it.
    pub(super) fn of_paths(flat: &Context, unix_seconds: u64) -> Self {
        /// Bounds the recursion over the result.
        const MAX_LEVELS: usize = 32;
        let mut root = Value::Object(Context::new());
        for (name, value) in flat {
            let place = name.splitn(MAX_LEVELS, '.').fold(&mut root, |place, member| {
                if !place.is_object() {
                    *place = Value::Null;
                }
                &mut place[member]
            });
            *place = value.clone();
        }
        Self::new(root.as_object_mut().map(std::mem::take).unwrap_or_default(), unix_seconds)
    }

    pub(super) fn run<T>(
        &mut self,
        rule: &Rule,
        flag_key: &str,
        hashing: Hashing,
        meter: &mut Meter,
        read: impl FnOnce(&DataValue<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        // Each run copies the context into the arena.
        meter.charge(self.counts.values)?;
        self.arena.reset();
        let arena = &self.arena;
        let evaluate = || {
            let properties = arena.alloc([
                (FLAG_KEY, DataValue::String(flag_key)),
                ("timestamp", DataValue::from_i64(self.unix_seconds)),
            ]);
            let mut members =
                self.context.iter().map(|(name, value)| (name.as_str(), borrowed(value, arena)));
            let root = arena.alloc_slice_fill_with(self.context.len() + 1, |_| {
                members.next().unwrap_or((PROPERTIES, DataValue::Object(properties)))
            });
            let result = hashing.interpreter().evaluate(&rule.logic, DataValue::Object(root), arena);
            read(result.map_err(|_| Failure::Rule)?)
        };
        match metered(meter, self.counts.members, || with_stack(rule.depth, || guarded(evaluate))) {
            Some(result) if !meter.is_exceeded() => result,
            // The library panics when the arena is full.
            Some(_) | None => Err(meter.exceed().into()),
        }
    }

    /// The result of a rule as JSON.
    pub(super) fn value(
        &mut self,
        rule: &Rule,
        flag_key: &str,
        hashing: Hashing,
        meter: &mut Meter,
    ) -> Result<Value, Failure> {
        self.run(rule, flag_key, hashing, meter, |result| {
            charge_print(result)?;
            Ok(result.to_serde_value())
        })
    }
}

impl Counts {
    fn add(&mut self, value: &Value) {
        self.values += 1;
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.add(item)),
            Value::Object(members) => {
                self.members += members.len();
                members.values().for_each(|member| self.add(member));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
}

/// Copies no text, unlike the library's conversion.
fn borrowed<'a>(value: &'a Value, arena: &'a Bump) -> DataValue<'a> {
    match value {
        Value::String(text) => DataValue::String(text),
        Value::Array(items) => {
            DataValue::Array(arena.alloc_slice_fill_iter(items.iter().map(|item| borrowed(item, arena))))
        }
        Value::Object(members) => DataValue::Object(
            arena
                .alloc_slice_fill_iter(members.iter().map(|(name, it)| (name.as_str(), borrowed(it, arena)))),
        ),
        Value::Null | Value::Bool(_) | Value::Number(_) => DataValue::from_serde_value_in(value, arena),
    }
}
