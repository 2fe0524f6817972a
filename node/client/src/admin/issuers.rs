//! Issuers and sign-ins. An older node refuses each call as `upgrade-needed`.

use meridian_proto::admin_v2::{
    ListIssuersRequest, ListIssuersResponse, ListSignInsRequest, ListSignInsResponse, SetIssuerRequest,
    SetIssuerResponse, SetIssuerRuleRequest, SetIssuerRuleResponse, SignInRequest, SignInResponse,
    SignOutRequest, SignOutResponse,
};
use tonic::Status;

use super::catalog::request_id;
use super::writes::{NEEDS, if_old};
use crate::Client;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;

impl Client {
    /// Trusts an issuer of identity tokens, or removes it with its rules and tokens.
    pub fn set_issuer(&self, mut message: SetIssuerRequest) -> Answer<'_, SetIssuerResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().set_issuer(request).await.map_err(explain)
            };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// Sets or removes a rule of an issuer. The tokens that came from its former content end.
    pub fn set_issuer_rule(&self, mut message: SetIssuerRuleRequest) -> Answer<'_, SetIssuerRuleResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().set_issuer_rule(request).await.map_err(explain)
            };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// Lists the issuers with their rules.
    pub fn issuers(&self) -> Answer<'_, ListIssuersResponse> {
        Box::pin(async move {
            let mut message = ListIssuersRequest::default();
            message.needs = NEEDS;
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().list_issuers(request).await.map_err(explain)
            };
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// Lists the issuers at which a person or a pipeline can sign in. Needs no token.
    pub fn sign_ins(&self) -> Answer<'_, ListSignInsResponse> {
        Box::pin(async move {
            let mut message = ListSignInsRequest::default();
            message.needs = NEEDS;
            let send = |stubs: Stubs, request| async move {
                stubs.sign_in().list_sign_ins(request).await.map_err(explain)
            };
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// Exchanges an identity token for an operator token that the caller generated. Needs no token.
    pub fn sign_in(&self, mut message: SignInRequest) -> Answer<'_, SignInResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs.sign_in().sign_in(request).await.map_err(explain)
            };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// Ends this client's token, which must come from a sign-in.
    pub fn sign_out(&self, mut message: SignOutRequest) -> Answer<'_, SignOutResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().sign_out(request).await.map_err(explain)
            };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }
}

fn explain(status: Status) -> Status {
    if_old(status, "signing in")
}
