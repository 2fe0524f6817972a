//! Converts origins, pins and rights from the model to the contract.

use meridian_flags::pins::{Effect, PinHit};
use meridian_model::RequestId;
use meridian_model::credential::ApprovalRight;
use meridian_model::facts::Origin;
use meridian_model::pin::{Cause, Pin};
use meridian_proto::admin_v2 as pb;

use crate::writes::describe_pin;

pub(super) fn origin(origin: Option<Origin>) -> pb::Origin {
    match origin {
        None => pb::Origin::Unspecified,
        Some(Origin::Publish) => pb::Origin::Publish,
        Some(Origin::Apply) => pb::Origin::Apply,
        Some(Origin::Objects) => pb::Origin::Objects,
        Some(Origin::Queue) => pb::Origin::Queue,
        Some(Origin::Rollback) => pb::Origin::Rollback,
        Some(Origin::Abort) => pb::Origin::Abort,
        Some(Origin::Revert) => pb::Origin::Revert,
        Some(Origin::Mirror) => pb::Origin::Mirror,
    }
}

pub(super) fn pin(pin: &Pin) -> pb::Pin {
    let mut message = pb::Pin::default();
    message.id = pin.id.to_string();
    message.set_cause(match pin.cause {
        Cause::Off => pb::Cause::Off,
        Cause::TakenBack => pb::Cause::TakenBack,
        Cause::ByHand => pb::Cause::ByHand,
    });
    message.version = pin.version;
    message.by.clone_from(&pin.by);
    message.reason.clone_from(&pin.reason);
    message.time_ms = pin.time_ms;
    message.is_emergency = pin.is_emergency;
    message.ends_with = pin.ends_with.unwrap_or(0);
    message.summary = pin.summary();
    message.text = describe_pin(pin);
    message.gives = pin.stop.as_ref().map(|stop| stop.shown.clone()).unwrap_or_default();
    message
}

pub(super) fn pin_hit(hit: &PinHit) -> pb::MetPin {
    let mut message = pb::MetPin::default();
    message.pin = Some(pin(&hit.pin));
    message.set_effect(match hit.effect {
        Effect::Stops => pb::PinEffect::Stops,
        Effect::Kept => pb::PinEffect::Kept,
        Effect::Undone | Effect::Overridden => pb::PinEffect::Undone,
        Effect::Adopted => pb::PinEffect::Adopted,
    });
    message
}

pub(super) fn ticket(ticket: RequestId) -> String {
    uuid::Uuid::from_bytes(ticket.0).to_string()
}

pub(super) fn approvals(right: ApprovalRight) -> pb::ApprovalRight {
    match right {
        ApprovalRight::None => pb::ApprovalRight::Unspecified,
        ApprovalRight::Approves => pb::ApprovalRight::Approves,
        ApprovalRight::Skips => pb::ApprovalRight::Skips,
    }
}

/// A right that this node does not know gives none.
pub(super) fn parse_approvals(right: pb::ApprovalRight) -> ApprovalRight {
    ApprovalRight::ALL.into_iter().find(|known| approvals(*known) == right).unwrap_or_default()
}
