//! The rules of pins (ADR 0028). The leader asks [`judge()`] about each write, and the log only stores the result.

mod judge;
mod make;
mod meet;
mod stops;
#[cfg(test)]
mod tests;

pub use judge::{Named, Ruling, WholeWrite, Write, is_switched_here, judge};
pub use make::{Maker, NewPins, Step};
pub use meet::{Effect, Met, Switched, Writer};
pub use stops::Stops;
