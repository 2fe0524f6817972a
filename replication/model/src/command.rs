//! Log commands. A decision depends only on the command and the state.

use std::collections::BTreeSet;

use meridian_proto::formats::{
    CREDENTIALS_STATE_VERSION, HISTORY_STATE_VERSION, NO_HISTORY_STATE_VERSION, PENDING_STATE_VERSION,
    RESUME_STATE_VERSION,
};

use crate::credential::{ApprovalRight, Grant, KeyKind, Role, Targets};
use crate::deletion::Owner;
use crate::document::Document;
use crate::facts::Facts;
use crate::fleet::{NodeId, TokenPrefix};
use crate::id_list::{IdListChange, IdListRef};
use crate::ids::{EnvironmentRef, KeyHash, KeyId, Name, RequestId, Version};
use crate::issuer::{Issuer, Rule, SignIn};
use crate::mirror::MirrorChange;
use crate::pin::PinMode;
use crate::queue::QueuedChange;
use crate::quota::{QuotaOverride, QuotaTarget};
use crate::rollout::{Overrides, Pace, Policy, Step};

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Retries carry the same id and get the first outcome. `None` for the cluster's own commands.
    pub request_id: Option<RequestId>,
    pub actor: String,
    /// The client's address. Empty for the cluster's own commands.
    pub origin: String,
    /// The leader's clock at proposal, in Unix milliseconds. The state has no other clock.
    pub time_ms: u64,
    pub mutation: Mutation,
    /// For a write, from state version 4 on.
    pub facts: Option<Box<Facts>>,
}

impl Command {
    /// A command that the cluster issues itself. It has no request id and no origin.
    pub fn by_cluster(actor: impl Into<String>, mutation: Mutation, time_ms: u64) -> Self {
        Self { request_id: None, actor: actor.into(), origin: String::new(), time_ms, mutation, facts: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Commits the leader's clock, about once a second, and removes expired credentials. A replica that
    /// applied it is complete up to that time.
    Tick,
    /// Allows the commands, rows and rules of a newer state version. The version never falls.
    RaiseStateVersion {
        version: u32,
    },
    CreateProject {
        project: Name,
    },
    CreateEnvironment {
        environment: EnvironmentRef,
    },
    /// Takes an environment or an empty project out of service, and keeps its rows for a while.
    Delete {
        owner: Owner,
        /// Refuse unless this is the environment's newest version.
        expect_version: Option<Version>,
        /// For the audit log: the proposer did not look for clients.
        is_forced: bool,
        reason: String,
    },
    Undelete {
        owner: Owner,
    },
    /// Drops the rows of a deleted environment, or of a deleted project and its environments, and frees the name.
    Purge {
        owner: Owner,
    },
    CreateKey {
        environment: EnvironmentRef,
        hash: KeyHash,
        prefix: String,
        label: String,
        /// `None` means until revoked. Durations are relative, so that a retry is an identical request.
        valid_for_ms: Option<u64>,
        targets: Option<Targets>,
        kind: KeyKind,
        no_history: bool,
        on_server: bool,
    },
    /// Replaces the key `id` with a new one that has the same environment, label, rights, kind and quota.
    RotateKey {
        id: KeyId,
        hash: KeyHash,
        prefix: String,
        /// How long the old key stays valid, unless it expires sooner. 0 revokes it at once.
        overlap_ms: u64,
        valid_for_ms: Option<u64>,
    },
    RevokeKey {
        id: KeyId,
    },
    CreateOperator {
        hash: KeyHash,
        prefix: String,
        /// Validated by [`crate::credential::parse_operator_name`].
        name: String,
        role: Role,
        /// Empty for all projects and the cluster. The proposer checks that the caller has these rights.
        projects: Vec<Name>,
        narrowing: crate::credential::Narrowing,
        valid_for_ms: Option<u64>,
        /// If set, the token keeps its end, which is this time at the latest. It is the end of the creator's token, or
        /// `u64::MAX`. A retry may have another one.
        ends_by_ms: Option<u64>,
        is_extendable: bool,
    },
    RevokeOperator {
        id: KeyId,
    },
    /// Replaces the token `id` with a new one that has the same name, role and projects.
    RotateOperator {
        id: KeyId,
        hash: KeyHash,
        prefix: String,
        overlap_ms: u64,
        valid_for_ms: Option<u64>,
        /// An admin rotates another operator's token, which extends it if it is extendable.
        moves_end: bool,
    },
    SetIssuer {
        name: Name,
        /// `None` removes it with its rules and tokens.
        issuer: Option<Box<Issuer>>,
    },
    /// Ends the tokens that came from another content of this rule.
    SetIssuerRule {
        issuer: Name,
        name: Name,
        /// `None` removes it.
        rule: Option<Rule>,
    },
    SignIn(Box<SignIn>),
    /// Ends a token from a sign-in. Unlike a revocation, it leaves the principal's queued changes.
    SignOut {
        id: KeyId,
    },
    /// Makes an expired key or token valid again.
    Reinstate {
        id: KeyId,
        /// `None` keeps the original expiry.
        valid_for_ms: Option<u64>,
    },
    /// Lets versions and release times continue above those of a lost history. Applied offline, never proposed.
    SkipVersions {
        /// A version, and also a time in Unix milliseconds.
        floor: Version,
    },
    SetQuota {
        target: QuotaTarget,
        /// `None` restores the default quota.
        quota: Option<QuotaOverride>,
    },
    /// A new release. It begins a rollout if a policy with stages counts for it.
    Publish {
        environment: EnvironmentRef,
        /// The proposer validates it, because validation may differ between versions and replicas must not.
        document: Document,
        /// Refuse unless this is the newest version; 0 for "none yet".
        expect_version: Option<Version>,
        message: String,
        /// Refuse if the newest release has another format. False in logs of earlier versions.
        keep_format: bool,
        pace: Pace,
        overrides: Overrides,
        /// For a publish that replaces a rollout: the settled document with the stops of that rollout. From state version 5 on.
        settled: Option<Document>,
    },
    /// A new release with the document of a kept one, served in every region.
    Rollback {
        environment: EnvironmentRef,
        /// 0 aborts the running rollout. In logs of earlier versions it means the version before the newest.
        to_version: Version,
        expect_version: Option<Version>,
        message: String,
        overrides: Overrides,
        /// The document to release instead, which has the pinned switches off. From state version 4 on.
        kept: Option<Document>,
    },
    /// Changes the pins, the queue or a setting of an environment, and makes no release.
    Amend {
        environment: EnvironmentRef,
        amendment: Amendment,
        reason: String,
    },
    SetRolloutPolicy {
        name: Name,
        /// `None` removes it. The proposer checks that its regions exist.
        policy: Option<Policy>,
    },
    UseRolloutPolicy {
        environment: EnvironmentRef,
        /// `None` returns to the default policy.
        policy: Option<Name>,
    },
    /// Changes the running rollout of `version`. A late or repeated step is refused.
    StepRollout {
        environment: EnvironmentRef,
        version: Version,
        step: Step,
        reason: String,
    },
    ChangeIdList {
        list: IdListRef,
        change: IdListChange,
    },
    DeleteIdList {
        list: IdListRef,
        /// Allows the deletion of a list that has ids.
        accept_removal: bool,
    },
    SetPlacement {
        regions: Vec<Name>,
        repair_after_ms: Option<u64>,
        /// Refuse unless the placement has this version; 0 for "never set".
        expect_version: Option<u64>,
    },
    /// Takes nodes out of service, or puts them back. Idempotent.
    Drain {
        /// The proposer checks that they are members.
        nodes: Vec<NodeId>,
        undrain: bool,
    },
    /// Blocks the ids of removed members from reuse. Derived from a Raft membership entry, never proposed.
    Retire {
        nodes: Vec<NodeId>,
    },
    /// Abandons the request with this command's id, unless it was already decided.
    Settle,
    /// Retires the first tokens that have left the files of all voters.
    ListFirstTokens {
        listed: BTreeSet<TokenPrefix>,
    },
    /// Adds a line to the cluster's journal.
    Note {
        text: String,
    },
    /// Lets regions serve a kept version. No new release.
    MovePointer {
        environment: EnvironmentRef,
        version: Version,
        /// Empty for all regions.
        regions: Vec<Name>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Amendment {
    /// Carries the facts of a write that changes no document.
    Facts,
    /// The ids or names of the objects. Empty: all.
    RemovePins(Vec<String>),
    SetPinMode(PinMode),
    Enqueue(Box<QueuedChange>),
    /// The ids or names of the objects. Empty: all.
    RemoveQueued(Vec<String>),
    ResumeQueue,
    SetLargeDocuments(bool),
    /// Also drops the releases beyond this number.
    SetKeptReleases(u32),
    Mirror(MirrorChange),
    Pending(PendingChange),
}

/// Needs state version 9.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PendingChange {
    SetApprovals(bool),
    /// The proposer checks the operator's right.
    Approve {
        number: u64,
        principal: String,
    },
    Pause,
    /// The check of a ramp has passed, in a run that saw this many steps done.
    Pass {
        number: u64,
        steps_done: u32,
        has_baked: bool,
    },
}

impl Mutation {
    /// The environment whose documents, lists, pins or queue the command may change.
    pub fn written_environment(&self) -> Option<&EnvironmentRef> {
        match self {
            Self::Publish { environment, .. }
            | Self::Rollback { environment, .. }
            | Self::StepRollout { environment, .. }
            | Self::Amend { environment, .. } => Some(environment),
            Self::ChangeIdList { list, .. } | Self::DeleteIdList { list, .. } => Some(&list.environment),
            _ => None,
        }
    }

    /// The documents that the command carries.
    pub fn documents(&self) -> impl Iterator<Item = &Document> {
        let documents = match self {
            Self::Publish { document, pace: Pace::Switch(other), .. } => [Some(document), Some(&**other)],
            Self::Publish { document, settled, .. } => [Some(document), settled.as_ref()],
            Self::Rollback { kept, .. } => [kept.as_ref(), None],
            _ => [None; 2],
        };
        documents.into_iter().flatten()
    }

    /// The same change as leaders proposed it below state version 3, with the reason in the message. The log stores the
    /// fingerprint of this form.
    pub fn without_overrides(mut self) -> Self {
        if let Self::Publish { pace: pace @ Pace::Now, .. } = &mut self {
            *pace = Pace::Policy;
        }
        if let Self::Publish { message, overrides, .. } | Self::Rollback { message, overrides, .. } =
            &mut self
        {
            let overrides = Overrides { replace: false, again: false, ..std::mem::take(overrides) };
            if !overrides.reason.is_empty() {
                let gap = if message.is_empty() { "" } else { " " };
                *message = format!("{message}{gap}({})", overrides.describe());
            }
        }
        self
    }

    /// The state version that the cluster must have before the leader proposes this.
    pub fn state_version(&self) -> u32 {
        let of_formats = self.documents().map(|document| document.format.state_version());
        of_formats.fold(self.state_version_without_documents(), u32::max)
    }

    fn state_version_without_documents(&self) -> u32 {
        match self {
            Self::CreateKey { on_server: true, .. }
            | Self::ListFirstTokens { .. }
            | Self::CreateOperator { is_extendable: true, .. }
            | Self::RotateOperator { moves_end: true, .. } => CREDENTIALS_STATE_VERSION,
            Self::Amend { amendment: Amendment::Enqueue(change), .. } => change.state_version(),
            Self::Amend { amendment: Amendment::Pending(_), .. } => PENDING_STATE_VERSION,
            Self::CreateOperator { narrowing, .. }
            | Self::SetIssuerRule { rule: Some(Rule { grant: Grant { narrowing, .. }, .. }), .. }
                if narrowing.approvals != ApprovalRight::None =>
            {
                PENDING_STATE_VERSION
            }
            Self::SetRolloutPolicy { policy: Some(policy), .. } if policy.stops_now => 7,
            Self::CreateKey { no_history: true, .. } => NO_HISTORY_STATE_VERSION,
            Self::Amend { amendment: Amendment::SetKeptReleases(_), .. } => HISTORY_STATE_VERSION,
            Self::StepRollout { step: Step::Lost(_), .. } => RESUME_STATE_VERSION,
            Self::Publish { settled: Some(_), .. } => 5,
            Self::SignIn(sign_in) if sign_in.has_lower_rules() => SignIn::LOWER_RULES_STATE_VERSION,
            Self::Amend { .. } | Self::Rollback { kept: Some(_), .. } => 4,
            Self::SetIssuer { .. } | Self::SetIssuerRule { .. } | Self::SignIn(_) | Self::SignOut { .. } => 4,
            Self::Publish { .. } if self.documents().any(Document::is_large) => 4,
            Self::Delete { .. } | Self::Undelete { .. } | Self::Purge { .. } => 4,
            Self::CreateKey { kind: KeyKind::Canary | KeyKind::Job | KeyKind::Public, .. } => 4,
            Self::CreateOperator { ends_by_ms: Some(_), .. } => 4,
            Self::CreateOperator { narrowing, .. } if !narrowing.is_empty() => 4,
            Self::StepRollout { step: Step::Passed { .. }, .. } => 4,
            Self::SetRolloutPolicy { policy: Some(policy), .. } if policy.has_additions() => 4,
            Self::SetRolloutPolicy { .. } | Self::UseRolloutPolicy { .. } | Self::StepRollout { .. } => 3,
            Self::Publish { pace: Pace::Named(_) | Pace::Now | Pace::Switch(_), .. } => 3,
            Self::Publish { overrides, .. } | Self::Rollback { overrides, .. } if !overrides.is_empty() => 3,
            Self::ChangeIdList { .. } | Self::DeleteIdList { .. } => 2,
            Self::Reinstate { .. } | Self::SkipVersions { .. } => 2,
            Self::RaiseStateVersion { version } => *version,
            Self::Publish { keep_format: true, .. } => 2,
            Self::CreateKey { targets: Some(_), .. } => 3,
            Self::Tick
            | Self::CreateProject { .. }
            | Self::CreateEnvironment { .. }
            | Self::CreateKey { .. }
            | Self::RotateKey { .. }
            | Self::RevokeKey { .. }
            | Self::CreateOperator { .. }
            | Self::RevokeOperator { .. }
            | Self::RotateOperator { .. }
            | Self::SetQuota { .. }
            | Self::Publish { .. }
            | Self::Rollback { .. }
            | Self::SetPlacement { .. }
            | Self::Drain { .. }
            | Self::Retire { .. }
            | Self::Note { .. }
            | Self::MovePointer { .. }
            | Self::Settle => 1,
        }
    }
}
