//! The values of `Finding.rule` that clients act on.
//!
//! The other rules stay with the validation, because each change here rebuilds every crate.

pub const JSON_INVALID: &str = "json/invalid";
pub const OBJECTS_OPENS: &str = "objects/opens";
pub const OBJECTS_RULES: &str = "objects/rules";
pub const PIN_ENDED: &str = "pin/ended";
pub const PIN_FULL: &str = "pin/full";
pub const PIN_KEPT: &str = "pin/kept";
pub const PIN_STOPS: &str = "pin/stops";
pub const STATSIG_UNKNOWN_ID_LIST: &str = "statsig/unknown-id-list";
pub const STOP_ENDED: &str = "stop/ended";
pub const STOP_GUESSED: &str = "stop/guessed";
pub const STOP_NONE: &str = "stop/none";
pub const STOP_UNFORCED: &str = "stop/unforced";
pub const STOP_UNGUARDED: &str = "stop/unguarded";
pub const STOP_VALUE_NEEDED: &str = "stop/value-needed";
pub const STOP_WAITS: &str = "stop/waits";

/// Begins each rule about a stop.
pub const STOP_PREFIX: &str = "stop/";
