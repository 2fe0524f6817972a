//! Protobuf conversions of outcomes and refusals, which are stored for retries.

use meridian_proto::raft as pb;

use super::deletions::owner_from_text;
use super::{DecodeError, format_from_proto};
use crate::outcome::{Outcome, Refusal};
use crate::share::Shared;

pub(super) fn outcome_to_proto(outcome: &Outcome) -> pb::outcome::Result {
    match outcome {
        Outcome::Done => pb::outcome::Result::Done(pb::Done {}),
        Outcome::Published { version, time_ms } => {
            pb::outcome::Result::Published(pb::Published { version: *version, time_ms: *time_ms })
        }
        &Outcome::IdListChanged { added, removed, ids, created } => {
            pb::outcome::Result::IdListChanged(pb::IdListChanged { added, removed, ids, created })
        }
        Outcome::Refused(refusal) => pb::outcome::Result::Refused(refusal_to_proto(refusal)),
    }
}

pub(super) fn outcome_from_proto(outcome: pb::outcome::Result) -> Result<Outcome, DecodeError> {
    Ok(match outcome {
        pb::outcome::Result::Done(_) => Outcome::Done,
        pb::outcome::Result::Published(p) => Outcome::Published { version: p.version, time_ms: p.time_ms },
        pb::outcome::Result::IdListChanged(pb::IdListChanged { added, removed, ids, created }) => {
            Outcome::IdListChanged { added, removed, ids, created }
        }
        pb::outcome::Result::Refused(refused) => Outcome::Refused(refusal_from_proto(refused)?),
    })
}

/// The reasons' numbers are stored: never reuse one.
fn refusal_to_proto(refusal: &Refusal) -> pb::Refused {
    let refused = |reason, subject: &str, number, expected| pb::Refused {
        reason,
        subject: subject.to_owned(),
        number,
        expected,
    };
    match refusal {
        Refusal::UnknownProject(name) => refused(1, name, 0, 0),
        Refusal::UnknownEnvironment(name) => refused(2, name, 0, 0),
        Refusal::UnknownKey(id) => refused(3, id, 0, 0),
        Refusal::UnknownVersion { environment, version } => refused(4, environment, *version, 0),
        Refusal::Exists(what) => refused(5, what, 0, 0),
        Refusal::VersionConflict { environment, current, expected } => {
            refused(6, environment, *current, *expected)
        }
        Refusal::LimitReached { what, limit } => refused(7, what, *limit, 0),
        Refusal::ShareReached { project, what, held } => refused(47, project, *held, *what as u64),
        Refusal::RequestIdReused => refused(8, "", 0, 0),
        Refusal::NoEarlierVersion(name) => refused(9, name, 0, 0),
        Refusal::PlacementConflict { current, expected } => refused(10, "", *current, *expected),
        Refusal::Abandoned => refused(11, "", 0, 0),
        Refusal::UnknownOperator(id) => refused(12, id, 0, 0),
        Refusal::NotExpired(id) => refused(18, id, 0, 0),
        Refusal::LifetimeOver(id) => refused(19, id, 0, 0),
        Refusal::FormatChange { environment, current, asked } => {
            let [current, asked] = [*current, *asked].map(|format| format.number() as u64);
            refused(13, environment, current, asked)
        }
        Refusal::UnknownIdList(list) => refused(14, list, 0, 0),
        Refusal::IdListConflict(list) => refused(15, list, 0, 0),
        Refusal::MassRemoval { list, removed, ids } => refused(16, list, *removed, *ids),
        Refusal::UnknownPolicy(name) => refused(22, name, 0, 0),
        Refusal::InvalidPolicy(why) => refused(23, why, 0, 0),
        Refusal::PolicyInUse { policy, environment, count } => {
            refused(24, &format!("{policy} {environment}"), *count, 0)
        }
        Refusal::RolloutRunning { environment, version, left_s } => {
            refused(25, environment, *version, left_s.unwrap_or(u64::MAX))
        }
        Refusal::RolloutMoved(environment) => refused(26, environment, 0, 0),
        Refusal::RevertedBefore { environment, version } => refused(27, environment, *version, 0),
        Refusal::NotPinned { environment, name } => refused(28, &format!("{environment} {name}"), 0, 0),
        Refusal::NotQueued { environment, name } => refused(29, &format!("{environment} {name}"), 0, 0),
        Refusal::QueueDropped(why) => refused(30, why, 0, 0),
        Refusal::Stale => refused(31, "", 0, 0),
        Refusal::Deleted(owner) => refused(32, &owner.to_string(), 0, 0),
        Refusal::Reserved(owner) => refused(33, &owner.to_string(), 0, 0),
        Refusal::NotDeleted(owner) => refused(34, &owner.to_string(), 0, 0),
        Refusal::DeletesRollout(environment) => refused(35, environment, 0, 0),
        Refusal::ProjectInUse { environment, count } => refused(36, environment, *count, 0),
        Refusal::SharedToken { project, id } => refused(37, &format!("{project} {id}"), 0, 0),
        Refusal::UnknownIssuer(what) => refused(42, what, 0, 0),
        Refusal::ProjectInRule { issuer, rule } => refused(43, &format!("{issuer} {rule}"), 0, 0),
        Refusal::PolicyOfDeleted { policy, environment } => {
            refused(38, &format!("{policy} {environment}"), 0, 0)
        }
    }
}

fn refusal_from_proto(refused: pb::Refused) -> Result<Refusal, DecodeError> {
    let pb::Refused { reason, subject, number, expected } = refused;
    Ok(match reason {
        1 => Refusal::UnknownProject(subject),
        2 => Refusal::UnknownEnvironment(subject),
        3 => Refusal::UnknownKey(subject),
        4 => Refusal::UnknownVersion { environment: subject, version: number },
        5 => Refusal::Exists(subject),
        6 => Refusal::VersionConflict { environment: subject, current: number, expected },
        7 => Refusal::LimitReached { what: subject, limit: number },
        47 => {
            let what = usize::try_from(expected).ok().and_then(|nth| Shared::ALL.get(nth));
            Refusal::ShareReached {
                project: subject,
                what: *what.ok_or(DecodeError::Field("expected"))?,
                held: number,
            }
        }
        8 => Refusal::RequestIdReused,
        9 => Refusal::NoEarlierVersion(subject),
        10 => Refusal::PlacementConflict { current: number, expected },
        11 => Refusal::Abandoned,
        12 => Refusal::UnknownOperator(subject),
        13 => {
            let format = |number: u64| format_from_proto(number.try_into().unwrap_or_default());
            Refusal::FormatChange { environment: subject, current: format(number)?, asked: format(expected)? }
        }
        14 => Refusal::UnknownIdList(subject),
        15 => Refusal::IdListConflict(subject),
        16 => Refusal::MassRemoval { list: subject, removed: number, ids: expected },
        18 => Refusal::NotExpired(subject),
        19 => Refusal::LifetimeOver(subject),
        22 => Refusal::UnknownPolicy(subject),
        23 => Refusal::InvalidPolicy(subject),
        24 => {
            let (policy, environment) = subject.split_once(' ').ok_or(DecodeError::Field("subject"))?;
            Refusal::PolicyInUse { policy: policy.into(), environment: environment.into(), count: number }
        }
        25 => {
            let left_s = Some(expected).filter(|left_s| *left_s != u64::MAX);
            Refusal::RolloutRunning { environment: subject, version: number, left_s }
        }
        26 => Refusal::RolloutMoved(subject),
        27 => Refusal::RevertedBefore { environment: subject, version: number },
        28 | 29 => {
            let (environment, name) = subject.split_once(' ').ok_or(DecodeError::Field("subject"))?;
            match reason {
                28 => Refusal::NotPinned { environment: environment.into(), name: name.into() },
                _ => Refusal::NotQueued { environment: environment.into(), name: name.into() },
            }
        }
        30 => Refusal::QueueDropped(subject),
        31 => Refusal::Stale,
        32 => Refusal::Deleted(owner_from_text(&subject)?),
        33 => Refusal::Reserved(owner_from_text(&subject)?),
        34 => Refusal::NotDeleted(owner_from_text(&subject)?),
        35 => Refusal::DeletesRollout(subject),
        36 => Refusal::ProjectInUse { environment: subject, count: number },
        37 => {
            let (project, id) = subject.split_once(' ').ok_or(DecodeError::Field("subject"))?;
            Refusal::SharedToken { project: project.into(), id: id.into() }
        }
        38 => {
            let (policy, environment) = subject.split_once(' ').ok_or(DecodeError::Field("subject"))?;
            Refusal::PolicyOfDeleted { policy: policy.into(), environment: environment.into() }
        }
        42 => Refusal::UnknownIssuer(subject),
        43 => {
            let (issuer, rule) = subject.split_once(' ').ok_or(DecodeError::Field("subject"))?;
            Refusal::ProjectInRule { issuer: issuer.into(), rule: rule.into() }
        }
        _ => return Err(DecodeError::Field("reason")),
    })
}
