//! Why a write was not made, or why its outcome is unknown.

use std::sync::Arc;

use meridian_flags::findings::Finding;
use meridian_flags::objects::{Id, ObjectError};
use meridian_flags::stop_values::Doubt;
use meridian_model::bounds::{LARGE_OBJECTS_FACTOR, MAX_OBJECTS, MAX_PINS, MAX_REFERENCES};
use meridian_model::pin::Pin;
use meridian_model::{EnvironmentRef, Format, Name, Refusal, Release, RequestId, Shown, Version};
use meridian_proto::admin_v2::{Advice, Remedy};
use meridian_replication::{BarrierError, ProposeError, ReadError};
use meridian_serve::objects;

use super::objection::Objection;
use super::wording::{and_more, as_argument};

#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error("{0}")]
    Invalid(String),
    /// The errors that the rules of its format have found.
    #[error("the document is refused{}", first(.0))]
    InvalidDocument(Vec<Finding>),
    /// `document` says for which of a rollout's two documents the change is refused, or that a restore may have lost the
    /// flag. It is usually empty.
    #[error("{document}{error}")]
    Object { error: ObjectError, document: String },
    /// Never empty. The message is that of the first.
    #[error("{}", .0[0])]
    Objections(Vec<Objection>),
    #[error(transparent)]
    Conflict(#[from] Conflict),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(
        "policy {named} asks less than {own}, the policy of {at}: give --reason TEXT, or publish as an admin"
    )]
    LaxPolicy { at: EnvironmentRef, named: Name, own: Name },
    #[error(transparent)]
    NotAllowed(meridian_serve::auth::PermissionError),
    #[error("this operator token was revoked, or it expired")]
    Revoked,
    /// The client may try again soon.
    #[error("{0}")]
    Busy(String),
    #[error("the version has just been dropped from the history: try again")]
    ReleaseGone,
    #[error("checking the document was interrupted")]
    Interrupted,
    #[error(transparent)]
    Index(#[from] objects::Error),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Barrier(#[from] BarrierError),
    #[error("{error}")]
    Propose { error: ProposeError, id: RequestId },
}

impl From<Objection> for WriteError {
    fn from(objection: Objection) -> Self {
        Self::Objections(vec![objection])
    }
}

impl From<ObjectError> for WriteError {
    fn from(error: ObjectError) -> Self {
        Self::Object { error, document: String::new() }
    }
}

/// The leader can make no proposal in this state of the environment. The log does not remember this.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Conflict {
    #[error("nothing is published in {0} yet: name the format of its first version")]
    NothingPublished(EnvironmentRef),
    /// Ids with their problems. Never empty.
    #[error("{}{} {}", Shown(&.0[0].0), and_more(.0.len() - 1), .0[0].1)]
    Objects(Vec<(Id, String)>),
    #[error("{}: switch it, or merge single fields", untested_object(.0))]
    UntestedObject(Id),
    /// `version` is that of the rollout.
    #[error("{}: take it back with `meridian rollout abort {at} --reason TEXT`", undo(.id, *.version))]
    Undo { at: EnvironmentRef, id: Id, version: Version },
    #[error(
        "{}: take it back with `meridian rollout abort {at} --reason TEXT`, or publish it in all regions with --now --reason TEXT",
        untested_version(.at, *.version)
    )]
    UntestedVersion { at: EnvironmentRef, version: Version },
    #[error(
        "version {version} of {at} was rolled back during its rollout by {by}: {reason}; name another version, \
         or use --again"
    )]
    TakenBack { at: EnvironmentRef, version: Version, by: String, reason: String },
    #[error(
        "{by} has just rolled {at} back, in version {version}: look at `meridian history {at}`, and go further \
         back with --to VERSION"
    )]
    JustTakenBack { at: EnvironmentRef, version: Version, by: String },
    #[error(
        "{0} has no earlier document to go back to: what differs from the newest is pinned, was rolled back before, \
         or is no longer kept; name the version that is to come back"
    )]
    NoEarlierDocument(EnvironmentRef),
    #[error("{0} has no running rollout: `meridian rollback {0}` undoes a version that all regions have")]
    NoRollout(EnvironmentRef),
    #[error(
        "this environment has keys with targets, which need a document of at most {} objects and {} references, \
         or {} times as many if it is large: split it, or revoke these keys",
        MAX_OBJECTS,
        MAX_REFERENCES,
        LARGE_OBJECTS_FACTOR
    )]
    NoPayloads,
    #[error(
        "the queue of {at} {problem}: wait with `meridian rollout wait {at}`, or free a place with `meridian \
         queue remove {at} ID`"
    )]
    QueueFull { at: EnvironmentRef, problem: String },
    #[error(
        "nodes of 0.7.0 could not apply this schema, so it needs state version 10: run `meridian upgrade finish`"
    )]
    SchemaOff,
    #[error(
        "{0} follows a mirror: take it out of the directory, or let an admin run `meridian mirror remove {0}`"
    )]
    Mirrored(EnvironmentRef),
    #[error("{0} has no mirror: an admin adds one with `meridian mirror add {0} --from SOURCE`")]
    NotMirrored(EnvironmentRef),
    #[error(
        "{at} mirrors a source of the format {format}, and this one has another {differs}: use that source, or let an \
         admin run `meridian mirror add {at}` with this one"
    )]
    OtherSource { at: EnvironmentRef, format: Format, differs: &'static str },
    #[error(
        "{} stays stopped, because it was stopped while this change was waiting: see who did that in `meridian audit tail`, and \
         then end the stop with `meridian flag resume {at} {}`",
        Shown(.id),
        as_argument(.id)
    )]
    StoppedMeanwhile { at: EnvironmentRef, id: Id },
    /// `release` has the change, and `target` is the version before it.
    #[error(
        "{} is left as it is, because {} has {} in version {}. To undo that anyway, run `meridian flag rollback {at} {} --to \
         {target}`",
        Shown(.id),
        .release.author,
        .kind.done(),
        .release.version,
        as_argument(.id)
    )]
    FinalChange { at: EnvironmentRef, id: Id, kind: Final, release: Arc<Release>, target: Version },
    #[error("{} has no recent change to undo, so name a version", Shown(.0))]
    NoLastChange(Id),
    #[error(
        "{at} is left as it is, because {} has rolled flags back in version {}, and a rollback would serve their earlier values \
         again. To undo the change of another flag, run `meridian flag rollback {at} FLAG`. To go back anyway, run `meridian \
         rollback {at} --to {target}`",
        .release.author,
        .release.version
    )]
    FlagRolledBack { at: EnvironmentRef, release: Arc<Release>, target: Version },
    /// `doubts` is never empty. `others` are the other flags of the request, and `ways` the commands that work.
    #[error(
        "nothing is stopped, because {}{} cannot be stopped without a value: {}",
        Shown(&.doubts[0].0),
        and_more(.doubts.len() - 1),
        .doubts[0].1
    )]
    NeedsValue { doubts: Vec<(Id, Doubt)>, others: Vec<Id>, ways: Vec<Finding> },
    #[error("nothing is stopped, because {} cannot give this value to all users{}", Shown(.id), no_effect(.at, *.is_rolling_out))]
    StopHasNoEffect { at: EnvironmentRef, id: Id, is_rolling_out: bool },
    #[error(
        "nothing is changed, because the stop of {} would wait for the rollout of the other changes: stop it with `meridian \
         flag stop {at} {}`, and send the rest separately",
        Shown(.name),
        as_argument(.name)
    )]
    StopAmongChanges { at: EnvironmentRef, name: String },
    #[error(
        "nothing is stopped, because {0} would have more than {MAX_PINS} stops, or more than one write can record: name fewer \
         flags, end stops that `meridian pin list {0}` shows, or use `meridian flag disable`"
    )]
    TooManyStops(EnvironmentRef),
    #[error(
        "the document has more than {MAX_OBJECTS} objects or {MAX_REFERENCES} references ({LARGE_OBJECTS_FACTOR} times as many \
         if it is large), so none of its flags could be stopped: split it into several environments"
    )]
    TooManyFlags,
    #[error(
        "{at} is left as it is, because the text was saved while {} was stopped, and would turn that stop into the flag's \
         definition: replace the flag with what `meridian flag get {at} {}` prints",
        Shown(.id),
        as_argument(.id)
    )]
    EndedStop { at: EnvironmentRef, id: Id },
    #[error(
        "{at} is left as it is, because {stop}, and the change before that does not concern this flag. To end the kill \
         switch, run `meridian flag resume {at} {}`. To undo that earlier change, run `meridian rollback {at} --to {target}`",
        as_argument(&.stop.id)
    )]
    StopIsNewer { at: EnvironmentRef, stop: Box<Pin>, target: Version },
    #[error(
        "{0} is locked since the cluster was restored or recovered, because a new version would lift the kill switches that \
         were lost. An admin repeats them with `meridian reconcile`, which unlocks it"
    )]
    Locked(EnvironmentRef),
    #[error("the source for {at} {problem}")]
    UnusableSource { at: EnvironmentRef, problem: String },
}

/// A change that `flag rollback` undoes only if the operator names a version.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Final {
    Rollback,
    Creation,
    QueuedEnd,
}

impl Final {
    fn done(self) -> &'static str {
        match self {
            Self::Rollback => "already rolled it back",
            Self::Creation => "created it",
            Self::QueuedEnd => "turned it off as planned",
        }
    }
}

impl WriteError {
    /// `None` for objections, which have their own, and if the reason of the refusal decides its remedies.
    pub(crate) fn advice(&self) -> Option<Advice> {
        Some(match self {
            Self::Conflict(Conflict::UntestedObject(id)) => {
                Advice::new(&untested_object(id), &[Remedy::Narrow])
            }
            Self::Conflict(Conflict::UntestedVersion { at, version }) => {
                Advice::new(&untested_version(at, *version), &[Remedy::Abort, Remedy::Now])
            }
            Self::Conflict(Conflict::Undo { id, version, .. }) => {
                Advice::new(&undo(id, *version), &[Remedy::Abort])
            }
            Self::Conflict(Conflict::StopAmongChanges { name, .. }) => {
                let fact =
                    format!("the stop of {} would wait for the rollout of the other changes", Shown(name));
                Advice::new(&fact, &[Remedy::Now])
            }
            _ => return None,
        })
    }

    /// Whether it judges the request, and not the condition of the cluster.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Self::Object { error: ObjectError::Cancelled, .. } | Self::Refused(Refusal::Stale) => false,
            Self::Invalid(_)
            | Self::InvalidDocument(_)
            | Self::Object { .. }
            | Self::Objections(_)
            | Self::Conflict(_)
            | Self::Refused(_)
            | Self::LaxPolicy { .. }
            | Self::NotAllowed(_)
            | Self::Index(objects::Error::TooMany(_)) => true,
            Self::Revoked
            | Self::Busy(_)
            | Self::ReleaseGone
            | Self::Interrupted
            | Self::Index(objects::Error::Busy | objects::Error::Render(_))
            | Self::Read(_)
            | Self::Barrier(_)
            | Self::Propose { .. } => false,
        }
    }
}

fn no_effect(at: &EnvironmentRef, is_rolling_out: bool) -> String {
    if is_rolling_out {
        format!(
            " in both versions of the running rollout: abort that with `meridian rollback {at}`, and stop it again"
        )
    } else {
        ": name a value of its type with --value".to_owned()
    }
}

fn untested_object(id: &str) -> String {
    format!(
        "the running rollout changes {}, so neither all of it nor a changed list in it can go to all regions \
         immediately",
        Shown(id)
    )
}

fn undo(id: &str, version: Version) -> String {
    format!(
        "version {version} changes {} and is still rolling out, so only an abort can undo that change",
        Shown(id)
    )
}

fn untested_version(at: &EnvironmentRef, version: Version) -> String {
    format!("version {version} has the document that {at} is rolling out")
}

fn first(findings: &[Finding]) -> String {
    findings.first().map(|finding| format!(": {finding}")).unwrap_or_default()
}
