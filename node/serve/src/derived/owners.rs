//! Knows which owners of derived values are served, and in which projects. It learns that from the catalog alone.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use meridian_model::{Digest, EnvironmentRef, Name, Release};
use meridian_replication::reads::catalog::{Catalog, View};

/// Twice the catalog's bases of an environment, because a switch during a rollout replaces two releases.
pub(super) const MAX_REPLACED: usize = 8;

/// What a derived value lives and goes with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Owner {
    /// All releases with these bytes.
    Document(Digest),
    Release(ReleaseId),
    /// A release for as long as it is served or is one of the last that were, because a patch needs its payloads.
    Base(ReleaseId),
    Environment(EnvironmentRef),
    /// The value spans releases.
    None,
}

/// Each release of an environment has its own time, also a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ReleaseId {
    pub(crate) digest: Digest,
    pub(crate) time_ms: u64,
}

/// The tenants that share the budget.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Payer<'a> {
    Project(&'a Name),
    /// Has a share of its own, so that none of these projects can push a value out.
    SeveralProjects,
    /// No environment serves the owner.
    History,
}

#[derive(Default)]
pub(super) struct Owners {
    catalog: Option<Arc<Catalog>>,
    /// Of the last view that was read. With `None`, all environments are read again.
    revision: Option<u64>,
    environments: BTreeMap<EnvironmentRef, Releases>,
    /// The project of each environment that serves the owner, sorted.
    claims: HashMap<Owner, Vec<Name>>,
    /// The owners that may have lost their last claim. The ledger takes them.
    pub(super) retired: Vec<Owner>,
}

#[derive(Default)]
struct Releases {
    served: Vec<Known>,
    /// The newest first.
    replaced: Vec<Known>,
}

struct Known {
    id: ReleaseId,
    payloads: BTreeSet<Digest>,
}

impl ReleaseId {
    pub(crate) fn of(release: &Release) -> Self {
        Self { digest: release.digest, time_ms: release.time_ms }
    }

    fn owners(self) -> [Owner; 2] {
        [Owner::Document(self.digest), Owner::Release(self)]
    }
}

impl Owners {
    pub(super) fn follow(&mut self, catalog: Arc<Catalog>) {
        self.catalog = Some(catalog);
        self.read_all();
    }

    pub(super) fn read_all(&mut self) {
        self.revision = None;
        self.read_changes();
    }

    pub(super) fn read_changes(&mut self) {
        let Some(catalog) = &self.catalog else { return };
        // The view is read first, because the catalog records changes before it publishes their view.
        let view = catalog.view();
        let changed = match self.revision.replace(view.revision) {
            Some(seen) if seen == view.revision => return,
            Some(seen) if seen < view.revision => catalog.environments_changed_since(seen),
            // The revision of an edge falls after a restore.
            Some(_) | None => None,
        };
        let changed = changed.unwrap_or_else(|| {
            let present = view.directory.environments().map(|(at, _)| at);
            present.chain(self.environments.keys()).cloned().collect()
        });
        for at in changed {
            self.serve(&at, &served(&view, &at));
        }
    }

    /// Sets the releases that the regions of an environment serve. A deleted environment has none.
    pub(super) fn serve(&mut self, at: &EnvironmentRef, served: &BTreeSet<ReleaseId>) {
        let known = self.environments.get(at).into_iter().flat_map(|releases| &releases.served);
        if known.map(|known| &known.id).eq(served) {
            return;
        }
        let mut releases = self.environments.remove(at).unwrap_or_default();
        let before = releases.claims(at);
        // A slow request may have added a value after its release was replaced.
        let late: Vec<_> = releases.replaced.iter().flat_map(Known::owners).collect();
        before.iter().for_each(|owner| self.unclaim(owner, at));
        if !served.is_empty() {
            releases.serve(served);
            releases.claims(at).into_iter().for_each(|owner| self.claim(owner, at));
            self.environments.insert(at.clone(), releases);
        }
        self.retired.extend(before.into_iter().chain(late));
    }

    /// Does nothing for a release that is no longer served, whose payloads count as history.
    pub(super) fn adopt_payload(&mut self, at: &EnvironmentRef, whole: ReleaseId, digest: Digest) {
        let Some(releases) = self.environments.get_mut(at) else { return };
        let Some(known) = releases.served.iter_mut().find(|known| known.id == whole) else { return };
        let base = known.payloads.is_empty().then_some(Owner::Base(whole));
        if known.payloads.insert(digest) {
            let owners = ReleaseId { digest, ..whole }.owners();
            owners.into_iter().chain(base).for_each(|owner| self.claim(owner, at));
        }
    }

    pub(super) fn payer(&self, owner: &Owner) -> Payer<'_> {
        match self.claims.get(owner).map_or(&[][..], Vec::as_slice) {
            [] => Payer::History,
            [first, .., last] if first != last => Payer::SeveralProjects,
            [project, ..] => Payer::Project(project),
        }
    }

    fn claim(&mut self, owner: Owner, at: &EnvironmentRef) {
        let projects = self.claims.entry(owner).or_default();
        projects.insert(projects.partition_point(|project| *project <= at.project), at.project.clone());
    }

    fn unclaim(&mut self, owner: &Owner, at: &EnvironmentRef) {
        let Some(projects) = self.claims.get_mut(owner) else { return };
        if let Ok(place) = projects.binary_search(&at.project) {
            projects.remove(place);
        }
        if projects.is_empty() {
            self.claims.remove(owner);
        }
    }
}

impl Releases {
    fn serve(&mut self, served: &BTreeSet<ReleaseId>) {
        self.replaced.splice(..0, self.served.drain(..));
        for &id in served {
            let known = self.replaced.extract_if(.., |known| known.id == id).next();
            self.served.push(known.unwrap_or(Known { id, payloads: BTreeSet::new() }));
        }
        self.replaced.truncate(MAX_REPLACED);
    }

    fn claims(&self, at: &EnvironmentRef) -> Vec<Owner> {
        let bases = self.served.iter().chain(&self.replaced).filter(|known| !known.payloads.is_empty());
        let mut owners: Vec<_> = self.served.iter().flat_map(Known::owners).collect();
        owners.extend(bases.map(|known| Owner::Base(known.id)));
        owners.extend(self.served.first().map(|_| Owner::Environment(at.clone())));
        owners
    }
}

impl Known {
    fn owners(&self) -> impl Iterator<Item = Owner> {
        let payloads = self.payloads.iter().map(|&digest| ReleaseId { digest, ..self.id });
        payloads.chain([self.id]).flat_map(ReleaseId::owners)
    }
}

/// Includes what only other regions serve, because a switch edits it, and their edges may follow this node.
fn served(view: &View, at: &EnvironmentRef) -> BTreeSet<ReleaseId> {
    let Some(environment) = view.directory.environment(at) else { return BTreeSet::new() };
    let versions = environment.staged.map(|staged| staged.from).into_iter().chain([environment.head]);
    let anywhere = versions.filter_map(|version| view.directory.release(at, version));
    let here = view.served(at).map(|served| &served.release);
    anywhere.chain(here).map(|release| ReleaseId::of(release)).collect()
}
