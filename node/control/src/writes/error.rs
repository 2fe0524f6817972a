//! Why a write was not made, or why its outcome is unknown.

use std::sync::Arc;

use meridian_flags::findings::Finding;
use meridian_flags::objects::{Id, ObjectError, REST};
use meridian_flags::pins::PinHit;
use meridian_flags::stop_values::Doubt;
use meridian_model::bounds::{LARGE_OBJECTS_FACTOR, MAX_OBJECTS, MAX_PINS, MAX_REFERENCES};
use meridian_model::pin::{Cause, Pin, Pinned};
use meridian_model::{EnvironmentRef, Format, Name, Refusal, Release, RequestId, Shown, Version};
use meridian_proto::admin_v2::{Advice, Remedy};
use meridian_replication::{BarrierError, ProposeError, ReadError};
use meridian_serve::objects;

#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error("{0}")]
    Invalid(String),
    /// The errors that the rules of its format have found.
    #[error("the document is refused{}", first(.0))]
    InvalidDocument(Vec<Finding>),
    /// No option overrides these.
    #[error("{}", .0.first().map_or("", |first| &first.message))]
    Schema(Vec<Finding>),
    /// Findings that the operator can accept.
    #[error("{at} is left as it is, because {}", .findings.iter().map(|it| &*it.message).collect::<Vec<_>>().join("; "))]
    Unaccepted { at: EnvironmentRef, findings: Vec<Finding> },
    /// `document` says for which of a rollout's two documents the change is refused, or that a restore may have lost the
    /// flag. It is usually empty.
    #[error("{document}{error}")]
    Object { error: ObjectError, document: String },
    /// `pins` is never empty. `unheld` is a stop among them that the document cannot hold.
    #[error("{at} is left as it is, because {}{}{}", describe_pin(&.pins[0].pin), more_pins(.pins.len() - 1), way_out(.at, .unheld.as_deref()))]
    Pinned { at: EnvironmentRef, pins: Vec<PinHit>, unheld: Option<Id> },
    #[error(transparent)]
    Conflict(#[from] Conflict),
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// [`Refusal::RolloutRunning`] with what the leader knows. Released clients cut the advice at ": wait with ".
    #[error(
        "{fact}: wait with `meridian rollout wait {at}`{}, publish with --replace, or in an emergency use --now --reason TEXT",
        after_step(.at, *.step)
    )]
    RolloutRunning { at: EnvironmentRef, fact: String, step: Option<OperatorStep> },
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

impl From<ObjectError> for WriteError {
    fn from(error: ObjectError) -> Self {
        Self::Object { error, document: String::new() }
    }
}

/// What an operator must do before a rollout can end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OperatorStep {
    Resume,
    Advance,
}

/// The leader refuses the write for the state of its environment. The log does not remember this.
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
    #[error("{at} needs a second person for this change: {}", way_to_approval(*.kind))]
    NeedsApproval { at: EnvironmentRef, kind: super::route::Kind },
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
    /// `ids` is never empty.
    #[error(
        "the mirror keeps {}{} off: switch it on at the source{}, or first run `meridian mirror pause {at} --reason TEXT`",
        Shown(&.ids[0]),
        and_more(.ids.len() - 1),
        if *.has_pin { format!(" and end its pin with `meridian pin remove {} ID --reason TEXT`", .at) } else { String::new() }
    )]
    OffAtSource { at: EnvironmentRef, ids: Vec<Id>, has_pin: bool },
    #[error("{}: {}; to resume anyway, add --again", .correction.fact(.id), .correction.way_out(.at))]
    AheadOfMirror { at: EnvironmentRef, id: Id, correction: Correction },
    #[error(
        "{}: resume it when that change has left `meridian queue list {at}`; to resume anyway, add --again",
        ahead_of_queue(.id)
    )]
    AheadOfQueue { at: EnvironmentRef, id: Id },
    #[error(
        "{} stays stopped, because it was stopped while this change was waiting: see who did that in `meridian audit tail`, and \
         then end the stop with `meridian flag resume {at} {}`",
        Shown(.id),
        as_argument(.id)
    )]
    StoppedMeanwhile { at: EnvironmentRef, id: Id },
    /// `by` is what the operator has tried instead of a resume.
    #[error(
        "{at} is left as it is, because {stop}. {by} does not end a kill switch: run `meridian flag resume {at} {}`",
        as_argument(&.stop.id)
    )]
    Stopped { at: EnvironmentRef, stop: Arc<Pin>, by: &'static str },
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
         were lost. An admin repeats them with `meridian reconcile {0} --edge URL`, or gives them up with `meridian reconcile \
         {0} --waive`"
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

/// Why the newest version may lack what a mirror's source has of a stopped flag.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Correction {
    BehindRollout,
    BehindPin,
    Held,
    Unknown,
}

impl Correction {
    fn fact(self, id: &str) -> String {
        let id = Shown(id);
        match self {
            Self::BehindRollout | Self::Held => format!(
                "the mirror has yet to publish the source's change of {id}, so a resume would serve the older rules"
            ),
            Self::BehindPin => format!(
                "a pin keeps the source's change of {id} out, so a resume would serve the stopped rules"
            ),
            Self::Unknown => format!(
                "{id} still has the stopped rules, and the leader has no recent poll of the mirror's source"
            ),
        }
    }

    fn way_out(self, at: &EnvironmentRef) -> String {
        match self {
            Self::BehindRollout => format!(
                "wait for the running rollout or end it with `meridian rollout abort {at} --reason TEXT`, and \
                 resume after the mirror's next version"
            ),
            Self::BehindPin => {
                format!("make the pinned change at the source too, or see `meridian pin list {at}`")
            }
            Self::Held => format!("see the cause in `meridian mirror status {at}`"),
            Self::Unknown => "check that `meridian mirror run` runs and reaches its source".to_owned(),
        }
    }
}

impl WriteError {
    /// `None` if the reason of the refusal decides its remedies, or if the log has worded it.
    pub(crate) fn advice(&self) -> Option<Advice> {
        Some(match self {
            Self::RolloutRunning { fact, .. } => {
                Advice::new(fact, &[Remedy::Wait, Remedy::Replace, Remedy::Now])
            }
            Self::Conflict(Conflict::UntestedObject(id)) => {
                Advice::new(&untested_object(id), &[Remedy::Narrow])
            }
            Self::Conflict(Conflict::UntestedVersion { at, version }) => {
                Advice::new(&untested_version(at, *version), &[Remedy::Abort, Remedy::Now])
            }
            Self::Conflict(Conflict::Undo { id, version, .. }) => {
                Advice::new(&undo(id, *version), &[Remedy::Abort])
            }
            Self::Conflict(Conflict::AheadOfMirror { id, correction, .. }) => {
                Advice::new(&correction.fact(id), &[Remedy::Again])
            }
            Self::Conflict(Conflict::StopAmongChanges { name, .. }) => {
                let fact =
                    format!("the stop of {} would wait for the rollout of the other changes", Shown(name));
                Advice::new(&fact, &[Remedy::Now])
            }
            Self::Conflict(Conflict::AheadOfQueue { id, .. }) => {
                Advice::new(&ahead_of_queue(id), &[Remedy::Again])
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
            | Self::Schema(_)
            | Self::Unaccepted { .. }
            | Self::Object { .. }
            | Self::Pinned { .. }
            | Self::Conflict(_)
            | Self::Refused(_)
            | Self::RolloutRunning { .. }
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

fn way_to_approval(kind: super::route::Kind) -> &'static str {
    use super::route::Kind;
    match kind {
        Kind::Resume | Kind::Switch | Kind::Edit => "add --queue to ask for an approval",
        Kind::Stop => "stop it without --value, or let an admin repeat this with --reason TEXT",
        Kind::Rollback => {
            "ask for one with `meridian flag rollback ENV FLAG --to N --queue`, or let an admin repeat this with --reason TEXT"
        }
        Kind::List => {
            "review the list in git and send it with a token that has --skips-approval, or let an admin repeat this with --reason TEXT"
        }
        Kind::Document | Kind::Reconciliation | Kind::Schemas => {
            "change single flags with --queue, or review the file in git and send it with a token that has --skips-approval"
        }
    }
}

fn after_step(at: &EnvironmentRef, step: Option<OperatorStep>) -> String {
    match step {
        None => String::new(),
        Some(OperatorStep::Resume) => {
            format!(" after you end the pause with `meridian rollout resume {at} --reason TEXT`")
        }
        Some(OperatorStep::Advance) => {
            format!(" after you end each stage with `meridian rollout advance {at} --reason TEXT`")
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

fn ahead_of_queue(id: &str) -> String {
    format!("a change that reaches {} is still queued, so a resume would serve the older rules", Shown(id))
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

pub(super) fn and_more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" and {count} more") }
}

/// Who did what, and why. A text has no objects, so the id of its pin means nothing to an operator.
pub(crate) fn describe_pin(pin: &Pin) -> String {
    match &pin.pinned {
        Pinned::Object { fields, .. } if &*pin.id == REST && fields.iter().all(|it| it.path.is_empty()) => {
            Pin { id: "the document".into(), ..pin.clone() }.to_string()
        }
        Pinned::Ids { .. } => format!("{pin} ({})", pin.summary()),
        Pinned::Object { .. }
            if pin.cause == Cause::ByHand
                && let Some(names) = pin.field_names() =>
        {
            format!("{pin} ({names})")
        }
        Pinned::Object { .. } | Pinned::WholeList => pin.to_string(),
    }
}

/// An id as a word of a command to paste. A shell would split or run some ids, and long ones are cut.
pub(super) fn as_argument(id: &str) -> &str {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-@:".contains(&byte));
    if is_plain && Shown(id).to_string() == id { id } else { "ID" }
}

/// The command that stops a flag with this variant or JSON. It has a placeholder for a value that is unsafe to paste.
pub(super) fn stop_command(at: &EnvironmentRef, id: &str, value: Option<&str>) -> String {
    const MAX_VALUE_BYTES: usize = 200;
    let is_quotable = |c: char| (c == ' ' || c.is_ascii_graphic()) && !"'`".contains(c);
    let option = match value.filter(|value| (1..=MAX_VALUE_BYTES).contains(&value.len())) {
        Some(value) if value.starts_with('-') && value.parse::<f64>().is_ok() => format!("--value {value}"),
        Some(value) if value.starts_with('-') => "--value VALUE".to_owned(),
        Some(value) if as_argument(value) == value => format!("--value {value}"),
        Some(value) if value.chars().all(is_quotable) => format!("--value '{value}'"),
        Some(_) | None => "--value VALUE".to_owned(),
    };
    format!("`meridian flag stop {at} {} {option}`", as_argument(id))
}

/// A stop refuses a write only if the document cannot hold it.
fn way_out(at: &EnvironmentRef, unheld: Option<&str>) -> String {
    let Some(unheld) = unheld else { return String::new() };
    let id = as_argument(unheld);
    let problem = if unheld.starts_with("entry/") {
        "would not name the boolean that is stopped: keep its format, type, names and labels"
    } else {
        "could not give the kill switch's value: keep its format and type"
    };
    format!(
        "; after this write, {id} {problem}, or end the kill switch with `meridian flag resume {at} {id}`"
    )
}

fn more_pins(count: usize) -> String {
    match count {
        0 => String::new(),
        1 => "; 1 more pin blocks this write".to_owned(),
        _ => format!("; {count} more pins block this write"),
    }
}
