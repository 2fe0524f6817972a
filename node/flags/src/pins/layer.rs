//! Changes objects below their stops: it lifts the stops, edits the document as it was published, and forces them again.
//!
//! So a resume gives what the edits alone would have made (ADR 0039). A document without stops takes no further pass.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::pin::Numbered;
use meridian_model::published::Published;
use meridian_model::{Format, Shown, Version};

use super::{Stops, planted, stop_of};
use crate::edits::{self, Change, Rewording};
use crate::findings::Finding;
use crate::formats::{self, Options};
use crate::json::Node;
use crate::json::text::Layout;
use crate::objects::{Id, Index, ObjectError, switch};
use crate::stops::{self, Resumption, Stop, published_in};

/// Further objects get no warning of their own, so that the answer stays small.
const MAX_WARNINGS: usize = 100;

/// The stops over the document of one release.
pub struct Layer<'a> {
    pub served: &'a Arc<Index>,
    pub version: Version,
    pub pins: &'a [Numbered],
    /// The stops that the write neither ends nor replaces.
    pub staying: &'a [Numbered],
    /// The version from which the operator has read the objects.
    pub based_on: Option<Version>,
}

pub struct Layered {
    pub new: Arc<Index>,
    pub warnings: Vec<Finding>,
    /// How the write leaves each stopped flag, as far as that is known.
    pub published: BTreeMap<Id, Published>,
}

impl Layer<'_> {
    pub fn edit(&self, changes: &[(Id, Change)], options: Options<'_>) -> Result<Layered, ObjectError> {
        let Self { served, version, pins, .. } = *self;
        let changes: Vec<_> = changes
            .iter()
            .map(|(id, change)| match change {
                Change::Force(stop) => (id.clone(), Change::Force(Arc::new(stop.in_version(served, id)))),
                _ => (id.clone(), self.unmarked(id, change).unwrap_or_else(|| change.clone())),
            })
            .collect();
        let named: BTreeMap<_, _> = changes.iter().map(|(id, change)| (id, change)).collect();
        let recorded = |id: &Id| stop_of(pins, id)?.published_at(version);
        let all = Stops::of(served, pins);
        let mut staying = Stops::of(served, self.staying);

        // Two stops of one boolean would take each other's value for the published one.
        let place = |id: &Id| Some(served.get(id)?.span.start);
        let by_place: BTreeMap<_, _> = staying.0.keys().filter_map(|id| Some((place(id)?, id))).collect();
        for (id, _) in changes.iter().filter(|(id, change)| is_stop(change) && all.get(id).is_none()) {
            if let Some(other) = place(id).and_then(|place| by_place.get(&place)) {
                let problem = format!("it is stopped as {}: name that path", Shown(other));
                return Err(ObjectError::Impossible { id: id.clone(), problem });
            }
        }

        // A switch reaches only its own object. An edit also meets the references that other stops hide or serve.
        let top = |id: &Id| served.owner(id).unwrap_or_else(|| id.clone());
        let touched: BTreeSet<_> = named.keys().map(|id| top(id)).collect();
        let meets_all = served.format() != Format::Json && named.values().any(|change| !change.is_switch());
        let lifts: BTreeSet<_> = all
            .0
            .keys()
            .filter(|id| match named.get(id) {
                _ if planted("edits-see-the-stop") => false,
                Some(Change::Force(stop)) => !stop.holds_in(served, id),
                _ => staying.get(id).is_some() && (meets_all || touched.contains(&top(id))),
            })
            .collect();
        let base = lift(served, lifts.iter().map(|id| (*id, recorded(id).unwrap_or(Published::On))))?;

        let (edited, mut warnings) = edits::check(&base, &changes, edits::edit(&base, &changes)?, options)?;

        // A stop that the document cannot hold leaves the earlier one in force.
        let fails =
            |id: &Id| matches!(named.get(id), Some(Change::Force(stop)) if !stop.holds_in(&edited, id));
        staying.0.extend(all.0.clone().into_iter().filter(|(id, _)| fails(id)));
        let staying = staying.over_published(|id| lifts.contains(id));
        let edited = Arc::new(edited);
        let new = staying.force(&edited).map_or_else(|| edited.clone(), Arc::new);

        let rewritten =
            changes.iter().filter(|(_, change)| matches!(change, Change::Put(_) | Change::Reword(_)));
        let rewritten: Vec<_> = rewritten.filter_map(|(id, _)| served.get(id)).collect();
        let published = |id: &Id| {
            let change = named.get(id).copied();
            let is_stop = change.is_some_and(is_stop);
            let written = if is_stop { &base } else { &edited };
            let keeps_switch = |of: &Index| switch_in(written, id) == switch_in(of, id);
            let is_hidden = !lifts.contains(id) || recorded(id).is_none();
            // The operator has left the switch of the stop alone, in a text that `unmarked` does not cover.
            let is_echo = self.has_read(id)
                && (is_hidden || served.format() == Format::Json)
                && place(id).is_some_and(|place| rewritten.iter().any(|it| it.span.contains(&place)))
                && !matches!(recorded(id), Some(Published::Absent | Published::Forced))
                && keeps_switch(served);
            let is_stated = matches!(
                change,
                Some(Change::Put(_) | Change::AsIn(_) | Change::Switch(_) | Change::Disable)
            );
            if all.get(id).is_some() && (is_echo || is_hidden && !is_stated && keeps_switch(&base)) {
                return recorded(id);
            }
            let stop = match change {
                // The edit creates the flag, so a resume must not delete it.
                Some(Change::Reword(_)) if is_stop && base.get(id).is_none() => return Some(Published::Off),
                Some(Change::Force(stop)) => Some(stop.clone()),
                _ => staying.get(id).cloned().or_else(|| Stop::of(&new, id).map(Arc::new)),
            };
            Some(published_in(written, id, stop.as_deref()))
        };
        let pinned = pins.iter().filter(|(_, pin)| pin.stop.is_some()).map(|(_, pin)| &pin.id);
        let stopped = pinned.chain(changes.iter().filter(|(_, change)| is_stop(change)).map(|(id, _)| id));
        let published = stopped.filter_map(|id| Some((id.clone(), published(id)?))).collect();

        let kept = changes.iter().filter_map(|(id, change)| match change {
            Change::Reword(rewording) => rewording.warning(&new, id),
            _ => None,
        });
        warnings.extend(kept.take(MAX_WARNINGS));
        Ok(Layered { new, warnings, published })
    }

    fn has_read(&self, id: &str) -> bool {
        self.based_on.zip(stop_of(self.pins, id)).is_some_and(|(read, pin)| read >= pin.version)
    }

    /// JSON that was made from the served flag has the marks and the switch of its stop, which would count as the author's.
    fn unmarked(&self, id: &Id, change: &Change) -> Option<Change> {
        let (Change::Put(json) | Change::Merge(json)) = change else { return None };
        let recorded = stop_of(self.staying, id)?.published_at(self.version);
        if !self.has_read(id) || !matches!(recorded, Some(Published::On | Published::Off)) {
            return None;
        }
        let object = self.served.get(id)?;
        let sent = formats::check(Format::Json, json).is_accepted().then(|| Node::checked(json))?;
        let mut json = stops::without_marks_of(object.of_type, Node::of(self.served.source(object)), sent);
        if matches!(change, Change::Merge(_)) {
            return Some(Change::Merge(json.into()));
        } else if switch::get(object.of_type, sent) == switch_in(self.served, id) {
            json = switch::set(
                object.of_type,
                Node::of(&json),
                recorded == Some(Published::On),
                Layout::default(),
            );
        }
        Some(Change::Put(json.into()))
    }
}

/// The document of a release as it was published, as far as these stops know that.
pub fn lifted(
    document: &Arc<Index>,
    version: Version,
    stops: &[Numbered],
) -> Result<Arc<Index>, ObjectError> {
    lift(document, stops.iter().filter_map(|(_, pin)| Some((&pin.id, pin.published_at(version)?))))
}

/// An earlier document without the stops of these flags, which have been resumed since. Each gets the switch that it has in
/// `newest`, because its pin no longer tells how it was published.
pub fn resumed(document: &Arc<Index>, ids: &[Id], newest: &Index) -> Result<Arc<Index>, ObjectError> {
    let flags = ids.iter().filter_map(|id| {
        document.get(id)?.enabled?;
        Some((id, if newest.get(id)?.enabled? { Published::On } else { Published::Off }))
    });
    lift(document, flags)
}

fn lift<'a>(
    document: &Arc<Index>,
    flags: impl Iterator<Item = (&'a Id, Published)>,
) -> Result<Arc<Index>, ObjectError> {
    let resume = |(id, published): (&Id, _)| (id.clone(), Change::Resume(Resumption::of(published)));
    let resumes = Vec::from_iter(flags.map(resume).collect::<BTreeMap<_, _>>());
    if resumes.is_empty() {
        return Ok(document.clone());
    }
    Ok(Arc::new(document.edited(edits::edit(document, &resumes)?)?))
}

fn is_stop(change: &Change) -> bool {
    matches!(change, Change::Stop | Change::Force(_) | Change::Reword(Rewording { active: Some(false), .. }))
}

fn switch_in(document: &Index, id: &str) -> Option<bool> {
    let object = document.get(id)?;
    switch::get(object.of_type, Node::of(document.source(object)))
}
