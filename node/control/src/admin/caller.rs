//! Authorizes admin calls.
//!
//! Only [`Admin::admit`] creates a [`Caller`], and handlers reach the view and the log only through it. A
//! handler therefore cannot skip authorization.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use meridian_model::credential::{ApprovalRight, Role, Scope};
use meridian_model::{EnvironmentRef, KeyHash, KeyId, Name, Outcome, RequestId};
use meridian_proto::config::Freshness;
use meridian_replication::Handle;
use meridian_replication::reads::catalog::View;
use meridian_serve::auth::{Addresses, Operator, PermissionError, Reason};
use meridian_serve::grpc::bodies::MessageBytes;
use meridian_serve::grpc::{call, lookup};
use meridian_serve::observability::telemetry;
use meridian_serve::reads::access::Access;
use meridian_serve::shares::{Group, Place, Places};
use tokio::time::Instant;
use tonic::{Code, Request, Status};

use super::change::{self, Change};
use super::permission::{AdminRequest, Permission};
use super::throttle::{Call, UnderWay};
use super::{Admin, Shared};
use crate::status;
use crate::writes::{Author, Sender, Writes, check_working_leader};

/// Applies without `grpc-timeout`, and covers several elections.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Bounded because a pending change holds memory.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// An operator who is authorized for the current request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) operator: Operator,
    addresses: Addresses,
    deadline: Instant,
    pub(super) shared: Arc<Shared>,
    /// `None` for a call without a project, and for an open stream.
    under_way: Option<Arc<UnderWay>>,
}

impl Admin {
    /// Checks that the sender has the role and scope that the request needs.
    pub(crate) async fn admit<T: AdminRequest>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let (metadata, extensions, asked) = request.into_parts();
        // The first check ran before the body arrived, so the token is checked again below.
        let shown = extensions.get::<Operator>();
        let shown = shown.ok_or_else(|| Status::unauthenticated("administration needs an operator token"))?;
        let mut caller = Caller {
            operator: shown.clone(),
            addresses: Addresses::of(metadata.as_ref(), &extensions),
            deadline: Instant::now() + timeout(metadata.as_ref())?,
            shared: self.shared.clone(),
            under_way: None,
        };
        caller.check_token()?;
        caller.must(asked.permission()).await?;
        let project = asked.permission().project();
        telemetry::set_project(&extensions, project.as_ref()).await;
        let bytes = extensions.get().map_or(0, |MessageBytes(bytes)| *bytes);
        caller.wait_for_turn(project, bytes, asked.may_be_stop()).await?;
        Ok((caller, asked))
    }
}

impl Caller {
    /// A request that names no project counts in the first one of its token.
    async fn wait_for_turn(
        &mut self,
        project: Option<Name>,
        bytes: usize,
        may_be_stop: bool,
    ) -> Result<(), Status> {
        let Some(project) = project.or_else(|| self.operator.token().projects.first().cloned()) else {
            return Ok(());
        };
        // A cluster admin must be able to end a flood, and stops have a limit of their own.
        let is_exempt = may_be_stop || self.operator.may(Role::Admin, None);
        let call = Call { project: project.clone(), token: self.operator.id(), bytes, is_exempt };
        let under_way = self.shared.throttle.enter(call, self.time_left()).await.ok_or_else(|| {
            status::busy(format!(
                "project {project} is using more than its quota of calls while other projects are busy: send \
                 fewer concurrent calls"
            ))
        })?;
        self.under_way = Some(Arc::new(under_way));
        Ok(())
    }

    /// Takes a place for a stream, which from then on does not count as a call under way. `noun` is plural.
    pub(crate) fn open_stream(
        &mut self,
        places: &Places,
        reason: &'static str,
        noun: &str,
    ) -> Result<Place, Status> {
        self.under_way = None;
        places.take(&self.operator.token().projects).map_err(|full| {
            let of = match full {
                Group::Project(project) => format!(" of project {project}"),
                Group::AllProjects | Group::Node => String::new(),
            };
            let text = format!("this node has too many open {noun}{of}: close one, or use another node");
            status::because(Code::ResourceExhausted, reason, text)
        })
    }

    /// The caller's addresses for the audit log, or an empty string.
    pub(super) fn origin(&self) -> String {
        self.addresses.to_string()
    }

    pub(super) fn sender(&self) -> Sender {
        Sender {
            author: Author::Operator(self.operator.clone()),
            addresses: self.addresses,
            deadline: self.deadline,
        }
    }

    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Whether the caller may read all of the project.
    pub(crate) fn sees(&self, project: &Name) -> bool {
        self.operator.may(Role::Reader, Some(project))
    }

    /// Whether the caller may read the project, or some of its environments.
    pub(crate) fn sees_within(&self, project: &Name) -> bool {
        self.operator.token().may_within(Role::Reader, project)
    }

    pub(crate) fn sees_environment(&self, at: &EnvironmentRef) -> bool {
        self.operator.token().may_in(Role::Reader, at)
    }

    /// As [`Caller::sees_environment`]. A text that is not a name stands for all of the project.
    pub(crate) fn sees_named(&self, project: &Name, environment: &str) -> bool {
        let named = |environment| EnvironmentRef { project: project.clone(), environment };
        self.sees(project) || environment.parse().is_ok_and(|name| self.sees_environment(&named(name)))
    }

    /// Whether the caller, if they may publish there, may also approve the changes of others.
    pub(crate) fn is_approver(&self, at: &EnvironmentRef) -> bool {
        let token = self.operator.token();
        token.may_in(Role::Admin, at) || token.narrowing.approvals == ApprovalRight::Approves
    }

    pub(crate) fn access(&self) -> &Arc<Access> {
        &self.shared.access
    }

    pub(crate) fn writes(&self) -> &Writes {
        &self.shared.writes
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.shared.handle
    }

    /// Fails on a node that is not ready.
    pub(crate) fn view(&self) -> Result<Arc<View>, Status> {
        self.access().ready()?;
        Ok(self.handle().catalog().view())
    }

    /// Ask before taking a view, because a later proof may not hold for an earlier view.
    pub(crate) fn freshness(&self) -> Freshness {
        self.access().stamper.look().1.freshness()
    }

    /// Begins a change under this request id, or under a new one if it is empty.
    pub(super) fn change(&self, request_id: &str) -> Result<Change<'_>, Status> {
        Ok(Change { id: change::parse_request_id(request_id)?, caller: self })
    }

    /// Looks up a request's outcome on the leader, after all earlier commits. Also returns the revision.
    pub(super) async fn outcome(&self, id: RequestId) -> Result<(Option<Outcome>, u64), Status> {
        self.check_leader()?;
        self.handle().outcome(id, self.time_left()).await.map_err(|error| status::barrier(&error))
    }

    /// Waits until this node's view has all earlier commits.
    pub(super) async fn barrier(&self) -> Result<(), Status> {
        self.handle().barrier(self.time_left()).await.map(drop).map_err(|error| status::barrier(&error))
    }

    /// See [`check_working_leader`].
    pub(super) fn check_leader(&self) -> Result<(), Status> {
        check_working_leader(self.handle()).map_err(status::of_step)
    }

    /// Checks that the token is still valid. Long calls repeat this check.
    pub(crate) fn check_token(&self) -> Result<(), Status> {
        let auth = &self.access().auth;
        if auth.operator(self.operator.hash()).is_some() {
            return Ok(());
        }
        auth.denials().note(Reason::Revoked, self.addresses.seen, Some(&self.operator));
        Err(Status::permission_denied("this operator token was revoked, or it expired"))
    }

    async fn must(&self, permission: Permission<'_>) -> Result<(), Status> {
        match permission {
            Permission::Cluster(role) => self.has(role, None),
            Permission::Project(role, project) => self.has(role, Some(&lookup::name("project", project)?)),
            Permission::Somewhere(role) => self.has_somewhere(role),
            Permission::Within(role, project) => {
                let project = lookup::name("project", project)?;
                let is_within = self.operator.token().may_within(role, &project);
                if is_within { Ok(()) } else { self.has(role, Some(&project)) }
            }
            Permission::Environment(role, project, environment) => self.has_in(role, project, environment),
            Permission::Override { command, project, environment } => {
                self.has_in(Role::Publisher, project, environment)?;
                self.operator.must_override(command).map_err(|lack| self.refused(&lack))
            }
            Permission::Scopes(role, []) => self.has(role, None),
            Permission::Scopes(role, scopes) => scopes.iter().try_for_each(|scope| {
                let (project, environment) = scope.split_once('/').unwrap_or((scope, ""));
                self.has_in(role, project, environment)
            }),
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

    /// Checks the role in the scopes of a key or token.
    ///
    /// A missing object passes, because the request may be the retry of its removal, which the log
    /// recognizes. A read barrier first proves that it is missing. Otherwise a new leader could let the
    /// caller remove an object of another project.
    async fn has_with_owner(&self, role: Role, id: KeyId) -> Result<(), Status> {
        let owner = |view: &View| match view.directory.rows_with(id).known_key(id) {
            Some(key) => Some(vec![Scope::Environment(key.environment.clone())]),
            None => Some(view.directory.rows_with(id).known_operator(id)?.scopes()),
        };
        // To see a credential is not enough, because a person may read where they lack their role.
        let token = self.operator.token();
        let is_own = |scope: &Scope| token.may_in_scope(token.role, scope);
        let has = |scopes: &[Scope]| match scopes {
            [] => self.has(role, None),
            scopes if scopes.iter().all(is_own) => self.has_somewhere(role),
            _ => Err(self.of_other_project()),
        };
        if token.projects.is_empty() {
            return self.has(role, None);
        }
        if let Some(scopes) = owner(&self.handle().catalog().view()) {
            return has(&scopes);
        }
        self.has_somewhere(role)?;
        self.check_leader()?;
        // Boxed, so that this rare path does not enlarge every call's future.
        Box::pin(self.barrier()).await?;
        match owner(&self.handle().catalog().view()) {
            Some(scopes) => has(&scopes),
            None => Ok(()),
        }
    }

    /// A text that is not a name takes the role in all of the project. The handler then refuses it.
    pub(super) fn has_in(&self, role: Role, project: &str, environment: &str) -> Result<(), Status> {
        let project = lookup::name("project", project)?;
        let Ok(environment) = environment.parse() else { return self.has(role, Some(&project)) };
        self.operator
            .must_in(role, &EnvironmentRef { project, environment })
            .map_err(|lack| self.refused(&lack))
    }

    /// Does not name the project, because the caller gave only an id.
    fn of_other_project(&self) -> Status {
        self.access().auth.denials().note(Reason::Scope, self.addresses.seen, Some(&self.operator));
        Status::permission_denied(format!(
            "this id belongs to a project or an environment that {} may not read: ask an admin of the whole cluster",
            self.operator
        ))
    }

    fn has_somewhere(&self, role: Role) -> Result<(), Status> {
        self.operator.must_somewhere(role).map_err(|lack| self.refused(&lack))
    }

    pub(super) fn has(&self, role: Role, project: Option<&Name>) -> Result<(), Status> {
        self.operator.must(role, project).map_err(|lack| self.refused(&lack))
    }

    fn refused(&self, lack: &PermissionError) -> Status {
        self.access().auth.denials().note(lack.reason(), self.addresses.seen, Some(&self.operator));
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
        // own token. The log decides whether this is a retry. A caller that keeps its end cuts the new token short, so
        // that token does not show what was proposed.
        if !self.operator.token().keeps_end
            && let Some(made) = self.handle().catalog().view().directory.operator(hash)
        {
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
                self.access().auth.denials().note(Reason::Role, self.addresses.seen, Some(&self.operator));
                Err(Status::permission_denied(format!(
                    "{} was made for {}, and a token cannot grant a longer validity than its own: ask for less, or let an admin do it",
                    self.operator,
                    meridian_model::rollout::duration_text(longest_ms.next_multiple_of(1_000))
                )))
            }
        }
    }
}

/// The caller's timeout less a tenth, so that the response arrives before the caller gives up.
pub(super) fn timeout(headers: &HeaderMap) -> Result<Duration, Status> {
    let Some(header) = headers.get(&call::TIMEOUT_HEADER) else { return Ok(DEFAULT_TIMEOUT) };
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
            let mut metadata = HeaderMap::new();
            if let Some(header) = header {
                metadata.insert("grpc-timeout", header.parse().unwrap());
            }
            assert_eq!(timeout(&metadata).ok(), expected, "{header:?}");
        }
    }
}
