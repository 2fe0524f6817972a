//! What readers are served from, whatever protocol they speak, and whether somebody who was let in still may read.

use std::net::SocketAddr;
use std::sync::Arc;

use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyHash};
use meridian_ratelimit::LimitError;
use meridian_replication::Replica;
use meridian_replication::reads::catalog::View;

use crate::admission::Admission;
use crate::auth::{Auth, Holder, Reason};
use crate::events::Events;
use crate::lifecycle::health::Health;
use crate::lifecycle::serving_state::Away;
use crate::observability::telemetry::Requests;
use crate::reads::consistency::{Demand, Prover, Unproved};
use crate::reads::freshness::{Stamp, Stamper};
use crate::reads::streams::Streams;
use crate::render::cache::Renderings;

/// Decides who reads what on this node, and whether it can be shown as they demand. All listeners share one.
pub struct Access {
    /// The state, and whether it may be shown.
    pub replica: Arc<dyn Replica>,
    /// Who is asking.
    pub auth: Auth,
    /// Whether this node is in service.
    pub health: Health,
    /// What answers are stamped with.
    pub stamper: Stamper,
    /// Proves what readers demand.
    pub prover: Prover,
    /// How much readers may ask.
    pub admission: Admission,
    /// Where it is noted who comes and who is turned away.
    pub events: Events,
    /// Documents in the forms in which they go.
    pub renderings: Renderings,
    /// How many config streams are open.
    pub streams: Arc<Streams>,
    /// Which requests are followed.
    pub requests: Requests,
}

/// Somebody who may read one environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reader {
    pub(crate) environment: EnvironmentRef,
    pub(crate) holder: Holder,
}

/// Why a reader who was let in is served no further. Another node may serve them, unless it is for their credential.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    #[error("this credential was revoked, or it expired")]
    Revoked,
    #[error("this node is {0}: another one may serve")]
    Away(Away),
    #[error("this stream has reached its age: open it again")]
    Aged,
    #[error(transparent)]
    Unproved(Box<Unproved>),
    #[error(transparent)]
    Limited(#[from] LimitError),
}

impl From<Unproved> for Ended {
    fn from(unproved: Unproved) -> Self {
        Self::Unproved(Box::new(unproved))
    }
}

impl Access {
    /// What to answer this reader from: proved, and then looked up.
    pub(crate) async fn look(&self, demand: &Demand, reader: &Reader) -> Result<(Arc<View>, Stamp), Ended> {
        if *demand != Demand::default() {
            self.prover.prove(demand, &reader.environment).await?;
        }
        let (view, stamp) = self.stamper.look();
        // A key that was revoked before a linearizable read must not read.
        self.may_go_on(reader, &view.directory)?;
        Ok((view, stamp))
    }

    /// Charges a request to the project that it reads, and to its credential.
    pub(crate) fn charge(
        &self,
        environment: &EnvironmentRef,
        credential: &KeyHash,
        from: Option<SocketAddr>,
    ) -> Result<(), LimitError> {
        let admitted = self.admission.admit(&environment.project, credential);
        admitted.inspect_err(|refused| self.events.turned_away(environment, from, refused))
    }

    /// Whether what let the reader in is still there.
    pub(crate) fn may_go_on(&self, reader: &Reader, directory: &Directory) -> Result<(), Ended> {
        if reader.holder.still_reads(&reader.environment, directory) {
            return Ok(());
        }
        self.auth.denials().note(Reason::Revoked, None, None);
        self.events.turned_away(&reader.environment, None, &Ended::Revoked);
        Err(Ended::Revoked)
    }
}
