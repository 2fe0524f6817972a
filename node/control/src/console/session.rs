//! The admin calls of one HTTP request. They run the handlers of gRPC, with the same rights and audit.

use std::time::Duration;

use axum::http::{Extensions, HeaderMap};
use futures::future::{BoxFuture, Either};
use meridian_client::{Answer, Client, Outcome, Secret};
use meridian_model::Role;
use meridian_proto::admin::admin_service_server::AdminService as AdminV1;
use meridian_proto::admin::*;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::{
    Abort, AmendRequest, Mode, SignOutRequest, WriteRequest, WriteResponse, write_request,
};
use meridian_proto::reason;
use meridian_serve::auth;
use meridian_serve::shares::Share;
use meridian_serve::tls::settings::Clients;
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

use super::{Caller, Console, Inner, forward};
use crate::admin::Admin;
use crate::admin::classes::{Account, Class};
use crate::admin::permission::{AdminRequest, Permission};
use crate::status;

/// Bounds queries and changes each. Together with the pages, they leave connections for health probes.
const MAX_SESSIONS: usize = 12;

/// As many as a browser sends at once.
const MAX_SESSIONS_PER_TOKEN: usize = 6;

/// For the tokens of one project. It leaves capacity for the aborts of other projects.
const MAX_SESSIONS_PER_PROJECT: usize = 8;

/// Stops that find no place among the changes wait for one of these, of a token, a project and the node.
const MAX_FURTHER_STOPS: [usize; 3] = [2, 3, 4];

/// Several round trips to the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Names the person whom the page has shown as its operator. All tabs share the cookie of a sign-in, so it can be another's by now.
const PRINCIPAL: &str = "meridian-principal";

type Method<'a, T, R> = fn(&'a Admin, Request<T>) -> BoxFuture<'a, Result<Response<R>, Status>>;

/// What a route asks of its sender.
#[derive(Clone, Copy)]
pub struct Need {
    pub role: Role,
    /// The route takes stops, among other changes. Its handler must call [`Session::check_place`].
    pub takes_stops: bool,
}

impl From<Role> for Need {
    fn from(role: Role) -> Self {
        Self { role, takes_stops: false }
    }
}

struct Admission<'a> {
    permission: Permission<'a>,
    takes_stops: bool,
}

/// An authorized request whose body may not have arrived yet.
pub struct Session {
    console: Console,
    pub(crate) caller: Caller,
    /// Holds the operator and the origin.
    extensions: Extensions,
    token: Secret,
    class: Class,
    _share: Share<Account>,
}

impl AdminRequest for Admission<'_> {
    fn permission(&self) -> Permission<'_> {
        self.permission
    }

    fn may_be_stop(&self) -> bool {
        self.takes_stops
    }
}

impl Console {
    /// Checks the role in a project or a `project/environment`, or else in the token's own scope.
    pub async fn session(
        &self,
        headers: HeaderMap,
        extensions: Extensions,
        Need { role, takes_stops }: Need,
        scope: Option<&str>,
    ) -> Result<Session, Status> {
        let token = Secret::from(auth::bearer(&headers).unwrap_or_default());
        let principal = headers.get(PRINCIPAL).cloned();
        let request = self.authenticate(headers, extensions, role).await?;
        let extensions = request.extensions().clone();
        let scopes = scope.map(|scope| [scope.to_owned()]);
        let permission =
            scopes.as_ref().map_or(Permission::Somewhere(role), |it| Permission::Scopes(role, it));
        let (caller, _) = self.0.admin.admit(request.map(|()| Admission { permission, takes_stops })).await?;
        self.check_origin(&extensions)?;
        if principal.is_some_and(|principal| principal != caller.operator.token().principal()) {
            return Err(Status::permission_denied(
                "another person has signed in to this browser: reload the page",
            ));
        }
        let sessions = &self.0.sessions;
        let class = if role == Role::Reader { Class::Query } else { Class::Change };
        let limits = [MAX_SESSIONS_PER_TOKEN, MAX_SESSIONS_PER_PROJECT, MAX_SESSIONS];
        let (share, class) = match sessions.take(1, class.limits(&caller.operator, limits)) {
            Ok(share) => (share, class),
            // Only its body tells whether the request is a stop.
            Err(_) if takes_stops => {
                let place = sessions.wait(1, Class::Stop.limits(&caller.operator, MAX_FURTHER_STOPS));
                (timeout(caller.time_left(), place).await.map_err(|_| too_many())?, Class::Stop)
            }
            Err(_) => return Err(too_many()),
        };
        Ok(Session { console: self.clone(), caller, extensions, token, class, _share: share })
    }

    /// The admin listener asks for no client certificate, and must not be a way around a required one.
    pub(super) fn check_origin(&self, extensions: &Extensions) -> Result<(), Status> {
        let is_required =
            self.0.tls.tls.as_ref().is_some_and(|tls| matches!(tls.clients, Clients::Required(_)));
        if is_required
            && !extensions.get().is_some_and(|from: &meridian_serve::listener::Origin| from.is_local)
        {
            return Err(Status::permission_denied(
                "this node requires client certificates, which its admin port does not check: use a tunnel or a proxy on the node's machine",
            ));
        }
        Ok(())
    }
}

fn too_many() -> Status {
    status::busy("too many requests are under way on the admin port")
}

impl Session {
    /// Refuses any other change that has got the place of a stop.
    pub(crate) fn check_place(&self, is_stop: bool) -> Result<(), Status> {
        if self.class == Class::Stop && !is_stop { Err(too_many()) } else { Ok(()) }
    }

    /// Runs a method of an admin service on this node.
    pub(crate) async fn call<'a, T, R>(&'a self, method: Method<'a, T, R>, asked: T) -> Result<R, Status> {
        let request = Request::from_parts(MetadataMap::new(), self.extensions.clone(), asked);
        method(&self.console.0.admin, request).await.map(Response::into_inner)
    }

    /// Makes a change on this node if it leads, and otherwise as a client of the leader.
    pub(crate) async fn change<'a, T: Clone, Here, There>(
        &'a self,
        here: Method<'a, T, Here>,
        there: fn(&Client, T) -> Answer<'_, There>,
        asked: T,
    ) -> Result<Either<Here, There>, Status> {
        match self.call(here, asked.clone()).await {
            Err(status) if status.code() == Code::Unavailable => {
                forward::call(there(&self.leader().await?, asked)).await.map(Either::Right)
            }
            answer => answer.map(Either::Left),
        }
    }

    /// Lets the page's next request to this node see a change that the leader has made.
    pub(crate) async fn catch_up(&self) {
        let _ = self.caller.handle().barrier(CATCH_UP_TIMEOUT).await;
    }

    /// Where SDKs reach this node.
    pub(crate) fn addresses(&self) -> Value {
        let (handle, Inner { listen, tls, .. }) = (self.caller.handle(), &*self.console.0);
        let own = handle.members().into_iter().find(|listed| listed.node_id == handle.node_id());
        let address = own.map(|listed| listed.member.grpc_address).unwrap_or_default();
        json!({
            "host": address.rsplit_once(':').map_or("localhost", |(host, _)| host),
            "grpc_port": listen.sdk_grpc.unwrap_or(listen.grpc).port(),
            "http_port": listen.http.port(),
            "is_tls": tls.tls.is_some(),
        })
    }

    /// Runs a dry run on this node, because an onlooker has no token to pass on.
    pub async fn write(&self, asked: WriteRequest) -> Result<WriteResponse, Status> {
        let is_dry_run = asked.options.as_ref().is_some_and(|options| options.mode() == Mode::DryRun);
        // The client library repeats a change that a whole publish has overtaken.
        let is_overtaken = |status: &Status| {
            [reason::VERSION_CONFLICT, reason::ROLLOUT_MOVED]
                .contains(&status::details(status).reason.as_str())
        };
        match self.call(AdminV2::write, asked.clone()).await {
            Err(status) if !is_dry_run && (status.code() == Code::Unavailable || is_overtaken(&status)) => {
                forward::call(self.leader().await?.write(asked)).await
            }
            answer => answer,
        }
    }

    /// Returns why the leader has ignored the abort, if it has.
    pub(crate) async fn abort_unless_mitigation(
        &self,
        asked: ChangeRolloutRequest,
    ) -> Result<Option<String>, Status> {
        let mut abort = Abort::default();
        abort.version = asked.version;
        abort.unless_retreat = true;
        let mut write = WriteRequest::default();
        write.project = asked.project;
        write.environment = asked.environment;
        write.request_id = asked.request_id;
        write.what = Some(write_request::What::Abort(abort));
        let options = write.options.get_or_insert_default();
        options.reason = asked.reason;
        options.automatic = true;
        let ignored = self.change(AdminV2::write, Client::write, write).await?.into_inner().ignored;
        Ok(Some(ignored).filter(|why| !why.is_empty()))
    }

    pub async fn change_rollout(&self, asked: ChangeRolloutRequest) -> Result<Rollout, Status> {
        Ok(match self.change(AdminV1::change_rollout, Client::change_rollout, asked).await? {
            Either::Left(response) => response.rollout.unwrap_or_default(),
            Either::Right(rollout) => rollout,
        })
    }

    pub async fn amend(&self, asked: AmendRequest) -> Result<(), Status> {
        self.change(AdminV2::amend, Client::amend, asked).await.map(drop)
    }

    pub async fn sign_out(&self) -> Result<(), Status> {
        self.change(AdminV2::sign_out, Client::sign_out, SignOutRequest::default()).await.map(drop)
    }

    /// The version that a request has made, or 0 for another change. `None` if it was not made, and then it never will be.
    pub(crate) async fn settle(&self, request_id: &str) -> Result<Option<u64>, Status> {
        fn there(client: &Client, asked: GetOutcomeRequest) -> Answer<'_, Outcome> {
            Box::pin(async move { client.outcome(&asked.request_id, asked.settle).await })
        }
        for request_id in meridian_client::request_ids(request_id) {
            match self
                .change(AdminV1::get_outcome, there, GetOutcomeRequest { request_id, settle: true })
                .await?
            {
                Either::Left(it) if it.state() == get_outcome_response::State::Done => {
                    return Ok(Some(it.version));
                }
                Either::Right(Outcome::Done { version, .. }) => return Ok(Some(version)),
                Either::Left(_) | Either::Right(_) => {}
            }
        }
        Ok(None)
    }

    /// Whether no rollout runs in the environment.
    pub async fn is_idle(&self, project: &str, environment: &str) -> Result<bool, Status> {
        Ok(self.running_rollouts(project, environment).await?.environments.is_empty())
    }

    /// Whether a step has failed only because no rollout runs.
    pub(crate) async fn had_no_rollout(
        &self,
        step: &ChangeRolloutRequest,
        failure: &Status,
    ) -> Result<bool, Status> {
        match failure.code() {
            Code::FailedPrecondition => self.is_idle(&step.project, &step.environment).await,
            // An attempt that has timed out leaves the outcome unknown, although the leader refuses the next one.
            Code::DeadlineExceeded => {
                let running = self.running_rollouts(&step.project, &step.environment).await;
                Ok(running.is_ok_and(|it| it.environments.is_empty() && !it.may_be_stale))
            }
            _ => Ok(false),
        }
    }

    async fn running_rollouts(
        &self,
        project: &str,
        environment: &str,
    ) -> Result<ListRolloutsResponse, Status> {
        let (project, environment) = (project.to_owned(), environment.to_owned());
        let asked = ListRolloutsRequest { project, environment, running: true, ..Default::default() };
        self.call(AdminV1::list_rollouts, asked).await
    }

    async fn leader(&self) -> Result<Client, Status> {
        forward::client(&self.console.0.admin, &self.extensions, Some(self.token.clone())).await
    }
}
