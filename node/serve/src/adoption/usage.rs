//! When each flag was last used, and how complete that record is (ADR 0063).
//!
//! A flag has a row from the time that the node first sees it in a document. A name without a row is not recorded, so clients
//! cannot make the record grow.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_flags::objects::Type;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyId, Version};
use parking_lot::Mutex;

use crate::counters::Table;

/// What a row is about. Its text is the row's id on disk and between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Subject<'a> {
    Object(&'a str),
    /// A client with this key has reported a use.
    Reports(KeyId),
    /// A client with this key has fetched all flags, in a protocol without reports.
    ReadsAll(KeyId),
    /// One of Statsig's legacy SDKs has sent events with this key.
    LegacySdk(KeyId),
    /// A client with any key has reported a use. It outlasts rotations.
    AnyReport,
    /// A report was dropped.
    Gap,
}

/// For a flag, `first_ms` is a time at which it existed, and `last_ms` is 0 before its first use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub first_ms: u64,
    pub last_ms: u64,
}

#[derive(Clone, Default)]
pub struct Record {
    pub(super) rows: BTreeMap<String, Span>,
    /// The newest version whose flags have their rows.
    version: Version,
}

/// Clones share the records.
#[derive(Clone, Default)]
pub struct Usage {
    records: Arc<Mutex<BTreeMap<EnvironmentRef, Record>>>,
    is_restored: Arc<AtomicBool>,
}

impl<'a> Subject<'a> {
    pub(super) fn parse(id: &'a str) -> Option<Self> {
        match id.split_once('/').unwrap_or((id, "")) {
            ("reports", "") => Some(Self::AnyReport),
            ("reports", key) => key.parse().ok().map(Self::Reports),
            ("reads-all", key) => key.parse().ok().map(Self::ReadsAll),
            ("legacy-sdk", key) => key.parse().ok().map(Self::LegacySdk),
            ("gap", "") => Some(Self::Gap),
            _ => Type::split(id).map(|_| Self::Object(id)),
        }
    }

    /// Whether it may get a row without a document that has it.
    fn belongs_to(self, at: &EnvironmentRef, directory: &Directory) -> bool {
        match self {
            Self::Object(_) => false,
            Self::Reports(key) | Self::ReadsAll(key) | Self::LegacySdk(key) => {
                directory.key_by_id(key).is_some_and(|it| it.environment == *at)
            }
            Self::AnyReport | Self::Gap => directory.environment(at).is_some(),
        }
    }
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(id) => f.write_str(id),
            Self::Reports(key) => write!(f, "reports/{key}"),
            Self::ReadsAll(key) => write!(f, "reads-all/{key}"),
            Self::LegacySdk(key) => write!(f, "legacy-sdk/{key}"),
            Self::AnyReport => f.write_str("reports"),
            Self::Gap => f.write_str("gap"),
        }
    }
}

impl Span {
    fn join(&mut self, other: Self) {
        *self =
            Self { first_ms: self.first_ms.min(other.first_ms), last_ms: self.last_ms.max(other.last_ms) };
    }
}

impl Record {
    pub fn get(&self, subject: Subject<'_>) -> Option<Span> {
        self.rows.get(&subject.to_string()).copied()
    }
}

impl Usage {
    pub fn of(&self, at: &EnvironmentRef) -> Record {
        self.records.lock().get(at).cloned().unwrap_or_default()
    }

    /// 0 if this node knows of no use.
    pub fn last_use_ms(&self, at: &EnvironmentRef, id: &str) -> u64 {
        self.records.lock().get(at).and_then(|record| record.rows.get(id)).map_or(0, |span| span.last_ms)
    }

    /// A simulated node has no disk for its counters.
    pub(super) fn is_restored(&self) -> bool {
        cfg!(feature = "simulation") || self.is_restored.load(Ordering::Acquire)
    }

    pub(super) fn knows(&self, at: &EnvironmentRef, version: Version) -> bool {
        self.records.lock().get(at).is_some_and(|record| record.version == version)
    }

    /// Returns false if the id has no row and gets none.
    pub(super) fn add(&self, at: &EnvironmentRef, id: &str, span: Span, directory: &Directory) -> bool {
        let mut records = self.records.lock();
        if let Some(known) = records.get_mut(at).and_then(|record| record.rows.get_mut(id)) {
            known.join(span);
        } else if Subject::parse(id).is_some_and(|subject| subject.belongs_to(at, directory)) {
            records.entry(at.clone()).or_default().rows.insert(id.to_owned(), span);
        } else {
            return false;
        }
        true
    }

    /// Gives exactly these flags a row. They have existed since `time_ms` or longer.
    pub(super) fn set_flags(
        &self,
        at: &EnvironmentRef,
        version: Version,
        time_ms: u64,
        ids: &BTreeSet<&str>,
    ) {
        let mut records = self.records.lock();
        let record = records.entry(at.clone()).or_default();
        record.version = version;
        record
            .rows
            .retain(|id, _| !matches!(Subject::parse(id), Some(Subject::Object(id)) if !ids.contains(id)));
        for id in ids {
            record.rows.entry((*id).to_owned()).or_insert(Span { first_ms: time_ms, last_ms: 0 });
        }
    }
}

impl Table for Usage {
    fn name(&self) -> &'static str {
        "usage"
    }

    fn revisions(&self) -> Vec<(String, u64)> {
        let records = self.records.lock();
        let rows = records.iter().flat_map(|(at, record)| record.rows.iter().map(move |row| (at, row)));
        // Each change makes a span longer.
        rows.map(|(at, (id, span))| (format!("{at}/{id}"), span.last_ms.wrapping_sub(span.first_ms)))
            .collect()
    }

    fn encode(&self, key: &str) -> Option<Vec<u8>> {
        let (at, id) = split(key)?;
        let span = *self.records.lock().get(&at)?.rows.get(id)?;
        Some([span.first_ms, span.last_ms].map(u64::to_be_bytes).concat())
    }

    fn restore(&self, key: &str, value: &[u8]) -> Option<()> {
        let ((at, id), (first, last)) = split(key).zip(value.split_first_chunk())?;
        let span =
            Span { first_ms: u64::from_be_bytes(*first), last_ms: u64::from_be_bytes(last.try_into().ok()?) };
        self.records.lock().entry(at).or_default().rows.entry(id.to_owned()).or_insert(span).join(span);
        Some(())
    }

    fn finish_restore(&self) {
        self.is_restored.store(true, Ordering::Release);
    }

    fn prune(&self, key: &str, directory: &Directory) -> bool {
        let Some((at, id)) = split(key) else { return false };
        let mut records = self.records.lock();
        if directory.environment(&at).is_none() {
            records.remove(&at);
            return true;
        }
        let is_gone = matches!(
            Subject::parse(id),
            Some(Subject::Reports(key) | Subject::ReadsAll(key) | Subject::LegacySdk(key)) if directory.key_by_id(key).is_none()
        );
        is_gone && records.get_mut(&at).is_some_and(|record| record.rows.remove(id).is_some())
    }
}

fn split(key: &str) -> Option<(EnvironmentRef, &str)> {
    let mut parts = key.splitn(3, '/');
    Some((EnvironmentRef::parse(parts.next()?, parts.next()?).ok()?, parts.next()?))
}
