//! The rules of pins (ADR 0028). The leader asks [`judge()`] about each write, and the log only stores the result.

mod below;
mod hits;
mod judge;
mod keep;
mod layer;
mod lists;
mod make;
mod ruling;
mod stops;
#[cfg(test)]
mod tests;

pub use hits::{Effect, PinHit, Switched, Writer};
pub use judge::{Named, WholeWrite, Write, is_switched_here, judge};
pub use layer::{Layer, Layered, lifted, resumed};
pub use lists::HeldIds;
pub use make::{Maker, NewPins, Step};
pub use ruling::{OtherItem, Ruling};
pub use stops::{Stops, held, only_stops, stop_of};

#[cfg(test)]
use tests::planted;

#[cfg(not(test))]
const fn planted(_bug: &str) -> bool {
    false
}
