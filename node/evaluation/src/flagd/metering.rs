//! Counts the steps of a rule, with operators that the compiler puts around those of the library.
//!
//! Outside of a loop, each operator runs once. So a rule can only be costly through rounds, and through large values:
//!
//! - Each round of a loop pays for the text of its body.
//! - Each value that a rule reads pays for its whole size, as if no part of it were shared. `[acc, acc]` in a `reduce`
//!   takes 48 bytes, but doubles the work of comparing or printing it.
//! - An operator uses each argument once, so the library walks only what is paid for. `merge` and `cat` pay again for
//!   their copies, and `missing` pays for each name that it looks up.

use std::cell::Cell;

use datalogic_rs::bumpalo::Bump;
use datalogic_rs::operator::EvalContext;
use datalogic_rs::{CustomOperator, DataValue, Error};

use crate::budget::{Exceeded, Meter, text_steps};

// Each gives its first argument. A published rule cannot name them.
pub(super) const LOOK_UP: &str = "$look_up";
pub(super) const PRINT: &str = "$print";
pub(super) const READ: &str = "$read";
pub(super) const RESULT: &str = "$result";
pub(super) const ROUND: &str = "$round";

/// A context inside of a rule's deepest list. Only a `reduce` builds deeper values, and comparing them would recurse.
const MAX_VALUE_LEVELS: usize = 256;

/// A list of up to 2 MB may be printed or hashed. Its text lies outside of the arena, and escapes make it six times as long.
const MAX_PRINTED_STEPS: usize = 256 << 10;

#[derive(Clone, Copy)]
pub(super) enum Metering {
    /// The names that `missing` looks up.
    LookUp,
    /// What `substr` turns into a text.
    Print,
    /// The result of `var`.
    Read,
    /// The result of `merge`.
    Result,
    /// The result of a loop's body, and the price of the round.
    Round,
}

#[derive(Clone, Copy, Default)]
struct Running {
    meter: Meter,
    /// The price of looking up a name, because the library searches an object member by member.
    look_up_steps: usize,
}

thread_local! {
    /// The library gives its operators no place for the state of one evaluation.
    static RUNNING: Cell<Running> = Cell::default();
}

/// Charges this meter for what the operators do in `evaluate`. `members` counts those of all objects in the context.
pub(super) fn metered<T>(meter: &mut Meter, members: usize, evaluate: impl FnOnce() -> T) -> T {
    RUNNING.set(Running { meter: *meter, look_up_steps: members / 4 });
    let result = evaluate();
    *meter = RUNNING.get().meter;
    result
}

/// Pays for writing a value as text or as CBOR.
pub(super) fn charge_print(value: &DataValue<'_>) -> Result<(), Exceeded> {
    with_running(|Running { meter, .. }| {
        let steps = walk(value, MAX_VALUE_LEVELS, meter)?;
        if steps > MAX_PRINTED_STEPS && !value.is_string() { Err(meter.exceed()) } else { Ok(()) }
    })
}

impl CustomOperator for Metering {
    fn evaluate<'a>(
        &self,
        arguments: &[&'a DataValue<'a>],
        _: &mut EvalContext<'_, 'a>,
        _: &'a Bump,
    ) -> datalogic_rs::Result<&'a DataValue<'a>> {
        let value = arguments[0];
        match self {
            Self::Print => charge_print(value)?,
            Self::LookUp => with_running(|running| {
                let names = value.as_array().map_or(1, <[_]>::len);
                running.meter.charge(names * running.look_up_steps)
            })?,
            Self::Read => with_running(|running| {
                running.meter.charge(running.look_up_steps)?;
                walk(value, MAX_VALUE_LEVELS, &mut running.meter).map(drop)
            })?,
            Self::Result => {
                with_running(|running| running.meter.charge(value.as_array().map_or(0, <[_]>::len)))?
            }
            Self::Round => {
                let steps = arguments[1].as_i64().unwrap_or(0).unsigned_abs() as usize;
                with_running(|running| running.meter.charge(steps))?;
            }
        }
        Ok(value)
    }
}

impl From<Exceeded> for Error {
    fn from(_: Exceeded) -> Self {
        Self::custom_message("the rule is too costly")
    }
}

fn with_running<T>(charge: impl FnOnce(&mut Running) -> T) -> T {
    let mut running = RUNNING.get();
    let result = charge(&mut running);
    RUNNING.set(running);
    result
}

/// Pays for each part of a value before it goes on, and returns the sum.
fn walk(value: &DataValue<'_>, levels: usize, meter: &mut Meter) -> Result<usize, Exceeded> {
    let levels = levels.checked_sub(1).ok_or_else(|| meter.exceed())?;
    let mut steps = match value {
        DataValue::String(text) => text_steps(text.len()),
        // The library compares two objects by searching each member of one in the other.
        DataValue::Object(members) => {
            let names: usize = members.iter().map(|(name, _)| text_steps(name.len())).sum();
            1 + names + names * members.len() / 4
        }
        _ => 1,
    };
    meter.charge(steps)?;
    match value {
        DataValue::Array(items) => {
            for item in *items {
                steps += walk(item, levels, meter)?;
            }
        }
        DataValue::Object(members) => {
            for (_, member) in *members {
                steps += walk(member, levels, meter)?;
            }
        }
        _ => {}
    }
    Ok(steps)
}
