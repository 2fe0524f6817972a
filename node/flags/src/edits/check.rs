//! Checks a document whose objects were changed, and tells the effect of each change.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use meridian_model::Shown;

use super::Change;
use crate::findings::{Finding, rule};
use crate::formats::{self, Options, dialect, slips};
use crate::json::path::Path;
use crate::json::text::rewrite_entries;
use crate::json::{Kind, Node, find};
use crate::objects::stop::{SafeValue, has_record};
use crate::objects::{Connection, Id, Index, ObjectError, REST, Reference, Type};
use crate::rules;

/// Further objects are only counted, so that the answer stays small.
const MAX_OPENS: usize = 100;

/// A kill switch waits while the rules of these are read.
const MAX_READ_REFERRERS: usize = 1_000;

/// Returns the index of the `edited` document, and warnings.
///
/// Only findings of the changed objects count. Switches are not validated at all, because a kill switch must
/// also work on an object that an older build accepted.
pub fn check(
    old: &Index,
    changes: &[(Id, Change)],
    edited: Bytes,
    options: Options<'_>,
) -> Result<(Index, Vec<Finding>), ObjectError> {
    if edited.len() > formats::max_checked_bytes(old.format()) {
        validate(old, &edited, options, &|_| false)?;
    }
    let new = old.edited(edited)?;
    let warnings = check_indexed(old, &new, changes, options)?;
    Ok((new, warnings))
}

/// The same for a document that has an index already.
pub fn check_indexed(
    old: &Index,
    new: &Index,
    changes: &[(Id, Change)],
    options: Options<'_>,
) -> Result<Vec<Finding>, ObjectError> {
    let edited = new.document();
    let is_written = |id: &Id, change: &Change| match change {
        // This brings back what a record holds, which no validation has read.
        Change::Switch(true) | Change::Resume(_) => {
            old.get(id).is_some_and(|object| has_record(Node::of(old.source(object))))
        }
        Change::Switch(false) | Change::Disable | Change::Stop | Change::Force(_) => false,
        Change::Put(_) | Change::Merge(_) | Change::Reword(_) | Change::Delete | Change::AsIn(_) => true,
    };
    let written = changes.iter().filter(|(id, change)| is_written(id, change) && old.differs(new, id));
    let written: Vec<&str> = written.map(|(id, _)| &**id).collect();
    let mut warnings = Vec::new();
    if !written.is_empty() {
        let leftovers = (dialect(old.format()).leftovers)(new, &written);
        refuse_dangling(&new.newly_dangling(old).chain(&leftovers).collect::<Vec<_>>())?;
        let scope = Scope::new(old, new, &written);
        let excerpt = scope.excerpt(new);
        let found = validate(old, excerpt.as_ref().map_or(edited, String::as_bytes), options, &|path| {
            scope.has(path)
        });
        debug_assert_eq!(
            format!("{found:?}"),
            format!("{:?}", validate(old, edited, options, &|path| scope.has(path)))
        );
        warnings = found?;
        warnings.extend(rules::warnings(old, new, &written, &warnings));
        warnings.extend(lookalikes(old, new, &written));
    }
    warnings.extend(opens(old, new, changes));
    Ok(warnings)
}

fn validate(
    old: &Index,
    document: &[u8],
    options: Options<'_>,
    concerns: &dyn Fn(&Path<'_>) -> bool,
) -> Result<Vec<Finding>, ObjectError> {
    let report =
        formats::check_parts(old.format(), document, options, concerns).ok_or(ObjectError::Cancelled)?;
    if report.is_accepted() {
        Ok(report.findings().to_vec())
    } else {
        Err(ObjectError::Invalid(report.errors().cloned().collect()))
    }
}

/// What the change of an object means for users.
pub fn effect(old: &Index, new: &Index, id: &str) -> String {
    let (before, after) = match (old.get(id), new.get(id)) {
        (Some(before), Some(after)) => (before, after),
        (None, _) => return "added".to_owned(),
        (_, None) => return "deleted".to_owned(),
    };
    let value = if after.is_stopped { SafeValue::of(new, id) } else { None };
    let is_switched = (after.enabled, after.is_stopped) != (before.enabled, before.is_stopped)
        || value.is_some() && value != SafeValue::of(old, id);
    if !is_switched {
        return "changed".to_owned();
    }
    match (after.enabled, value) {
        (None, _) => "changed".to_owned(),
        (Some(_), Some(SafeValue { variant: Some(name), json })) => {
            format!("all users get {} (variant {})", Shown(&json), Shown(&name))
        }
        (Some(_), Some(value)) if has_record(Node::of(new.source(after))) => {
            format!("all users get {}", Shown(&value.json))
        }
        (Some(is_on), _) => (dialect(new.format()).effect)(new, after, is_on),
    }
}

fn refuse_dangling(dangling: &[&Reference]) -> Result<(), ObjectError> {
    let Some(first) = dangling.first() else { return Ok(()) };
    let (from, to): (BTreeSet<_>, BTreeSet<_>) =
        dangling.iter().map(|found| (&found.from, &found.to)).unzip();
    let message = format!(
        "{} {} to {}{}, which would not exist{}",
        from.len(),
        if from.len() == 1 { "object refers" } else { "objects refer" },
        Shown(&first.to),
        if to.len() > 1 { format!(" and {} more", to.len() - 1) } else { String::new() },
        if dangling.len() > from.len() { format!(", in {} places", dangling.len()) } else { String::new() },
    );
    let findings = dangling.iter().map(|Reference { from, connection, to, path }| {
        Finding::error(
            rule::OBJECTS_DANGLING,
            format!("{} {} {}", Shown(from), connection.as_str(), Shown(to)),
        )
        .at(path)
    });
    Err(ObjectError::Referenced { message, findings: findings.collect() })
}

/// Warns of a new object whose id differs from an existing one only in letter case or punctuation. The operator
/// may have meant the existing one, which stays as it is.
fn lookalikes(old: &Index, new: &Index, written: &[&str]) -> Option<Finding> {
    let added = written.iter().filter(|id| old.get(id).is_none());
    let added: HashMap<_, _> = added.map(|id| (slips::letters(id), *id)).collect();
    if added.is_empty() {
        return None;
    }
    let kept = old.objects().iter().filter(|object| !old.differs(new, &object.id));
    let mut pairs = kept.filter_map(|object| Some((added.get(&slips::letters(&object.id))?, &object.id)));
    let (added, existing) = pairs.next()?;
    let mut text = format!("{} is a new object, and {} stays as it is", Shown(added), Shown(existing));
    if let more @ 1.. = pairs.count() {
        text += &format!(" ({} such pairs)", more + 1);
    }
    Some(Finding::warning(rule::OBJECTS_LOOKALIKE, text))
}

/// Warns of each object that a gate has kept users out of, if that gate now fails for all users.
fn opens(old: &Index, new: &Index, changes: &[(Id, Change)]) -> Vec<Finding> {
    let closed =
        changes.iter().filter_map(|(id, _)| Some((old.get(id)?, new.get(id)?))).filter(|(before, after)| {
            (before.enabled, after.enabled) == (Some(true), Some(false))
                && (dialect(new.format()).fails_while_off)(new, after)
        });
    let mut opened: Vec<_> = closed.flat_map(|(_, gate)| new.references_to(&gate.id)).collect();
    let is_holdout = |id: &Id| new.get(id).is_some_and(|gate| &*gate.kind == "holdout");
    opened.retain(|it| matches!(it.connection, Connection::Fails | Connection::Passes));
    opened.dedup_by(|a, b| (&a.from, a.connection, &a.to) == (&b.from, b.connection, &b.to));
    let mut readings = 0..MAX_READ_REFERRERS;
    opened.retain(|it| {
        it.connection == Connection::Fails
            || is_holdout(&it.to)
            || readings.next().is_some() && rules::keeps_out(new, &it.from, &it.to)
    });
    let warning = |path: &str, rule, message| Finding::warning(rule, message).at(path);
    let shown = opened.iter().take(MAX_OPENS).map(|Reference { from, connection, to, path }| {
        let text = match connection {
            Connection::Fails => {
                format!("{} is off, so this condition of {} is true for all users", Shown(to), Shown(from))
            }
            _ => format!("{} is off, so it holds no user out of {}", Shown(to), Shown(from)),
        };
        warning(path, rule::OBJECTS_OPENS, text)
    });
    let more = opened.len().saturating_sub(MAX_OPENS);
    shown
        .chain((more > 0).then(|| warning("$", rule::DOCUMENT_MORE, format!("{more} more objects open"))))
        .collect()
}

/// The places whose findings a change answers for.
struct Scope<'a> {
    old: &'a Index,
    ids: HashSet<&'a str>,
    /// The ids in each list of objects, whose paths have positions.
    lists: HashMap<Type, Vec<Id>>,
}

impl<'a> Scope<'a> {
    fn new(old: &'a Index, new: &'a Index, written: &[&'a str]) -> Self {
        // An evaluator's faults show in the flags that use it.
        let users = new.indirectly_to(written, |reference| reference.connection == Connection::Uses);
        let ids =
            users.into_iter().map(|reference| &*reference.from).chain(written.iter().copied()).collect();
        let list = |of_type: &Type| {
            let key = of_type.item_key()?;
            let root = new.root();
            let items = root.entries_of(find(&root.entries(), of_type.map()?)?, Some(key));
            Some((*of_type, items.into_iter().map(|(name, _)| of_type.id(&name)).collect()))
        };
        Self { old, ids, lists: new.format().types().iter().filter_map(list).collect() }
    }

    /// The document without the objects and conditions that the findings do not depend on, because validating those
    /// takes half of a change's time. `None` if the findings may depend on all of them.
    fn excerpt(&self, new: &Index) -> Option<String> {
        if self.ids.contains(REST) {
            return None;
        }
        let ids: Vec<_> = self.ids.iter().copied().collect();
        let named = new.indirectly_from(&ids, |_| true).into_iter().map(|reference| &*reference.to);
        let needed: HashSet<&str> = named.chain(ids).collect();
        let objects: Vec<_> = new.objects().iter().filter(|object| needed.contains(&*object.id)).collect();
        if !(dialect(new.format()).can_check_apart)(new, &objects) {
            return None;
        }
        let keys = objects.iter().flat_map(|object| new.conditions_of(object));
        let conditions = keys.filter_map(|key| Some(&new.conditions.get(&*key)?.span));
        let spans = objects.iter().map(|object| &object.span).chain(conditions);
        let kept: BTreeSet<usize> = spans.map(|span| span.start).collect();
        let is_kept = |value: Node<'_>| kept.contains(&value.span_in(new.document()).start);

        let format = new.format();
        let root = new.root();
        let excerpt_of = |key: &str, part| {
            if new.structure().is_rest(key) || is_kept(part) {
                return Some(part.text().into());
            }
            if format.types() == [Type::Entry] {
                return None;
            }
            // The paths of findings have the positions in a list, so its other items stay as `null`.
            let placeholder = (part.kind() == Kind::Array).then_some("null");
            let entry =
                |_: &str, value| if is_kept(value) { Some(value.text()) } else { placeholder }.map(Cow::from);
            Some(rewrite_entries(part, &root.entries_of(part, None), entry, &[]).into())
        };
        Some(rewrite_entries(root.node, &root.entries(), excerpt_of, &[]))
    }

    fn has(&self, path: &Path<'_>) -> bool {
        let structure = self.old.structure();
        let format = structure.format;
        match *path {
            Path::Root => true,
            Path::Key(Path::Root, key) if format.types() == [Type::Entry] => {
                self.ids.contains(&*Type::Entry.id(key))
            }
            Path::Key(Path::Root, key) => !structure.is_rest(key) || self.ids.contains(REST),
            Path::Key(Path::Key(Path::Root, map), key) if structure.is_condition_map(map) => {
                !self.old.conditions.contains_key(key)
            }
            Path::Key(Path::Key(Path::Root, map), name) if let Some(of_type) = format.type_in(map) => {
                self.ids.contains(&*of_type.id(name))
            }
            Path::Index(Path::Key(Path::Root, map), position) if let Some(of_type) = format.type_in(map) => {
                self.lists
                    .get(&of_type)
                    .and_then(|ids| ids.get(position))
                    .is_none_or(|id| self.ids.contains(&**id))
            }
            Path::Key(parent, _) | Path::Index(parent, _) => self.has(parent),
        }
    }
}
