//! The results of commands. They are stored for retries, so each refusal has a stable number.

use crate::deletion::Owner;
use crate::document::Format;
use crate::ids::Version;
use crate::rollout::duration_text;
use crate::share::Shared;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    Published { version: Version, time_ms: u64 },
    IdListChanged { added: u64, removed: u64, ids: u64, created: bool },
    Refused(Refusal),
}

/// The reason why a command changed nothing. Never reword these texts: they are hashed into the audit chain,
/// on which all nodes must agree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("project {0} does not exist")]
    UnknownProject(String),
    #[error("environment {0} does not exist")]
    UnknownEnvironment(String),
    #[error("key {0} does not exist")]
    UnknownKey(String),
    #[error("operator {0} does not exist")]
    UnknownOperator(String),
    #[error("no expired key or token {0} is kept: it is still valid, was revoked, or expired too long ago")]
    NotExpired(String),
    #[error("the lifetime of {0} is over: give it a new one")]
    LifetimeOver(String),
    #[error("{environment} has no version {version}: it was never published or is no longer kept")]
    UnknownVersion { environment: String, version: Version },
    #[error("{0} has no earlier version to go back to")]
    NoEarlierVersion(String),
    #[error("{0} exists already")]
    Exists(String),
    #[error(
        "{environment} is at version {current}, not {expected}: somebody else published; look at it and try again"
    )]
    VersionConflict { environment: String, current: Version, expected: Version },
    #[error(
        "{environment} is in format {current}, and this document is {asked}: clients that expect {current} could not use \
         it; publish it as {current}, or accept the change of format"
    )]
    FormatChange { environment: String, current: Format, asked: Format },
    #[error("{0} does not exist")]
    UnknownIdList(String),
    #[error("{0} was changed since the client read it")]
    IdListConflict(String),
    #[error("the change removes {removed} of the {ids} ids in {list}")]
    MassRemoval { list: String, removed: u64, ids: u64 },
    #[error("rollout policy {0} does not exist: `meridian rollout policy show` lists the policies")]
    UnknownPolicy(String),
    #[error("{0}")]
    InvalidPolicy(String),
    #[error(
        "rollout policy {policy} is in use by {environment} ({count} in all): choose another one with `meridian rollout \
         use`, and let its rollouts end"
    )]
    PolicyInUse { policy: String, environment: String, count: u64 },
    /// `left_s` is `None` if the rollout waits for an operator.
    #[error(
        "{environment} is rolling out version {version}, which {}: wait with `meridian rollout wait`, publish with \
         --replace, or in an emergency use --now --reason TEXT",
        time_left(*.left_s)
    )]
    RolloutRunning { environment: String, version: Version, left_s: Option<u64> },
    #[error("the rollout of {0} has moved on or ended meanwhile: look at `meridian rollout status {0}`")]
    RolloutMoved(String),
    #[error(
        "this document was taken back from {environment} with the rollout of version {version}: correct it, or use \
         --again"
    )]
    RevertedBefore { environment: String, version: Version },
    #[error("{environment} has no pin of {name:?}: `meridian pin list {environment}` lists its pins")]
    NotPinned { environment: String, name: String },
    #[error(
        "{environment} has no queued change of {name:?}: `meridian queue list {environment}` lists its queue"
    )]
    NotQueued { environment: String, name: String },
    #[error("{}", way_back(.0))]
    Deleted(Owner),
    #[error("the name is reserved, because {}", way_back(.0))]
    Reserved(Owner),
    #[error("{} {} is not deleted: `meridian project list --deleted` lists what is", .0.noun(), .0)]
    NotDeleted(Owner),
    #[error(
        "{0} has a running rollout: wait with `meridian rollout wait {0}`, or end it with `meridian rollout abort {0} \
         --reason TEXT`"
    )]
    DeletesRollout(String),
    #[error(
        "the project has environments ({count} in all): delete each of them first, as with `meridian env delete \
         {environment}`"
    )]
    ProjectInUse { environment: String, count: u64 },
    #[error(
        "token {id} is for {project} and for other projects: give its operator a token for the others with `meridian \
         operator create`, and then run `meridian operator revoke {id}`"
    )]
    SharedToken { project: String, id: String },
    #[error(
        "rollout policy {policy} is kept for the deleted environment {environment}: `meridian env purge {environment}` \
         frees it"
    )]
    PolicyOfDeleted { policy: String, environment: String },
    #[error("{0} does not exist: `meridian issuer list` lists the issuers and their rules")]
    UnknownIssuer(String),
    #[error(
        "rule {rule} of issuer {issuer} names the project: change it with `meridian issuer allow`, or run `meridian \
         issuer remove {issuer} --rule {rule}`"
    )]
    ProjectInRule { issuer: String, rule: String },
    /// The outcome under the ticket of a queued change.
    #[error("the queued change was dropped, because {0}")]
    QueueDropped(String),
    /// Neither remembered nor audited, so that the leader can check the write again under the same request id.
    #[error("pins or rollouts kept changing while the leader checked this write: try again")]
    Stale,
    /// A bound of [`crate::bounds`] is reached.
    #[error("the limit of {limit} {what} is reached")]
    LimitReached { what: String, limit: u64 },
    /// The project would hold more of a bound than it leaves free.
    #[error(
        "project {project} holds {held} of the cluster's {} {}, and may not take more than it leaves free for other projects",
        .what.limit(),
        .what.noun()
    )]
    ShareReached { project: String, what: Shared, held: u64 },
    #[error(
        "the placement is at version {current}, not {expected}: somebody else changed it; look at it and try again"
    )]
    PlacementConflict { current: Version, expected: Version },
    /// A [`Settle`](crate::Mutation::Settle) came before the request.
    #[error("the request was given up: it was not done and never will be; make a new one")]
    Abandoned,
    #[error("the request id was used for a different request: make a new one")]
    RequestIdReused,
}

fn way_back(owner: &Owner) -> String {
    let [undelete, purge] = ["undelete", "purge"].map(|verb| owner.command(verb));
    format!("{} {owner} is deleted: `{undelete}` brings it back, and `{purge}` frees its name", owner.noun())
}

fn time_left(left_s: Option<u64>) -> String {
    left_s.map_or("waits for an operator".to_owned(), |left_s| format!("has {} left", duration_text(left_s)))
}
