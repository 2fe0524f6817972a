//! Who makes a call, once it is known that they may.
//!
//! A [`Caller`] comes from [`Admin::admit`] alone, and everything that a call works with comes from the caller: the view,
//! the way to the log. So no call can forget to ask.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::credential::Role;
use meridian_model::{KeyHash, KeyId, Name};
use meridian_replication::reads::catalog::View;
use meridian_replication::{Handle, Leader};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::change::{self, Change};
use super::permission::{Asks, Need};
use super::{Admin, Shared, publish};
use crate::auth::{self, Lack, Operator, Reason};
use crate::grpc::{call, lookup, status};
use crate::observability::telemetry;

/// How long a change may take when the caller does not say: several elections.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest that a caller may ask for. A change that waits holds memory.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Somebody who may do what they ask for.
#[derive(Clone)]
pub(super) struct Caller {
    operator: Operator,
    origin: Option<SocketAddr>,
    /// When they stop waiting.
    until: Instant,
    /// Whether a publish of theirs may change the format of its environment.
    pub(super) accepts_format: bool,
    shared: Arc<Shared>,
}

impl Admin {
    /// Lets a request in whose sender has the role and the scope that it needs.
    pub(super) async fn admit<T: Asks>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let (metadata, extensions, asked) = request.into_parts();
        // The interceptor in front of the service put it there, before the body came: that may have taken a while.
        let shown = extensions.get::<Operator>();
        let shown = shown.ok_or_else(|| Status::unauthenticated("administration needs an operator token"))?;
        let caller = Caller {
            operator: shown.clone(),
            origin: auth::origin(&extensions),
            until: Instant::now() + timeout(&metadata)?,
            accepts_format: publish::accepts_format(&metadata),
            shared: self.shared.clone(),
        };
        caller.must_be_known()?;
        caller.must(asked.needs()).await?;
        telemetry::let_in(&extensions, asked.needs().project().as_ref()).await;
        Ok((caller, asked))
    }
}

impl Caller {
    /// Who it is.
    pub(super) fn operator(&self) -> &Operator {
        &self.operator
    }

    /// The address that they call from, for the record; empty where it is not known.
    pub(super) fn origin(&self) -> String {
        self.origin.map(|address| address.ip().to_canonical().to_string()).unwrap_or_default()
    }

    /// How long they will wait from now on.
    pub(super) fn patience(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Whether a project is any of their business.
    pub(super) fn sees(&self, project: &Name) -> bool {
        self.operator.may(Role::Reader, Some(project))
    }

    /// The way to the cluster.
    pub(super) fn handle(&self) -> &Handle {
        &self.shared.handle
    }

    /// What all calls share.
    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// What a read looks at, on a node that is ready.
    pub(super) fn view(&self) -> Result<Arc<View>, Status> {
        self.shared.access.ready()?;
        Ok(self.handle().catalog().view())
    }

    /// A change that they ask for under this id, or under a new one where it is empty.
    pub(super) fn change(&self, request_id: &str) -> Result<Change<'_>, Status> {
        Change::of(self, request_id)
    }

    /// Refuses on a node that does not lead, before it judges a request by a state that may be old.
    pub(super) fn must_lead(&self) -> Result<(), Status> {
        let leader = self.handle().leader();
        if leader == Some(self.handle().node_id()) {
            return Ok(());
        }
        let listed = self.handle().members().into_iter().find(|listed| Some(listed.node_id) == leader);
        let leader =
            listed.map(|listed| Leader { node_id: listed.node_id, grpc_address: listed.member.grpc_address });
        Err(status::not_leader(leader.as_ref()))
    }

    /// Whether the token is still good: what takes long must ask again.
    pub(super) fn must_be_known(&self) -> Result<(), Status> {
        let auth = &self.shared.access.auth;
        if auth.operator(self.operator.hash()).is_some() {
            return Ok(());
        }
        auth.denials().note(Reason::Revoked, self.origin, Some(&self.operator));
        Err(Status::permission_denied("this operator token was revoked, or it expired"))
    }

    async fn must(&self, need: Need<'_>) -> Result<(), Status> {
        match need {
            Need::Cluster(role) => self.has(role, None),
            Need::Project(role, project) => self.has(role, Some(&lookup::name("project", project)?)),
            Need::Somewhere(role) => self.has_somewhere(role),
            Need::Projects(role, []) => self.has(role, None),
            Need::Projects(role, projects) => projects
                .iter()
                .try_for_each(|project| self.has(role, Some(&lookup::name("project", project)?))),
            Need::OfKey(role, id) => {
                let id = lookup::id(id)?;
                let owner =
                    |view: &View| Some(vec![view.directory.key_by_id(id)?.environment.project.clone()]);
                self.has_with_owner(role, owner).await
            }
            Need::OfOperator(role, id) => {
                let id = self.own_or(id)?;
                if id == self.operator.id() {
                    // Edges have one token in common, and none of them takes it from the others.
                    return self.has_somewhere(Role::Reader);
                }
                let owner = |view: &View| Some(view.directory.operator_by_id(id)?.projects.clone());
                self.has_with_owner(role, owner).await
            }
        }
    }

    /// The id of a token that a request names; their own where it names none.
    pub(super) fn own_or(&self, id: &str) -> Result<KeyId, Status> {
        if id.is_empty() { Ok(self.operator.id()) } else { lookup::id(id) }
    }

    /// What a thing belongs to decides. A thing that is gone may be what the repeat of a request took away: then the log,
    /// which remembers, is to answer. That it is not merely unknown here is made sure of first, or a leader that was just
    /// elected would let somebody take away what is not theirs.
    async fn has_with_owner(
        &self,
        role: Role,
        owner: impl Fn(&View) -> Option<Vec<Name>>,
    ) -> Result<(), Status> {
        let has = |projects: &[Name]| match projects {
            [] => self.has(role, None),
            projects => projects.iter().try_for_each(|project| self.has(role, Some(project))),
        };
        if self.operator.of_whole_cluster() {
            return self.has(role, None);
        }
        if let Some(projects) = owner(&self.handle().catalog().view()) {
            return has(&projects);
        }
        self.has_somewhere(role)?;
        self.must_lead()?;
        // Boxed: it is rare, and would otherwise be a part of every call.
        let barrier = Box::pin(self.handle().barrier(self.patience()));
        barrier.await.map_err(|error| status::barrier(&error))?;
        match owner(&self.handle().catalog().view()) {
            Some(projects) => has(&projects),
            None => Ok(()),
        }
    }

    fn has_somewhere(&self, role: Role) -> Result<(), Status> {
        self.operator.must_somewhere(role).map_err(|lack| self.refused(&lack))
    }

    fn has(&self, role: Role, project: Option<&Name>) -> Result<(), Status> {
        self.operator.must(role, project).map_err(|lack| self.refused(&lack))
    }

    fn refused(&self, lack: &Lack) -> Status {
        self.shared.access.auth.denials().note(lack.reason(), self.origin, Some(&self.operator));
        status::lack(lack)
    }

    /// For how long the token with this hash may be valid, which they make.
    pub(super) fn validity_to_give(
        &self,
        hash: &KeyHash,
        asked_ms: Option<u64>,
    ) -> Result<Option<u64>, Status> {
        let asked_ms = change::validity(asked_ms)?;
        // A repeat must say what the request said at first, though the caller's own token may have been given an end by it.
        // The log decides whether it is one.
        if let Some(made) = self.handle().catalog().view().directory.operator(hash) {
            return Ok(made.expires_at_ms.map(|end_ms| end_ms.saturating_sub(made.created_at_ms)));
        }
        match (self.operator.longest_ms(), asked_ms) {
            (None, asked_ms) => Ok(asked_ms),
            (Some(longest_ms), None) => Ok(Some(longest_ms)),
            (Some(longest_ms), Some(asked_ms)) if asked_ms <= longest_ms => Ok(Some(asked_ms)),
            (Some(longest_ms), Some(_)) => {
                self.shared.access.auth.denials().note(Reason::Role, self.origin, Some(&self.operator));
                Err(Status::permission_denied(format!(
                    "valid_for_ms is more than the {longest_ms} ms that {} was given: nobody gives more than they have",
                    self.operator
                )))
            }
        }
    }
}

/// How long the caller waits, less a tenth, so that they hear from us and not from their own clock.
fn timeout(metadata: &MetadataMap) -> Result<Duration, Status> {
    let Some(header) = metadata.as_ref().get(&call::TIMEOUT_HEADER) else { return Ok(DEFAULT_TIMEOUT) };
    let given = header.to_str().ok().and_then(call::parse_timeout);
    let given = given.ok_or_else(|| Status::invalid_argument("grpc-timeout is malformed"))?;
    Ok((given - given / 10).min(LONGEST_TIMEOUT))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_callers_deadline_is_honoured_within_bounds() {
        let seconds = |count| Some(Duration::from_secs(count));
        for (header, expected) in [
            (None, seconds(10)),
            (Some("10S"), seconds(9)),
            (Some("10000m"), seconds(9)),
            (Some("1M"), seconds(54)),
            (Some("2M"), seconds(60)),
            (Some("99999999H"), seconds(60)),
            (Some("1000000u"), Some(Duration::from_millis(900))),
            (Some("0n"), seconds(0)),
            (Some("100000000S"), None),
            (Some("-1S"), None),
            (Some("+1S"), None),
            (Some("S"), None),
            (Some("1"), None),
            (Some("1s"), None),
        ] {
            let mut metadata = MetadataMap::new();
            if let Some(header) = header {
                metadata.insert("grpc-timeout", header.parse().unwrap());
            }
            assert_eq!(timeout(&metadata).ok(), expected, "{header:?}");
        }
    }
}
