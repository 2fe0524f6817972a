//! Judges `multipleOf` in decimal. The library divides binary fractions, so for it 19.99 is no multiple of 0.01.
//!
//! Correcting its verdict afterwards would be wrong under `oneOf`, `not` and `if`. Its only hook is a format, which is a
//! function without a context. So each divisor gets a format, which finds it in a variable of the thread.

use std::cell::Cell;
use std::error::Error;

use boon::Format;
use serde_json::{Map, Number, Value, json};

macro_rules! formats {
    ($($slot:literal)*) => { [$(Format { name: concat!("meridian-multiple-", $slot), func: judge::<$slot> }),*] };
}

/// Further divisors of one schema are left to the library.
const SLOTS: usize = 16;

pub(super) const FORMATS: [Format; SLOTS] = formats!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);

thread_local! {
    static CURRENT: Cell<Divisors> = Cell::default();
}

#[derive(Clone, Copy, Default)]
pub(super) struct Divisors([Option<f64>; SLOTS]);

impl Divisors {
    /// Takes a fractional `multipleOf` out of a subschema, and returns a subschema that says the same.
    pub(super) fn take(&mut self, keywords: &mut Map<String, Value>) -> Option<Value> {
        let divisor = keywords.get("multipleOf")?.as_f64().filter(|it| it.fract() > 0.0)?;
        let slot = self.0.iter().position(|it| it.is_none() || *it == Some(divisor))?;
        self.0[slot] = Some(divisor);
        keywords.remove("multipleOf");
        Some(json!({ "format": FORMATS[slot].name }))
    }

    /// Call it before each validation.
    pub(super) fn install(self) {
        CURRENT.set(self);
    }
}

fn judge<const SLOT: usize>(value: &Value) -> Result<(), Box<dyn Error>> {
    match (value.as_number(), CURRENT.get().0[SLOT]) {
        (Some(number), Some(divisor)) if is_multiple(number, divisor) != Some(true) => {
            Err(format!("{number} is not a multiple of {divisor}").into())
        }
        _ => Ok(()),
    }
}

fn is_multiple(number: &Number, divisor: f64) -> Option<bool> {
    let (digits, exponent) = decimal(&match number.as_i128() {
        Some(whole) => format!("{whole:e}"),
        None => format!("{:e}", number.as_f64()?),
    })?;
    let (unit, unit_exponent) = decimal(&format!("{divisor:e}"))?;
    let remainder = (unit_exponent..exponent).fold(digits % unit, |remainder, _| remainder * 10 % unit);
    // The digits end in no zero, so a lower exponent means more decimal places than the divisor has.
    Some(digits == 0 || exponent >= unit_exponent && remainder == 0)
}

/// `-1.999e1` gives 1999 and -2.
fn decimal(scientific: &str) -> Option<(u128, i32)> {
    let (mantissa, exponent) = scientific.split_once('e')?;
    let digits = mantissa.replace(['-', '.'], "");
    Some((digits.parse().ok()?, exponent.parse::<i32>().ok()? + 1 - i32::try_from(digits.len()).ok()?))
}
