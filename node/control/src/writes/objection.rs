//! What the rules can have against a proposal, and the ways past it.
//!
//! The remedies are data, which the command and the console put into their own words. The message names them too, for programs
//! that show only that.

use std::sync::Arc;

use meridian_flags::findings::Finding;
use meridian_flags::objects::Id;
use meridian_model::pin::{Cause, Pin};
use meridian_model::{EnvironmentRef, Refusal, Release, Shown, Version};
use meridian_proto::admin_v2::Remedy;
use meridian_serve::auth::PermissionError;

use super::wording::{and_more, as_argument, describe_pin};

/// Each list in it has at least one item.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}{}", self.fact(), self.advice())]
pub(crate) enum Objection {
    /// What the log would answer.
    Log(Refusal),
    /// [`Refusal::RolloutRunning`] with what the leader knows.
    RolloutRunning {
        at: EnvironmentRef,
        fact: String,
        step: Option<OperatorStep>,
    },
    /// `unheld` is a stop among the pins that the document cannot hold.
    Pinned {
        at: EnvironmentRef,
        pins: Vec<Arc<Pin>>,
        unheld: Option<Id>,
        remedies: Vec<Remedy>,
    },
    /// A policy-only token would undo a colleague's kill switch.
    Guarded(PermissionError),
    /// A file would undo a colleague's publish in these objects. `head` is the newest version.
    Overwrites {
        at: EnvironmentRef,
        release: Arc<Release>,
        ids: Vec<Id>,
        head: Version,
    },
    OffAtSource {
        at: EnvironmentRef,
        ids: Vec<Id>,
        has_pin: bool,
    },
    /// `by` is what the operator has tried instead of a resume.
    Stopped {
        at: EnvironmentRef,
        stop: Arc<Pin>,
        by: &'static str,
    },
    AheadOfMirror {
        at: EnvironmentRef,
        id: Id,
        correction: Correction,
    },
    AheadOfQueue {
        at: EnvironmentRef,
        id: Id,
    },
    /// The write deletes an object that the queued change with this number needs.
    NeededByQueue {
        at: EnvironmentRef,
        id: Id,
        number: u64,
        by: String,
    },
    Schema(Vec<Finding>),
    Unaccepted {
        at: EnvironmentRef,
        findings: Vec<Finding>,
        may_accept: bool,
    },
    NeedsApproval {
        at: EnvironmentRef,
        way: WayToApproval,
    },
}

/// What an operator must do before a rollout can end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OperatorStep {
    Resume,
    Advance,
}

/// How a kind of write gets a second person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WayToApproval {
    Queue,
    QueuedStop,
    FlagRollback,
    ListInGit,
    FileInGit,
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

impl Objection {
    /// What stands against the write.
    pub(crate) fn fact(&self) -> String {
        match self {
            Self::Log(refusal) => refusal.to_string(),
            Self::RolloutRunning { fact, .. } => fact.clone(),
            Self::Pinned { at, pins, .. } => {
                let more = match pins.len() - 1 {
                    0 => String::new(),
                    1 => "; 1 more pin blocks this write".to_owned(),
                    count => format!("; {count} more pins block this write"),
                };
                format!("{at} is left as it is, because {}{more}", describe_pin(&pins[0]))
            }
            Self::Guarded(lack) => lack.to_string(),
            Self::Overwrites { at, release, ids, .. } => format!(
                "{at} is left as it is, because the file would undo the change of {} that {} has published in version {}",
                first_of(ids),
                release.author,
                release.version
            ),
            Self::OffAtSource { ids, .. } => format!("the mirror keeps {} off", first_of(ids)),
            Self::Stopped { at, stop, by } => {
                format!("{at} is left as it is, because {stop}. {by} does not end a kill switch")
            }
            Self::AheadOfMirror { id, correction, .. } => correction.fact(id),
            Self::AheadOfQueue { id, .. } => {
                format!(
                    "a change that reaches {} is still queued, so a resume would serve the older rules",
                    Shown(id)
                )
            }
            Self::NeededByQueue { id, number, by, .. } => {
                format!(
                    "{} is still in use, because change {number}, which {by} has queued, refers to it",
                    Shown(id)
                )
            }
            Self::Schema(findings) => findings[0].message.clone(),
            Self::Unaccepted { at, findings, .. } => {
                let messages: Vec<_> = findings.iter().map(|finding| &*finding.message).collect();
                format!("{at} is left as it is, because {}", messages.join("; "))
            }
            Self::NeedsApproval { at, .. } => format!("{at} needs a second person for this change"),
        }
    }

    pub(crate) fn remedies(&self) -> Vec<Remedy> {
        match self {
            Self::RolloutRunning { .. } | Self::Log(Refusal::RolloutRunning { .. }) => {
                vec![Remedy::Wait, Remedy::Replace, Remedy::Now]
            }
            Self::Log(Refusal::RevertedBefore { .. })
            | Self::AheadOfMirror { .. }
            | Self::AheadOfQueue { .. } => {
                vec![Remedy::Again]
            }
            Self::Pinned { remedies, .. } => remedies.clone(),
            Self::Overwrites { release, head, .. } if release.version == *head => {
                vec![Remedy::Correct, Remedy::Rollback, Remedy::ExpectVersion]
            }
            Self::Overwrites { .. } => vec![Remedy::Correct, Remedy::ExpectVersion],
            Self::Unaccepted { may_accept: true, .. } => vec![Remedy::Accept],
            Self::Unaccepted { may_accept: false, .. } => vec![Remedy::Colleague],
            Self::NeedsApproval { way: WayToApproval::Queue, .. } => vec![Remedy::Queue],
            _ => Vec::new(),
        }
    }

    /// What the remedies have to name: objects, or checks.
    pub(crate) fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = match self {
            Self::Pinned { pins, .. } => pins.iter().map(|pin| &*pin.id).collect(),
            Self::Unaccepted { findings, .. } => {
                findings.iter().filter_map(|it| it.rule.rsplit('/').next()).collect()
            }
            _ => Vec::new(),
        };
        let mut seen = std::collections::BTreeSet::new();
        names.retain(|name| seen.insert(*name));
        names
    }

    /// Whether overriding it would switch a flag on.
    pub(crate) fn switches_on(&self) -> bool {
        matches!(self, Self::Pinned { pins, .. } if pins.iter().any(|pin| pin.cause == Cause::Off))
    }

    /// The end of the message.
    fn advice(&self) -> String {
        match self {
            // Released clients cut this advice at ": wait with ".
            Self::RolloutRunning { at, step, .. } => {
                let after = match step {
                    None => String::new(),
                    Some(OperatorStep::Resume) => {
                        format!(" after you end the pause with `meridian rollout resume {at} --reason TEXT`")
                    }
                    Some(OperatorStep::Advance) => {
                        format!(
                            " after you end each stage with `meridian rollout advance {at} --reason TEXT`"
                        )
                    }
                };
                format!(
                    ": wait with `meridian rollout wait {at}`{after}, publish with --replace, or in an emergency use --now \
                     --reason TEXT"
                )
            }
            Self::Pinned { at, unheld: Some(unheld), .. } => {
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
            Self::Overwrites { head, .. } => {
                format!(": copy that change into the file, or add --expect-version {head}")
            }
            Self::OffAtSource { at, has_pin, .. } => {
                let pin = format!(" and end its pin with `meridian pin remove {at} ID --reason TEXT`");
                let pin = if *has_pin { &pin } else { "" };
                format!(
                    ": switch it on at the source{pin}, or first run `meridian mirror pause {at} --reason TEXT`"
                )
            }
            Self::Stopped { at, stop, .. } => {
                format!(": run `meridian flag resume {at} {}`", as_argument(&stop.id))
            }
            Self::AheadOfMirror { at, correction, .. } => {
                format!(": {}; to resume anyway, add --again", correction.way_out(at))
            }
            Self::AheadOfQueue { at, .. } => format!(
                ": resume it when that change has left `meridian queue list {at}`; to resume anyway, add --again"
            ),
            Self::NeededByQueue { at, number, .. } => {
                format!(": keep it, or first drop that change with `meridian queue remove {at} {number}`")
            }
            Self::NeedsApproval { way, .. } => format!(": {}", way.advice()),
            Self::Log(_)
            | Self::Pinned { .. }
            | Self::Guarded(_)
            | Self::Schema(_)
            | Self::Unaccepted { .. } => String::new(),
        }
    }
}

impl WayToApproval {
    fn advice(self) -> &'static str {
        match self {
            Self::Queue => "add --queue to ask for an approval",
            Self::QueuedStop => {
                "the stop could give users something else than a safe value, so add --queue to ask for an approval, or let an \
                 admin repeat this with --reason TEXT"
            }
            Self::FlagRollback => {
                "ask for one with `meridian flag rollback ENV FLAG --to N --queue`, or let an admin repeat this with --reason TEXT"
            }
            Self::ListInGit => {
                "review the list in git and send it with a token that has --skips-approval, or let an admin repeat this with --reason TEXT"
            }
            Self::FileInGit => {
                "change single flags with --queue, or review the file in git and send it with a token that has --skips-approval"
            }
        }
    }
}

fn first_of(ids: &[Id]) -> String {
    format!("{}{}", Shown(&ids[0]), and_more(ids.len() - 1))
}
