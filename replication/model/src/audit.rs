//! The audit log, a hash chain of records.
//!
//! Each link holds the hash of the previous one, and the head is stored beside them. Changing or removing a
//! record requires rewriting all later links and the head on every node. [`check`] locates a break. Comparing
//! heads between nodes finds a chain that was rewritten completely.
//!
//! From state version 4 on the chain has gaps, because each project keeps a share of the records. The newest
//! `trim-audit` record then seals the older ones that are kept, so the head still covers every record (ADR 0031).
//!
//! Records never contain secrets or their hashes.

use std::fmt;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use crate::bounds;
use crate::ids::{Name, RequestId};
use crate::sequence::Sequence;
use crate::wire::{self, DecodeError};

mod check;
mod particulars;

pub use check::{ChainError, Fault, Span, check};
pub use particulars::Particulars;

/// SHA-256 of the chain up to and including a record.
pub type Hash = [u8; 32];

/// The outcome of a successful command.
pub const DONE: &str = "done";

/// The values of [`Record::action`].
pub mod action {
    crate::names! {
        ABORT_ROLLOUT = "abort-rollout";
        ADD_MIRROR = "add-mirror";
        ADVANCE_ROLLOUT = "advance-rollout";
        AMEND_PINS = "amend-pins";
        APPROVE_QUEUED = "approve-queued";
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
        END_ACCEPTANCE = "end-acceptance";
        END_PIN = "end-pin";
        EXPIRE_KEY = "expire-key";
        EXPIRE_OPERATOR = "expire-operator";
        FINISH_ROLLOUT = "finish-rollout";
        MOVE_POINTER = "move-pointer";
        NOTE = "note";
        PAUSE_MIRROR = "pause-mirror";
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
        REMOVE_MIRROR = "remove-mirror";
        REMOVE_PINS = "remove-pins";
        REMOVE_ISSUER = "remove-issuer";
        REMOVE_ISSUER_RULE = "remove-issuer-rule";
        REMOVE_QUEUED = "remove-queued";
        REMOVE_ROLLOUT_POLICY = "remove-rollout-policy";
        REMOVE_SCHEMA = "remove-schema";
        REPEAT_REFUSAL = "repeat-refusal";
        RESUME_MIRROR = "resume-mirror";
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
        SET_APPROVALS = "set-approvals";
        SET_ISSUER = "set-issuer";
        SET_ISSUER_RULE = "set-issuer-rule";
        SET_KEPT_RELEASES = "set-kept-releases";
        SET_LARGE_DOCUMENTS = "set-large-documents";
        SET_LIMIT = "set-limit";
        SET_PIN_MODE = "set-pin-mode";
        SET_PLACEMENT = "set-placement";
        SET_ROLLOUT_POLICY = "set-rollout-policy";
        SETTLE = "settle";
        SIGN_IN = "sign-in";
        SIGN_OUT = "sign-out";
        SET_SCHEMA = "set-schema";
        SKIP_APPROVAL = "skip-approval";
        SKIP_VERSIONS = "skip-versions";
        SUPERSEDE_ROLLOUT = "supersede-rollout";
        TRIM_AUDIT = "trim-audit";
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
    /// The project in whose share a record without a project counts, such as that of a project's token.
    pub charged_to: String,
    /// In a trim: the [`seal`] of all older records that are kept.
    pub seal: Option<Hash>,
    pub particulars: Particulars,
}

impl Record {
    /// The project in whose share the record counts.
    pub(crate) fn share(&self) -> Option<Name> {
        [&self.project, &self.charged_to].into_iter().find(|name| !name.is_empty())?.parse().ok()
    }

    /// Truncates the texts.
    pub(crate) fn bounded(self) -> Self {
        Self {
            actor: truncate(self.actor, bounds::MAX_AUDIT_TEXT_BYTES),
            origin: truncate(self.origin, bounds::MAX_AUDIT_TEXT_BYTES),
            subject: truncate(self.subject, bounds::MAX_AUDIT_TEXT_BYTES),
            outcome: truncate(self.outcome, bounds::MAX_AUDIT_TEXT_BYTES),
            detail: truncate(self.detail, bounds::MAX_AUDIT_TEXT_BYTES),
            particulars: self.particulars.bounded(),
            ..self
        }
    }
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
    pub(crate) links: Sequence<Link>,
    pub(crate) head: Head,
}

impl Chain {
    /// Appends a record with its texts truncated. Returns its sequence number and link.
    pub(crate) fn append(&mut self, record: Record) -> (u64, Link) {
        let sequence = self.head.sequence + 1;
        let record = Record { sequence, ..record.bounded() };
        let link = Link { previous_hash: self.head.hash, record: wire::encode_record(&record).into() };
        self.head = Head { sequence, hash: link.hash() };
        self.links.insert(sequence, link.clone());
        (sequence, link)
    }
}

/// The SHA-256 of the hashes of some records, oldest first.
pub(crate) fn seal(hashes: impl Iterator<Item = Hash>) -> Hash {
    hashes.fold(Sha256::new(), Sha256::chain_update).finalize().into()
}

/// Truncates to at most `bytes` at a character boundary.
pub fn truncate(mut text: String, bytes: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes));
    text
}
