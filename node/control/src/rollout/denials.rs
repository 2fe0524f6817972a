//! Keeps a denied client in the count while it asks, unless an operator has revoked its key.
//! The agent of a rotated key stays even then, because its applications may have the new key.
//!
//! The client of a known key is missing in that key's environment. A lost key names no environment, and an edge has any
//! number of clients, so these two only hold the waits for all clients.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::rollout::duration_text;
use meridian_model::{EnvironmentRef, KeyId, KeyKind, Name, SdkKey};
use meridian_proto::admin::Diagnosis;
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::denial::Asker;
use meridian_proto::relay::{Absence, Denial, VersionUptake};
use meridian_serve::adoption::{MISSING_MS, Missing, REFUSED_MS, SKEW_MS, address_hash, covers};
use meridian_serve::observability::diagnosis::Subject;

use super::ended_keys::{KeyState, KeyStates};
use super::survey::{Node, Survey};
use super::words::some_of;

/// A denied edge asks again within 5 s. No registry shows its return, so its denial ends by age.
const EDGE_DENIED_MS: u64 = 30_000;

/// The last denial of a client that the cluster may have served.
#[derive(Clone)]
pub(super) struct Denied {
    /// An index into the survey's nodes.
    node: usize,
    denial: Denial,
    state: KeyState,
    reads: Reads,
    /// A node still counts it as a laggard, as it does for a poller until its polls are overdue.
    lags: bool,
}

#[derive(Clone)]
enum Reads {
    Environment(EnvironmentRef),
    /// Any environment of these projects. Empty: of all.
    Projects(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Name(u64),
    Address { key: u64, hash: u32 },
}

impl Identity {
    fn of(key: u64, name: u64, address: &str) -> Self {
        match name {
            0 => Self::Address { key, hash: address_hash(address.parse().ok()) },
            name => Self::Name(name),
        }
    }
}

impl Denied {
    /// Joins the lists of the nodes that answer.
    pub(super) fn all(nodes: &[Node], keys: &KeyStates<'_>) -> Vec<Self> {
        let mut all = Vec::new();
        for (index, node) in nodes.iter().enumerate().filter(|(_, node)| node.silent_ms.is_none()) {
            all.extend(node.denials.iter().filter_map(|denial| Self::new(index, node, denial, keys)));
        }
        all.sort_by_cached_key(|it| (it.denial.key, it.identity(), it.denial.ago_ms));
        all.dedup_by_key(|it| (it.denial.key, it.identity()));
        all
    }

    fn new(index: usize, node: &Node, denial: &Denial, keys: &KeyStates<'_>) -> Option<Self> {
        let id = KeyId(denial.key.to_be_bytes());
        let state = keys.of(denial.key);
        // An edge says nothing about the projects outside its scope.
        let environment_of = |key: &SdkKey| {
            let counts = matches!(key.kind, KeyKind::Service | KeyKind::Canary)
                && covers(&node.scope, key.environment.project.as_str());
            counts.then(|| Reads::Environment(key.environment.clone()))
        };
        let reads = match state {
            KeyState::Revoked if denial.asker() == Asker::Agent => {
                environment_of(keys.successor(denial.key)?)?
            }
            KeyState::Revoked => return None,
            KeyState::Lost => Reads::Projects(node.scope.clone()),
            KeyState::Valid | KeyState::Expired if denial.asker() == Asker::Edge => {
                let own: Vec<_> =
                    keys.directory.known_operator(id)?.projects.iter().map(Name::to_string).collect();
                let is_within = !own.is_empty() && own.iter().all(|project| covers(&node.scope, project));
                Reads::Projects(if is_within { own } else { node.scope.clone() })
            }
            KeyState::Valid | KeyState::Expired => environment_of(keys.directory.known_key(id)?)?,
        };
        let lasts_ms = match state {
            _ if denial.asker() == Asker::Edge => EDGE_DENIED_MS,
            // No registry shows the return of the clients that did not fit.
            KeyState::Valid if denial.address.is_empty() => REFUSED_MS,
            _ => MISSING_MS,
        };
        let ago_ms = denial.ago_ms.saturating_add(node.age_ms);
        (ago_ms < lasts_ms).then(|| Self {
            node: index,
            denial: Denial { ago_ms, ..denial.clone() },
            state,
            reads,
            lags: false,
        })
    }

    fn identity(&self) -> Identity {
        Identity::of(self.denial.key, self.denial.name, &self.denial.address)
    }

    fn may_read(&self, environment: &str) -> bool {
        match &self.reads {
            Reads::Environment(at) => at.to_string() == environment,
            Reads::Projects(scope) => covers(scope, environment),
        }
    }

    /// Whether no count has its clients.
    pub(super) fn is_uncounted(&self) -> bool {
        matches!(self.reads, Reads::Projects(_))
    }

    fn address(&self) -> &str {
        if self.denial.address.is_empty() { "a further client" } else { &self.denial.address }
    }

    /// What is wrong with its credential, and the way out. `None` if it only has to ask again.
    fn cause(&self) -> Option<String> {
        let id = KeyId(self.denial.key.to_be_bytes());
        Some(match self.state {
            KeyState::Valid => return None,
            KeyState::Revoked => format!(
                "key {id} of an agent has ended after a rotation: give the agent the new key, or end the agent and wait \
                 15 minutes"
            ),
            KeyState::Expired | KeyState::Lost if self.denial.asker() == Asker::Edge => {
                format!("token {id} of an edge is not valid: give the edge a new one")
            }
            KeyState::Expired => format!(
                "key {id} has expired: `meridian expired reinstate {id} --expires 7d` brings it back, and \
                 `meridian key revoke {id}` gives up its clients"
            ),
            KeyState::Lost => format!(
                "key {id} is unknown, and a restore or a recovery may have lost it: \
                 `meridian key create PROJECT/ENV --import -` brings it back"
            ),
        })
    }
}

/// The denied clients that may read an environment, and that no node has served since. Each answer comes with its own age.
pub(super) fn still_denied(
    denied: &[Denied],
    environment: &str,
    answers: &[(u64, &mut VersionUptake)],
) -> Vec<Denied> {
    let mut left = BTreeMap::<Identity, Vec<Denied>>::new();
    for client in denied.iter().filter(|client| client.may_read(environment)) {
        left.entry(client.identity()).or_default().push(client.clone());
    }
    if left.is_empty() {
        return Vec::new();
    }
    for (age_ms, counts) in answers {
        for listed in counts.roster.iter().flat_map(|registry| &registry.keys) {
            let key = listed.key;
            let mut served = |identity: Identity, ago_ms: u64, lags: bool| {
                let Some(clients) = left.get_mut(&identity) else { return };
                clients.iter_mut().for_each(|client| client.lags |= lags);
                clients.retain(|Denied { denial, state, .. }| {
                    let is_later = ago_ms.saturating_add(*age_ms) < denial.ago_ms + SKEW_MS;
                    !(is_later && (denial.key != key || *state == KeyState::Valid))
                });
            };
            for sighting in &listed.sightings {
                served(Identity::Name(sighting.name), sighting.ago_ms, sighting.lags);
                // A poller without an id is named after its address.
                if sighting.name == 0 || sighting.is_poll {
                    served(
                        Identity::Address { key, hash: sighting.address_hash },
                        sighting.ago_ms,
                        sighting.lags,
                    );
                }
            }
            listed.absences.iter().for_each(|it| served(Identity::Name(it.name), it.began_ago_ms, false));
        }
    }
    left.into_values().flatten().collect()
}

/// The denied clients of known keys that the roll call has not found missing already.
pub(super) fn further_missing(denied: &[Denied], missing: &[Missing]) -> Vec<Missing> {
    let counted = missing.iter().filter(|it| it.client_count() > 0);
    let counted: BTreeSet<_> =
        counted.map(|it| Identity::of(it.key, it.absence.name, &it.absence.address)).collect();
    let further =
        denied.iter().filter(|it| !it.is_uncounted() && !it.lags && !counted.contains(&it.identity()));
    let further = further.map(|client| Missing {
        answer: client.node,
        key: client.denial.key,
        absence: Absence {
            name: client.denial.name,
            address: client.address().to_owned(),
            cause: Cause::Denied.into(),
            ended_ago_ms: client.denial.ago_ms,
            ..Absence::default()
        },
    });
    further.collect()
}

/// The ways out. They name no address, because the client of a lost key may be another team's.
pub(super) fn causes<'a>(denied: impl IntoIterator<Item = &'a Denied>) -> Option<String> {
    let causes: BTreeSet<_> = denied.into_iter().filter_map(Denied::cause).collect();
    some_of(&Vec::from_iter(causes), String::clone)
}

impl Survey {
    /// A warning for each environment whose denied clients still ask, and one without an environment for all others.
    pub(super) fn denials(&self) -> Vec<(Option<EnvironmentRef>, Diagnosis)> {
        let mut groups = BTreeMap::<_, Vec<&Denied>>::new();
        for client in
            self.denied.iter().filter(|it| it.state != KeyState::Valid && it.denial.ago_ms < REFUSED_MS)
        {
            let at = match &client.reads {
                Reads::Environment(at) => Some(at.clone()),
                Reads::Projects(_) => None,
            };
            groups.entry(at).or_default().push(client);
        }
        let diagnoses = groups.into_iter().filter_map(|(at, clients)| {
            let names = some_of(&clients, |client| {
                let ago = duration_text(client.denial.ago_ms / 1_000);
                format!("{} in {} asked {ago} ago", client.address(), self.nodes[client.node].region)
            })?;
            let of = at.as_ref().map(|at| format!(" of {at}")).unwrap_or_default();
            let seen = format!(
                "denied clients{of} get no changes, not even kill switches ({names}); {}",
                causes(clients)?
            );
            Some((at, Subject::Denials.warning(seen, "give each client a valid credential, or end it")))
        });
        diagnoses.collect()
    }
}
