//! Pins, and what writes do with them.

use meridian_proto::admin_v2::{self, Cause, PinEffect};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct Pin {
    pub id: String,
    pub cause: &'static str,
    /// The release that took the value away. 0 for a list.
    pub version: u64,
    pub by: String,
    pub reason: String,
    pub time_ms: u64,
    pub emergency: bool,
    /// The version whose rollout ends the pin when it is done.
    pub ends_with: Option<u64>,
    pub summary: String,
    pub text: String,
    /// What all users get, for a stop that outlasts later writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gives: Option<String>,
}

impl From<admin_v2::Pin> for Pin {
    fn from(pin: admin_v2::Pin) -> Self {
        Self {
            cause: match pin.cause() {
                Cause::Off => "off",
                Cause::TakenBack => "taken_back",
                Cause::ByHand => "by_hand",
                _ => "unknown",
            },
            id: pin.id,
            version: pin.version,
            by: pin.by,
            reason: pin.reason,
            time_ms: pin.time_ms,
            emergency: pin.is_emergency,
            ends_with: Some(pin.ends_with).filter(|version| *version > 0),
            summary: pin.summary,
            text: pin.text,
            gives: Some(pin.gives).filter(|gives| !gives.is_empty()),
        }
    }
}

/// A pin, and what a write does with it.
#[derive(Clone, Debug, Serialize)]
pub struct MetPin {
    #[serde(flatten)]
    pub pin: Pin,
    pub effect: &'static str,
}

impl From<admin_v2::MetPin> for MetPin {
    fn from(met: admin_v2::MetPin) -> Self {
        let effect = match met.effect() {
            PinEffect::Stops => "stops",
            PinEffect::Kept => "kept",
            PinEffect::Undone => "undone",
            PinEffect::Adopted => "adopted",
            _ => "unknown",
        };
        Self { pin: met.pin.unwrap_or_default().into(), effect }
    }
}
