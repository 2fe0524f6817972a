//! The keys of stored rows. Their values are defined in `row.proto`.

use crate::checksum::Checksum;
use crate::deletion::Owner;
use crate::fleet::NodeId;
use crate::id_list::IdListRef;
use crate::ids::{EnvironmentRef, KeyHash, KeyId, Name, Version};
use crate::quota::QuotaTarget;

/// The key of a stored row. Its encoding begins with the number of its kind, which is never reused.
///
/// | no. | row | how many | changes | layout after the number |
/// |---|---|---|---|---|
/// | 1 | clock | one | every tick | – |
/// | 2 | project | per project | never | name |
/// | 3 | environment | per environment | every publish | project, 0, name |
/// | 4 | release | per kept release | never | project, 0, name, 0, version (u64 big-endian) |
/// | 5 | SDK key | per key | rotation | SHA-256 of the secret |
/// | 6 | request | remembered requests | never | sequence (u64 big-endian) |
/// | 7 | placement | one, once set | by hand | – |
/// | 8 | drained node | per node out of service | never | node id (u64 big-endian) |
/// | 9 | retired node | per node that left | never | node id (u64 big-endian) |
/// | 10 | event | kept events | never | sequence (u64 big-endian) |
/// | 11 | operator | per operator's token | rotation | SHA-256 of the token |
/// | 12 | quota | per project or key with an override | by hand | 1, project; or 2, key id (8 bytes) |
/// | 13 | audit record | kept records | never | sequence (u64 big-endian) |
/// | 14 | audit head | one, once there is a record | every command but ticks | – |
/// | 15 | state version | one, from version 2 on | upgrades | – |
/// | 16 | ID list | per list | every change of it | project, 0, environment, 0, name |
/// | 17 | ID list chunk | per 1,024 entries | the last one grows | as for 16, then 0, index (u64 big-endian) |
/// | 18 | expired credential | per key or token that can be reinstated | never | SHA-256 of the secret |
/// | 19 | version floor | one, after a restore or a recovery | offline | – |
/// | 20 | bound key | per SDK key with targets | rotation | SHA-256 of the secret |
/// | 22 | rollout policy | per policy | by hand | name |
/// | 23 | rollout | per environment that chose a policy or had a rollout | every step | project, 0, name |
/// | 24 | pin | per pin | rarely | project, 0, name, 0, number (u64 big-endian) |
/// | 25 | pinning | per environment with a write | every new pin | project, 0, name |
/// | 26 | queued change | per change | pauses | as for 24 |
/// | 27 | deletion | per deleted environment or project | jumps of the clock | project, 0, name or nothing, 0 |
/// | 27 | deleted row | per row of those | never | as for the deletion, then the row's own key |
/// | 28 | purged name | per environment that had a release or a list | a further purge | project, 0, name |
/// | 29 | purged floor | one, once there are too many of 28 | purges | – |
/// | 30 | narrow operator | per token with environments, or policy-only | rotation | SHA-256 of the token |
/// | 33 | issuer | per issuer | by hand | name |
/// | 34 | issuer's rule | per rule | by hand | issuer, 0, name |
/// | 38 | repeats | per refusal that is being counted | every repeat | checksum of the refusal |
/// | 49 | public key | per SDK key that only evaluates | rotation | SHA-256 of the secret |
/// | 50 | first tokens | one, from version 9 on | rotation | – |
/// | 51 | schema | per flag or document that has one | by hand | project, 0, name, 0, id |
///
/// Names contain no zero byte, so encoded keys sort like their parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowKey {
    Clock,
    Project(Name),
    Environment(EnvironmentRef),
    Release(EnvironmentRef, Version),
    Key(KeyHash),
    BoundKey(KeyHash),
    PublicKey(KeyHash),
    Request(u64),
    Placement,
    FirstTokens,
    Schema(EnvironmentRef, String),
    Drained(NodeId),
    Retired(NodeId),
    Event(u64),
    Operator(KeyHash),
    NarrowOperator(KeyHash),
    Quota(QuotaTarget),
    Audit(u64),
    AuditHead,
    Repeats(Checksum),
    StateVersion,
    IdList(IdListRef),
    IdListChunk(IdListRef, u64),
    Expired(KeyHash),
    VersionFloor,
    Policy(Name),
    Rollout(EnvironmentRef),
    Pin(EnvironmentRef, u64),
    Pinning(EnvironmentRef),
    Queued(EnvironmentRef, u64),
    Deletion(Owner),
    Deleted(Owner, Box<RowKey>),
    Purged(EnvironmentRef),
    PurgedFloor,
    Issuer(Name),
    /// The issuer, and the rule.
    IssuerRule(Name, Name),
}

/// The bytes are not a row key that this version knows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("row key {} is malformed", hex::encode(.0))]
pub struct RowKeyError(pub Vec<u8>);

const CLOCK: u8 = 1;
const PROJECT: u8 = 2;
const ENVIRONMENT: u8 = 3;
const RELEASE: u8 = 4;
const KEY: u8 = 5;
const REQUEST: u8 = 6;
const PLACEMENT: u8 = 7;
const DRAINED: u8 = 8;
const RETIRED: u8 = 9;
const EVENT: u8 = 10;
const OPERATOR: u8 = 11;
const QUOTA: u8 = 12;
const AUDIT: u8 = 13;
const AUDIT_HEAD: u8 = 14;
const STATE_VERSION: u8 = 15;
const ID_LIST: u8 = 16;
const ID_LIST_CHUNK: u8 = 17;
const EXPIRED: u8 = 18;
const VERSION_FLOOR: u8 = 19;
const BOUND_KEY: u8 = 20;
const POLICY: u8 = 22;
const ROLLOUT: u8 = 23;
const PIN: u8 = 24;
const PINNING: u8 = 25;
const QUEUED: u8 = 26;
const DELETED: u8 = 27;
const PURGED: u8 = 28;
const PURGED_FLOOR: u8 = 29;
const NARROW_OPERATOR: u8 = 30;
const ISSUER: u8 = 33;
const ISSUER_RULE: u8 = 34;
const REPEATS: u8 = 38;
const PUBLIC_KEY: u8 = 49;
const FIRST_TOKENS: u8 = 50;
const SCHEMA: u8 = 51;

const QUOTA_OF_PROJECT: u8 = 1;
const QUOTA_OF_KEY: u8 = 2;

impl RowKey {
    pub(crate) fn deleted(owner: &Owner, key: Self) -> Self {
        Self::Deleted(owner.clone(), Box::new(key))
    }

    /// The id of the valid or expired key or token in this row.
    pub(crate) fn credential(&self) -> Option<KeyId> {
        let (Self::Key(hash)
        | Self::BoundKey(hash)
        | Self::PublicKey(hash)
        | Self::Operator(hash)
        | Self::NarrowOperator(hash)
        | Self::Expired(hash)) = self
        else {
            return None;
        };
        Some(hash.id())
    }

    pub fn encode(&self) -> Vec<u8> {
        fn environment(kind: u8, at: &EnvironmentRef, tail: &[u8]) -> Vec<u8> {
            [&[kind], at.project.as_str().as_bytes(), &[0], at.environment.as_str().as_bytes(), tail].concat()
        }
        fn id_list(kind: u8, at: &IdListRef, tail: &[u8]) -> Vec<u8> {
            environment(kind, &at.environment, &[&[0], at.name.as_str().as_bytes(), tail].concat())
        }
        fn numbered(kind: u8, number: u64) -> Vec<u8> {
            [&[kind][..], &number.to_be_bytes()].concat()
        }
        fn deleted(owner: &Owner, tail: &[u8]) -> Vec<u8> {
            let [project, environment] =
                [owner.project.as_str(), owner.environment_name()].map(str::as_bytes);
            [&[DELETED], project, &[0], environment, &[0], tail].concat()
        }
        match self {
            Self::Clock => vec![CLOCK],
            Self::Project(name) => [&[PROJECT], name.as_str().as_bytes()].concat(),
            Self::Environment(at) => environment(ENVIRONMENT, at, &[]),
            Self::Release(at, version) => {
                let mut tail = [0; 9];
                tail[1..].copy_from_slice(&version.to_be_bytes());
                environment(RELEASE, at, &tail)
            }
            Self::Key(hash) => [&[KEY][..], &hash.0].concat(),
            Self::BoundKey(hash) => [&[BOUND_KEY][..], &hash.0].concat(),
            Self::PublicKey(hash) => [&[PUBLIC_KEY][..], &hash.0].concat(),
            Self::Request(sequence) => numbered(REQUEST, *sequence),
            Self::Policy(name) => [&[POLICY], name.as_str().as_bytes()].concat(),
            Self::Rollout(at) => environment(ROLLOUT, at, &[]),
            Self::Pin(at, number) => environment(PIN, at, &numbered(0, *number)),
            Self::Pinning(at) => environment(PINNING, at, &[]),
            Self::Queued(at, number) => environment(QUEUED, at, &numbered(0, *number)),
            Self::Deletion(owner) => deleted(owner, &[]),
            Self::Deleted(owner, key) => deleted(owner, &key.encode()),
            Self::Purged(at) => environment(PURGED, at, &[]),
            Self::PurgedFloor => vec![PURGED_FLOOR],
            Self::Issuer(name) => [&[ISSUER], name.as_str().as_bytes()].concat(),
            Self::IssuerRule(issuer, name) => {
                [&[ISSUER_RULE], issuer.as_str().as_bytes(), &[0], name.as_str().as_bytes()].concat()
            }
            Self::Placement => vec![PLACEMENT],
            Self::FirstTokens => vec![FIRST_TOKENS],
            Self::Schema(at, id) => environment(SCHEMA, at, &[&[0], id.as_bytes()].concat()),
            Self::Drained(node) => numbered(DRAINED, *node),
            Self::Retired(node) => numbered(RETIRED, *node),
            Self::Event(sequence) => numbered(EVENT, *sequence),
            Self::Operator(hash) => [&[OPERATOR][..], &hash.0].concat(),
            Self::NarrowOperator(hash) => [&[NARROW_OPERATOR][..], &hash.0].concat(),
            Self::Quota(QuotaTarget::Project(name)) => {
                [&[QUOTA, QUOTA_OF_PROJECT], name.as_str().as_bytes()].concat()
            }
            Self::Quota(QuotaTarget::Key(id)) => [&[QUOTA, QUOTA_OF_KEY][..], &id.0].concat(),
            Self::Expired(hash) => [&[EXPIRED][..], &hash.0].concat(),
            Self::VersionFloor => vec![VERSION_FLOOR],
            Self::Audit(sequence) => numbered(AUDIT, *sequence),
            Self::Repeats(key) => [&[REPEATS][..], key].concat(),
            Self::AuditHead => vec![AUDIT_HEAD],
            Self::StateVersion => vec![STATE_VERSION],
            Self::IdList(at) => id_list(ID_LIST, at, &[]),
            Self::IdListChunk(at, index) => id_list(ID_LIST_CHUNK, at, &numbered(0, *index)),
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, RowKeyError> {
        Self::parse(bytes).ok_or_else(|| RowKeyError(bytes.to_vec()))
    }

    /// The state version that introduced the kind of an encoded key.
    pub fn state_version(bytes: &[u8]) -> u32 {
        match bytes.first() {
            None | Some(..STATE_VERSION) => 1,
            Some(STATE_VERSION..BOUND_KEY) => 2,
            Some(BOUND_KEY..PIN) => 3,
            Some(PIN..FIRST_TOKENS) => 4,
            Some(FIRST_TOKENS..) => 9,
        }
    }

    /// Whether an encoded key belongs to [`Directory::edge_keys`](crate::state::Directory::edge_keys).
    pub fn is_for_edges(bytes: &[u8]) -> bool {
        matches!(
            bytes.first(),
            Some(
                &(PROJECT
                    | ENVIRONMENT
                    | KEY
                    | BOUND_KEY
                    | PUBLIC_KEY
                    | OPERATOR
                    | NARROW_OPERATOR
                    | QUOTA
                    | EXPIRED
                    | ID_LIST
                    | ID_LIST_CHUNK)
            )
        )
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        fn name(bytes: &[u8]) -> Option<Name> {
            std::str::from_utf8(bytes).ok()?.parse().ok()
        }
        fn environment(bytes: &[u8]) -> Option<EnvironmentRef> {
            let zero = bytes.iter().position(|b| *b == 0)?;
            Some(EnvironmentRef { project: name(&bytes[..zero])?, environment: name(&bytes[zero + 1..])? })
        }
        fn id_list(bytes: &[u8]) -> Option<IdListRef> {
            let (at, name) = std::str::from_utf8(bytes).ok()?.rsplit_once('\0')?;
            Some(IdListRef { environment: environment(at.as_bytes())?, name: name.parse().ok()? })
        }
        fn number(bytes: &[u8]) -> Option<u64> {
            Some(u64::from_be_bytes(bytes.try_into().ok()?))
        }
        fn numbered_in(bytes: &[u8], key: fn(EnvironmentRef, u64) -> RowKey) -> Option<RowKey> {
            let (at, number) = bytes.split_last_chunk::<8>()?;
            Some(key(environment(at.strip_suffix(&[0])?)?, u64::from_be_bytes(*number)))
        }
        let (kind, rest) = bytes.split_first()?;
        Some(match *kind {
            CLOCK if rest.is_empty() => Self::Clock,
            PROJECT => Self::Project(name(rest)?),
            ENVIRONMENT => Self::Environment(environment(rest)?),
            RELEASE => numbered_in(rest, Self::Release)?,
            PIN => numbered_in(rest, Self::Pin)?,
            PINNING => Self::Pinning(environment(rest)?),
            QUEUED => numbered_in(rest, Self::Queued)?,
            DELETED => {
                let mut parts = rest.splitn(3, |byte| *byte == 0);
                let mut text = || std::str::from_utf8(parts.next()?).ok();
                let owner = Owner::parse(text()?, text()?).ok()?;
                match parts.next()? {
                    [] => Self::Deletion(owner),
                    [DELETED, ..] => return None,
                    key => Self::Deleted(owner, Box::new(Self::parse(key)?)),
                }
            }
            PURGED => Self::Purged(environment(rest)?),
            PURGED_FLOOR if rest.is_empty() => Self::PurgedFloor,
            ISSUER => Self::Issuer(name(rest)?),
            ISSUER_RULE => {
                let (issuer, rule) = std::str::from_utf8(rest).ok()?.split_once('\0')?;
                Self::IssuerRule(issuer.parse().ok()?, rule.parse().ok()?)
            }
            KEY => Self::Key(KeyHash(rest.try_into().ok()?)),
            BOUND_KEY => Self::BoundKey(KeyHash(rest.try_into().ok()?)),
            PUBLIC_KEY => Self::PublicKey(KeyHash(rest.try_into().ok()?)),
            POLICY => Self::Policy(name(rest)?),
            ROLLOUT => Self::Rollout(environment(rest)?),
            REQUEST => Self::Request(number(rest)?),
            PLACEMENT if rest.is_empty() => Self::Placement,
            FIRST_TOKENS if rest.is_empty() => Self::FirstTokens,
            SCHEMA => {
                let mut parts = std::str::from_utf8(rest).ok()?.splitn(3, '\0');
                Self::Schema(
                    EnvironmentRef::parse(parts.next()?, parts.next()?).ok()?,
                    parts.next()?.to_owned(),
                )
            }
            DRAINED => Self::Drained(number(rest)?),
            RETIRED => Self::Retired(number(rest)?),
            EVENT => Self::Event(number(rest)?),
            OPERATOR => Self::Operator(KeyHash(rest.try_into().ok()?)),
            NARROW_OPERATOR => Self::NarrowOperator(KeyHash(rest.try_into().ok()?)),
            QUOTA => Self::Quota(match rest.split_first()? {
                (&QUOTA_OF_PROJECT, project) => QuotaTarget::Project(name(project)?),
                (&QUOTA_OF_KEY, id) => QuotaTarget::Key(KeyId(id.try_into().ok()?)),
                _ => return None,
            }),
            EXPIRED => Self::Expired(KeyHash(rest.try_into().ok()?)),
            VERSION_FLOOR if rest.is_empty() => Self::VersionFloor,
            AUDIT => Self::Audit(number(rest)?),
            REPEATS => Self::Repeats(rest.try_into().ok()?),
            AUDIT_HEAD if rest.is_empty() => Self::AuditHead,
            STATE_VERSION if rest.is_empty() => Self::StateVersion,
            ID_LIST => Self::IdList(id_list(rest)?),
            ID_LIST_CHUNK => {
                let (at, index) = rest.split_last_chunk::<8>()?;
                Self::IdListChunk(id_list(at.strip_suffix(&[0])?)?, u64::from_be_bytes(*index))
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn keys_round_trip_and_keep_their_numbers() {
        let at = EnvironmentRef::parse("web", "prod").unwrap();
        let cases: [(RowKey, &[u8]); _] = [
            (RowKey::Clock, b"\x01"),
            (RowKey::Project("web".parse().unwrap()), b"\x02web"),
            (RowKey::Environment(at.clone()), b"\x03web\0prod"),
            (RowKey::Policy("quick".parse().unwrap()), b"\x16quick"),
            (RowKey::Rollout(at.clone()), b"\x17web\0prod"),
            (RowKey::Pin(at.clone(), 258), b"\x18web\0prod\0\0\0\0\0\0\0\x01\x02"),
            (RowKey::Pinning(at.clone()), b"\x19web\0prod"),
            (RowKey::Schema(at.clone(), "flag/a".into()), b"\x33web\0prod\0flag/a"),
            (RowKey::Queued(at.clone(), 258), b"\x1aweb\0prod\0\0\0\0\0\0\0\x01\x02"),
            (RowKey::Deletion((&at.project).into()), b"\x1bweb\0\0"),
            (RowKey::deleted(&(&at).into(), RowKey::Pinning(at.clone())), b"\x1bweb\0prod\0\x19web\0prod"),
            (RowKey::Purged(at.clone()), b"\x1cweb\0prod"),
            (RowKey::PurgedFloor, b"\x1d"),
            (RowKey::Issuer("okta".parse().unwrap()), b"\x21okta"),
            (RowKey::IssuerRule("okta".parse().unwrap(), "web".parse().unwrap()), b"\x22okta\0web"),
            (RowKey::Release(at, 258), b"\x04web\0prod\0\0\0\0\0\0\0\x01\x02"),
            (RowKey::Key(KeyHash([7; 32])), &[&[5][..], &[7; 32]].concat()),
            (RowKey::BoundKey(KeyHash([7; 32])), &[&[20][..], &[7; 32]].concat()),
            (RowKey::PublicKey(KeyHash([7; 32])), &[&[49][..], &[7; 32]].concat()),
            (RowKey::Request(1), b"\x06\0\0\0\0\0\0\0\x01"),
            (RowKey::Placement, b"\x07"),
            (RowKey::FirstTokens, b"\x32"),
            (RowKey::Drained(2), b"\x08\0\0\0\0\0\0\0\x02"),
            (RowKey::Retired(3), b"\x09\0\0\0\0\0\0\0\x03"),
            (RowKey::Event(258), b"\x0a\0\0\0\0\0\0\x01\x02"),
            (RowKey::Operator(KeyHash([7; 32])), &[&[11][..], &[7; 32]].concat()),
            (RowKey::Quota(QuotaTarget::Project("web".parse().unwrap())), b"\x0c\x01web"),
            (RowKey::Quota(QuotaTarget::Key(KeyId([7; 8]))), &[&[12, 2][..], &[7; 8]].concat()),
            (RowKey::Audit(258), b"\x0d\0\0\0\0\0\0\x01\x02"),
            (RowKey::NarrowOperator(KeyHash([7; 32])), &[&[30][..], &[7; 32]].concat()),
            (RowKey::Repeats([7; 16]), &[&[38][..], &[7; 16]].concat()),
            (RowKey::AuditHead, b"\x0e"),
            (RowKey::StateVersion, b"\x0f"),
            (RowKey::Expired(KeyHash([7; 32])), &[&[18][..], &[7; 32]].concat()),
            (RowKey::VersionFloor, b"\x13"),
        ];
        for (key, bytes) in cases {
            assert_eq!(key.encode(), bytes);
            assert_eq!(RowKey::decode(bytes).unwrap(), key);
        }
    }

    proptest! {
        #[test]
        fn row_key_decode_survives_any_bytes(bytes: Vec<u8>) {
            if let Ok(key) = RowKey::decode(&bytes) {
                prop_assert_eq!(key.encode(), bytes);
            }
        }
    }
}
