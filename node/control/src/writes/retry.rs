//! Recognises a retry by the hash of its request, and gives it the receipt of its first attempt.
//!
//! The log remembers the hash with the request id. So a retry takes effect once, even if it is prepared on its own result.

use meridian_flags::findings::{Finding, rule};
use meridian_model::facts::Origin;
use meridian_model::state::Remembered;
use meridian_model::{Mutation, Outcome, Refusal, Release, Version, checksum, wire};
use meridian_replication::Committed;

use super::lists::list_mutation;
use super::log::Log;
use super::objects::repeat::repeated_objects;
use super::proposal::Attempt;
use super::publish::{publish_mutation, repeated_publish};
use super::queue::{entry_of, place_in_queue};
use super::rollback::rollback_mutation;
use super::validation::Validated;
use super::{Effect, ListChanged, Receipt, To, WhenBusy, Write, WriteError};

/// Begins each hash that is not that of a mutation. A leader of 0.7.0 has remembered the mutation that it derived instead,
/// which says nothing about the request.
const MARK: [u8; 3] = *b"req";

/// Both this and the previous release must get the same hash for a request, because either may answer the retry.
pub(super) fn request_hash(write: &Write, what: &Validated<'_>) -> [u8; 8] {
    if let Some(mutation) = as_sent(write, what) {
        return wire::fingerprint(&mutation);
    }
    let mut sum = checksum::of([write.at.to_string().as_bytes()]);
    let mut add = |part: &[u8]| sum = checksum::of([&sum, part]);
    add(write.options.message.as_bytes());
    match what {
        Validated::Document(valid) => add(&valid.document.digest.0),
        Validated::Objects { changes, .. } => {
            for named in *changes {
                add(named.name.as_bytes());
                add(&wire::encode_object_change(&named.change));
            }
        }
        Validated::Rollback(To::Previous) => add(b"rollback"),
        Validated::Rollback(_) => add(b"abort"),
        Validated::Reconciliation(_) => add(b"reconciliation"),
        Validated::List(..) | Validated::Schemas => {}
    }
    let ([a, b, c], [d, e, f, g, h, ..]) = (MARK, sum);
    [a, b, c, d, e, f, g, h]
}

/// The mutation of a request that names all of it, before pins and stops have changed it.
fn as_sent(write: &Write, what: &Validated<'_>) -> Option<Mutation> {
    let options = &write.options;
    match what {
        Validated::Document(valid) if !options.keep_pins => {
            Some(publish_mutation(write, valid.document.clone(), options.overrides()))
        }
        Validated::Rollback(To::Version(version)) => {
            Some(rollback_mutation(write, *version, options.message.clone(), None))
        }
        Validated::List(name, change) => Some(list_mutation(write, name, change)),
        _ => None,
    }
}

/// Answers a request whose id the log knows, at `revision`.
pub(super) async fn first_receipt(
    log: &Log<'_>,
    attempt: &Attempt<'_>,
    what: &Validated<'_>,
    Remembered { fingerprint, outcome, .. }: Remembered,
    revision: u64,
) -> Result<Receipt, WriteError> {
    let Attempt { directory, write, .. } = *attempt;
    let made = match outcome {
        Outcome::Published { version, .. } => directory.release(&write.at, version).map(|made| &**made),
        Outcome::Done | Outcome::IdListChanged { .. } | Outcome::Refused(_) => None,
    };
    let hash = request_hash(write, what);
    let is_derived = hash.starts_with(&MARK) && !fingerprint.starts_with(&MARK);
    if fingerprint != hash && !(is_derived && could_give(what, &outcome, made)) {
        return Err(Refusal::RequestIdReused.into());
    }
    let receipt = match (what, &outcome) {
        (Validated::Objects { changes, .. }, Outcome::Published { version, .. }) => {
            return Ok(Receipt { revision, ..repeated_objects(attempt, changes, *version).await? });
        }
        (Validated::Objects { .. }, Outcome::Done)
            if matches!(write.options.when_busy, WhenBusy::Queue | WhenBusy::Yield) =>
        {
            let queued = Effect::Queued(place_in_queue(write, directory));
            Receipt { entry: entry_of(write, directory), ..Receipt::new(queued, directory.head(&write.at)) }
        }
        (Validated::Document(valid), _) => repeated_publish(attempt, valid),
        (Validated::List(..), _) => Receipt::new(Effect::ListChanged(ListChanged::default()), 0),
        (Validated::Rollback(To::Abort(_) | To::AbortUnlessMitigation(_)), _) => {
            Receipt::new(Effect::Aborted, 0)
        }
        _ if made.is_some_and(|made| made.provenance.origin == Some(Origin::Abort)) => {
            Receipt::new(Effect::Aborted, 0)
        }
        _ => Receipt::new(Effect::Released, 0),
    };
    log.complete(receipt, Committed { revision, outcome })
}

/// Keeps a late retry from passing for a new change. `head` is the newest version when the request arrived.
pub(super) fn warn_if_outdated(receipt: &mut Receipt, head: Version) {
    let version = receipt.newest_version;
    if matches!(receipt.effect, Effect::Released | Effect::Aborted) && (1..head).contains(&version) {
        // They compare the document with the newest version, and not with the one that it replaced.
        receipt.descriptions.clear();
        let text = format!(
            "nothing is changed now, because an earlier attempt with this request id has made version {version}. The newest \
             is {head}, which may have undone it: to make the change again, leave out --request-id"
        );
        receipt.warnings.insert(0, Finding::warning(rule::REQUEST_REPEATED, text));
    }
}

/// Whether this kind of request can have had an outcome. `made` is the environment's release of that version.
fn could_give(what: &Validated<'_>, outcome: &Outcome, made: Option<&Release>) -> bool {
    let Outcome::Published { time_ms, .. } = outcome else { return true };
    made.is_some_and(|made| {
        let is_kind = match (what, made.provenance.origin) {
            (Validated::Rollback(_), _) => made.rollback_of.is_some(),
            // A release from below state version 4 has no origin.
            (_, None) => made.rollback_of.is_none(),
            (Validated::Document(_), Some(origin)) => matches!(origin, Origin::Publish | Origin::Apply),
            (_, Some(origin)) => origin == Origin::Objects,
        };
        is_kind && made.time_ms == *time_ms
    })
}

#[cfg(test)]
mod tests {
    use meridian_model::queue::ObjectChange;
    use meridian_model::{Digest, EnvironmentRef, Format, RequestId};

    use super::*;
    use crate::writes::{NamedChange, Options, What};

    fn hash(environment: &str, changes: &[(&str, ObjectChange)]) -> [u8; 8] {
        let name = |name: &str| name.parse().expect("a name");
        let at = EnvironmentRef { project: name("shop"), environment: name(environment) };
        let write = Write { at, id: RequestId([0; 16]), what: What::Schemas, options: Options::default() };
        let named = |(name, change): &(&str, ObjectChange)| NamedChange {
            name: (*name).to_owned(),
            change: change.clone(),
        };
        request_hash(
            &write,
            &Validated::Objects { changes: &changes.iter().map(named).collect::<Vec<_>>(), format: None },
        )
    }

    #[test]
    fn hash_tells_edits_apart_and_stays_between_releases() {
        use ObjectChange::{Resume, Stop};
        let stop = hash("live", &[("a", Stop(None))]);
        assert_eq!(stop, [114, 101, 113, 117, 32, 96, 12, 48]);
        for other in [
            hash("test", &[("a", Stop(None))]),
            hash("live", &[("b", Stop(None))]),
            hash("live", &[("a", Stop(Some("1".to_owned())))]),
            hash("live", &[("a", Resume)]),
            hash("live", &[("a", Stop(None)), ("b", Stop(None))]),
        ] {
            assert_ne!(stop, other);
        }
    }

    #[test]
    fn outcome_under_an_older_hash_must_fit_the_request() {
        let release = |origin, rollback_of, time_ms| {
            let mut release = Release {
                version: 2,
                digest: Digest::of(b""),
                format: Format::Json,
                size_bytes: 0,
                author: String::new(),
                message: String::new(),
                time_ms,
                rollback_of,
                follows: None,
                provenance: Default::default(),
            };
            release.provenance.origin = origin;
            Some(release)
        };
        let (edit, rollback) =
            (Validated::Objects { changes: &[], format: None }, Validated::Rollback(To::Previous));
        for (why, what, made, expected) in [
            ("an edit", &edit, release(Some(Origin::Objects), None, 7), true),
            ("an edit without facts", &edit, release(None, None, 7), true),
            ("the id of a publish", &edit, release(Some(Origin::Publish), None, 7), false),
            ("the id of another environment", &edit, release(Some(Origin::Objects), None, 8), false),
            ("no such version", &edit, None, false),
            ("a rollback", &rollback, release(Some(Origin::Rollback), Some(1), 7), true),
            ("the id of an edit", &rollback, release(Some(Origin::Objects), None, 7), false),
        ] {
            assert_eq!(
                could_give(what, &Outcome::Published { version: 2, time_ms: 7 }, made.as_ref()),
                expected,
                "{why}"
            );
        }
    }
}
