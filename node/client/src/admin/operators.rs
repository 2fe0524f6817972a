//! Admin calls for operators and the audit log.

use meridian_proto::admin::{
    CreateOperatorRequest, GetLastUseRequest, GetLastUseResponse, ListAuditRequest, ListAuditResponse,
    ListOperatorsRequest, Operator, RevokeOperatorRequest, RotateOperatorRequest, VerifyAuditRequest,
    VerifyAuditResponse, WhoAmIRequest,
};
use meridian_proto::admin_v2::describe_operators_request::Selection;
use meridian_proto::admin_v2::{DescribeOperatorsRequest, DescribedOperator, IssueTokenRequest};
use meridian_proto::reason;

use super::writes::{NEEDS, if_old};
use crate::admin::catalog::request_id;
use crate::call::{any_request, downcast};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::Stubs;
use crate::{Client, Endpoint, Error};

impl Client {
    /// Returns the operator that this client's token belongs to.
    pub fn who_am_i(&self) -> Answer<'_, Operator> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().who_am_i(request).await };
            required(self.caller.read(ReadMode::Plain, WhoAmIRequest {}, send).await?.operator)
        })
    }

    /// Lists the operators that the caller may see, including those configured on the responding node.
    pub fn operators(&self) -> Answer<'_, Vec<Operator>> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_operators(request).await };
            Ok(self.caller.read(ReadMode::Plain, ListOperatorsRequest {}, send).await?.operators)
        })
    }

    /// [`Client::operators`] or [`Client::who_am_i`] with the additions, or all operators of one project. An older
    /// node refuses only the last as `upgrade-needed`.
    pub fn describe_operators(&self, selection: Option<Selection>) -> Answer<'_, Vec<DescribedOperator>> {
        Box::pin(async move {
            let mut message = DescribeOperatorsRequest::default();
            message.needs = NEEDS;
            message.selection.clone_from(&selection);
            let send = |stubs: Stubs, request| async move {
                let described = stubs.admin_v2().describe_operators(request).await;
                described.map_err(|status| if_old(status, "listing the operators of a project"))
            };
            let released = match (self.caller.read(ReadMode::Plain, message, send).await, selection) {
                (Err(error), None) if is_old(&error) => self.operators().await?,
                (Err(error), Some(Selection::Own(_))) if is_old(&error) => vec![self.who_am_i().await?],
                (described, _) => return Ok(described?.operators),
            };
            Ok(released.into_iter().map(described).collect())
        })
    }

    /// Returns a page of the audit log, oldest first: the records after a given one, or the newest.
    pub fn list_audit(&self, message: ListAuditRequest) -> Answer<'_, ListAuditResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_audit(request).await };
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// Returns when keys and tokens were last presented to any member. Uses at edges are not included.
    pub fn last_use(&self, message: GetLastUseRequest) -> Answer<'_, GetLastUseResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().get_last_use(request).await };
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// Makes one node read its audit log from disk and verify the hash chain. The response has the hash at
    /// `at_sequence`, or at the newest record for 0. The attempt may use the whole deadline.
    ///
    /// The node need not be a configured endpoint. [`Client::cluster_status`] lists all addresses.
    pub fn verify_audit<'a>(
        &'a self,
        node: &'a Endpoint,
        at_sequence: u64,
    ) -> Answer<'a, VerifyAuditResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().verify_audit(request).await };
            let peer = self.caller.pool.at(node.clone());
            self.caller
                .ask_one(&peer, any_request(VerifyAuditRequest { at_sequence }, send))
                .await
                .map(downcast)
        })
    }
}

impl Client {
    /// Registers an operator with a token that the caller generated.
    pub fn create_operator(&self, mut message: CreateOperatorRequest) -> Answer<'_, Operator> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().create_operator(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.operator)
        })
    }

    /// Like [`Client::create_operator`]. The token may be policy-only, or be for `project/environment`. An older node
    /// refuses such a token as `upgrade-needed`.
    pub fn issue_token(&self, mut message: IssueTokenRequest) -> Answer<'_, DescribedOperator> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let base = message.base.get_or_insert_default();
            if !message.policy_only
                && !message.not_renewable
                && !base.projects.iter().any(|scope| scope.contains('/'))
            {
                return self.create_operator(base.clone()).await.map(described);
            }
            let id = request_id(&mut base.request_id);
            let send = |stubs: Stubs, request| async move {
                let issued = stubs.admin_v2().issue_token(request).await;
                issued.map_err(|status| {
                    if_old(status, "a token that is policy-only, not renewable or for an environment")
                })
            };
            let issued = self.caller.change(Effect::Change(&id), message, send).await?;
            issued.operator.ok_or(Error::Malformed { missing: "operator" })
        })
    }

    /// Revokes an operator's token.
    pub fn revoke_operator(&self, mut message: RevokeOperatorRequest) -> Answer<'_, Operator> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().revoke_operator(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.operator)
        })
    }

    /// Replaces a token, and returns the new and the old one. The old one stays valid during the overlap.
    pub fn rotate_operator(&self, mut message: RotateOperatorRequest) -> Answer<'_, (Operator, Operator)> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().rotate_operator(request).await };
            let response = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(response.operator)?, required(response.old)?))
        })
    }
}

fn described(operator: Operator) -> DescribedOperator {
    let mut described = DescribedOperator::default();
    described.base = Some(operator);
    described
}

fn is_old(error: &Error) -> bool {
    matches!(error, Error::Refused { reason, .. } if reason == reason::UPGRADE_NEEDED)
}
