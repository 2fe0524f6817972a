//! Responds to other nodes' queries about events, served versions, rejections and the use of credentials.

use std::sync::Arc;

use futures::FutureExt as _;
use meridian_model::{KeyId, Name};
use meridian_proto::raft::{ActivityRequest, ActivityResponse, ServedVersion};
use meridian_replication::reads::catalog::View;
use meridian_replication::{Catalog, Handle};
use tokio::runtime;

use crate::admission::Admission;
use crate::auth::LastUse;
use crate::events::Events;

/// Bounds the environments of a project that the console shows.
pub(crate) const ENVIRONMENTS: usize = 100;

#[derive(Clone)]
struct Witness {
    events: Events,
    admission: Admission,
    last_use: LastUse,
    catalog: Arc<Catalog>,
}

/// Installs the responder. It runs on the current runtime, to keep the work off Raft's thread.
pub(crate) fn answer_others(handle: &Handle, events: Events, admission: Admission, last_use: LastUse) {
    let runtime = runtime::Handle::current();
    // Holding the handle would make a reference cycle.
    let witness = Witness { events, admission, last_use, catalog: handle.catalog().clone() };
    handle.on_activity(Box::new(move |asked| {
        let witness = witness.clone();
        let answer = runtime.spawn(async move { witness.answer(&asked) });
        // It only fails when the runtime ends, and the node with it.
        answer.map(Result::unwrap_or_default).boxed()
    }));
}

impl Witness {
    fn answer(&self, asked: &ActivityRequest) -> ActivityResponse {
        let project = asked.project.parse().ok().filter(|_| asked.with_served);
        let served = project.map(|project| served(&self.catalog.view(), &project));
        let refused = asked.with_refused.then(|| self.admission.refused_most());
        let last_used = |id: &u64| self.last_use.get(KeyId(id.to_be_bytes())).unwrap_or(0);
        ActivityResponse {
            last_used_at_ms: asked.last_use_of.iter().map(last_used).collect(),
            served: served.unwrap_or_default(),
            refused: refused.unwrap_or_default(),
            ..self.events.answer(asked)
        }
    }
}

fn served(view: &View, project: &Name) -> Vec<ServedVersion> {
    let environments = view.directory.environments_of(project).take(ENVIRONMENTS);
    let served = environments.map(|(at, _)| ServedVersion {
        environment: at.environment.to_string(),
        version: view.served(at).map_or(0, |served| served.release.version),
    });
    served.collect()
}
