//! The audit log, a hash chain of records.
//!
//! Each link holds the hash of the previous one, and the head is stored beside them. Changing or removing a
//! record requires rewriting all later links and the head on every node. [`check`] locates a break. Comparing
//! heads between nodes finds a chain that was rewritten completely.
//!
//! Records never contain secrets or their hashes.

use std::fmt;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use sha2::{Digest as _, Sha256};

use crate::bounds;
use crate::ids::RequestId;
use crate::wire::{self, DecodeError};

/// SHA-256 of the chain up to and including a record.
pub type Hash = [u8; 32];

/// The outcome of a successful command.
pub const DONE: &str = "done";

/// The values of [`Record::action`].
pub mod action {
    crate::names! {
        ABORT_ROLLOUT = "abort-rollout";
        ADVANCE_ROLLOUT = "advance-rollout";
        AMEND_PINS = "amend-pins";
        BEGIN_STAGE = "begin-stage";
        CHANGE_ID_LIST = "change-id-list";
        CLEAR_LIMIT = "clear-limit";
        CREATE_ENVIRONMENT = "create-environment";
        CREATE_KEY = "create-key";
        CREATE_OPERATOR = "create-operator";
        CREATE_PROJECT = "create-project";
        DELETE_ENVIRONMENT = "delete-environment";
        DELETE_ID_LIST = "delete-id-list";
        DELETE_PROJECT = "delete-project";
        DRAIN = "drain";
        DROP_QUEUED = "drop-queued";
        END_PIN = "end-pin";
        EXPIRE_KEY = "expire-key";
        EXPIRE_OPERATOR = "expire-operator";
        FINISH_ROLLOUT = "finish-rollout";
        MOVE_POINTER = "move-pointer";
        NOTE = "note";
        PAUSE_QUEUE = "pause-queue";
        PAUSE_ROLLOUT = "pause-rollout";
        PUBLISH = "publish";
        PUBLISH_NOW = "publish-now";
        PURGE_ENVIRONMENT = "purge-environment";
        PURGE_PROJECT = "purge-project";
        QUEUE_CHANGE = "queue-change";
        RAISE_STATE_VERSION = "raise-state-version";
        REINSTATE = "reinstate";
        RELEASE_QUEUED = "release-queued";
        REMOVE_PINS = "remove-pins";
        REMOVE_QUEUED = "remove-queued";
        REMOVE_ROLLOUT_POLICY = "remove-rollout-policy";
        RESUME_QUEUE = "resume-queue";
        RESUME_ROLLOUT = "resume-rollout";
        RETIRE = "retire";
        REVERT_ROLLOUT = "revert-rollout";
        REVOKE_KEY = "revoke-key";
        REVOKE_OPERATOR = "revoke-operator";
        ROLLBACK = "rollback";
        PASS_CHECK = "pass-check";
    ROLLOUT_VERDICT = "rollout-verdict";
        ROTATE_KEY = "rotate-key";
        ROTATE_OPERATOR = "rotate-operator";
        SET_LARGE_DOCUMENTS = "set-large-documents";
        SET_LIMIT = "set-limit";
        SET_PIN_MODE = "set-pin-mode";
        SET_PLACEMENT = "set-placement";
        SET_ROLLOUT_POLICY = "set-rollout-policy";
        SETTLE = "settle";
        SKIP_VERSIONS = "skip-versions";
        SUPERSEDE_ROLLOUT = "supersede-rollout";
        UNDELETE_ENVIRONMENT = "undelete-environment";
        UNDELETE_PROJECT = "undelete-project";
        UNDRAIN = "undrain";
        USE_ROLLOUT_POLICY = "use-rollout-policy";
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Starts at 1 and has no gaps.
    pub sequence: u64,
    /// The command's time, Unix milliseconds.
    pub time_ms: u64,
    pub actor: String,
    /// The client's address. Empty for the cluster's own commands.
    pub origin: String,
    /// One of [`action::ALL`].
    pub action: String,
    /// Empty for cluster-wide actions.
    pub project: String,
    /// The target, such as `shop/live` or a key id.
    pub subject: String,
    /// The environment's newest version before a publish or rollback.
    pub before_version: Option<u64>,
    pub after_version: Option<u64>,
    /// [`DONE`], or the text of the refusal.
    pub outcome: String,
    pub detail: String,
    pub request_id: Option<RequestId>,
}

/// One link of the chain. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Link {
    /// All zeros in the first link.
    pub previous_hash: Hash,
    /// The encoded record, as it was hashed.
    pub record: Arc<[u8]>,
}

impl Link {
    /// The `previous_hash` of the next link.
    pub fn hash(&self) -> Hash {
        let mut hash = Sha256::new();
        hash.update(self.previous_hash);
        hash.update(&self.record);
        hash.finalize().into()
    }

    pub fn record(&self) -> Result<Record, DecodeError> {
        wire::decode_record(&self.record)
    }

    /// Decodes only the project, which makes filtering much cheaper than decoding whole records.
    pub fn project(&self) -> Result<String, DecodeError> {
        wire::decode_record_project(&self.record)
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.record() {
            Ok(record) => record.fmt(f),
            Err(_) => write!(f, "{}", hex::encode(&self.record)),
        }
    }
}

/// The newest link of the chain. All zeros if the chain is empty.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Head {
    pub sequence: u64,
    pub hash: Hash,
}

impl fmt::Debug for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at record {}", hex::encode(&self.hash[..8]), self.sequence)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) links: RedBlackTreeMapSync<u64, Link>,
    pub(crate) head: Head,
}

impl Chain {
    /// Appends a record with its texts truncated. Returns its sequence number and link.
    pub(crate) fn append(&mut self, record: Record) -> (u64, Link) {
        let sequence = self.head.sequence + 1;
        let record = Record { sequence, ..bounded(record) };
        let link = Link { previous_hash: self.head.hash, record: wire::encode_record(&record).into() };
        self.head = Head { sequence, hash: link.hash() };
        self.links.insert_mut(sequence, link.clone());
        (sequence, link)
    }

    /// Removes the oldest link if the chain exceeds its bound.
    pub(crate) fn overflow(&mut self) -> Option<(u64, Link)> {
        if self.links.size() <= bounds::MAX_AUDIT_RECORDS {
            return None;
        }
        let (sequence, oldest) = self.links.first().map(|(sequence, link)| (*sequence, link.clone()))?;
        self.links.remove_mut(&sequence);
        Some((sequence, oldest))
    }
}

fn bounded(record: Record) -> Record {
    Record {
        actor: truncate(record.actor, bounds::MAX_AUDIT_TEXT_BYTES),
        origin: truncate(record.origin, bounds::MAX_AUDIT_TEXT_BYTES),
        subject: truncate(record.subject, bounds::MAX_AUDIT_TEXT_BYTES),
        outcome: truncate(record.outcome, bounds::MAX_AUDIT_TEXT_BYTES),
        detail: truncate(record.detail, bounds::MAX_AUDIT_TEXT_BYTES),
        ..record
    }
}

/// Truncates to at most `bytes` at a character boundary.
pub(crate) fn truncate(mut text: String, bytes: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes));
    text
}

/// The intact range that [`check`] found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// Oldest kept record; 0 if there is none.
    pub first: u64,
    pub head: Head,
}

/// A break in the chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {sequence} {fault}")]
pub struct ChainError {
    /// The first damaged record.
    pub sequence: u64,
    pub fault: Fault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    #[error("is missing")]
    Missing,
    #[error("was changed: its hash is not the one that the chain goes on with")]
    Changed,
    /// The bytes do not decode, or carry another sequence number.
    #[error("was changed: it cannot be read")]
    Unreadable,
    #[error("was added: the chain ends before it")]
    Added,
}

/// Checks that the rows form one chain from the oldest retained record to `head`. Without a head, it checks
/// only that the given rows link up.
///
/// # Errors
/// Returns the first bad record. If two neighbours disagree, it blames the later one when that also disagrees
/// with its successor, and otherwise the earlier one.
pub fn check<R: AsRef<[u8]>>(rows: &[(u64, R)], head: Option<Head>) -> Result<Span, ChainError> {
    let (first, last) = match head {
        Some(head) => (head.sequence.saturating_sub(bounds::MAX_AUDIT_RECORDS as u64) + 1, head.sequence),
        None => (rows.first().map_or(1, |(sequence, _)| *sequence), u64::MAX),
    };
    let sound = |((sequence, row), expected): (&(u64, R), u64)| {
        if *sequence == expected { read(*sequence, row.as_ref()) } else { None }
    };
    let links: Vec<Link> = rows.iter().zip(first..=last).map_while(sound).collect();
    let end = first.saturating_add(links.len() as u64);
    let broken = |sequence, fault| Some(ChainError { sequence, fault });
    let fault = match rows.get(links.len()).map(|(sequence, _)| *sequence) {
        Some(next) if end > last => broken(next, Fault::Added),
        Some(next) if next == end => broken(end, Fault::Unreadable),
        Some(_) => broken(end, Fault::Missing),
        None if head.is_some() && end <= last => broken(end, Fault::Missing),
        None => None,
    };

    let named = |nth: usize| match (links.get(nth + 1), head) {
        (Some(next), _) => Some(next.previous_hash),
        (None, Some(head)) if first + nth as u64 == last => Some(head.hash),
        (None, _) => None,
    };
    let holds = |nth: &usize| named(*nth).is_none_or(|named| links[*nth].hash() == named);
    if let Some(nth) = (0..links.len()).find(|nth| !holds(nth)) {
        let later = Some(nth + 1).filter(|next| *next < links.len() && !holds(next));
        let sequence = first + later.unwrap_or(nth) as u64;
        return Err(ChainError { sequence, fault: Fault::Changed });
    }
    match (fault, links.last()) {
        (Some(broken), _) => Err(broken),
        (None, Some(newest)) => {
            let sequence = first + (links.len() as u64 - 1);
            Ok(Span { first, head: Head { sequence, hash: newest.hash() } })
        }
        (None, None) => Ok(Span::default()),
    }
}

fn read(sequence: u64, row: &[u8]) -> Option<Link> {
    let link = wire::read_audit_row(row).ok()?;
    link.record().is_ok_and(|record| record.sequence == sequence).then_some(link)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn chain(records: u64) -> Chain {
        let mut chain = Chain::default();
        for n in 1..=records {
            chain.append(Record {
                time_ms: n,
                actor: "ada".into(),
                action: "note".into(),
                ..Record::default()
            });
            chain.overflow();
        }
        chain
    }

    type Rows = Vec<(u64, Vec<u8>)>;

    fn rows(chain: &Chain) -> Rows {
        chain.links.iter().map(|(sequence, link)| (*sequence, wire::audit_row(link))).collect()
    }

    #[test]
    fn check_returns_span_of_intact_chain() {
        assert_eq!(check(&rows(&chain(0)), Some(Head::default())), Ok(Span::default()));
        let from_nowhere = check(&rows(&chain(1)), Some(Head::default()));
        assert_eq!(from_nowhere, Err(ChainError { sequence: 1, fault: Fault::Added }));
        let five = chain(5);
        let head = five.head;
        assert_eq!(check(&rows(&five), Some(head)), Ok(Span { first: 1, head }));
        assert_eq!(head.sequence, 5);
        assert_eq!(check(&rows(&five)[1..4], None).map(|span| (span.first, span.head.sequence)), Ok((2, 4)));
    }

    #[test]
    fn chain_drops_old_records_and_stays_checkable() {
        let long = chain(bounds::MAX_AUDIT_RECORDS as u64 + 3);
        let kept = rows(&long);
        assert_eq!(kept.len(), bounds::MAX_AUDIT_RECORDS);
        assert_eq!(check(&kept, Some(long.head)), Ok(Span { first: 4, head: long.head }));
        assert_eq!(
            check(&kept[1..], Some(long.head)),
            Err(ChainError { sequence: 4, fault: Fault::Missing })
        );
    }

    #[test]
    fn check_locates_each_kind_of_damage() {
        let whole = chain(5);
        let check_changed = |change: &dyn Fn(&mut Rows), sequence, fault| {
            let mut rows = rows(&whole);
            change(&mut rows);
            assert_eq!(check(&rows, Some(whole.head)), Err(ChainError { sequence, fault }));
        };
        check_changed(&|rows| drop(rows.remove(2)), 3, Fault::Missing);
        check_changed(&|rows| drop(rows.pop()), 5, Fault::Missing);
        check_changed(&|rows| drop(rows.remove(0)), 1, Fault::Missing);
        check_changed(&|rows| rows.clear(), 1, Fault::Missing);
        let six = rows(&chain(6)).pop().unwrap();
        check_changed(&|rows| rows.push(six.clone()), 6, Fault::Added);
        check_changed(&|rows| rows[1].1 = rows[2].1.clone(), 2, Fault::Unreadable);
        check_changed(&|rows| rows[3].1 = b"nonsense".to_vec(), 4, Fault::Unreadable);
        // Well-formed rows, as an attacker who knows the format would write them.
        for nth in 0..5 {
            let changed = |rows: &mut Rows| {
                let mut link = wire::read_audit_row(&rows[nth].1).unwrap();
                let record = Record { actor: "eve".into(), ..link.record().unwrap() };
                link.record = wire::encode_record(&record).into();
                rows[nth].1 = wire::audit_row(&link);
            };
            check_changed(&changed, nth as u64 + 1, Fault::Changed);
            let relinked = |rows: &mut Rows| {
                let mut link = wire::read_audit_row(&rows[nth].1).unwrap();
                link.previous_hash[7] ^= 1;
                rows[nth].1 = wire::audit_row(&link);
            };
            check_changed(&relinked, nth as u64 + 1, Fault::Changed);
        }
    }

    #[test]
    fn check_survives_maximum_sequence() {
        let mut chain = Chain { head: Head { sequence: u64::MAX - 1, hash: [7; 32] }, ..Chain::default() };
        chain.append(Record { action: "note".into(), ..Record::default() });
        let rows = rows(&chain);
        assert_eq!(check(&rows, None).map(|span| span.head), Ok(chain.head));
        assert!(check(&rows, Some(chain.head)).is_err());
        assert!(check(&rows, Some(Head::default())).is_err());
    }

    #[test]
    fn append_truncates_texts() {
        let mut chain = Chain::default();
        let text = || "ä".repeat(10_000);
        let (actor, origin, subject) = (text(), text(), text());
        let (outcome, detail) = (text(), text());
        let (_, link) = chain.append(Record { actor, origin, subject, outcome, detail, ..Record::default() });
        assert!(link.record.len() < 5 * bounds::MAX_AUDIT_TEXT_BYTES + 100, "{} bytes", link.record.len());
        assert_eq!(link.record().unwrap().actor.len(), bounds::MAX_AUDIT_TEXT_BYTES);
    }
}
