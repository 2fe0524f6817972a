//! Keeps the releases that were served until just now, because they are what clients hold when a change arrives. A patch
//! needs them as its base, and an edge has no other copy.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_model::{Document, EnvironmentRef};

use super::Served;

/// Covers a poller that has missed a few changes, and leaves capacity to other environments.
const MAX_PER_ENVIRONMENT: usize = 4;

/// Bounds a search. A client whose base is gone gets the whole document.
const MAX_RELEASES: usize = 512;

/// Fits several of the largest documents, which are compressed.
const MAX_BYTES: usize = 32 << 20;

type Base = (EnvironmentRef, Arc<Served>);

#[derive(Debug, Default)]
pub(super) struct Replaced {
    /// The newest first.
    releases: VecDeque<Base>,
}

impl Replaced {
    /// Notes what an environment served before a change, if it serves another release after it. A deleted one keeps
    /// no base.
    pub(super) fn note(
        &mut self,
        at: &EnvironmentRef,
        before: Option<&Arc<Served>>,
        after: Option<&Arc<Served>>,
    ) {
        if before.is_some() && after.is_none() {
            return self.releases.retain(|(of, _)| of != at);
        }
        let Some(before) = before.filter(|before| before.document.stored.len() > Document::PLAIN_BYTES)
        else {
            return;
        };
        if after.is_some_and(|after| after.release.version == before.release.version) {
            return;
        }
        self.releases.push_front((at.clone(), before.clone()));
        let mut own = self.releases.iter().enumerate().filter(|(_, (of, _))| of == at);
        if let Some((place, _)) = own.nth(MAX_PER_ENVIRONMENT) {
            self.releases.remove(place);
        }
        while fullness(self.releases.iter()) > 1.0 {
            // A project that holds over half gives up its own bases.
            let is_own = |(of, _): &Base| of.project == at.project;
            let is_heavy = fullness(self.releases.iter().filter(|base| is_own(base))) > 0.5;
            let oldest = self.releases.iter().rposition(|base| !is_heavy || is_own(base));
            self.releases.remove(oldest.unwrap_or_default());
        }
    }

    pub(super) fn of(&self, at: &EnvironmentRef) -> Vec<Arc<Served>> {
        self.releases.iter().filter(|(of, _)| of == at).map(|(_, served)| served.clone()).collect()
    }
}

/// The part of the nearer bound that these bases take.
fn fullness<'a>(bases: impl Iterator<Item = &'a Base> + Clone) -> f64 {
    let bytes: usize = bases.clone().map(|(_, served)| served.document.stored.len()).sum();
    f64::max(bases.count() as f64 / MAX_RELEASES as f64, bytes as f64 / MAX_BYTES as f64)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::{Format, Release};

    use super::*;

    #[test]
    fn base_outlasts_a_busy_project_and_goes_with_its_environment() {
        let document =
            Document { stored: vec![0; MAX_BYTES / 16].into(), ..Document::seal(Format::Json, "{}".into()) };
        let [old, new] = [1, 2].map(|version| {
            let release = Release {
                version,
                digest: document.digest,
                format: document.format,
                size_bytes: document.size_bytes,
                author: String::new(),
                message: String::new(),
                time_ms: version,
                rollback_of: None,
                follows: None,
                provenance: Default::default(),
            };
            Arc::new(Served::new(Arc::new(release), document.clone()))
        });
        let blog = EnvironmentRef::parse("blog", "live").unwrap();
        let shops = (0..40).map(|number| EnvironmentRef::parse("shop", &number.to_string()).unwrap());
        let mut replaced = Replaced::default();
        for at in [blog.clone()].into_iter().chain(shops) {
            replaced.note(&at, Some(&old), Some(&new));
        }
        assert_eq!((replaced.releases.len(), replaced.of(&blog).len()), (16, 1));
        replaced.note(&blog, Some(&new), None);
        assert!(replaced.of(&blog).is_empty());
    }
}
