//! `meridian.admin.v2.SignInService`: exchanges an identity token for an operator token.
//!
//! These calls need no credential. A refused sign-in never reaches the log, so strangers cannot write to the
//! audit log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::bounds::MAX_PROJECTS_PER_OPERATOR;
use meridian_model::credential::{Grant, Operator, parse_secret};
use meridian_model::issuer::{Rule, SignIn};
use meridian_model::{Mutation, Name, Outcome, Refusal, Role};
use meridian_proto::admin_v2::sign_in_service_server::SignInService;
use meridian_proto::admin_v2::{ListSignInsRequest, ListSignInsResponse, SignInRequest, SignInResponse};
use meridian_replication::Handle;
use meridian_replication::reads::catalog::View;
use meridian_serve::auth::{self, Addresses, Reason};
use meridian_serve::grpc::lookup;
use tonic::{Request, Response, Status};

use super::Admin;
use super::change::parse_request_id;
use super::v2::{check_revision, issuers, tokens};
use crate::identity::IdentityError;
use crate::status;
use crate::writes::check_working_leader;

/// Covers an election.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

#[tonic::async_trait]
impl SignInService for Admin {
    async fn list_sign_ins(
        &self,
        request: Request<ListSignInsRequest>,
    ) -> Result<Response<ListSignInsResponse>, Status> {
        check_revision(request.get_ref().needs)?;
        let mut response = ListSignInsResponse::default();
        let view = self.public_view()?;
        for (name, issuer) in view.directory.issuers().collect::<Vec<_>>() {
            let mut public = issuers::issuer_to_proto(name, issuer);
            public.contact.clear();
            public.consoles.clear();
            public.has_client_secret =
                !matches!(self.shared.identities.client_secrets.read(name).await, Ok(None));
            response.issuers.push(public);
        }
        Ok(Response::new(response))
    }

    async fn sign_in(&self, request: Request<SignInRequest>) -> Result<Response<SignInResponse>, Status> {
        check_revision(request.get_ref().needs)?;
        let addresses = Addresses::of(request.metadata().as_ref(), request.extensions());
        self.exchange(request.into_inner(), addresses)
            .await
            .map(Response::new)
            .map_err(|status| self.explain(status))
    }
}

impl Admin {
    /// The view for a request without a token. Its handler may use only the issuers.
    pub(crate) fn public_view(&self) -> Result<Arc<View>, Status> {
        self.shared.access.ready()?;
        Ok(self.shared.handle.catalog().view())
    }

    pub fn handle(&self) -> &Handle {
        &self.shared.handle
    }

    pub(crate) async fn exchange(
        &self,
        request: SignInRequest,
        addresses: Addresses,
    ) -> Result<SignInResponse, Status> {
        let (handle, auth) = (self.handle(), &self.shared.access.auth);
        let id = parse_request_id(&request.request_id)?;
        let (hash, prefix) =
            parse_secret(&request.token).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let asked = (!request.rule.is_empty()).then(|| lookup::name("rule", &request.rule)).transpose()?;
        // A leader that is cut off must not redeem a code, because the issuer takes each code once.
        check_working_leader(handle).map_err(|error| status::propose(&error, id))?;

        let view = self.public_view()?;
        let identity = self.shared.identities.identify(&view.directory, &request, addresses.seen).await;
        let identity = identity.inspect_err(|error| {
            if matches!(error, IdentityError::Refused(_) | IdentityError::Unredeemed(_)) {
                auth.denials().note(Reason::Unknown, addresses.seen, Some(error));
            }
        })?;
        let name = identity.claims.name();
        let rules = identity.rules(&view.directory, asked.as_ref()).map_err(|why| {
            auth.denials().note(Reason::Role, addresses.seen, Some(&name));
            Status::permission_denied(why)
        })?;

        let _slot = self
            .shared
            .sign_ins
            .try_acquire()
            .map_err(|_| status::busy("too many sign-ins are under way"))?;
        let mut response = SignInResponse::default();
        response.issuer = identity.issuer_name.to_string();
        response.warnings.extend(identity.warning);
        let actor = auth::actor(&name, hash.id());
        let own_rules = if identity.issuer.people.is_some() { rules.clone() } else { BTreeMap::new() };
        let mut sign_in = SignIn {
            hash,
            prefix,
            name,
            subject: identity.subject,
            issuer_name: identity.issuer_name,
            issuer: Arc::unwrap_or_clone(identity.issuer),
            rules,
        };
        response.warnings.extend(settle_lower_rules(&mut sign_in));
        response.rules = sign_in.rules.keys().map(ToString::to_string).collect();
        if sign_in.grant().as_ref().is_some_and(has_too_many_scopes) {
            return Err(Status::permission_denied(format!(
                "the matching rules name more than {MAX_PROJECTS_PER_OPERATOR} projects or environments: choose one with \
                 `meridian login --rule`, or ask for a rule without projects"
            )));
        }
        let mutation = Mutation::SignIn(Box::new(sign_in));
        let committed = handle.propose(id, actor, addresses.to_string(), mutation, PROPOSAL_TIMEOUT).await;
        match committed.map_err(|error| status::propose(&error, id))?.outcome {
            Outcome::Refused(Refusal::Stale) => {
                return Err(status::busy("the issuer or its rules have just changed"));
            }
            Outcome::Refused(refusal) => return Err(status::refusal(&refusal)),
            Outcome::Done | Outcome::IdListChanged { .. } | Outcome::Published { .. } => {}
        }
        let view = handle.catalog().view();
        let operator = view.directory.operator(&hash);
        let operator = operator
            .ok_or_else(|| Status::unauthenticated("the new token has ended already: sign in again"))?;
        response.warnings.extend(weakened_rule(&own_rules, operator));
        response.operator = Some(tokens::describe(operator, false));
        Ok(response)
    }
}

fn has_too_many_scopes(grant: &Grant) -> bool {
    grant.projects.len().max(grant.narrowing.environments.len()) > MAX_PROJECTS_PER_OPERATOR
}

/// Keeps the lower rules only where they let a person read more. Returns a warning if the token cannot have them.
fn settle_lower_rules(sign_in: &mut SignIn) -> Option<String> {
    let warning = match sign_in.reading() {
        None => None,
        Some(_) if sign_in.issuer.people.is_none() => None,
        Some(reading) if has_too_many_scopes(&reading) => Some(
            "this token does not have the reading rights of your lower rules, because they name too many projects: \
             `meridian login --rule` chooses one",
        ),
        Some(_) => return None,
    };
    sign_in.drop_lower_rules();
    warning.map(str::to_owned)
}

/// Warns a person now of a rule whose changes the token cannot make, so that an incident does not reveal it.
fn weakened_rule(rules: &BTreeMap<Name, Rule>, token: &Operator) -> Option<String> {
    let is_kept = |grant: &Grant| match grant.scopes().as_slice() {
        [] => token.may(grant.role, None),
        scopes => scopes.iter().all(|scope| token.may_in_scope(grant.role, scope)),
    };
    let (name, _) =
        rules.iter().find(|(_, rule)| rule.grant.role != Role::Reader && !is_kept(&rule.grant))?;
    Some(format!(
        "this token cannot make the changes that rule {name} allows, because a token has only one role: `meridian login --rule {name}` gives that one"
    ))
}

impl From<IdentityError> for Status {
    fn from(error: IdentityError) -> Self {
        match error {
            IdentityError::Refused(_) | IdentityError::Unredeemed(_) => {
                Self::unauthenticated(error.to_string())
            }
            IdentityError::Provider(_) => Self::unavailable(error.to_string()),
            IdentityError::Pending => status::busy(error.to_string()),
        }
    }
}
