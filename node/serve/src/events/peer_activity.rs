//! Responds to other nodes' queries about events, served versions and the use of credentials.

use std::sync::Arc;

use futures::FutureExt as _;
use meridian_model::{EnvironmentRef, KeyId, Name};
use meridian_proto::raft::{ActivityRequest, ActivityResponse, ServedVersion};
use meridian_replication::reads::catalog::View;
use meridian_replication::{Catalog, Handle};
use tokio::runtime;

use crate::auth::LastUse;
use crate::events::Events;

/// Bounds the environments of a project that the console shows.
pub const MAX_ENVIRONMENTS: usize = 100;

#[derive(Clone)]
struct ActivityResponder {
    events: Events,
    last_use: LastUse,
    catalog: Arc<Catalog>,
}

/// Installs the responder. It runs on the current runtime, to keep the work off Raft's thread.
pub fn respond_to_peers(handle: &Handle, events: Events, last_use: LastUse) {
    let runtime = runtime::Handle::current();
    events.0.catalog.get_or_init(|| handle.catalog().clone());
    // Holding the handle would make a reference cycle.
    let responder = ActivityResponder { events, last_use, catalog: handle.catalog().clone() };
    handle.on_activity(Box::new(move |request| {
        let responder = responder.clone();
        let answer = runtime.spawn(async move { responder.answer(&request) });
        // It only fails when the runtime ends, and the node with it.
        answer.map(Result::unwrap_or_default).boxed()
    }));
}

impl ActivityResponder {
    fn answer(&self, request: &ActivityRequest) -> ActivityResponse {
        let served = match request.project.parse() {
            Ok(project) if request.with_served => served(&self.catalog.view(), &project),
            _ => Vec::new(),
        };
        let last_used = |id: &u64| self.last_use.get(KeyId(id.to_be_bytes())).unwrap_or(0);
        // An empty list tells the caller that this node's times are missing.
        let last_used_at_ms = if self.last_use.is_restored() {
            request.last_use_of.iter().map(last_used).collect()
        } else {
            Vec::new()
        };
        let watched = EnvironmentRef::parse(&request.project, &request.streams_of).ok();
        ActivityResponse {
            streams: watched.map(|at| self.catalog.subscribers(&at) as u64),
            last_used_at_ms,
            served,
            ..self.events.answer(request)
        }
    }
}

fn served(view: &View, project: &Name) -> Vec<ServedVersion> {
    let environments = view.directory.environments_of(project).take(MAX_ENVIRONMENTS);
    let served = environments.map(|(at, _)| ServedVersion {
        environment: at.environment.to_string(),
        version: view.served(at).map_or(0, |served| served.release.version),
    });
    served.collect()
}
