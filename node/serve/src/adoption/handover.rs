//! An edge that stops in order hands its client registries to its upstream, so its clients stay missing until they reappear.
//!
//! The upstream adds them to its own registries. They thus have the same bounds, and outlast its restart or its own stop.

use std::cell::LazyCell;

use bytes::Bytes;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyId};
use prost::Message as _;

use super::clients::Clients;
use super::covers;
use super::saved::SavedRegistries;

/// About 18,000 clients. It leaves space for the denials within the upstream's limit of 1 MB for a request.
const MAX_BYTES: usize = 640 << 10;

impl Clients {
    pub fn handover(&self) -> Bytes {
        let mut saved = self.save();
        saved.fit(MAX_BYTES);
        saved.encode_to_vec().into()
    }

    /// Takes what an edge with this scope may know, and returns whether the `registries` were readable.
    pub fn take_over(&self, registries: &[u8], scope: &[String], directory: &Directory) -> bool {
        let Ok(mut saved) = SavedRegistries::decode(registries) else { return false };
        let successors = LazyCell::new(|| directory.successors());
        let environment_of = |id: KeyId| {
            let key = directory.known_key(id).or_else(|| successors.get(&id).copied())?;
            Some(&key.environment)
        };
        // A revoked or a lost key looks like an invented one.
        let takes_unknown_keys = self.has_capacity_for_keys();
        saved.keys.retain(|key| {
            let Ok(at) = EnvironmentRef::parse(&key.project, &key.environment) else { return false };
            let is_its_key =
                environment_of(KeyId(key.id.to_be_bytes())).map_or(takes_unknown_keys, |own| *own == at);
            is_its_key && covers(scope, &key.project) && directory.environment(&at).is_some()
        });
        saved.denials.retain_mut(|saved| {
            let id = KeyId(saved.denial.key.to_be_bytes());
            let project = environment_of(id).map(|at| at.project.as_str());
            project.unwrap_or_default().clone_into(&mut saved.project);
            match project {
                Some(project) => covers(scope, project),
                None => scope.is_empty() || directory.known_operator(id).is_none(),
            }
        });
        self.add_saved(saved, 0);
        true
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic fails the test")]

    use std::sync::Arc;

    use meridian_model::{Command, KeyHash, KeyKind, Mutation, State};

    use super::*;
    use crate::adoption::{ClientId, Counted, DeniedClient, TrackedStream, parse, roll_call};

    const SHOP: &str = "shop/live";
    const BLOG: &str = "blog/live";

    /// Each environment has one key, whose secret is its name.
    fn directory() -> Directory {
        let mut state = State::default();
        for name in [SHOP, BLOG] {
            let environment = parse(name).unwrap();
            for mutation in [
                Mutation::CreateProject { project: environment.project.clone() },
                Mutation::CreateEnvironment { environment: environment.clone() },
                Mutation::CreateKey {
                    environment,
                    hash: KeyHash::of(name),
                    prefix: String::new(),
                    label: String::new(),
                    valid_for_ms: None,
                    targets: None,
                    kind: KeyKind::Service,
                    no_history: false,
                    on_server: false,
                },
            ] {
                state.apply(Command::by_cluster("test", mutation, 1));
            }
        }
        state.directory().clone()
    }

    fn id(secret: &str) -> u64 {
        u64::from_be_bytes(KeyHash::of(secret).id().0)
    }

    fn open(edge: &Arc<Clients>, environment: &str, secret: &str) -> TrackedStream {
        let counted = Counted { at: &parse(environment).unwrap(), id: id(secret), is_canary: false };
        edge.open(counted, Some([192, 168, 100, 200].into()), ClientId::default())
    }

    fn missing_keys(node: &Clients, environment: &str) -> Vec<u64> {
        let mut counts = node.progress_with_registry(&parse(environment).unwrap(), 2);
        roll_call(&mut [(0, &mut counts)], 2).iter().map(|it| it.key).collect()
    }

    #[test]
    fn edge_hands_over_no_client_of_another_team() {
        let edge = Arc::default();
        let _open = [(SHOP, SHOP), (SHOP, BLOG), (BLOG, BLOG), (BLOG, "revoked")]
            .map(|(environment, secret)| open(&edge, environment, secret));
        for secret in [SHOP, BLOG] {
            edge.denied(DeniedClient { key: id(secret), ..DeniedClient::default() }, None);
        }
        let node = Clients::default();
        assert!(node.take_over(&edge.handover(), &["shop".to_owned()], &directory()));
        assert_eq!([missing_keys(&node, SHOP), missing_keys(&node, BLOG)], [vec![id(SHOP)], vec![]]);
        assert_eq!(node.denials().iter().map(|it| it.key).collect::<Vec<_>>(), [id(SHOP)]);
        assert!(!node.take_over(b"damaged", &[], &directory()));
    }

    #[test]
    fn large_fleet_overflows_only_its_own_part_of_a_handover() {
        let edge = Arc::default();
        let _many: Vec<_> = (0..40_000).map(|_| open(&edge, BLOG, BLOG)).collect();
        let _one = open(&edge, SHOP, SHOP);
        let registries = edge.handover();
        assert!(registries.len() < MAX_BYTES + 100);
        let node = Clients::default();
        node.take_over(&registries, &[], &directory());
        let has_overflowed =
            |name| node.progress_with_registry(&parse(name).unwrap(), 2).roster.unwrap().has_overflowed;
        assert_eq!([SHOP, BLOG].map(has_overflowed), [false, true]);
        assert_eq!(missing_keys(&node, SHOP), [id(SHOP)]);
    }
}
