//! Gives [`judge`] what it needs, and puts its ruling into the receipt and into the facts for the log.
//!
//! A document that cannot be read or indexed never holds up an emergency change.

mod authored;
mod bound;
mod text;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::findings::Finding;
use meridian_flags::objects::Id;
use meridian_flags::pins::{self, Effect, Forms, Hidden, Maker, Ruling, WholeWrite, Writer, judge};
use meridian_model::facts::{ChangedIds, Facts, Origin, Seen};
use meridian_model::pin::{Cause, Numbered, Pin, names};
use meridian_model::published::{Publication, Published, flag_hash};
use meridian_model::state::Directory;
use meridian_model::{Document, EnvironmentRef, Release, Version};

use super::documents::Documents;
use super::{Kind, Objection, Pace, Receipt, Sender, WhenBusy, Write, WriteError};
pub(super) use authored::if_indexed;
pub(super) use warnings::{warn_as_recorded, warn_of_pause};

/// The warnings that a release keeps for a retry.
const MAX_RECORDED_WARNINGS: usize = 8;

/// What a write does to pins.
pub(super) struct PinCheck {
    pub(super) facts: Facts,
    pub(super) ruling: Ruling,
    /// The document of the ruling, ready for the log.
    pub(super) kept: Option<Document>,
    /// The documents could not be compared.
    pub(super) is_unchecked: bool,
    /// Warnings about the moves to other targets that stops hold back.
    pub(super) held_moves: Vec<Finding>,
}

/// What the pins have against a write.
#[derive(Default)]
pub(super) struct MetPins {
    pub(super) refusing: Vec<Arc<Pin>>,
    /// See [`Ruling`] for these three.
    pub(super) unheld: Option<Id>,
    pub(super) off_at_source: Vec<Id>,
    pub(super) guarded: Option<Arc<Pin>>,
}

impl MetPins {
    pub(super) fn is_against(&self) -> bool {
        !self.refusing.is_empty() || !self.off_at_source.is_empty()
    }
}

impl PinCheck {
    /// For a write that the log takes whatever pins come meanwhile.
    pub(super) fn unguarded(facts: Facts) -> Self {
        Self { facts, ruling: Ruling::default(), kept: None, is_unchecked: false, held_moves: Vec::new() }
    }

    /// For a write that a pin can refuse.
    pub(super) fn new(mut facts: Facts, directory: &Directory, at: &EnvironmentRef) -> Self {
        let counter = directory.pinning(at).map_or(0, |pinning| pinning.counter);
        facts.seen =
            Some(Seen { counter, rollout: directory.running_rollout(at).map(|running| running.version) });
        Self::unguarded(facts)
    }

    /// Whether nothing but what is kept tells the document from the newest one.
    pub(super) fn is_all_kept(&self) -> bool {
        self.kept.is_some() && self.ruling.changed.as_ref().is_some_and(Vec::is_empty)
    }
}

/// The pins of an environment, as one attempt of a write sees them.
pub(super) struct Pins<'a> {
    pub(super) write: &'a Write,
    pub(super) sender: &'a Sender,
    pub(super) documents: &'a Documents<'a>,
    pub(super) directory: &'a Directory,
    pub(super) now_ms: u64,
}

impl Pins<'_> {
    /// Refuses an `--over` that could only mean a stop, because the operator expects the flag to be served again.
    pub(super) fn refuse_over_stop(&self) -> Result<(), Objection> {
        let at = &self.write.at;
        for word in &self.write.options.over {
            let mut named = self.directory.listed_pins(at).filter(|pin| names(word, &pin.id)).peekable();
            if let Some(first) = named.peek().copied()
                && named.all(|pin| pin.stop.is_some())
            {
                return Err(Objection::Stopped {
                    at: at.clone(),
                    stop: first.clone(),
                    by: "The option --over",
                });
            }
        }
        Ok(())
    }

    /// Holds a published document against pins. It costs nothing if there are none, and the environment has no source.
    pub(super) async fn check_publish(
        &self,
        document: &Document,
        pin_check: &mut PinCheck,
    ) -> Result<(), WriteError> {
        let origin = pin_check.facts.origin;
        let has_pins = self.directory.listed_pins(&self.write.at).any(|pin| !pin.is_of_list());
        let has_source = self.directory.pinning(&self.write.at).is_some_and(|it| it.source.is_some());
        // A mirror's check also finds a document that changes nothing, and a flag that is off at the source.
        if has_pins || has_source || origin.is_source() {
            let writer = self.writer(origin);
            let makes = writer.is_beside_source().then_some(Cause::ByHand);
            Box::pin(self.check_document(writer.clone(), makes, document, None, pin_check)).await?;
            if document.format.is_opaque() {
                Box::pin(self.check_text(&writer, document, &mut pin_check.ruling)).await?;
            }
        }
        Ok(())
    }

    /// `makes` is the cause of the pins that the write makes, if it makes any. `restores` is the release that has the
    /// document, unless that is new.
    pub(super) async fn check_document(
        &self,
        writer: Writer,
        makes: Option<Cause>,
        document: &Document,
        restores: Option<&Release>,
        pin_check: &mut PinCheck,
    ) -> Result<(), WriteError> {
        self.documents.check_leader_for_commit()?;
        let current = match self.current_forms().await {
            Err(WriteError::Read(_) | WriteError::Index(_)) => Vec::new(),
            current => current?,
        };
        let sent = match restores {
            Some(release) => if_indexed(self.restored_forms(release).await)?,
            None => self.documents.index(document).await?.ok().map(Forms::plain),
        };
        // A mirror of another cluster copies that cluster's stops.
        let may_be_saved = restores.is_none() && writer.origin != Origin::Mirror;
        let head = self.directory.head(&self.write.at);
        let mut pins = self.all();
        // A mirror's document follows the running rollout, so a stop that ends with that rollout does not bind it.
        if writer.origin == Origin::Mirror {
            pins.retain(|(_, pin)| pin.stop.is_none() || pin.ends_with.is_none());
        }
        pin_check.is_unchecked = match sent {
            Some(_) => current.is_empty() && makes.is_some() && head > 0,
            None => makes.is_some(),
        };
        let maker = self.maker(writer.origin);

        let judged = self.documents.run(move || {
            let sent = match sent {
                Some(Forms { served, .. }) if may_be_saved => {
                    let saved = Hidden::in_saved(&served, pins.iter().map(|(_, pin)| &pin.id), &pins);
                    Some(Forms::new(served, &saved)?)
                }
                sent => sent,
            };
            let write = WholeWrite { current: &current, sent: sent.clone(), makes, maker: &maker };
            let ruling = judge(&writer, &pins, pins::Write::Document(write));
            let sealed = ruling.kept.as_ref().map(|it| Document::seal(it.format(), it.document().clone()));
            let held_moves =
                sent.map(|sent| warnings::held_moves(&ruling, &sent.authored)).unwrap_or_default();
            Ok((ruling, sealed, held_moves))
        });
        (pin_check.ruling, pin_check.kept, pin_check.held_moves) = judged.await?;
        if let Some(authored) = pin_check.ruling.authored.take() {
            self.documents.add_authored(pin_check.kept.as_ref().unwrap_or(document), authored);
        }
        if let Some(changed) = &pin_check.ruling.changed {
            pin_check.facts.changed = Some(ChangedIds::new(head, changed));
        }
        Ok(())
    }

    pub(super) fn met(&self, pin_check: &PinCheck) -> MetPins {
        let PinCheck { facts, ruling, kept, .. } = pin_check;
        // A rollback keeps off what a mirror has off, unless that is all that it would change.
        let is_repaired = facts.origin == Origin::Rollback && kept.is_some() && !pin_check.is_all_kept();
        let stays_off = self.write.options.keep_pins || is_repaired;
        let refusing = ruling.hits.iter().filter(|hit| hit.effect == Effect::Stops);
        MetPins {
            refusing: refusing.map(|hit| hit.pin.clone()).collect(),
            unheld: ruling.unheld.clone(),
            off_at_source: if stays_off { Vec::new() } else { ruling.off_at_source.clone() },
            guarded: ruling.guarded.clone(),
        }
    }

    /// Puts a check into the receipt and into the facts for the log.
    pub(super) fn record(&self, pin_check: PinCheck, receipt: &mut Receipt) -> Facts {
        let directory = self.directory;
        let kept_stops = pin_check.ruling.kept_stops().map(|hit| hit.number).collect();
        let PinCheck { facts, mut ruling, is_unchecked, held_moves, .. } = pin_check;
        let mut facts = Facts { kept_stops, publications: self.publications(&ruling.published), ..facts };
        let off = ruling.published.into_iter().filter(|(_, published)| *published == Published::Off);
        receipt.off_in_document = off.map(|(id, _)| id).collect();
        let at = &self.write.at;
        let may_be_staged = self.may_be_staged(facts.origin);
        let about_pins = warnings::of_hits(
            directory,
            at,
            &ruling.hits,
            &facts.principal,
            facts.origin,
            may_be_staged,
            self.now_ms,
        );
        let undid = about_pins.iter().filter(|warning| warnings::is_of_ended(warning));
        facts.undid = undid.take(MAX_RECORDED_WARNINGS).map(|warning| warning.message.clone()).collect();
        facts.ended_pins =
            ruling.hits.iter().filter(|hit| hit.effect.ends_pin()).map(|hit| hit.number).collect();
        receipt.warnings.extend(about_pins);
        receipt.warnings.extend(held_moves);
        receipt
            .warnings
            .extend(ruling.without_flag.iter().take(warnings::MAX).map(|pin| warnings::no_flag(at, pin)));
        let other_items = ruling.other_items.iter().take(warnings::MAX);
        receipt.warnings.extend(other_items.map(|other| warnings::other_item(at, other)));

        let bound = self.keep_within_bound(&facts, &mut ruling.new);
        facts.ended_pins.extend(&ruling.new.replaced);
        let lacks_pins = is_unchecked || bound.is_reached;
        facts.pauses_mirror =
            lacks_pins && directory.follows_mirror(at) && self.write.options.mirror.is_none();
        receipt
            .warnings
            .extend(warnings::of_mirror(at, &ruling.off_at_source, facts.pauses_mirror).take(warnings::MAX));
        receipt.warnings.extend(is_unchecked.then(|| warnings::unchecked(at)));
        receipt.warnings.extend(bound.warnings);
        receipt.warnings.extend(warnings::of_unused(at, &self.write.options.over, directory));
        facts.new_pins = ruling.new.pins;
        receipt.pins = ruling.hits;
        facts
    }

    /// How the stops know their flags in this version.
    pub(super) fn published_at(&self, version: Version) -> Vec<(Id, Published)> {
        let pins = self.directory.pins(&self.write.at);
        pins.filter_map(|(_, pin)| Some((pin.id.clone(), pin.published_at(version)?))).collect()
    }

    fn publications(&self, published: &[(Id, Published)]) -> Vec<Publication> {
        let options = &self.write.options;
        // Such a write first makes a release with the settled document.
        let replaces = options.when_busy == WhenBusy::Replace && options.pace != Pace::Now;
        let running = if replaces { self.directory.running_rollout(&self.write.at) } else { None };
        let settled: BTreeMap<_, _> =
            running.into_iter().flat_map(|running| self.published_at(running.from)).collect();
        let publication = |(id, newest): &(Id, Published)| Publication {
            flag: flag_hash(id),
            settled: settled.get(id).copied(),
            newest: *newest,
        };
        published.iter().map(publication).collect()
    }

    fn may_be_staged(&self, origin: Origin) -> bool {
        match self.write.options.pace {
            _ if matches!(origin, Origin::Rollback | Origin::Abort | Origin::Revert) => false,
            _ if self.write.kind() == Kind::Stop => false,
            Pace::Now | Pace::Unstaged => false,
            Pace::Named(_) => true,
            Pace::Policy => self.directory.policy_of(&self.write.at).is_some_and(|(_, it)| it.has_stages()),
        }
    }

    pub(super) fn all(&self) -> Vec<Numbered> {
        let pins = self.directory.pins(&self.write.at).filter(|(_, pin)| !pin.is_reminder);
        pins.map(|(number, pin)| (number, pin.clone())).collect()
    }

    /// Oldest first.
    pub(super) fn stops(&self) -> Vec<Pin> {
        let stops = self.directory.pins(&self.write.at).filter(|(_, pin)| pin.stop.is_some());
        stops.map(|(_, pin)| Pin::clone(pin)).collect()
    }

    pub(super) fn writer(&self, origin: Origin) -> Writer {
        let options = &self.write.options;
        Writer {
            origin,
            principal: self.sender.author.principal(),
            // A program that has fetched the newest version has not decided to undo what is pinned in it.
            based_on: if self.sender.author.is_policy_only() {
                None
            } else {
                options.based_on.max(options.expect_version)
            },
            over: options.over.clone(),
            again: options.again,
            keeps: options.keep_pins,
            is_staged: self.may_be_staged(origin),
            undoes: None,
            pinning: self.directory.pinning(&self.write.at).cloned().unwrap_or_default(),
        }
    }

    pub(super) fn maker(&self, origin: Origin) -> Maker {
        let options = &self.write.options;
        let texts = [&options.reason, &options.message].into_iter().filter(|text| !text.is_empty());
        // The console has one field for both.
        let texts = texts.take(if options.reason == options.message { 1 } else { 2 });
        Maker {
            origin,
            is_emergency: options.pace == Pace::Now || self.write.kind() == Kind::Stop,
            by: self.sender.author.name(),
            principal: self.sender.author.principal(),
            reason: texts.map(String::as_str).collect::<Vec<_>>().join("; "),
        }
    }

    /// The facts of a write that has met no pin yet.
    pub(super) fn facts(&self, origin: Origin) -> Facts {
        Facts::new(origin, self.sender.author.principal())
    }
}
