//! Authorizes admin calls.
//!
//! Only [`Admin::admit`] creates a [`Caller`], and handlers reach the view and the log only through it. A
//! handler therefore cannot skip authorization.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::credential::Role;
use meridian_model::{KeyHash, KeyId, Name, RequestId};
use meridian_replication::Handle;
use meridian_replication::reads::catalog::View;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::change;
use super::permission::{AdminRequest, Permission};
use super::{Admin, Shared};
use crate::auth::{self, Operator, PermissionError, Reason};
use crate::grpc::{call, lookup, status};
use crate::observability::telemetry;
use crate::writes::{Author, Sender};

/// Applies without `grpc-timeout`, and covers several elections.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Bounded because a pending change holds memory.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// An operator who is authorized for the current request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) operator: Operator,
    origin: Option<SocketAddr>,
    deadline: Instant,
    pub(crate) shared: Arc<Shared>,
}

impl Admin {
    /// Checks that the sender has the role and scope that the request needs.
    pub(crate) async fn admit<T: AdminRequest>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let (metadata, extensions, asked) = request.into_parts();
        // The interceptor ran before the body arrived, so the token is checked again below.
        let shown = extensions.get::<Operator>();
        let shown = shown.ok_or_else(|| Status::unauthenticated("administration needs an operator token"))?;
        let caller = Caller {
            operator: shown.clone(),
            origin: auth::origin(&extensions),
            deadline: Instant::now() + timeout(&metadata)?,
            shared: self.shared.clone(),
        };
        caller.check_token()?;
        caller.must(asked.permission()).await?;
        telemetry::set_project(&extensions, asked.permission().project().as_ref()).await;
        Ok((caller, asked))
    }
}

impl Caller {
    /// The caller's address for the audit log, or an empty string.
    pub(super) fn origin(&self) -> String {
        self.origin.map(|address| address.ip().to_canonical().to_string()).unwrap_or_default()
    }

    pub(super) fn sender(&self) -> Sender {
        Sender {
            author: Author::Operator(self.operator.clone()),
            address: self.origin,
            deadline: self.deadline,
        }
    }

    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Whether the caller may read the project.
    pub(crate) fn sees(&self, project: &Name) -> bool {
        self.operator.may(Role::Reader, Some(project))
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.shared.handle
    }

    /// Fails on a node that is not ready.
    pub(crate) fn view(&self) -> Result<Arc<View>, Status> {
        self.shared.access.ready()?;
        Ok(self.handle().catalog().view())
    }

    /// Refuses on a follower, whose state may be too old to check a request against.
    pub(super) fn check_leader(&self) -> Result<(), Status> {
        // Only an unknown outcome names the request id.
        self.handle().check_leader().map_err(|error| status::propose(&error, RequestId([0; 16])))
    }

    /// Checks that the token is still valid. Long calls repeat this check.
    pub(crate) fn check_token(&self) -> Result<(), Status> {
        let auth = &self.shared.access.auth;
        if auth.operator(self.operator.hash()).is_some() {
            return Ok(());
        }
        auth.denials().note(Reason::Revoked, self.origin, Some(&self.operator));
        Err(Status::permission_denied("this operator token was revoked, or it expired"))
    }

    async fn must(&self, permission: Permission<'_>) -> Result<(), Status> {
        match permission {
            Permission::Cluster(role) => self.has(role, None),
            Permission::Project(role, project) => self.has(role, Some(&lookup::name("project", project)?)),
            Permission::Somewhere(role) => self.has_somewhere(role),
            Permission::Projects(role, []) => self.has(role, None),
            Permission::Projects(role, projects) => projects
                .iter()
                .try_for_each(|project| self.has(role, Some(&lookup::name("project", project)?))),
            Permission::OfCredential(role, id) => self.has_with_owner(role, lookup::id(id)?).await,
            Permission::OfOperator(role, id) => {
                let id = self.own_or(id)?;
                if id == self.operator.id() {
                    // Excludes edges, because they share one token and one edge must not revoke it for all.
                    return self.has_somewhere(Role::Reader);
                }
                self.has_with_owner(role, id).await
            }
        }
    }

    /// Parses a token id. An empty id means the caller's own token.
    pub(super) fn own_or(&self, id: &str) -> Result<KeyId, Status> {
        if id.is_empty() { Ok(self.operator.id()) } else { lookup::id(id) }
    }

    /// Checks the role in the projects that own a key or token.
    ///
    /// A missing object passes, because the request may be the retry of its removal, which the log
    /// recognizes. A read barrier first proves that it is missing. Otherwise a new leader could let the
    /// caller remove an object of another project.
    async fn has_with_owner(&self, role: Role, id: KeyId) -> Result<(), Status> {
        let owner = |view: &View| match view.directory.rows_with(id).known_key(id) {
            Some(key) => Some(vec![key.environment.project.clone()]),
            None => Some(view.directory.rows_with(id).known_operator(id)?.projects.clone()),
        };
        let has = |projects: &[Name]| match projects {
            [] => self.has(role, None),
            projects if !projects.iter().all(|project| self.sees(project)) => Err(self.of_other_project()),
            projects => projects.iter().try_for_each(|project| self.has(role, Some(project))),
        };
        if self.operator.of_whole_cluster() {
            return self.has(role, None);
        }
        if let Some(projects) = owner(&self.handle().catalog().view()) {
            return has(&projects);
        }
        self.has_somewhere(role)?;
        self.check_leader()?;
        // Boxed, so that this rare path does not enlarge every call's future.
        let barrier = Box::pin(self.handle().barrier(self.time_left()));
        barrier.await.map_err(|error| status::barrier(&error))?;
        match owner(&self.handle().catalog().view()) {
            Some(projects) => has(&projects),
            None => Ok(()),
        }
    }

    /// Does not name the project, because the caller gave only an id.
    fn of_other_project(&self) -> Status {
        self.shared.access.auth.denials().note(Reason::Scope, self.origin, Some(&self.operator));
        Status::permission_denied(format!(
            "this id belongs to a project that {} may not read: ask an admin of the whole cluster",
            self.operator
        ))
    }

    fn has_somewhere(&self, role: Role) -> Result<(), Status> {
        self.operator.must_somewhere(role).map_err(|lack| self.refused(&lack))
    }

    fn has(&self, role: Role, project: Option<&Name>) -> Result<(), Status> {
        self.operator.must(role, project).map_err(|lack| self.refused(&lack))
    }

    fn refused(&self, lack: &PermissionError) -> Status {
        self.shared.access.auth.denials().note(lack.reason(), self.origin, Some(&self.operator));
        Status::permission_denied(lack.to_string())
    }

    /// The validity of a new token, which may not exceed that of the caller's token.
    pub(super) fn validity_to_give(
        &self,
        hash: &KeyHash,
        asked_ms: Option<u64>,
    ) -> Result<Option<u64>, Status> {
        let asked_ms = change::validity(asked_ms)?;
        // A retry must propose the same validity, although the first attempt may have shortened the caller's
        // own token. The log decides whether this is a retry.
        if let Some(made) = self.handle().catalog().view().directory.operator(hash) {
            return Ok(made.expires_at_ms.map(|end_ms| end_ms.saturating_sub(made.created_at_ms)));
        }
        self.within_own_validity(asked_ms)
    }

    /// Refuses a validity above that of the caller's token, which is also the default.
    pub(super) fn within_own_validity(&self, asked_ms: Option<u64>) -> Result<Option<u64>, Status> {
        match (self.operator.longest_ms(), asked_ms) {
            (None, asked_ms) => Ok(asked_ms),
            (Some(longest_ms), None) => Ok(Some(longest_ms)),
            (Some(longest_ms), Some(asked_ms)) if asked_ms <= longest_ms => Ok(Some(asked_ms)),
            (Some(longest_ms), Some(_)) => {
                self.shared.access.auth.denials().note(Reason::Role, self.origin, Some(&self.operator));
                Err(Status::permission_denied(format!(
                    "valid_for_ms is more than the {longest_ms} ms that {} was given: a token cannot grant a longer validity than its own",
                    self.operator
                )))
            }
        }
    }
}

/// The caller's timeout less a tenth, so that the response arrives before the caller gives up.
fn timeout(metadata: &MetadataMap) -> Result<Duration, Status> {
    let Some(header) = metadata.as_ref().get(&call::TIMEOUT_HEADER) else { return Ok(DEFAULT_TIMEOUT) };
    let given = header.to_str().ok().and_then(call::parse_timeout);
    let given = given.ok_or_else(|| Status::invalid_argument("grpc-timeout is malformed"))?;
    Ok((given - given / 10).min(MAX_TIMEOUT))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn admin_timeout_follows_header_within_bounds() {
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
