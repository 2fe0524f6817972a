//! Who may read the config of which environment over gRPC.

use std::net::SocketAddr;

use axum::http::HeaderMap;
use meridian_model::EnvironmentRef;
use meridian_replication::Readiness;
use tonic::{Code, Status};

use super::{lookup, status};
use crate::auth::{self, Denied, Holder, Known, Reason};
use crate::observability::slo::Asker;
use crate::observability::telemetry::Answering;
pub(super) use crate::reads::access::{Access, Reader};
use crate::reads::consistency::Demand;

/// Who calls, as far as the head of the request tells.
pub(super) struct Caller<'a> {
    pub(super) headers: &'a HeaderMap,
    pub(super) from: SocketAddr,
    /// Whose SDK key is in the head. It was charged for this call.
    pub(super) reader: Option<&'a Reader>,
    pub(super) asker: &'a Asker,
    pub(super) answering: &'a Answering,
}

/// How a reader wants to be served. A node that leaves service refuses streams first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Read,
    Stream,
}

/// Why a reader is not let in.
#[derive(Debug)]
pub(super) struct Refused {
    /// For want of a credential or a right, which is counted.
    reason: Option<Reason>,
    status: Status,
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        Self { reason: None, status }
    }
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        refused.status
    }
}

impl From<Denied> for Refused {
    fn from(denied: Denied) -> Self {
        Self { reason: Some(denied.reason()), status: status::denied(&denied) }
    }
}

impl Refused {
    /// Says what to show instead, if it was a credential that nobody knows.
    pub(super) fn unless_known(mut self, way_out: &str) -> Self {
        if self.reason == Some(Reason::Unknown) {
            self.status = Status::new(self.status.code(), format!("{}; {way_out}", self.status.message()));
        }
        self
    }
}

impl Access {
    /// Whether this node has what it would show. Asked before a credential is looked up: a node that is behind does not
    /// know every key yet, and must not turn its owner away for good.
    pub(super) fn ready(&self) -> Result<(), Status> {
        match self.replica.readiness() {
            Readiness::Ready => Ok(()),
            Readiness::NotReady(why) => Err(status::not_ready(&why)),
        }
    }

    /// Whether this node serves readers.
    pub(super) fn serves(&self, call: Call) -> Result<(), Refused> {
        let in_service = match call {
            Call::Read => self.health.service().answers_reads(),
            Call::Stream => self.health.service().ready(),
        };
        in_service.map_err(|away| status::away(&away))?;
        self.ready().map_err(|status| Refused { reason: Some(Reason::NotReady), status })
    }

    /// Lets a reader in. One who demands freshness is not told that a key or an environment does not exist by a node that
    /// may only be behind: that would turn them away for good. Who is turned away is noted; who is let in has the limits of the
    /// project and of the credential before them, or behind them if the head of the request told who they are.
    pub(super) async fn admit(
        &self,
        caller: &Caller<'_>,
        demand: &Demand,
        look_up: impl Fn() -> Result<Reader, Refused>,
    ) -> Result<Reader, Status> {
        let answer = match look_up() {
            Err(unknown)
                if matches!(unknown.status.code(), Code::PermissionDenied | Code::NotFound)
                    && *demand != Demand::default() =>
            {
                // Boxed: it is rare, and would otherwise be a part of every call.
                Box::pin(self.prover.catch_up()).await.map_err(|why| status::uncertain(&why))?;
                look_up()
            }
            answer => answer,
        };
        let reader = answer.map_err(|refused| {
            if let Some(reason) = refused.reason {
                self.auth.denials().note(reason, Some(caller.from), None);
            }
            refused.status
        })?;
        caller.asker.reads(&reader.environment.project);
        // The head may show one key, and the message another.
        if caller.reader.is_none_or(|charged| charged.holder != reader.holder) {
            let charged = self.charge(&reader.environment, reader.holder.hash(), Some(caller.from));
            charged.map_err(|refused| meridian_ratelimit::grpc::status(&refused))?;
        }
        caller.answering.is_about(&reader.environment.project).await;
        Ok(reader)
    }

    /// The reader whose credential is in the head. An SDK key may leave project and environment empty: it reads
    /// one environment only. An operator must name them.
    pub(super) fn by_head(
        &self,
        caller: &Caller<'_>,
        call: Call,
        project: &str,
        environment: &str,
    ) -> Result<Reader, Refused> {
        let credential = auth::bearer(caller.headers).ok_or_else(|| Refused {
            reason: Some(Reason::NoCredential),
            status: Status::unauthenticated(
                "send an sdk key or an operator token as `authorization: Bearer …`",
            ),
        })?;
        self.serves(call)?;
        let reader = match caller.reader {
            Some(reader) => reader.clone(),
            None => match self.auth.know(credential).ok_or(Denied::Unknown)? {
                Known::Key(hash, environment) => Reader { environment, holder: Holder::Key(hash) },
                Known::Operator(operator) => {
                    let environment = lookup::environment_name(project, environment)?;
                    let holder = operator.reads(&environment).map_err(Denied::Lack)?;
                    lookup::environment(&self.replica.catalog().view().directory, &environment)
                        .map_err(|unknown| status::refusal(&unknown))?;
                    return Ok(Reader { environment, holder });
                }
            },
        };
        let own = &reader.environment;
        must_mean(own, project, environment)
            .inspect_err(|denied| self.events.turned_away(own, Some(caller.from), denied))?;
        Ok(reader)
    }

    /// The reader with this SDK key.
    pub(super) fn by_key(&self, call: Call, secret: &str) -> Result<Reader, Refused> {
        self.serves(call)?;
        match self.auth.know(secret) {
            Some(Known::Key(hash, environment)) => Ok(Reader { environment, holder: Holder::Key(hash) }),
            Some(Known::Operator(_)) | None => Err(Denied::Unknown.into()),
        }
    }
}

/// Refuses a request that names another environment than the key's. Empty names mean the key's own.
fn must_mean(own: &EnvironmentRef, project: &str, environment: &str) -> Result<(), Denied> {
    let means = |given: &str, own: &str| given.is_empty() || given == own;
    match means(project, own.project.as_str()) && means(environment, own.environment.as_str()) {
        true => Ok(()),
        false => Err(Denied::OtherEnvironment),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_key_reads_its_own_environment_only() {
        let own = EnvironmentRef::parse("shop", "live").unwrap();
        for (project, environment, may) in [
            ("", "", true),
            ("shop", "live", true),
            ("shop", "", true),
            ("", "live", true),
            ("shop", "test", false),
            ("blog", "live", false),
            ("blog", "", false),
        ] {
            let expected = if may { Ok(()) } else { Err(Denied::OtherEnvironment) };
            assert_eq!(must_mean(&own, project, environment), expected, "{project}/{environment}");
        }
    }
}
