//! The pins that stop a file, and the other pins of its environment.

use std::io::{self, Write};

use meridian_api::views::Pin;
use meridian_client::proto::admin_v2::{self, Cause, PinEffect, WriteResponse};
use serde::{Deserialize, Serialize};

use super::id_lists::PlannedList;
use super::release::PlannedRelease;
use crate::text::{age, clean};

/// A pin whose change a file would undo.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stop {
    pub(super) id: String,
    /// The pin is of a rollback, an abort or a revert, so `--again` lifts it too.
    pub(super) taken_back: bool,
    /// The file cannot hold this kill switch, so only a resume gets past it.
    #[serde(skip)]
    pub(super) is_kill_switch: bool,
    #[serde(skip)]
    pub(super) is_off: bool,
    pub(super) version: u64,
    pub(super) by: String,
    pub(super) reason: String,
    time_ms: u64,
    pub(super) text: String,
}

/// A pin that stops nothing in the directory.
#[derive(Debug, Serialize)]
pub(super) struct OtherPin {
    pub(super) project: String,
    pub(super) environment: String,
    #[serde(flatten)]
    pub(super) pin: Pin,
}

/// The objects and lists whose changes these files would undo.
pub(super) fn undone_ids<'a>(
    releases: impl IntoIterator<Item = &'a PlannedRelease>,
    lists: impl IntoIterator<Item = &'a PlannedList>,
) -> impl Iterator<Item = &'a str> {
    let of_documents = releases.into_iter().flat_map(|release| &release.undoes.pins);
    of_documents.chain(lists.into_iter().flat_map(|list| &list.pins)).map(|pin| &*pin.id)
}

impl Stop {
    /// The pins that have this effect on a dry run.
    pub(super) fn all_of(response: &WriteResponse, effect: PinEffect) -> Vec<Self> {
        let met = response.pins.iter().filter(|met| met.effect() == effect);
        met.filter_map(|met| met.pin.clone()).map(Self::from).collect()
    }

    /// One line for each object, with the pins of that object.
    pub(super) fn lines(pins: &[Self], now_ms: u64) -> impl Iterator<Item = (String, Vec<&Self>)> {
        by_object(pins, |pin| &pin.id).into_iter().map(move |pins| {
            let texts = pins.iter().map(|pin| format!("{}: {}", age(now_ms, pin.time_ms), clean(&pin.text)));
            (format!("pinned {}", texts.collect::<Vec<_>>().join("; and ")), pins)
        })
    }
}

/// Groups pins by their object, in the order of each object's first pin.
fn by_object<T>(pins: &[T], id: fn(&T) -> &str) -> Vec<Vec<&T>> {
    let mut objects: Vec<Vec<&T>> = Vec::new();
    for pin in pins {
        match objects.iter_mut().find(|object| id(object[0]) == id(pin)) {
            Some(object) => object.push(pin),
            None => objects.push(vec![pin]),
        }
    }
    objects
}

impl From<admin_v2::Pin> for Stop {
    fn from(pin: admin_v2::Pin) -> Self {
        let taken_back = pin.cause() == Cause::TakenBack;
        let is_kill_switch = !pin.gives.is_empty();
        let is_off = pin.cause() == Cause::Off;
        let admin_v2::Pin { id, version, by, reason, time_ms, text, .. } = pin;
        Self { id, taken_back, is_kill_switch, is_off, version, by, reason, time_ms, text }
    }
}

impl OtherPin {
    /// One line for each environment.
    pub(super) fn write_all(pins: &[Self], now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        /// `pin list` has the rest.
        const MAX_NAMED: usize = 5;
        for pins in pins.chunk_by(|a, b| (&a.project, &a.environment) == (&b.project, &b.environment)) {
            let name = format!("{}/{}", pins[0].project, pins[0].environment);
            let objects = by_object(pins, |other| &other.pin.id);
            let named = objects.iter().take(MAX_NAMED).map(|pins| {
                let summaries = pins.iter().map(|Self { pin, .. }| match pin.gives {
                    Some(_) => format!("{} {} by {}", pin.summary, age(now_ms, pin.time_ms), pin.by),
                    None => pin.summary.clone(),
                });
                format!("{} ({})", pins[0].pin.id, summaries.collect::<Vec<_>>().join("; "))
            });
            write!(to, "{name} has other pins: {}", clean(&named.collect::<Vec<_>>().join(", ")))?;
            match objects.len().saturating_sub(MAX_NAMED) {
                0 => writeln!(to)?,
                more => writeln!(to, " and {more} more: see `meridian pin list {name}`")?,
            }
        }
        Ok(())
    }
}
