//! Why a question about objects, or a change of them, is refused.

use meridian_model::Shown;
use meridian_model::bounds::{LARGE_OBJECTS_FACTOR, MAX_OBJECTS, MAX_REFERENCES};

use super::Id;
use crate::findings::Finding;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the document has more than {MAX_OBJECTS} objects or {MAX_REFERENCES} references, or {LARGE_OBJECTS_FACTOR} times as many \
     if it is large: publish it as a whole, or split it"
)]
pub struct TooManyObjects;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    #[error("there is no object {}", Shown(.0))]
    Unknown(String),
    /// An operator who stops a flag has no time to look its name up.
    #[error("there is no flag {}: {}", Shown(.name), one_of(.choices))]
    UnknownFlag { name: String, choices: Vec<Id> },
    #[error("several objects have this name: use one of {}", list(.0))]
    Ambiguous(Vec<Id>),
    #[error(
        "{} has no switch: change it with `meridian flag set`. In an emergency, write {{\"{}\": VALUE}} into a file, and \
         run `meridian flag set PROJECT/ENV FILE --now --reason TEXT`",
        Shown(.0),
        Shown(.0)
    )]
    NoSwitch(Id),
    /// `patch` is a merge patch of that value.
    #[error(
        "{} {problem}. In an emergency, write {patch} into a file, and run \
         `meridian flag set PROJECT/ENV FILE --merge --now --reason TEXT`",
        Shown(.path)
    )]
    NestedValue { path: String, problem: String, patch: String },
    /// The request contradicts itself or the form of the document.
    #[error("{}: {problem}", Shown(.id))]
    Impossible { id: Id, problem: String },
    /// Has a finding for each reference that would lead to nothing.
    #[error("{message}")]
    Referenced { message: String, findings: Vec<Finding> },
    #[error("the document is refused")]
    Invalid(Vec<Finding>),
    #[error(transparent)]
    TooMany(#[from] TooManyObjects),
    #[error("checking the document was interrupted")]
    Cancelled,
}

fn one_of(choices: &[Id]) -> String {
    const SHOWN: usize = 10;
    match choices.len() {
        0 => "this environment has none".to_owned(),
        1..=SHOWN => format!("name one of {}", list(choices)),
        count => format!("name one of {} and {} more", list(&choices[..SHOWN]), count - SHOWN),
    }
}

fn list(ids: &[Id]) -> String {
    ids.iter().map(|id| Shown(id).to_string()).collect::<Vec<_>>().join(", ")
}
