//! What the writes during a stop have asked for its flag, so that a resume can serve that (ADR 0039).
//!
//! The stopped object keeps its rules, but has no space for its published switch: in plain JSON it may be only `false`.

use crate::ids::{Digest, Version};

/// Bounds the row of a pin. A rollback to a release from before these changes takes the flag as that release serves it.
const MAX_CHANGES: usize = 32;

/// A flag as a write has it, before the leader puts the stop in. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Published {
    On = 0,
    Off = 1,
    Absent = 2,
    /// The write has the stop's form itself, as a file that was saved from `meridian get` does.
    Forced = 3,
}

impl Published {
    pub const ALL: [Self; 4] = [Self::On, Self::Off, Self::Absent, Self::Forced];
}

/// How each release since a stop has its flag, oldest first. Empty below state version 6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline(pub Vec<Since>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Since {
    pub version: Version,
    pub published: Published,
}

impl Timeline {
    pub fn at(&self, version: Version) -> Option<Published> {
        self.0.iter().rfind(|since| since.version <= version).map(|since| since.published)
    }

    /// Holds from this version on.
    pub(crate) fn record(&mut self, version: Version, published: Published) {
        self.0.retain(|since| since.version < version);
        if self.at(version) != Some(published) {
            self.0.push(Since { version, published });
        }
        self.0.drain(..self.0.len().saturating_sub(MAX_CHANGES));
    }
}

/// What one write has for a stopped flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publication {
    /// See [`flag_hash`].
    pub flag: u64,
    /// For the release before the newest, if the write changes both documents of a rollout.
    pub settled: Option<Published>,
    pub newest: Published,
}

/// Stands for an id, because the ids of 1,000 stops do not fit into the facts of a write.
pub fn flag_hash(id: &str) -> u64 {
    u64::from_be_bytes(*Digest::of(id.as_bytes()).0.first_chunk().expect("a digest has 32 bytes"))
}
