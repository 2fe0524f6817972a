//! The fixed sizes of the cluster's state, each with its reason. The log enforces them, and the command checks some first.

pub use crate::formats::{MAX_DOCUMENT_BYTES, MAX_LARGE_DOCUMENT_BYTES};

/// A document after compression. A log entry takes 16 MiB, and a switch during a rollout carries two documents.
pub const MAX_STORED_BYTES: usize = 7 << 20;

/// Switches and rollbacks may exceed each bound of a document by this much, so that a full document never blocks
/// them. A switch adds one byte, so this suffices for all objects of a large document.
pub const SWITCH_HEADROOM_BYTES: usize = 256 << 10;

/// The bound of a text that is made from `source_bytes` of a document. It rises only above the 4 MiB that default
/// gRPC clients accept, so that a switch in a full document does not change what those clients get.
pub const fn max_derived_bytes(source_bytes: usize) -> usize {
    if source_bytes <= 4 << 20 { MAX_DOCUMENT_BYTES } else { MAX_LARGE_DOCUMENT_BYTES }
}

/// Ten times the objects of a real project of [`MAX_DOCUMENT_BYTES`]. A document with more has no index.
pub const MAX_OBJECTS: usize = 50_000;
/// See [`MAX_OBJECTS`].
pub const MAX_REFERENCES: usize = 200_000;

/// A larger document may have this many times the objects and references. Its index then takes up to 250 MB.
pub const LARGE_OBJECTS_FACTOR: usize = 4;

pub use crate::documents::MAX_OBJECT_ID_BYTES;

/// Twice the cluster size that the design targets.
pub const MAX_PROJECTS: usize = 20_000;
/// See [`MAX_PROJECTS`].
pub const MAX_ENVIRONMENTS: usize = 20_000;

/// Enough for one key per service during rotation, and few enough to list.
pub const MAX_KEYS_PER_ENVIRONMENT: usize = 100;

/// An application, and the libraries that it shares with others.
pub const MAX_TARGETS_PER_KEY: usize = 8;

/// As long as the name of a project.
pub const MAX_TARGET_NAME_BYTES: usize = 64;

/// One token per person and pipeline of a large company, doubled for rotation.
pub const MAX_OPERATORS: usize = 10_000;

/// A company has one provider for people, and a few services for pipelines.
pub const MAX_ISSUERS: usize = 16;

/// The rules of all issuers. The leader holds each sign-in against those of its issuer, and one response lists all.
pub const MAX_ISSUER_RULES: usize = 1_000;

/// The longest life of a token from a sign-in, because the provider cannot end it.
pub const MAX_SIGN_IN_MS: u64 = 24 * 3_600 * 1_000;

/// The valid tokens from sign-ins: twice what 10,000 sign-ins a day leave at the longest life. They take no capacity
/// from [`MAX_OPERATORS`].
pub const MAX_SIGN_INS: usize = 20_000;

/// A further sign-in ends the principal's oldest token, so that a looping pipeline cannot lock others out.
pub const MAX_SIGN_INS_PER_PRINCIPAL: usize = 100;

/// An operator who needs more gets access to all projects.
pub const MAX_PROJECTS_PER_OPERATOR: usize = 64;

pub const MAX_OPERATOR_NAME_CHARACTERS: usize = 64;

/// The time that a rotated credential may stay valid. Three months suffice to roll out any secret.
pub const MAX_OVERLAP_MS: u64 = 90 * 24 * 3_600 * 1_000;

/// The rest expires with later ticks, so that a mass expiry does not stall the log.
pub const MAX_EXPIRED_PER_TICK: usize = 1_000;

/// A larger step between two ticks is a jump of the clock. Elections and restarts take less.
pub const MAX_TICK_STEP_MS: u64 = 60_000;

/// No credential expires for this long after a jump, so that time synchronization can take the jump back.
pub const EXPIRY_HOLD_MS: u64 = 5 * 60_000;

/// An expired credential can be reinstated for this long, which covers a week of holidays.
pub const EXPIRED_KEPT_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// All tokens, and nine keys of each environment that the design targets. Beyond it, old ones are dropped.
pub const MAX_EXPIRED: usize = 100_000;

/// An operator can undelete an environment or a project for this long, which covers a week of holidays.
pub const DELETED_KEPT_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// The rest goes with later ticks, because each environment may have thousands of rows.
pub const MAX_PURGED_PER_TICK: usize = 4;

/// The purged names whose last version is kept: as many as there may be environments. The oldest merge into one floor.
pub const MAX_PURGED_NAMES: usize = 20_000;

pub const MAX_QUOTA_OVERRIDES: usize = 10_000;

/// A whole list takes 6 MB, so that one request and one log entry can replace it.
pub const MAX_IDS_PER_LIST: usize = 1_000_000;

/// The ids in all lists. Every member holds them in memory.
pub const MAX_LISTED_IDS: usize = 10_000_000;

/// An addition of up to this many ids may exceed a project's share. An operator makes one to block a user.
pub const MAX_SMALL_IDS: usize = 10;

/// The most that a project may hold of a shared bound, of which the other projects leave `available`: as much as it
/// leaves free (ADR 0031). Never change it, because replicas must agree.
pub const fn max_share(available: usize) -> usize {
    available / 2
}

/// Like [`max_share`], for an addition of up to [`MAX_SMALL_IDS`]: nine times what the project leaves free.
pub const fn max_share_for_small_ids(available: usize) -> usize {
    available * 9 / 10
}

/// A starting SDK downloads the lists one after the other.
pub const MAX_ID_LISTS_PER_ENVIRONMENT: usize = 100;

/// The file of a small list takes up to 7 KiB, which is 72 MB for all of them.
pub const MAX_ID_LISTS: usize = 10_000;

/// A file with more entries is compacted. Clients then download the list again, which costs them less than the
/// changes that led there.
pub const fn max_id_list_entries(ids: u64) -> u64 {
    2 * ids + 1_024
}

/// A record takes about 500 bytes of memory, and at most 1,900 (95 MB in total). This covers months of human
/// work. `meridian audit tail --follow` exports records for longer retention.
pub const MAX_AUDIT_RECORDS: usize = 50_000;

/// From state version 4 on, old records go once in this many, because each trim hashes the list of the kept ones.
pub const AUDIT_TRIM_INTERVAL: u64 = 1_000;

/// The different refusals whose repeats are counted at a time. Each tick looks at all. Others get a record each.
pub const MAX_COUNTED_REFUSALS: usize = 1_000;

/// The count of a refusal is recorded after this long without a repeat. A client's retries pause for less.
pub const REPEATS_END_AFTER_MS: u64 = 10_000;

/// A refusal that never stops leaves two records in this time.
pub const MAX_REPEATS_MS: u64 = 10 * 60_000;

/// Bounds each text of an audit record that a client can influence.
pub const MAX_AUDIT_TEXT_BYTES: usize = 256;

/// Releases kept per environment. Older ones are dropped with their documents, unless a region serves them.
pub const MAX_RELEASES: usize = 1_000;

/// The shortest history that an admin can set. A rollback needs the release before the newest.
pub const MIN_KEPT_RELEASES: usize = 2;

/// The kept releases above [`MAX_DOCUMENT_BYTES`] of one environment, because each snapshot writes all of them.
pub const MAX_LARGE_RELEASES_BYTES: u64 = 100 * MAX_LARGE_DOCUMENT_BYTES as u64;

/// Outcomes kept for retries. At 10,000 changes per second they cover 13 s, more than a client's deadline of
/// 10 s.
pub const MAX_REMEMBERED_REQUESTS: usize = 131_072;

/// Bounds release messages, key labels and actor names.
pub const MAX_TEXT_BYTES: usize = 1_024;

/// Regions in the order of preference for leaders.
pub const MAX_PLACEMENT_REGIONS: usize = 64;

/// A cluster that replaces a node every hour takes seven years to reach this.
pub const MAX_RETIRED_NODES: usize = 65_536;

/// Entries of the cluster's journal.
pub const MAX_EVENTS: usize = 1_000;

/// Regions with a pointer of their own, per environment.
pub const MAX_REGION_POINTERS: usize = 64;

/// Many environments share a policy, so a cluster needs few.
pub const MAX_POLICIES: usize = 100;

/// The stages that a policy names. A rollout's row keeps a text for each.
pub const MAX_STAGES: usize = 16;

/// The required checks of one policy. Each one is a step in the log for each stage.
pub const MAX_REQUIRED_CHECKS: usize = 8;

/// A week shows every pattern of traffic.
pub const MAX_BAKE_S: u64 = 7 * 24 * 3_600;

/// The controller looks at each of them every second.
pub const MAX_RUNNING_ROLLOUTS: usize = 1_000;

/// A rollout remembers its first document, which a pipeline may send again, and those of its last switches.
pub const MAX_ROLLOUT_DIGESTS: usize = 16;

/// The ids that a release records. The history compares the documents of a release that changed more.
pub const MAX_CHANGED_IDS: usize = 64;
/// See [`MAX_CHANGED_IDS`].
pub const MAX_CHANGED_IDS_BYTES: usize = 2 << 10;

/// The pins of an environment. Each whole publish is checked against all of them. The oldest go first, and switches last.
pub const MAX_PINS: usize = 1_000;

/// The pins of one write other than stops, so that one rollback displaces at most half of the others.
pub const MAX_NEW_PINS: usize = 500;

/// Keeps the facts of a write below 1 MiB, so that they fit into a log entry beside two documents.
pub const MAX_NEW_PINS_BYTES: usize = 960 << 10;

/// The groups of clients that a rollout remembers as lost. One of them suffices to hold a stage.
pub const MAX_LOSSES: usize = 64;

/// With more changed fields, a pin holds the whole object as one field.
pub const MAX_PINNED_FIELDS: usize = 16;

/// The ids in the pin that each change of a list rewrites.
pub const MAX_PINNED_IDS: usize = 1_000;

/// With more ids that were changed by hand, a pin holds the whole list. They fit into [`MAX_NEW_PINS_BYTES`].
pub const MAX_HELD_IDS: usize = 100_000;

/// The queue of an environment. The leader checks each change alone before it releases them.
pub const MAX_QUEUED_CHANGES: usize = 64;

/// All queued changes of an environment. Every member holds them in memory.
pub const MAX_QUEUE_BYTES: usize = 256 << 10;

/// Below state version 10, this bound is 32 KiB, and that of all schemas 512 KiB.
pub const MAX_SCHEMA_BYTES: usize = 256 << 10;

/// Of one environment, as is the next bound.
pub const MAX_SCHEMAS: usize = 1_000;
pub const MAX_ALL_SCHEMAS_BYTES: usize = 1 << 20;

/// A queued change is one row, which stays within [`MAX_SMALL_ROW_BYTES`].
pub const MAX_QUEUED_CHANGE_BYTES: usize = 40 << 10;

/// A node of 0.7.0 neither writes nor reads a snapshot that has a larger row, counting its key.
pub const MAX_SMALL_ROW_BYTES: usize = 48 << 10;
