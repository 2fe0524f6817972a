//! Finds the authored document of a release: what people have written, without the stops (ADR 0039).
//!
//! Only the served document is stored. A stopped flag carries what its stop has replaced, and its pin knows the switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::Version;
use meridian_model::pin::Numbered;
use meridian_model::published::Published;

use super::{held, stop_of};
use crate::edits::{self, Change};
use crate::harmless::{Harmless, prove};
use crate::objects::{Id, Index, ObjectError};
use crate::stops::{Resumption, has_stop_record};

/// A document as people have written it, and as clients get it.
#[derive(Clone)]
pub struct Forms {
    pub authored: Arc<Index>,
    pub served: Arc<Index>,
}

/// How the authors have each flag that a stop hides in one document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hidden(BTreeMap<Id, Resumption>);

impl Forms {
    /// For a document without stops.
    pub fn plain(document: Arc<Index>) -> Self {
        Self { authored: document.clone(), served: document }
    }

    pub fn new(served: Arc<Index>, hidden: &Hidden) -> Result<Self, ObjectError> {
        Ok(Self { authored: authored(&served, hidden, None)?, served })
    }

    /// [Proves](prove) a change harmless for what is served, and for what a later resume would serve. This blocks.
    pub fn prove_harmless(&self, new: &Self) -> Option<Harmless> {
        let served = prove(&self.served, &new.served)?;
        let has_no_stops = [self, new].iter().all(|it| Arc::ptr_eq(&it.authored, &it.served));
        Some(if has_no_stops { served } else { served.max(prove(&self.authored, &new.authored)?) })
    }
}

impl Hidden {
    /// `guessed` has the switches that no pin knows, because the stop has ended or is older than state version 6.
    pub fn in_release(
        served: &Index,
        version: Version,
        pins: &[Numbered],
        guessed: &BTreeMap<Id, Published>,
    ) -> Self {
        // An earlier version may have the stop that this one has replaced.
        let stops = pins.iter().filter(|(_, pin)| version < pin.version || held(served, pin).is_some());
        let recorded = stops.filter_map(|(_, pin)| Some((pin.id.clone(), pin.published_at(version)?)));
        Self::new(guessed.clone().into_iter().chain(recorded), version, pins)
    }

    /// The stops that an operator has saved with a text, and now sends back. Their flags keep the switches that they have.
    pub fn in_saved<'a>(sent: &Index, ids: impl Iterator<Item = &'a Id>, pins: &[Numbered]) -> Self {
        let saved = ids.filter(|id| has_stop_record(sent, id)).filter_map(|id| {
            let published = stop_of(pins, id)?.published_at(Version::MAX);
            Some((id.clone(), published.filter(|it| *it != Published::Absent).unwrap_or(Published::On)))
        });
        Self::new(saved, Version::MAX, pins)
    }

    fn new(flags: impl Iterator<Item = (Id, Published)>, version: Version, pins: &[Numbered]) -> Self {
        let resumption = |(id, published): (Id, Published)| {
            let is_disabled = published == Published::Off
                && pins.iter().any(|(_, pin)| pin.id == id && pin.is_disabling() && pin.version <= version);
            (id, Resumption { published, is_disabled })
        };
        Self(flags.map(resumption).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The only place that lifts a stop. `likely` spares an index if it has the bytes of the result. This blocks.
pub fn authored(
    served: &Arc<Index>,
    hidden: &Hidden,
    likely: Option<Arc<Index>>,
) -> Result<Arc<Index>, ObjectError> {
    let flags = hidden.0.iter().filter(|(id, _)| served.get(id).is_some_and(|flag| flag.enabled.is_some()));
    let resumes: Vec<_> = flags.map(|(id, resumption)| (id.clone(), Change::Resume(*resumption))).collect();
    if resumes.is_empty() {
        return Ok(served.clone());
    }
    let lifted = edits::edit(served, &resumes)?;
    match likely.filter(|likely| likely.format() == served.format() && *likely.document() == lifted) {
        Some(same) => Ok(same),
        None => Ok(Arc::new(served.edited(lifted)?)),
    }
}

/// One of these flags that has the record of a stop in `sent`, although it is no longer stopped.
pub fn with_ended_stop<'a>(
    served: &Index,
    sent: &Index,
    ids: impl Iterator<Item = &'a Id>,
    pins: &[Numbered],
) -> Option<&'a Id> {
    let mut marked = ids.filter(|id| has_stop_record(sent, id));
    marked.find(|id| served.get(id).is_some() && !has_stop_record(served, id) && stop_of(pins, id).is_none())
}
