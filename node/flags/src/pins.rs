//! The rules of pins (ADR 0028). The leader asks [`judge()`] about each write, and the log only stores the result.

mod authored;
mod edit;
mod hits;
mod judge;
mod keep;
mod lists;
mod make;
mod ruling;
mod stops;
#[cfg(test)]
mod tests;

pub use authored::{Forms, Hidden, authored, with_ended_stop};
pub use edit::{Changed, edit};
pub use hits::{Effect, PinHit, Switched, Writer};
pub use judge::{Named, ObjectsWrite, WholeWrite, Write, is_switched_here, judge};
pub use lists::HeldIds;
pub use make::{Maker, NewPins, Step};
pub use ruling::{OtherItem, Ruling};
pub use stops::{Stops, held, only_stops, stop_of};
