//! Stands in for the leader and the log: it asks the rules about each write, and keeps the releases and the stops.

use std::sync::Arc;

use meridian_model::Version;
use meridian_model::facts::Origin;
use meridian_model::pin::{Cause, Numbered, Pin};
use meridian_model::published::Since;
use meridian_model::queue::Intent;

use super::{maker, writer};
use crate::edits::Change;
use crate::formats::Options;
use crate::objects::{Id, Index, SafeValue};
use crate::pins::*;
use crate::stops::{Resumption, Stop};

/// Each write returns `None` if it is refused.
#[derive(Clone)]
pub(super) struct Environment {
    pub(super) releases: Vec<Arc<Index>>,
    pub(super) pins: Vec<Numbered>,
    /// The last write has warned that a stop may have another item.
    pub(super) has_warned: bool,
    /// The last write has warned that it undoes a pin.
    pub(super) has_undone: bool,
    /// Edits and rollbacks leave pins. The law of a stop is tested without them.
    pub(super) makes_pins: bool,
}

impl Environment {
    pub(super) fn new(first: &Arc<Index>) -> Self {
        Self {
            releases: vec![first.clone()],
            pins: Vec::new(),
            has_warned: false,
            has_undone: false,
            makes_pins: false,
        }
    }

    pub(super) fn version(&self) -> Version {
        self.releases.len() as Version
    }

    pub(super) fn served(&self) -> &Arc<Index> {
        self.releases.last().unwrap()
    }

    pub(super) fn forms(&self, version: Version) -> Forms {
        let served = self.releases[version as usize - 1].clone();
        let hidden = Hidden::in_release(&served, version, &self.pins, &Default::default());
        Forms::new(served, &hidden).unwrap()
    }

    pub(super) fn authored(&self, version: Version) -> Arc<Index> {
        self.forms(version).authored
    }

    pub(super) fn stopped(&self) -> impl Iterator<Item = &Id> {
        self.pins.iter().map(|(_, pin)| &pin.id)
    }

    pub(super) fn stop(&mut self, id: &Id, value: Option<&str>) -> Option<()> {
        let stop = Stop::new(self.served(), id, value).ok()??;
        self.change(id, Change::Force(Arc::new(stop)))
    }

    /// Stops a flag of the release before the last one in both, as if the last one were in its stages.
    pub(super) fn stop_during_rollout(&mut self, id: &Id) -> Option<()> {
        let old = self.releases.last_chunk::<2>()?.clone();
        let mut changes = Vec::new();
        for served in &old {
            if let Some(id) = served.counterpart(id) {
                changes.push((id.clone(), Change::Force(Arc::new(Stop::new(served, &id, None).ok()??))));
            }
        }
        changes.dedup_by_key(|(id, _)| id.clone());
        let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
        for served in &old {
            let new =
                edit(&Forms::plain(served.clone()), &[], &|_| false, &changes, options).unwrap().new.served;
            // The leader refuses a stop whose value one version cannot give.
            for (id, change) in changes.iter().filter(|(id, _)| new.get(id).is_some()) {
                let Change::Force(stop) = change else { continue };
                SafeValue::of(&new, id).filter(|value| value.json == stop.value.json)?;
            }
            self.releases.push(new);
        }
        let steps: Vec<_> =
            old.iter().zip(self.releases.last_chunk::<2>()?).map(|(old, new)| Step { old, new }).collect();
        let named: Vec<_> = changes
            .into_iter()
            .map(|(id, _)| Named {
                id,
                intent: Intent::Stop,
                is_rollback: false,
                ends_stop: false,
                is_switch: true,
                maker: maker(Origin::Objects, true),
            })
            .collect();
        let writer = writer(Origin::Objects, "ann");
        let write = ObjectsWrite { authored: &[], served: &steps, named: &named };
        let ruling = judge(&writer, &[], Write::Objects(write));
        self.pins.extend((0..).zip(ruling.new.pins.into_iter().map(Arc::new)));
        Some(())
    }

    pub(super) fn resume(&mut self, id: &Id) -> Option<()> {
        stop_of(&self.pins, id)?;
        self.change(id, Change::Resume(Resumption::NONE))
    }

    pub(super) fn publish(&mut self, sent: &Arc<Index>) -> Option<()> {
        self.replace(Origin::Publish, sent.clone(), 0)
    }

    pub(super) fn roll_back(&mut self, version: Version) -> Option<()> {
        self.replace(Origin::Rollback, self.releases[version as usize - 1].clone(), version)
    }

    /// Takes the last release back, as if it were in its stages.
    pub(super) fn abort(&mut self) -> Option<()> {
        let settled = self.version() - 1;
        self.replace(Origin::Abort, self.releases[settled as usize - 1].clone(), settled)
    }

    pub(super) fn change(&mut self, id: &Id, change: Change) -> Option<()> {
        let intent = match change {
            Change::Force(_) => Intent::Stop,
            Change::Resume(_) => Intent::Resume,
            _ => Intent::Other,
        };
        let is_rollback = matches!(change, Change::AsIn(_));
        let named = [Named {
            id: id.clone(),
            intent,
            is_rollback,
            ends_stop: intent == Intent::Resume,
            is_switch: intent != Intent::Other,
            maker: maker(Origin::Objects, false),
        }];
        let ends = |pin: &Pin| intent == Intent::Resume && pin.id == *id;
        let old = self.forms(self.version());
        let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
        let Changed { new, published, .. } =
            edit(&old, &self.pins, &ends, &[(id.clone(), change)], options).ok()?;
        let write = Write::Objects(ObjectsWrite {
            authored: &[Step { old: &old.authored, new: &new.authored }],
            served: &[Step { old: &old.served, new: &new.served }],
            named: &named,
        });
        let mut ruling = judge(&writer(Origin::Objects, "ann"), &self.pins, write);
        ruling.new.pins.retain(|pin| self.makes_pins || pin.cause != Cause::ByHand);
        self.commit(new.served, Ruling { published: Vec::from_iter(published), ..ruling })
    }

    pub(super) fn replace(&mut self, origin: Origin, sent: Arc<Index>, restores: Version) -> Option<()> {
        if self.pins.is_empty() && !self.makes_pins {
            return self.commit(sent, Ruling::default());
        }
        let oldest_served = if origin == Origin::Abort { restores } else { self.version() };
        let current: Vec<_> = (oldest_served..=self.version()).map(|version| self.forms(version)).collect();
        let forms = match restores {
            0 => Forms::new(sent.clone(), &Hidden::in_saved(&sent, self.stopped(), &self.pins)).unwrap(),
            version => self.forms(version),
        };
        let write = WholeWrite {
            current: &current,
            sent: Some(forms),
            makes: (self.makes_pins && origin == Origin::Rollback).then_some(Cause::TakenBack),
            maker: &maker(origin, false),
        };
        let principal = if self.makes_pins { "pipeline" } else { "ann" };
        let ruling = judge(&writer(origin, principal), &self.pins, Write::Document(write));
        self.commit(ruling.kept.clone().unwrap_or(sent), ruling)
    }

    fn commit(&mut self, document: Arc<Index>, ruling: Ruling) -> Option<()> {
        if ruling.hits.iter().any(|hit| hit.effect == Effect::Stops) {
            return None;
        }
        self.has_warned = !ruling.other_items.is_empty();
        self.has_undone = ruling.hits.iter().any(|hit| hit.effect == Effect::Undone);
        self.releases.push(document);
        let version = self.version();
        self.pins.retain(|(number, _)| {
            !ruling.hits.iter().any(|hit| hit.number == *number && hit.effect.ends_pin())
        });
        self.pins.extend(ruling.new.pins.into_iter().map(|pin| (version, Arc::new(Pin { version, ..pin }))));
        for (id, published) in ruling.published {
            for (_, pin) in self.pins.iter_mut().filter(|(_, pin)| pin.id == id && pin.stop.is_some()) {
                Arc::make_mut(pin).stop.as_mut().unwrap().timeline.0.push(Since { version, published });
            }
        }
        Some(())
    }
}
