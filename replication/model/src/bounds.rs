//! Every bound of the model, with its reason. A command past one of them is refused, by name.

/// Largest document, as an SDK receives it. Existing SDKs stop at 4 MiB per gRPC message; 4,304 bytes are left for
/// framing and for the fields beside the document.
pub const DOCUMENT_BYTES: usize = 4_190_000;

/// Projects and environments per cluster: the size the design is made for, twice over.
pub const PROJECTS: usize = 20_000;
/// See [`PROJECTS`].
pub const ENVIRONMENTS: usize = 20_000;

/// SDK keys of one environment: enough to give each service its own and to rotate them, few enough to list.
pub const KEYS_PER_ENVIRONMENT: usize = 100;

/// Operators' tokens per cluster: one for each person and each pipeline of a large company, twice while they rotate.
pub const OPERATORS: usize = 10_000;

/// Projects that one operator may be held to. Who needs more of them is an operator of all.
pub const PROJECTS_PER_OPERATOR: usize = 64;

/// An operator's name, for recognition.
pub const OPERATOR_NAME_CHARACTERS: usize = 64;

/// For how long a key or token may stay valid beside the one that replaces it: a quarter, the longest anybody needs to
/// roll out a secret. A key that should live longer is no key that is being replaced.
pub const OVERLAP_MS: u64 = 90 * 24 * 3_600 * 1_000;

/// Keys and tokens that one tick takes away. What is left goes with the next one, a second later: the log must not wait
/// for a hundred thousand keys that were made on the same day.
pub const EXPIRED_PER_TICK: usize = 1_000;

/// Projects and keys with a limit of their own.
pub const LIMIT_OVERRIDES: usize = 10_000;

/// Records of the audit chain that are kept, about 350 bytes of memory each and 1,700 at most (85 MB): months of human work,
/// and an afternoon of a pipeline that runs wild, since what is refused is recorded too. Who needs them for longer takes
/// them away with `meridian audit tail --follow`.
pub const AUDIT_KEPT: usize = 50_000;

/// Longest text in an audit record that somebody outside had a say in: an actor, a label, the reason of a refusal.
pub const AUDIT_TEXT_BYTES: usize = 256;

/// Releases kept per environment. Older ones are forgotten with their documents, unless a region still serves them.
pub const RELEASES_KEPT: usize = 1_000;

/// Requests whose outcome is remembered for repeats. At 10,000 changes a second this is 13 s, more than the
/// deadline a client gives a change (10 s); at human rates it is weeks.
pub const REQUESTS_REMEMBERED: usize = 131_072;

/// A release's message, a key's label, the name of who acted.
pub const TEXT_BYTES: usize = 1_024;

/// Regions in the order of preference for leaders.
pub const PLACEMENT_REGIONS: usize = 64;

/// Ids of nodes that left for good. An id above the lowest of these is known to be used: a fleet that replaces a node
/// every hour takes seven years to fill it.
pub const RETIRED_NODES: usize = 65_536;

/// Changes of the cluster itself that the journal keeps.
pub const EVENTS_KEPT: usize = 1_000;

/// Regions with a pointer of their own, per environment.
pub const REGION_POINTERS: usize = 64;
