//! Reads the target application of a flag or a flag set. Validation and the index of objects both use it.
//!
//! A flag without a target has that of its set. A slip must therefore not count as absent, or another
//! application would read the flag.

use std::borrow::Cow;

use crate::findings::rule;
use crate::formats::Findings;
use crate::formats::slips::resembles;
use crate::json::path::{Path, Quoted};
use crate::json::{Kind, Members, Node, find};

const METADATA: &str = "metadata";
const ID: &str = "flagSetId";

pub(crate) enum Target<'a> {
    Named(Cow<'a, str>),
    Absent,
    /// The author has tried to name one.
    Unclear(Slip<'a>),
}

pub(crate) enum Slip<'a> {
    WrongType(Kind),
    /// A key that resembles `flagSetId`, inside a member that resembles `metadata` or beside it.
    WrongKey {
        inside: Option<Cow<'a, str>>,
        key: Cow<'a, str>,
    },
}

impl<'a> Target<'a> {
    pub(crate) fn of(members: &Members<'a>) -> Self {
        if let Some(id) = find(members, METADATA).and_then(|metadata| metadata.member(ID)) {
            return id.string().map_or(Self::Unclear(Slip::WrongType(id.kind())), Self::Named);
        }
        let metadata = members.iter().filter(|(key, _)| resembles(key, METADATA));
        let mut inside = metadata.filter_map(|(outer, metadata)| {
            Some(Slip::WrongKey { key: similar_key(&metadata.members())?, inside: Some(outer.clone()) })
        });
        let beside = || similar_key(members).map(|key| Slip::WrongKey { inside: None, key });
        inside.next().or_else(beside).map_or(Self::Absent, Self::Unclear)
    }
}

/// `path` leads to a flag, or is the root.
pub(super) fn check(members: &Members<'_>, path: &Path<'_>, findings: &mut Findings) {
    let flags =
        if matches!(path, Path::Root) { "the flags without a target of their own" } else { "this flag" };
    match Target::of(members) {
        Target::Absent => {}
        Target::Named(_) => {
            let metadata = find(members, METADATA).map_or_else(Vec::new, Node::members);
            for (key, _) in metadata.iter().filter(|(key, _)| key != ID && resembles(key, ID)) {
                let text = format_args!("{} does not name the target: change \"{ID}\"", Quoted(key));
                findings.warning(rule::FLAGD_UNKNOWN_KEY, &path.key(METADATA).key(key), text);
            }
        }
        Target::Unclear(Slip::WrongType(kind)) => {
            let text = format_args!("{ID} is {kind}, so no bound key reads {flags}: put it in quotes");
            findings.warning(rule::TARGET_UNCLEAR, &path.key(METADATA).key(ID), text);
        }
        Target::Unclear(Slip::WrongKey { inside, key }) => {
            let owner = inside.as_ref().map_or(*path, |inside| path.key(inside));
            let text = format_args!(
                "{} names no target here, so no bound key reads {flags}: write \"{ID}\" inside \"{METADATA}\"",
                Quoted(&key)
            );
            findings.warning(rule::TARGET_UNCLEAR, &owner.key(&key), text);
        }
    }
}

fn similar_key<'a>(members: &Members<'a>) -> Option<Cow<'a, str>> {
    members.iter().map(|(key, _)| key).find(|key| resembles(key, ID)).cloned()
}
