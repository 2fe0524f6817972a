//! What can be asked of the state. Everything a decision needs is in the command or in the state.

use crate::credential::Role;
use crate::document::Document;
use crate::fleet::NodeId;
use crate::ids::{EnvironmentRef, KeyHash, KeyId, Name, RequestId, Version};
use crate::limit::{LimitQuota, LimitTarget};

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Repeats of one request carry the same id and get the first outcome. `None` for what the cluster does by itself.
    pub request_id: Option<RequestId>,
    /// Who asked.
    pub actor: String,
    /// The address from which they asked; empty for what the cluster does by itself.
    pub origin: String,
    /// The leader's clock when it proposed, Unix milliseconds. The state believes it: it is the only time there is.
    pub time_ms: u64,
    /// What to change.
    pub mutation: Mutation,
}

impl Command {
    /// A command that the cluster issues itself. It has no request id and no origin.
    pub fn by_cluster(actor: impl Into<String>, mutation: Mutation, time_ms: u64) -> Self {
        Self { request_id: None, actor: actor.into(), origin: String::new(), time_ms, mutation }
    }
}

/// A change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// The leader's clock, about once a second: a replica that applied it is complete up to that time. Keys and tokens
    /// that expired by then go with it.
    Tick,
    /// A new project.
    CreateProject {
        /// Its name.
        project: Name,
    },
    /// A new environment of an existing project.
    CreateEnvironment {
        /// Its name.
        environment: EnvironmentRef,
    },
    /// A new SDK key.
    CreateKey {
        /// The environment it reads.
        environment: EnvironmentRef,
        /// Of its secret.
        hash: KeyHash,
        /// Visible start of its secret.
        prefix: String,
        /// What the operator calls it.
        label: String,
        /// From the command's time on; `None`: until it is revoked. Relative, as all durations here, so that the repeat
        /// of a request is the same request.
        valid_for_ms: Option<u64>,
    },
    /// A new key in place of an old one: same environment, label and limit.
    RotateKey {
        /// The one that goes.
        id: KeyId,
        /// Of the new one's secret.
        hash: KeyHash,
        /// Visible start of the new one's secret.
        prefix: String,
        /// For how long the old one stays valid, if it does not expire sooner; 0 takes it away at once.
        overlap_ms: u64,
        /// As in a new key.
        valid_for_ms: Option<u64>,
    },
    /// The key stops working.
    RevokeKey {
        /// Which one.
        id: KeyId,
    },
    /// A new operator's token.
    CreateOperator {
        /// Of the token.
        hash: KeyHash,
        /// Visible start of the token.
        prefix: String,
        /// Who it is for, see [`crate::credential::admit_operator_name`].
        name: String,
        /// What they may do.
        role: Role,
        /// Where; empty for every project and the cluster itself. That nobody gives more than they have is for the
        /// proposer to check.
        projects: Vec<Name>,
        /// As in a new key.
        valid_for_ms: Option<u64>,
    },
    /// The token stops working.
    RevokeOperator {
        /// Which one.
        id: KeyId,
    },
    /// A new token in place of an old one: same name, role and projects.
    RotateOperator {
        /// The one that goes.
        id: KeyId,
        /// Of the new token.
        hash: KeyHash,
        /// Visible start of the new token.
        prefix: String,
        /// As with keys.
        overlap_ms: u64,
        /// As in a new key.
        valid_for_ms: Option<u64>,
    },
    /// Gives a project or a key a limit of its own, or takes it away.
    SetLimit {
        /// Whose.
        target: LimitTarget,
        /// `None`: the common limit counts again.
        quota: Option<LimitQuota>,
    },
    /// A new release, served in every region.
    Publish {
        /// Where.
        environment: EnvironmentRef,
        /// Valid and within the limits: the proposer checked it, because checks may differ between software
        /// versions and replicas must not.
        document: Document,
        /// Refuse unless this is the newest version; 0 for "none yet".
        expect_version: Option<Version>,
        /// Why.
        message: String,
        /// Refuse if the newest release has another format. False in the logs of earlier versions.
        keep_format: bool,
    },
    /// A new release with the document of a kept one, served in every region.
    Rollback {
        /// Where.
        environment: EnvironmentRef,
        /// Whose document comes back. 0, which only the logs of earlier versions have, is the one before the newest.
        to_version: Version,
        /// As in a publish.
        expect_version: Option<Version>,
        /// Why.
        message: String,
    },
    /// Where leaders should be, and whether lost voters are replaced.
    SetPlacement {
        /// Most preferred first, none twice.
        regions: Vec<Name>,
        /// A voter that is unreachable for so long is replaced; `None` for never.
        repair_after_ms: Option<u64>,
        /// Refuse unless the placement has this version; 0 for "never set".
        expect_version: Option<u64>,
    },
    /// Takes nodes out of service, or puts them back. Those that are so already stay as they are.
    Drain {
        /// Which ones. The proposer checked that they are members.
        nodes: Vec<NodeId>,
        /// Back into service.
        undrain: bool,
    },
    /// These members left: their ids are not used again. Follows from an entry of Raft's own and is never proposed.
    Retire {
        /// Which ones.
        nodes: Vec<NodeId>,
    },
    /// The request with this command's id was not done and never will be, unless it was decided before.
    Settle,
    /// Something that the cluster did by itself, for its journal.
    Note {
        /// For people.
        text: String,
    },
    /// Lets regions serve a kept version. No new release.
    MovePointer {
        /// Where.
        environment: EnvironmentRef,
        /// What they may serve.
        version: Version,
        /// Which regions; empty for all of them.
        regions: Vec<Name>,
    },
}
