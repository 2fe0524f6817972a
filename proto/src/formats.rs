//! The versions of all stored formats.
//!
//! A version rises when the previous release cannot read the new data, or would misread it. Readers keep
//! supporting all earlier versions. `docs/operations/upgrading.md` lists them by release.
//!
//! Wire formats carry their version in the package name, such as `meridian.config.v1`. Fields are only added.

/// The layout of a node's data directory, its identity file and its log.
pub const DATA_DIRECTORY: u32 = 1;

/// The container format of snapshots and backups.
pub const SNAPSHOT: u32 = 2;

/// The meaning of log commands, and the rows that they produce. This is the newest version that the program
/// knows. A cluster raises its version with its first project, and when it first uses a newer feature.
pub const STATE: u32 = 10;

/// The [`STATE`] of the previous release. A leader raises an older state to this before it proposes anything else, so only
/// the replay of old logs and snapshots knows the versions below.
pub const MIN_STATE: u32 = 9;

/// The first [`STATE`] with pins and queues.
pub const PINS_STATE_VERSION: u32 = 4;

/// The first [`STATE`] in which a stop outlasts later writes, and an agent knows both keys of a rotation.
pub const STOPS_STATE_VERSION: u32 = 5;

/// The first [`STATE`] whose snapshots store old releases as patches, and in which a history can be shortened.
pub const HISTORY_STATE_VERSION: u32 = 6;

/// The first [`STATE`] in which a stop knows how its flag was published, and a rollout knows the clients that it has lost.
pub const RESUME_STATE_VERSION: u32 = 6;

/// The first [`STATE`] in which a key knows the keys of several earlier rotations.
pub const ROTATIONS_STATE_VERSION: u32 = 7;

/// The first [`STATE`] in which a release records the flags that it has stopped or resumed, and whether it began a rollout.
pub const ACTIONS_STATE_VERSION: u32 = 8;

/// The first [`STATE`] in which each list has pins, also without a source and for many ids.
pub const LIST_PINS_STATE_VERSION: u32 = 9;

/// The first [`STATE`] with approvals, schedules, ramps and schemas, and whose queue takes edits such as `flag allow`.
pub const PENDING_STATE_VERSION: u32 = 9;

/// The state version from which a key can be without history.
pub const NO_HISTORY_STATE_VERSION: u32 = 7;

/// The state version from which a job's key can be without history on a server, an admin can extend a token that its holder cannot,
/// and the cluster remembers retired first tokens.
pub const CREDENTIALS_STATE_VERSION: u32 = 9;

/// The first [`STATE`] whose nodes all take rows above [`MAX_SMALL_ROW_BYTES`](crate::bounds::MAX_SMALL_ROW_BYTES) into a snapshot.
pub const LARGE_ROWS_STATE_VERSION: u32 = 10;

/// The first [`STATE`] whose leaders apply large and recursive schemas, and those of older drafts.
pub const ALL_SCHEMAS_STATE_VERSION: u32 = 10;

/// The first [`STATE`] that keeps an expired key for as long as the key that replaced it is valid.
pub const REPLACED_KEYS_STATE_VERSION: u32 = 10;

/// From this state version on, the removal of pins leaves stops alone.
pub const LASTING_STOPS_STATE_VERSION: u32 = 10;

/// The first [`STATE`] whose queued changes outlast edits of their flags, and are not paused when another flag is taken back.
pub const INSTRUCTIONS_STATE_VERSION: u32 = 10;

/// The first [`STATE`] whose audit records have their people, their change and their reason as fields.
pub const PARTICULARS_STATE_VERSION: u32 = 10;

/// The bound of a document, as an SDK receives it. gRPC libraries accept 4 MiB per message by default, which leaves
/// 4,304 bytes for framing and the other fields.
pub const MAX_DOCUMENT_BYTES: usize = 4_190_000;

/// The bound in an environment that takes large documents, from [`STATE`] 4 on.
pub const MAX_LARGE_DOCUMENT_BYTES: usize = 25_000_000;

/// The gRPC metadata in which an edge reports its [`STATE`]. Edges of version 1 do not send it.
pub const STATE_METADATA: &str = "meridian-state-version";

/// The gRPC metadata with which an edge or an agent says that it can rebuild a document from a patch.
pub const TAKES_PATCH_METADATA: &str = "meridian-takes-patch";

/// The gRPC metadata with which a client that reports opens a config stream. See `ReportConfig`.
pub const CLIENT_ID_METADATA: &str = "meridian-client-id";

/// The gRPC metadata in which a client names the region that it runs in. Every member then gives it the version of
/// that region.
pub const CLIENT_REGION_METADATA: &str = "meridian-client-region";

/// `true` on a stream whose client answers each request for a report. Other clients prove that by their first report.
pub const REPORTS_METADATA: &str = "meridian-reports";
pub const RECONNECT_METADATA: &str = "meridian-reconnect";

/// The gRPC metadata in a member's health check that names its history: the version at which the cluster has continued after
/// its last recovery or restore, or 0.
pub const HISTORY_METADATA: &str = "meridian-history";

/// Accompanies [`HISTORY_METADATA`] while another member does not answer, because that one may have been recovered.
pub const MISSES_MEMBER_METADATA: &str = "meridian-misses-member";

/// The gRPC metadata of a rejection by a client that cannot use the old version either.
pub const OLD_TOO_METADATA: &str = "meridian-rejects-old-too";

/// The gRPC metadata of a report that takes back the client's rejection of the same version.
pub const RECOVERED_METADATA: &str = "meridian-recovered";

/// The gRPC metadata in the response to a report that has not found its stream. The client repeats that report.
pub const NOT_COUNTED_METADATA: &str = "meridian-not-counted";

/// The `version` of a rejection that blames no version, but the client's machine.
pub const OBSTACLE_VERSION: u64 = 0;

/// A stopped node's report for `meridian recover`.
pub const INSPECTION: u32 = 1;

/// A client's cache file with the last known config.
pub const CONFIG_CACHE: u32 = 1;

/// For a document that is stored or sent over gRPC, which must be UTF-8. Files go through [`crate::text`].
pub fn without_byte_order_mark(file: &[u8]) -> &[u8] {
    file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file)
}

/// The id of an object as the message of a release has it, where `meridian apply` looks for it. An id that is not
/// a plain word stands as a JSON string, with all but letters, digits and ASCII escaped.
pub fn quoted_id(id: &str) -> String {
    if id.bytes().all(|byte| byte.is_ascii_graphic() && !b",\"".contains(&byte)) {
        return id.to_owned();
    }
    let escaped = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric() => c.to_string(),
        _ => c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
    };
    format!("\"{}\"", id.chars().map(escaped).collect::<String>())
}
